//! Every decoder of bytes from disk, fed with damaged ones: an error, never a panic, a loop or a flood.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod bolt;
mod disk;
