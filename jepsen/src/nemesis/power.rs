//! Power losses: the file system is shut down abruptly, and unsynced data is lost.
//!
//! Each cut has a canary, a file that is written but not synced just before. If the canary survives, the cut was only a
//! process kill and does not count, unless the fault is meant to flush everything first.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use rand::RngExt;

use super::{Injection, Nemesis, disk, sleep};
use crate::mount::ShutdownMode;
use crate::network::{Cut, Loss};
use crate::node::{name, names};

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    One,
    All,
    /// All but the leader. The leader is partitioned first, and the power fails when the partition heals.
    MajorityAtHeal,
    /// All members, after a period in which their syncs reported success without doing anything.
    AllAfterFakeSyncs,
}

/// How long to wait for a response before the cut.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Nemesis {
    pub(super) async fn power(
        &mut self,
        scope: Target,
        mode: ShutdownMode,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let nodes = match scope {
            Target::One => vec![self.any(&members)?],
            Target::All | Target::AllAfterFakeSyncs => members,
            Target::MajorityAtHeal => self.others(&[leader]),
        };
        let mut dropped = String::new();
        if matches!(scope, Target::MajorityAtHeal) {
            dropped = self.isolate_temporarily(leader, duration).await?;
        }
        let mut tracers = Vec::new();
        if matches!(scope, Target::AllAfterFakeSyncs) {
            for &node in &nodes {
                let server = &self.cluster.nodes[node];
                let trace = server.setup.dir.join("strace-fake-syncs.log");
                tracers.push(disk::attach(server.pid()?, "retval=0", &trace)?);
            }
            self.begin("fake syncs:", &nodes);
            sleep(duration).await;
        }
        if self.rng.random() {
            // Cut right after a response, when its data has only just been synced.
            let response = self.world.responded.notified();
            tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok();
        }
        // Use different bytes each time, because the cut may resurrect the canary of an earlier cut.
        let canary = self.world.now().to_le_bytes().repeat(512);
        for &node in &nodes {
            // A server may exit, and log anything, when its disk fails.
            self.cluster.allow_exit(node);
            // Write the canary last, or the server's next sync would persist it. Create a new file each time, because
            // ext4 eagerly writes back data that replaces the content of an existing file.
            fs::remove_file(self.canary(node)).ok();
            fs::write(self.canary(node), &canary)?;
        }
        for &node in &nodes {
            self.cluster.disk(node)?.cut(mode)?;
        }
        let begin = self.begin("no power:", &nodes);
        let is_dead = nodes
            .iter()
            .all(|&node| fs::write(self.canary(node).with_extension("2"), &canary).is_err());
        // Let the servers run on the failed disk briefly. Any response that they still send must be correct.
        sleep(Duration::from_millis(30)).await;
        for &node in &nodes {
            self.cluster.nodes[node].kill_or_reap()?;
        }
        for tracer in &mut tracers {
            disk::detach(tracer)?;
        }
        sleep(duration / 2).await;
        let mut lost = Vec::new();
        for &node in &nodes {
            self.cluster
                .disk(node)?
                .restore()
                .context("the disk did not come back")?;
            if fs::read(self.canary(node)).unwrap_or_default() != canary {
                lost.push(node);
            }
        }
        let end = self.world.now();
        let survivors = self.others(&nodes);
        let has_majority = survivors.len() >= self.majority();
        Ok(Injection {
            failure: None,
            begin,
            end,
            deposed_leader: nodes.contains(&leader) && has_majority,
            minority: if has_majority { Vec::new() } else { survivors },
            injected: is_dead
                && match mode {
                    ShutdownMode::Default => lost.is_empty(),
                    ShutdownMode::NoLogFlush | ShutdownMode::LogFlush => lost.len() == nodes.len(),
                },
            evidence: format!(
                "{dropped}every write to the disks of {} failed after the cut; unsynced data was lost on {}",
                names(&nodes),
                if lost.is_empty() {
                    "none".to_owned()
                } else {
                    names(&lost)
                }
            ),
            nodes,
        })
    }

    fn canary(&self, node: usize) -> PathBuf {
        self.cluster.nodes[node].setup.dir.join("disk/canary")
    }

    async fn isolate_temporarily(
        &mut self,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<String> {
        let others = self.others(&[leader]);
        let both = |&other: &usize| [(leader, other), (other, leader)];
        let cuts: Vec<Cut> = others
            .iter()
            .flat_map(both)
            .map(|(from, to)| Cut {
                from,
                to,
                loss: Loss::All,
            })
            .collect();
        self.cluster.network()?.cut(&cuts)?;
        self.begin("isolated", &[leader]);
        sleep(duration).await;
        let dropped = self.cluster.network()?.dropped(&cuts)?;
        self.cluster.network()?.cut(&[])?;
        let packets: u64 = dropped.iter().map(|(_, packets)| packets).sum();
        anyhow::ensure!(
            packets > 0,
            "no packet was dropped while isolating {}",
            name(leader)
        );
        Ok(format!(
            "{} was isolated, {packets} packets dropped; then ",
            name(leader)
        ))
    }
}
