//! Several real members: elections, lost and old data folders, absurd messages, upgrades, recovery.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod clients;
mod disks;
mod folders;
mod forged;
mod kubernetes;
mod members;
mod minority;
mod recover;
mod tls;
mod upgrade;
mod users;
mod watches;
