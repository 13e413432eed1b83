//! Network partitions and packet loss between members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::SliceRandom;

use super::{Injection, Nemesis, sleep};
use crate::network::{Cut, Dropped, Loss};
use crate::node::{name, names};
use crate::traffic;

/// How much longer a partition with a minority lasts than other faults.
const EXTRA_DURATION: Duration = Duration::from_millis(1_500);
/// The largest packet that passes an MTU black hole.
const BLACK_HOLE_MTU: usize = 1_000;
/// How long the other members may take to replace a partially partitioned leader.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) enum Topology {
    Leader,
    Follower,
    Halves,
    Bridge,
    OneWay,
    Kill,
    Flap,
    Loss,
    /// Inbound connections to the leader's peer port are blocked, while its outbound connections work.
    Inbound,
    /// The leader's large packets are dropped.
    BlackHole,
}

/// The cuts that make up one partition.
#[derive(Debug, Default)]
struct Partition {
    cuts: Vec<Cut>,
    /// The members that the fault targets.
    nodes: Vec<usize>,
    description: String,
    /// A minority that is isolated from all other members in both directions.
    minority: Vec<usize>,
}

impl Nemesis {
    pub(super) async fn cut(
        &mut self,
        topology: Topology,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let partition = self.partition(topology, leader)?;
        // Long enough to observe how a minority responds after it has detected the loss of quorum.
        let duration = if partition.minority.is_empty() {
            duration
        } else {
            duration + EXTRA_DURATION
        };
        let deposed_leader = partition.minority.contains(&leader);
        let survivors = self.others(&partition.minority);
        let mut extra_evidence = String::new();
        let mut failure = None;
        let (begin, end, dropped) = if matches!(topology, Topology::Flap) {
            self.flap(&partition, duration).await?
        } else {
            self.cluster.network()?.cut(&partition.cuts)?;
            let begin = self.begin(&partition.description, &partition.nodes);
            if deposed_leader {
                self.probe(survivors.clone());
            }
            if !partition.minority.is_empty() {
                let minority = partition.minority.clone();
                tokio::spawn(traffic::probe_reads(
                    Arc::clone(&self.world),
                    minority,
                    duration,
                ));
            }
            if matches!(topology, Topology::Kill) {
                // There is no quorum until the killed member restarts.
                sleep(duration / 3).await;
                let target = self.any(&survivors)?;
                extra_evidence = format!(
                    "; {}, and was restarted",
                    self.cluster.nodes[target].kill()?
                );
                sleep(duration / 3).await;
                self.cluster.start(target)?;
                sleep(duration / 3).await;
            } else if matches!(topology, Topology::Inbound | Topology::BlackHole)
                && !self.has_external_traffic
            {
                let (world, others) = (Arc::clone(&self.world), self.others(&[leader]));
                let probe = traffic::probe(world, others, 4 * BLACK_HOLE_MTU, TAKEOVER_TIMEOUT);
                if !tokio::join!(probe, sleep(duration)).0 {
                    failure = Some(format!(
                        "no write through the other members succeeded within {TAKEOVER_TIMEOUT:?}"
                    ));
                }
                extra_evidence = format!("; {}", self.new_leader(leader));
            } else {
                sleep(duration).await;
            }
            let end = self.world.now();
            (
                begin,
                end,
                self.cluster.network()?.dropped(&partition.cuts)?,
            )
        };
        let mut evidence = describe(&partition, &dropped) + &extra_evidence;
        if deposed_leader {
            evidence = format!("{evidence}; {}", self.new_leader(leader));
        }
        self.cluster.network()?.cut(&[])?;
        let is_steady = !matches!(topology, Topology::Flap);
        Ok(Injection {
            begin,
            end,
            deposed_leader: deposed_leader && is_steady,
            minority: if is_steady {
                partition.minority
            } else {
                Vec::new()
            },
            injected: dropped.iter().any(|(_, packets)| *packets > 0),
            evidence,
            failure,
            nodes: partition.nodes,
        })
    }

