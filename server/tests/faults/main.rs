//! One node with a disk that is full, damaged or slow: never a wrong answer, and a message that says what to do.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod damage;
mod disk;
mod disk_full;
mod dump_state;
mod installed;
