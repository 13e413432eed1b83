//! What the tests of the server share, beyond `testkit`: certificates, disks, faults, HTTP and the real etcd.
#![allow(
    dead_code,
    unused_imports,
    clippy::unwrap_used,
    reason = "each test binary uses its own part, and fails by panicking"
)]

pub(crate) mod certificates;
pub(crate) mod disk;
pub(crate) mod fault;
pub(crate) mod http;
pub(crate) mod real;

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
pub(crate) use testkit::{Node, Signal, free_port};

/// The first of the ports that `holdfast dev` needs.
pub(crate) fn free_base_port() -> u16 {
    testkit::free_ports(30).unwrap()
}

/// Bytes that do not compress. Each call gives others.
pub(crate) fn noise(length: usize) -> Vec<u8> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let mut bytes = vec![0; length];
    StdRng::seed_from_u64(CALLS.fetch_add(1, Ordering::Relaxed)).fill_bytes(&mut bytes);
    bytes
}

/// Arguments for strace, which runs the node and makes some of its syncs fail or take long. strace counts for each
/// thread, and only the writer of the log syncs that often.
pub(crate) fn traced(inject: &str) -> Vec<&str> {
    let found = Command::new("strace").arg("--version").output();
    assert!(
        found.is_ok_and(|output| output.status.success()),
        "strace is missing: run `make packages` once"
    );
    let mut wrapper = vec!["strace", "-D", "-f", "-qq", "-o", "/dev/null"];
    wrapper.extend(["-e", "trace=fdatasync", "-e", inject]);
    wrapper
}

/// The real etcdctl, from where `make etcd` puts it.
pub(crate) fn etcdctl() -> PathBuf {
    real::tool("etcdctl")
}
