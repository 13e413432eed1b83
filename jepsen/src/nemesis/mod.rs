//! The nemesis: injects a fault, holds it, heals it, and records evidence that it took effect.
//!
//! A fault only counts with evidence, such as dropped packets, a process in the stopped state, or an exit by signal 9.
//! If a fault cannot be injected, the reason is recorded and the run does not pass.

mod clock;
mod data_dir;
mod disk;
mod kill;
mod kinds;
mod membership;
mod partition;
mod pause;
mod power;
mod slow;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

use self::kinds::Action;
pub(crate) use self::kinds::{KINDS, Kind, Requirement, Testbed, environment};
use super::connection::Connection;
use super::history::{Fault, Outcome};
use super::members::Cluster;
use super::model::Op;
use super::node::{name, names};
use super::world::World;
use super::{convergence, traffic};

/// How long to wait for a healthy cluster to have a leader before a fault is abandoned.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after a fault within which each member must serve a linearizable read.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(40);
/// How long to wait for the first acknowledged write after the loss of the leader.
const PROBE_TIMEOUT: Duration = Duration::from_secs(12);

/// The result of injecting a fault.
#[derive(Debug, Default)]
struct Injection {
    nodes: Vec<usize>,
    begin: u64,
    end: u64,
    deposed_leader: bool,
    minority: Vec<usize>,
    injected: bool,
    evidence: String,
    /// A liveness failure of the cluster during the fault.
    failure: Option<String>,
}

/// The result of recovering from a fault.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    pub(crate) recovered: Option<u64>,
    pub(crate) converged: Option<u64>,
    pub(crate) failure: Option<String>,
    /// The highest revision that a member returned.
    revision: i64,
}

/// Injects and heals faults.
#[derive(Debug)]
pub(crate) struct Nemesis {
    pub(crate) cluster: Cluster,
    pub(crate) world: Arc<World>,
    pub(crate) rng: ChaCha8Rng,
    /// Whether another program's clients are writing and compacting. Its checker must know every write, so the nemesis
    /// sends none. Hashes are not compared, because their revision could be compacted first.
    pub(crate) has_external_traffic: bool,
}

impl Nemesis {
    /// Injects a fault for about `duration`, heals it, and waits until all members serve again.
    pub(crate) async fn inject_fault(
        &mut self,
        kind: &Kind,
        duration: Duration,
    ) -> anyhow::Result<()> {
        let began = self.world.now();
        let leader = self.leader().await;
        *self.world.active_fault.lock() = kind.name.to_owned();
        let injection = match &leader {
            Ok(leader) => self.dispatch(kind.action, *leader, duration).await,
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        };
        let injection = injection.unwrap_or_else(|error| Injection {
            begin: began,
            end: self.world.now(),
            evidence: format!("{error:#}"),
            ..Injection::default()
        });
        *self.world.active_fault.lock() = format!("healed {}", kind.name);
        let recovery = self.recover().await?;
        self.world.active_fault.lock().clear();
        self.world.history.lock().faults.push(Fault {
            kind: kind.name.to_owned(),
            nodes: injection.nodes,
            begin: injection.begin,
            end: injection.end,
            recovered: recovery.recovered,
            converged: recovery.converged,
            failure: recovery.failure.or(injection.failure),
            leader: leader.ok(),
            deposed_leader: injection.deposed_leader,
            minority: injection.minority,
            injected: injection.injected,
            evidence: injection.evidence,
        });
        Ok(())
    }

    async fn dispatch(
        &mut self,
        action: Action,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        match action {
            Action::Kill(scope) => self.kill(scope, leader, duration).await,
            Action::Stop(scope) => self.stop(scope, leader, duration).await,
            Action::Partition(topology) => self.cut(topology, leader, duration).await,
            Action::Slow => self.slow(duration).await,
            Action::Power(scope, mode) => self.power(scope, mode, leader, duration).await,
            Action::Disk(fault) => self.disk(fault, leader, duration).await,
            Action::Members(change) => self.change_members(change, leader, duration).await,
            Action::DataDir(loss) => self.lose_data_dir(loss, leader, duration).await,
            Action::Clock => self.clock(duration).await,
        }
    }

