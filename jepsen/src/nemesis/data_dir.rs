//! Loses a data directory, or replaces it with a stale copy, at the worst moment: another member lacks the latest
//! writes, and the leader is down. The affected member must not help to elect a leader that lacks those writes.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::{Injection, Nemesis, sleep};
use crate::node::{name, names};

/// Upper bound on the time until all members know of a member's restart.
const HANDSHAKE_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The directory is wiped.
    All,
    /// Writes made after the directory was copied are lost.
    Newest,
}

impl Nemesis {
    pub(super) async fn lose_data_dir(
        &mut self,
        loss: Loss,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let majority = self.subset(leader, self.majority());
        let behind = self.others(&majority);
        let (victim, down): (Vec<usize>, Vec<usize>) =
            majority.iter().partition(|&&node| node != leader);
        let (victim, down) = match (victim.split_first(), behind.is_empty()) {
            (Some((&victim, others)), false) => (victim, [&down[..], others].concat()),
            _ => anyhow::bail!("this fault needs three members"),
        };
        if loss == Loss::Newest {
            self.cluster.nodes[victim].kill()?;
            let setup = &self.cluster.nodes[victim].setup;
            copy(&setup.data_dir, &setup.dir.join("kept"))?;
            let recovery = self.recover().await?;
            ensure!(recovery.failure.is_none(), "{:?}", recovery.failure);
            sleep(HANDSHAKE_DELAY).await;
        }
        for &node in &behind {
            self.cluster.nodes[node].kill()?;
        }
        self.begin("behind:", &behind);
        sleep(duration / 2).await;
        for &node in &majority {
            self.cluster.nodes[node].kill()?;
        }
        let begin = self.begin("down:", &down);
        match loss {
            Loss::All => self.cluster.nodes[victim].wipe()?,
            Loss::Newest => self.restore_copy(victim)?,
        }
        let present = [&behind[..], &[victim]].concat();
        for &node in &present {
            self.cluster.start(node)?;
        }
        sleep(duration).await;
        let end = self.world.now();
        for &node in &down {
            self.cluster.start(node)?;
        }
        // The others form a majority without the victim, which rejoins as a new member.
        let leader = self.leader().await?;
        self.cluster.nodes[victim].kill_or_reap()?;
        let (old, new) = self.rejoin(leader, victim, &members).await?;
        self.cluster.start(victim)?;
        let what = match loss {
            Loss::All => "lost its data directory",
            Loss::Newest => "was restored from a stale data directory",
        };
        Ok(Injection {
            nodes: vec![victim],
            begin,
            end,
            minority: present,
            injected: true,
            evidence: format!(
                "{} {what} while {} lacked writes and {} was down; then member {old:x} joined as {new:x}",
                name(victim),
                names(&behind),
                names(&down)
            ),
            ..Injection::default()
        })
    }

    /// Restores the copy like a disk image: the lock file is preserved, so that the server cannot detect the copy.
    fn restore_copy(&self, node: usize) -> anyhow::Result<()> {
        let node = &self.cluster.nodes[node];
        let data = &node.setup.data_dir;
        let (lock, aside) = (data.join("member/lock"), data.with_extension("lock"));
        let has_lock = lock.exists();
        if has_lock {
            fs::rename(&lock, &aside)?;
        }
        node.wipe()?;
        copy(&node.setup.dir.join("kept"), data)?;
        if has_lock {
            fs::rename(&aside, &lock)?;
        }
        Ok(())
    }
}

/// Copies a directory recursively.
fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    ensure!(
        copied.context("cannot run cp")?.success(),
        "cannot copy {}",
        from.display()
    );
    Ok(())
}
