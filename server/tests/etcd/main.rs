//! The store as clients of etcd see it: the answers, texts and streams must be those of the real etcd.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod auth;
mod big_ranges;
mod compaction;
mod differential;
mod etcdctl;
mod etcdctl_maintenance;
mod etcdctl_members;
mod etcdctl_same;
mod floods;
mod gateway;
mod hash;
mod kv;
mod leases;
mod quota;
mod slow_watchers;
mod snapshot;
mod tls;
mod unread;
mod wire;

// The random tests allocate all the time.
use mimalloc as _;
