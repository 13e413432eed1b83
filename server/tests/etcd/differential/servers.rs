//! A fresh pair of Holdfast and etcd servers.

use std::path::Path;

use holdfast_testkit::Node;
use holdfast_testkit::upstream_etcd::Etcd;
use holdfast_testkit::upstream_etcd::peer_url;
use rustix::fs::statvfs;
use tempfile::TempDir;

use crate::etcd::differential::connection::Connection;

/// The free space needed for four pairs. Holdfast rejects writes well before a disk is full.
const MIN_FREE_SPACE: u64 = 8 << 30;

/// Both servers. On drop they are killed and their data is deleted.
pub(crate) struct Servers {
    etcd: Etcd,
    holdfast: Node,
    _dir: TempDir,
}

impl Servers {
    /// Starts both servers with the given flags.
    pub(crate) fn start(flags: &[&str]) -> Self {
        // Use tmpfs if it is large enough: these tests are about responses, not disks.
        let memory = Path::new("/dev/shm");
        let has_space =
            statvfs(memory).is_ok_and(|found| found.f_bavail * found.f_frsize > MIN_FREE_SPACE);
        let dir = if has_space {
            tempfile::tempdir_in(memory).unwrap()
        } else {
            tempfile::tempdir().unwrap()
        };
        let quick = [
            "--unsafe-no-fsync",
            "--heartbeat-interval=20",
            "--election-timeout=200",
        ];
        let etcd = Etcd::start_on(
            &dir.path().join("etcd"),
            &peer_url(),
            &[&quick, flags].concat(),
        );
        let holdfast = Node::start_with(&dir.path().join("holdfast"), flags);
        Self {
            etcd,
            holdfast,
            _dir: dir,
        }
    }

    /// Connects to etcd and Holdfast, in that order.
    pub(crate) async fn connect(&mut self) -> (Connection, Connection) {
        let connect = async |endpoint: &str| {
            Connection::new(holdfast_testkit::raw::connect(endpoint).await.unwrap())
        };
        (
            connect(&self.etcd.endpoint).await,
            connect(&self.holdfast.endpoint).await,
        )
    }

    /// Returns etcd's log, which contains only errors.
    pub(crate) fn etcd_log(&mut self) -> String {
        let lines = self.etcd.node.logs_containing("");
        lines.iter().map(|line| format!("{line}\n")).collect()
    }
}