    /// Waits for a leader and returns it.
    async fn leader(&self) -> anyhow::Result<usize> {
        let start = Instant::now();
        while start.elapsed() < LEADER_TIMEOUT {
            if let Some(status) = traffic::leader(&self.world).await {
                return Ok(status.node);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::bail!("no leader within {LEADER_TIMEOUT:?}")
    }

    /// Sends writes to the survivors until one is acknowledged. The survivors must be a majority without the old
    /// leader.
    fn probe(&self, survivors: Vec<usize>) {
        if !self.has_external_traffic {
            let world = Arc::clone(&self.world);
            tokio::spawn(traffic::probe(world, survivors, 0, PROBE_TIMEOUT));
        }
    }

    /// Heals all faults and restarts all members. Waits until each serves a linearizable read and has the same hash.
    pub(crate) async fn recover(&mut self) -> anyhow::Result<Recovery> {
        if let Ok(network) = self.cluster.network() {
            network.cut(&[])?;
        }
        let mut recovery = Recovery::default();
        let start = Instant::now();
        let members = self.world.members();
        let mut waiting = members.clone();
        while !waiting.is_empty() {
            self.cluster.restart(&waiting)?;
            let mut remaining = Vec::new();
            for node in waiting {
                match self.revision(node).await {
                    Some(revision) => recovery.revision = recovery.revision.max(revision),
                    None => remaining.push(node),
                }
            }
            waiting = remaining;
            if start.elapsed() > RECOVERY_TIMEOUT {
                recovery.failure = Some(format!(
                    "{} did not serve a read within {RECOVERY_TIMEOUT:?} after the fault",
                    names(&waiting)
                ));
                return Ok(recovery);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        recovery.recovered = Some(self.world.now());
        if self.has_external_traffic {
            self.cluster.disallow_exit(&members);
            return Ok(recovery);
        }
        // Block compactions, because a compacted revision has no hash.
        let world = Arc::clone(&self.world);
        let _guard = world.compaction.lock().await;
        for &node in &members {
            let revision = self.revision(node).await.unwrap_or(0);
            recovery.revision = recovery.revision.max(revision);
        }
        match convergence::wait(&self.world, &members, recovery.revision).await {
            Ok(_) => recovery.converged = Some(self.world.now()),
            Err(error) => recovery.failure = Some(format!("{error:#}")),
        }
        self.cluster.disallow_exit(&members);
        Ok(recovery)
    }

    /// Sends and records a linearizable read, and returns its revision. A single member has no peer to compare hashes
    /// with, so it lists all its keys for the checker to compare with the history.
    pub(crate) async fn revision(&self, node: usize) -> Option<i64> {
        let endpoint = self.world.endpoints[node].clone();
        let mut connection = Connection::new(endpoint, Duration::from_secs(1));
        let op = match self.world.endpoints.len() {
            1 => Op::List {
                prefix: String::new(),
                serializable: false,
            },
            _ => Op::Get {
                key: "ready".to_owned(),
                serializable: false,
            },
        };
        let process = self.world.new_process();
        let operation = self.world.invoke(&mut connection, process, node, op).await;
        (operation.outcome == Outcome::Ok).then_some(operation.revision)
    }

    /// Picks one of these members at random.
    fn any(&mut self, nodes: &[usize]) -> anyhow::Result<usize> {
        anyhow::ensure!(!nodes.is_empty(), "there is no member for this fault");
        Ok(nodes[self.rng.random_range(0..nodes.len())])
    }

    /// Returns all members except `nodes`.
    fn others(&self, nodes: &[usize]) -> Vec<usize> {
        let members = self.world.members();
        let others = members.into_iter().filter(|node| !nodes.contains(node));
        others.collect()
    }

    /// Picks `count` members at random, including `first`.
    fn subset(&mut self, first: usize, count: usize) -> Vec<usize> {
        let mut others = self.others(&[first]);
        others.shuffle(&mut self.rng);
        let mut subset = vec![first];
        subset.extend(others.into_iter().take(count - 1));
        subset.sort_unstable();
        subset
    }

    /// Returns the quorum size.
    fn majority(&self) -> usize {
        self.world.members().len() / 2 + 1
    }

    fn begin(&self, action: &str, nodes: &[usize]) -> u64 {
        *self.world.active_fault.lock() = format!("{action} {}", names(nodes));
        self.world.now()
    }

    /// Describes the new leader, for the evidence of a fault.
    fn new_leader(&self, before: usize) -> String {
        match self.world.last_known_leader() {
            Some((leader, term)) if leader != before => {
                format!("then {} led in term {term}", name(leader))
            }
            _ => "no other member became leader".to_owned(),
        }
    }
}

async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}
