//! The faults, and how they are injected. The first member leads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rustix::process::Signal;
use tokio::runtime::Builder;

use super::clients::{Clients, Control, Outcome};
use crate::servers::{Cluster, MEMBERS, ServerSpec};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// How long the clients write before the fault, and between two restarts.
pub(super) const LEAD_TIME: Duration = Duration::from_secs(1);
/// How long they write afterwards. It is longer than the TTL of their lease.
const FAULT_DURATION: Duration = Duration::from_secs(6);
const STALL_DURATION: Duration = Duration::from_secs(10);
const SATURATION_DURATION: Duration = Duration::from_secs(600);
const SLOW_SYNC_MS: f64 = 100.0;

/// What happens to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Fault {
    /// The leader is killed
    Kill,
    /// The leader hangs, and its connections stay open
    Hang,
    /// The leader's syncs stall for 10 s. Requires strace
    LeaderDisk,
    /// The members restart one at a time
    Restart,
    /// All syncs take 100 ms, and the leader is killed. Requires strace
    SlowSyncs,
    /// The leader is cut off from both followers
    Cut,
    /// The link between the leader and one follower is cut
    Link,
    /// One follower receives from the leader, but cannot send to it
    OneWay,
    /// One follower's syncs stall for 10 s. Requires strace
    FollowerDisk,
    /// No fault, but ten minutes of saturating load
    Saturation,
    /// No fault and no clients: measures the CPU usage for 20 s
    Idle,
}

impl Fault {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Kill => "leader killed",
            Self::Hang => "leader hangs",
            Self::LeaderDisk => "leader's disk stalls",
            Self::Restart => "rolling restart",
            Self::SlowSyncs => "100 ms syncs, leader killed",
            Self::Cut => "leader cut off",
            Self::Link => "one link cut",
            Self::OneWay => "one-way link",
            Self::FollowerDisk => "follower's disk stalls",
            Self::Saturation => "saturating load",
            Self::Idle => "idle",
        }
    }

    /// Returns the member that is hit first, and gets no requests.
    fn victim(self) -> usize {
        match self {
            Self::Link | Self::OneWay | Self::FollowerDisk | Self::Saturation => FOLLOWER,
            _ => LEADER,
        }
    }

    /// Returns how to start a cluster for this fault.
    pub(super) fn prepare(self, spec: &ServerSpec) -> ServerSpec {
        let mut spec = spec.clone();
        match self {
            Self::SlowSyncs => spec.delays.sync_ms = SLOW_SYNC_MS,
            Self::LeaderDisk | Self::FollowerDisk => spec.untraced_member = Some(self.victim()),
            Self::Cut | Self::Link | Self::OneWay => spec.has_partition_proxy = true,
            _ => {}
        }
        spec
    }

    /// Runs one round on a cluster that was started for it.
    pub(super) fn measure(self, cluster: &mut Cluster) -> Result<Outcome> {
        cluster.move_leader(LEADER)?;
        let control = Arc::new(Control::default());
        control.avoided.store(self.victim(), Ordering::Relaxed);
        let (clients, (started, start)) = (
            Clients::new(cluster.endpoints(0), control.clone()),
            std::sync::mpsc::channel(),
        );
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let running = thread::spawn(move || {
            runtime.block_on(clients.run(self == Self::Saturation, move || {
                started.send(()).unwrap_or(())
            }))
        });
        // If the clients cannot start, their thread has the reason.
        let injected = start
            .recv()
            .map_or(Ok(()), |()| self.inject(cluster, &control));
        control.is_done.store(true, Ordering::Relaxed);
        let outcome = running
            .join()
            .map_err(|_| anyhow!("the clients panicked"))?;
        injected.context("injecting the fault").and(outcome)
    }

    fn inject(self, cluster: &mut Cluster, control: &Control) -> Result<()> {
        thread::sleep(LEAD_TIME);
        match self {
            Self::Kill | Self::SlowSyncs => cluster.member(LEADER).signal(Signal::KILL)?,
            Self::Hang => cluster.member(LEADER).signal(Signal::STOP)?,
            Self::Cut => cluster.cut(|from, to| from == LEADER || to == LEADER)?,
            Self::Link => cluster
                .cut(|from, to| [[LEADER, FOLLOWER], [FOLLOWER, LEADER]].contains(&[from, to]))?,
            Self::OneWay => cluster.cut(|from, to| [from, to] == [FOLLOWER, LEADER])?,
            Self::LeaderDisk | Self::FollowerDisk => {
                cluster.member(self.victim()).stall_syncs(STALL_DURATION)?;
                thread::sleep(LEAD_TIME);
                return Ok(());
            }
            Self::Restart => {
                return (0..MEMBERS).try_for_each(|member| restart(cluster, member, control));
            }
            Self::Saturation => thread::sleep(SATURATION_DURATION - FAULT_DURATION),
            Self::Idle => {}
        }
        thread::sleep(FAULT_DURATION);
        Ok(())
    }
}

fn restart(cluster: &mut Cluster, member: usize, control: &Control) -> Result<()> {
    control.avoided.store(member, Ordering::Relaxed);
    thread::sleep(LEAD_TIME / 2);
    cluster.member(member).stop(Signal::TERM)?;
    cluster.member(member).respawn()?;
    cluster.wait_until_healthy()?;
    thread::sleep(LEAD_TIME / 2);
    Ok(())
}