    fn partition(&mut self, topology: Topology, leader: usize) -> anyhow::Result<Partition> {
        let members = self.world.members();
        let minority_size = members.len() - self.majority();
        Ok(match topology {
            Topology::Leader | Topology::Flap => isolate(&[leader], &members),
            Topology::Follower => {
                let followers = self.others(&[leader]);
                isolate(&[self.any(&followers)?], &members)
            }
            Topology::Halves | Topology::Kill => {
                let first = self.any(&members)?;
                isolate(&self.subset(first, minority_size.max(1)), &members)
            }
            Topology::Bridge => {
                let mut others = self.others(&[]);
                others.shuffle(&mut self.rng);
                // The leader must be in one of the halves. As the bridge it would be unaffected.
                others.sort_by_key(|&node| node != leader);
                let bridge = others.pop().unwrap_or(leader);
                let (one, other) = others.split_at(others.len() / 2);
                Partition {
                    cuts: both_ways(one, other),
                    nodes: vec![bridge],
                    description: "bridge:".to_owned(),
                    minority: Vec::new(),
                }
            }
            Topology::OneWay => {
                let target = if self.rng.random() {
                    leader
                } else {
                    self.any(&members)?
                };
                let others = self.others(&[target]);
                let drops_inbound = self.rng.random();
                let cuts = others.iter().map(|&other| {
                    let (from, to) = if drops_inbound {
                        (other, target)
                    } else {
                        (target, other)
                    };
                    Cut {
                        from,
                        to,
                        loss: Loss::All,
                    }
                });
                Partition {
                    cuts: cuts.collect(),
                    nodes: vec![target],
                    description: if drops_inbound {
                        "inbound blocked:"
                    } else {
                        "outbound blocked:"
                    }
                    .to_owned(),
                    minority: Vec::new(),
                }
            }
            Topology::Inbound => {
                let url = &self.cluster.nodes[leader].setup.peer_url;
                let port = url.rsplit(':').next().unwrap_or_default().parse()?;
                let cuts = self.others(&[leader]).into_iter().map(|from| Cut {
                    from,
                    to: leader,
                    loss: Loss::ToPort(port),
                });
                Partition {
                    cuts: cuts.collect(),
                    nodes: vec![leader],
                    description: "peer port closed:".to_owned(),
                    minority: Vec::new(),
                }
            }
            Topology::BlackHole => {
                let cuts = self.others(&[leader]).into_iter().map(|to| Cut {
                    from: leader,
                    to,
                    loss: Loss::LongerThan(BLACK_HOLE_MTU),
                });
                Partition {
                    cuts: cuts.collect(),
                    nodes: vec![leader],
                    description: "large packets dropped:".to_owned(),
                    minority: Vec::new(),
                }
            }
            Topology::Loss => {
                let percent = self.rng.random_range(10..=40);
                let mut cuts = both_ways(&members, &members);
                for cut in &mut cuts {
                    cut.loss = Loss::Percent(percent);
                }
                Partition {
                    cuts,
                    nodes: members,
                    description: format!("{percent} % of the packets lost between"),
                    minority: Vec::new(),
                }
            }
        })
    }

    /// Alternately partitions and heals.
    async fn flap(
        &mut self,
        partition: &Partition,
        duration: Duration,
    ) -> anyhow::Result<(u64, u64, Vec<Dropped>)> {
        let mut sum: Vec<Dropped> = partition.cuts.iter().map(|&cut| (cut, 0)).collect();
        let begin = self.begin("flapping", &partition.nodes);
        let start = Instant::now();
        while start.elapsed() < duration {
            self.cluster.network()?.cut(&partition.cuts)?;
            let (off, on) = (
                self.rng.random_range(50..500),
                self.rng.random_range(50..500),
            );
            sleep(Duration::from_millis(off)).await;
            let dropped = self.cluster.network()?.dropped(&partition.cuts)?;
            for (total, (_, more)) in sum.iter_mut().zip(dropped) {
                total.1 += more;
            }
            self.cluster.network()?.cut(&[])?;
            sleep(Duration::from_millis(on)).await;
        }
        Ok((begin, self.world.now(), sum))
    }
}

fn isolate(nodes: &[usize], members: &[usize]) -> Partition {
    let others: Vec<usize> = members
        .iter()
        .copied()
        .filter(|node| !nodes.contains(node))
        .collect();
    Partition {
        cuts: both_ways(nodes, &others),
        nodes: nodes.to_vec(),
        description: "isolated".to_owned(),
        minority: nodes.to_vec(),
    }
}

fn both_ways(ones: &[usize], others: &[usize]) -> Vec<Cut> {
    let mut cuts = Vec::new();
    for &one in ones {
        for &other in others.iter().filter(|&&other| other != one) {
            for (from, to) in [(one, other), (other, one)] {
                let cut = Cut {
                    from,
                    to,
                    loss: Loss::All,
                };
                if !cuts.contains(&cut) {
                    cuts.push(cut);
                }
            }
        }
    }
    cuts
}

fn describe(partition: &Partition, dropped: &[Dropped]) -> String {
    let counts: Vec<String> = dropped
        .iter()
        .map(|(cut, packets)| format!("{}>{} {packets}", name(cut.from), name(cut.to)))
        .collect();
    format!(
        "{} {}; packets dropped: {}",
        partition.description,
        names(&partition.nodes),
        counts.join(", ")
    )
}
