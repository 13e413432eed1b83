//! What is broken on purpose. Each fault takes hold, lasts, is healed, and brings the proof that it really happened.
//!
//! A fault counts only with its proof: packets counted as dropped, a process seen as stopped, an end by signal 9. If a
//! fault could not be caused, that is recorded with the reason, and the run does not pass.

mod clock;
mod disk;
mod folder;
mod kill;
mod kinds;
mod membership;
mod partition;
mod power;
mod slow;
mod stop;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::SliceRandom;

use self::kinds::What;
pub(crate) use self::kinds::{KINDS, Kind, Need, Site, environment, find};
use super::connection::Connection;
use super::history::{Fault, Outcome};
use super::members::Cluster;
use super::model::Op;
use super::node::{name, names};
use super::world::World;
use super::{convergence, traffic};
use crate::sim::SimRng;

/// How long a cluster that is whole may be without a leader before a fault is called off.
const LEADER_PATIENCE: Duration = Duration::from_secs(10);
/// How long after a fault each member must answer a linearizable read.
const RECOVERY_PATIENCE: Duration = Duration::from_secs(40);
/// How long to wait for the next acknowledged write after the leader was taken.
const PROBE_PATIENCE: Duration = Duration::from_secs(12);

/// What happened during a fault.
#[derive(Debug, Default)]
struct Struck {
    nodes: Vec<usize>,
    begin: u64,
    end: u64,
    took_leader: bool,
    minority: Vec<usize>,
    happened: bool,
    proof: String,
    /// What the cluster failed to do while the fault lasted.
    failure: Option<String>,
}

/// What happened after a fault.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    pub(crate) recovered: Option<u64>,
    pub(crate) converged: Option<u64>,
    pub(crate) damage: Option<String>,
    /// The newest revision that a member answered with.
    revision: i64,
}

/// Causes the faults.
#[derive(Debug)]
pub(crate) struct Nemesis {
    pub(crate) cluster: Cluster,
    pub(crate) world: Arc<World>,
    pub(crate) rng: SimRng,
    /// Another program's clients are writing and compacting. Its checker must know every write, so none is sent from
    /// here, and a hash cannot be taken before its revision is compacted.
    pub(crate) has_external_traffic: bool,
}

impl Nemesis {
    /// Breaks something for about that long, heals it, and waits until all members serve again.
    pub(crate) async fn strike(&mut self, kind: &Kind, duration: Duration) -> anyhow::Result<()> {
        let began = self.world.now();
        let leader = self.leader().await;
        *self.world.broken.lock() = kind.name.to_owned();
        let struck = match &leader {
            Ok(leader) => self.dispatch(kind.what, *leader, duration).await,
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        };
        let struck = struck.unwrap_or_else(|error| Struck {
            begin: began,
            end: self.world.now(),
            proof: format!("{error:#}"),
            ..Struck::default()
        });
        *self.world.broken.lock() = format!("healed {}", kind.name);
        let recovery = self.recover().await?;
        self.world.broken.lock().clear();
        self.world.history.lock().faults.push(Fault {
            kind: kind.name.to_owned(),
            nodes: struck.nodes,
            begin: struck.begin,
            end: struck.end,
            recovered: recovery.recovered,
            converged: recovery.converged,
            damage: recovery.damage.or(struck.failure),
            leader: leader.ok(),
            took_leader: struck.took_leader,
            minority: struck.minority,
            happened: struck.happened,
            proof: struck.proof,
        });
        Ok(())
    }

