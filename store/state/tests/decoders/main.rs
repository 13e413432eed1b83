//! Fuzzes every on-disk decoder: corrupt input must cause an error, never a panic, a loop or unbounded output.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod bolt;
mod disk;
