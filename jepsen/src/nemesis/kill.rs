//! Kills members with SIGKILL or SIGTERM, and restarts them on their existing data.

use std::time::{Duration, Instant};

use rand::RngExt;

use super::{Injection, Nemesis, sleep};
use crate::node::names;

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    One,
    Leader,
    Majority,
    All,
    Loop,
    /// One member, with SIGTERM.
    Graceful,
}

impl Nemesis {
    pub(super) async fn kill(
        &mut self,
        scope: Target,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let nodes = match scope {
            Target::Loop => return self.kill_loop(&members, duration).await,
            Target::One | Target::Graceful => vec![self.any(&members)?],
            Target::Leader => vec![leader],
            Target::Majority => self.subset(leader, self.majority()),
            Target::All => members,
        };
        let survivors = self.others(&nodes);
        let has_majority = survivors.len() >= self.majority();
        let mut evidence = Vec::new();
        for &node in &nodes {
            let node = &mut self.cluster.nodes[node];
            evidence.push(match scope {
                Target::Graceful => node.terminate()?,
                _ => node.kill()?,
            });
        }
        let begin = self.begin("killed", &nodes);
        let deposed_leader = nodes.contains(&leader);
        if deposed_leader && has_majority {
            self.probe(survivors.clone());
        }
        sleep(duration).await;
        let end = self.world.now();
        for &node in &nodes {
            self.cluster.start(node)?;
        }
        if deposed_leader && has_majority {
            evidence.push(self.new_leader(leader));
        }
        evidence.push(format!("{} restarted", names(&nodes)));
        Ok(Injection {
            failure: None,
            begin,
            end,
            deposed_leader: deposed_leader && has_majority,
            minority: if has_majority { Vec::new() } else { survivors },
            // `kill` and `terminate` verified how the process exited.
            injected: true,
            evidence: evidence.join("; "),
            nodes,
        })
    }

    /// Kills random members in turn. A member may be killed again before it serves.
    async fn kill_loop(
        &mut self,
        members: &[usize],
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let begin = self.begin("killed in turn:", members);
        let start = Instant::now();
        let mut evidence = Vec::new();
        while start.elapsed() < duration {
            let node = self.any(members)?;
            evidence.push(self.cluster.nodes[node].kill()?);
            sleep(Duration::from_millis(self.rng.random_range(0..200))).await;
            self.cluster.start(node)?;
            sleep(Duration::from_millis(self.rng.random_range(50..700))).await;
        }
        Ok(Injection {
            nodes: members.to_vec(),
            begin,
            end: self.world.now(),
            injected: true,
            evidence: evidence.join("; "),
            ..Injection::default()
        })
    }
}