    async fn dispatch(
        &mut self,
        what: What,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Struck> {
        match what {
            What::Kill(whom) => self.kill(whom, leader, duration).await,
            What::Stop(whom) => self.stop(whom, leader, duration).await,
            What::Cut(form) => self.cut(form, leader, duration).await,
            What::Slow => self.slow(duration).await,
            What::Power(whom, how) => self.power(whom, how, leader, duration).await,
            What::Disk(trouble) => self.disk(trouble, leader, duration).await,
            What::Members(change) => self.change_members(change, leader, duration).await,
            What::Folder(loss) => self.lose_folder(loss, leader, duration).await,
            What::Clock => self.clock(duration).await,
        }
    }

    /// Who leads now.
    async fn leader(&self) -> anyhow::Result<usize> {
        let since = Instant::now();
        while since.elapsed() < LEADER_PATIENCE {
            if let Some(status) = traffic::leader(&self.world).await {
                return Ok(status.node);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::bail!("no member has said for {LEADER_PATIENCE:?} that it leads")
    }

    /// Sends writes to the survivors until one is acknowledged. For survivors that are a majority without their old
    /// leader and must elect a new one.
    fn probe(&self, survivors: Vec<usize>) {
        if !self.has_external_traffic {
            let world = Arc::clone(&self.world);
            tokio::spawn(traffic::probe(world, survivors, 0, PROBE_PATIENCE));
        }
    }

    /// Heals and starts everything. Returns when every member has answered a linearizable read and shows the same hash.
    pub(crate) async fn recover(&mut self) -> anyhow::Result<Recovery> {
        if let Ok(network) = self.cluster.network() {
            network.cut(&[])?;
        }
        let mut recovery = Recovery::default();
        let since = Instant::now();
        let members = self.world.members();
        let mut waiting = members.clone();
        while !waiting.is_empty() {
            self.cluster.restart(&waiting)?;
            let mut still = Vec::new();
            for node in waiting {
                match self.revision(node).await {
                    Some(revision) => recovery.revision = recovery.revision.max(revision),
                    None => still.push(node),
                }
            }
            waiting = still;
            if since.elapsed() > RECOVERY_PATIENCE {
                recovery.damage = Some(format!(
                    "{} did not answer a read within {RECOVERY_PATIENCE:?} after the fault",
                    names(&waiting)
                ));
                return Ok(recovery);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        recovery.recovered = Some(self.world.now());
        if self.has_external_traffic {
            self.cluster.forgive_no_more(&members);
            return Ok(recovery);
        }
        // No compaction meanwhile: a compacted revision has no hash.
        let world = Arc::clone(&self.world);
        let _guard = world.compaction.lock().await;
        for &node in &members {
            let revision = self.revision(node).await.unwrap_or(0);
            recovery.revision = recovery.revision.max(revision);
        }
        match convergence::wait(&self.world, &members, recovery.revision).await {
            Ok(_) => recovery.converged = Some(self.world.now()),
            Err(error) => recovery.damage = Some(format!("{error:#}")),
        }
        self.cluster.forgive_no_more(&members);
        Ok(recovery)
    }

    /// Sends a linearizable read, which is recorded like all others. A single member has nobody to compare its hash
    /// with, so it shows all its keys, and the checker compares them with the history.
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
        let operation = self.world.ask(&mut connection, process, node, op).await;
        (operation.outcome == Outcome::Ok).then_some(operation.revision)
    }

    /// A random one of these members.
    fn any(&mut self, nodes: &[usize]) -> anyhow::Result<usize> {
        anyhow::ensure!(!nodes.is_empty(), "there is no member for this fault");
        Ok(nodes[self.rng.random_range(0..nodes.len())])
    }

    /// All members but these.
    fn others(&self, nodes: &[usize]) -> Vec<usize> {
        let members = self.world.members();
        let others = members.into_iter().filter(|node| !nodes.contains(node));
        others.collect()
    }

    /// That many members, `first` among them.
    fn some(&mut self, first: usize, count: usize) -> Vec<usize> {
        let mut others = self.others(&[first]);
        others.shuffle(&mut self.rng);
        let mut some = vec![first];
        some.extend(others.into_iter().take(count - 1));
        some.sort_unstable();
        some
    }

    /// How many make a majority.
    fn majority(&self) -> usize {
        self.world.members().len() / 2 + 1
    }

    fn begin(&self, what: &str, nodes: &[usize]) -> u64 {
        *self.world.broken.lock() = format!("{what} {}", names(nodes));
        self.world.now()
    }

    /// Names the new leader, for the proof of a fault.
    fn new_leader(&self, before: usize) -> String {
        match self.world.rumoured_leader() {
            Some((leader, term)) if leader != before => {
                format!("then {} led in term {term}", name(leader))
            }
            _ => "no other member became leader".to_owned(),
        }
    }
}

/// Sleeps for the time that a fault lasts.
async fn last(duration: Duration) {
    tokio::time::sleep(duration).await;
}
