//! Black-box tests of the server binary. They are one program, because cargo runs test programs one after the other.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod api;
mod cluster;
mod command_line;
mod e2e;
mod etcd;
mod faults;

// The randomized tests allocate heavily.
use mimalloc as _;
