//! An empty Holdfast and an empty etcd.

use std::path::Path;

use holdfast_testkit::Node;
use holdfast_testkit::real::{Etcd, peer_url};
use rustix::fs::statvfs;
use tempfile::TempDir;

use crate::differential::side::Side;

/// Free space for four pairs: Holdfast refuses writes long before a disk is full.
const ROOM: u64 = 8 << 30;

/// Both servers. When this is dropped, they end and their folders are deleted.
pub(crate) struct Servers {
    etcd: Etcd,
    holdfast: Node,
    _folder: TempDir,
}

impl Servers {
    /// Starts both with these flags.
    pub(crate) fn start(flags: &[&str]) -> Self {
        // In memory, if there is room: this test is about answers, not disks.
        let memory = Path::new("/dev/shm");
        let has_room = statvfs(memory).is_ok_and(|found| found.f_bavail * found.f_frsize > ROOM);
        let folder = if has_room {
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
            &folder.path().join("etcd"),
            &peer_url(),
            &[&quick, flags].concat(),
        );
        let holdfast = Node::start_with(&folder.path().join("holdfast"), flags);
        Self {
            etcd,
            holdfast,
            _folder: folder,
        }
    }

    /// Connections to both: etcd's first.
    pub(crate) async fn connect(&mut self) -> (Side, Side) {
        let connect = async |endpoint: &str| {
            Side::new(holdfast_client::raw::connect(endpoint).await.unwrap())
        };
        (
            connect(&self.etcd.endpoint).await,
            connect(&self.holdfast.endpoint).await,
        )
    }

    /// What etcd logged: errors only.
    pub(crate) fn etcd_log(&mut self) -> String {
        let lines = self.etcd.node.logged("");
        lines.iter().map(|line| format!("{line}\n")).collect()
    }
}
