//! Power cuts: the disk ends in the middle of whatever it does, and what was not synced is gone.
//!
//! Each cut has a witness, a file that is written and not synced just before. If the witness is still there afterwards,
//! the cut was a mere kill, and does not count, unless the disk was to write everything first.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use rand::RngExt;

use super::{Nemesis, Struck, disk, last};
use crate::cluster::mount::Cut;
use crate::cluster::network::{Cut as NetworkCut, Loss};
use crate::cluster::node::{name, names};

#[derive(Clone, Copy, Debug)]
pub(super) enum Whom {
    One,
    All,
    /// All but the leader. The leader was cut off before, and the power fails when it is let in again.
    MajorityAtHeal,
    /// All, after a while in which their syncs did nothing but reported success.
    AllAfterLies,
}

/// How long to wait for an answer before a cut.
const ANSWER_PATIENCE: Duration = Duration::from_secs(1);

impl Nemesis {
    pub(super) async fn power(
        &mut self,
        whom: Whom,
        how: Cut,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Struck> {
        let members = self.world.members();
        let nodes = match whom {
            Whom::One => vec![self.any(&members)?],
            Whom::All | Whom::AllAfterLies => members,
            Whom::MajorityAtHeal => self.others(&[leader]),
        };
        let mut dropped = String::new();
        if matches!(whom, Whom::MajorityAtHeal) {
            dropped = self.cut_off_for_a_while(leader, duration).await?;
        }
        let mut liars = Vec::new();
        if matches!(whom, Whom::AllAfterLies) {
            for &node in &nodes {
                let server = &self.cluster.nodes[node];
                let trace = server.setup.folder.join("strace-lies.log");
                liars.push(disk::attach(server.pid()?, "retval=0", &trace)?);
            }
            self.begin("lying disks:", &nodes);
            last(duration).await;
        }
        if self.rng.random() {
            // Right after an answer: its bytes have only just been synced.
            let answer = self.world.answered.notified();
            tokio::time::timeout(ANSWER_PATIENCE, answer).await.ok();
        }
        // Other bytes each time: the cut may bring back a witness that an earlier cut has left on the disk.
        let witness = self.world.now().to_le_bytes().repeat(512);
        for &node in &nodes {
            // A server may end by itself when its disk is gone, whatever its last log lines say.
            self.cluster.forgive(node);
            // This comes last, or the server's next sync takes the witness along. A new file each time: ext4 soon writes
            // out what replaces the content of an old one.
            fs::remove_file(self.witness(node)).ok();
            fs::write(self.witness(node), &witness)?;
        }
        for &node in &nodes {
            self.cluster.disk(node)?.cut(how)?;
        }
        let begin = self.begin("no power:", &nodes);
        let is_dead = nodes
            .iter()
            .all(|&node| fs::write(self.witness(node).with_extension("2"), &witness).is_err());
        // The servers meet the dead disk for a moment; what they still answer must be true.
        last(Duration::from_millis(30)).await;
        for &node in &nodes {
            self.cluster.nodes[node].kill_or_reap()?;
        }
        for liar in &mut liars {
            disk::detach(liar)?;
        }
        last(duration / 2).await;
        let mut lost = Vec::new();
        for &node in &nodes {
            self.cluster
                .disk(node)?
                .restore()
                .context("the disk did not come back")?;
            if fs::read(self.witness(node)).unwrap_or_default() != witness {
                lost.push(node);
            }
        }
        let end = self.world.now();
        let survivors = self.others(&nodes);
        let has_majority = survivors.len() >= self.majority();
        Ok(Struck {
            failure: None,
            begin,
            end,
            took_leader: nodes.contains(&leader) && has_majority,
            minority: if has_majority { Vec::new() } else { survivors },
            happened: is_dead
                && match how {
                    Cut::AllFirst => lost.is_empty(),
                    Cut::Hard | Cut::JournalFirst => lost.len() == nodes.len(),
                },
            proof: format!(
                "{dropped}every write to the disks of {} failed after the cut; what had not been synced was gone afterwards on {}",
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

    fn witness(&self, node: usize) -> PathBuf {
        self.cluster.nodes[node].setup.folder.join("disk/witness")
    }

    async fn cut_off_for_a_while(
        &mut self,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<String> {
        let others = self.others(&[leader]);
        let both = |&other: &usize| [(leader, other), (other, leader)];
        let cuts: Vec<NetworkCut> = others
            .iter()
            .flat_map(both)
            .map(|(from, to)| NetworkCut {
                from,
                to,
                loss: Loss::All,
            })
            .collect();
        self.cluster.network()?.cut(&cuts)?;
        self.begin("cut off", &[leader]);
        last(duration).await;
        let dropped = self.cluster.network()?.dropped(&cuts)?;
        self.cluster.network()?.cut(&[])?;
        let packets: u64 = dropped.iter().map(|(_, packets)| packets).sum();
        anyhow::ensure!(packets > 0, "no packet met the cut around {}", name(leader));
        Ok(format!(
            "{} was cut off, {packets} packets dropped; then ",
            name(leader)
        ))
    }
}
