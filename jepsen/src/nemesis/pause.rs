//! Process pauses with SIGSTOP and SIGCONT.

use std::time::{Duration, Instant};

use anyhow::ensure;
use rand::RngExt;

use super::{Injection, Nemesis, sleep};
use crate::node::name;

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Leader,
    Follower,
    Flap,
}

impl Nemesis {
    pub(super) async fn stop(
        &mut self,
        scope: Target,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let target = match scope {
            Target::Flap => return self.flap_pause(leader, duration).await,
            Target::Leader => leader,
            Target::Follower => {
                let followers = self.others(&[leader]);
                self.any(&followers)?
            }
        };
        let survivors = self.others(&[target]);
        let has_majority = survivors.len() >= self.majority();
        let deposed_leader = target == leader && has_majority;
        self.cluster.nodes[target].stop()?;
        let begin = self.begin("stopped", &[target]);
        if deposed_leader {
            self.probe(survivors);
        }
        sleep(duration).await;
        let state = self.cluster.nodes[target].state()?;
        let end = self.world.now();
        // Query this before the old leader resumes, since it may still claim to be the leader.
        let succession = self.new_leader(leader);
        self.cluster.nodes[target].resume()?;
        ensure!(
            state == 'T',
            "{} did not stay stopped: its state was {state}",
            name(target)
        );
        let mut evidence = format!("{} was in state T from SIGSTOP to SIGCONT", name(target));
        if deposed_leader {
            evidence = format!("{evidence}; {succession}");
        }
        Ok(Injection {
            failure: None,
            nodes: vec![target],
            begin,
            end,
            deposed_leader,
            minority: Vec::new(),
            injected: true,
            evidence,
        })
    }

    /// Repeatedly pauses the initial leader, for both less and more than an election timeout.
    async fn flap_pause(&mut self, target: usize, duration: Duration) -> anyhow::Result<Injection> {
        let begin = self.begin("flapping pause:", &[target]);
        let start = Instant::now();
        let mut stops = 0;
        while start.elapsed() < duration {
            self.cluster.nodes[target].stop()?;
            sleep(Duration::from_millis(self.rng.random_range(50..1_500))).await;
            self.cluster.nodes[target].resume()?;
            stops += 1;
            sleep(Duration::from_millis(self.rng.random_range(50..700))).await;
        }
        Ok(Injection {
            nodes: vec![target],
            begin,
            end: self.world.now(),
            injected: stops > 0,
            evidence: format!("{} was in state T {stops} times", name(target)),
            ..Injection::default()
        })
    }
}
