//! Multi-process cluster tests: elections, lost and stale data directories, forged messages, upgrades and recovery.

mod auth;
mod clients;
mod data_dirs;
mod disks;
mod failover;
mod forged_messages;
mod kubernetes;
mod managed;
mod members;
mod quorum_loss;
mod recover;
mod regions;
mod retention;
mod tls;
mod upgrade;
mod watches;
