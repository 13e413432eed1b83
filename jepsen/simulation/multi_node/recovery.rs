//! The liveness phase of a run: after all faults are healed, the cluster must recover, quiesce and converge.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft_rt::AsyncRuntime;
use rand::RngExt;

use super::faults::{self, CrashKind};
use super::{Event, Host, Incarnation, QUIESCE_TIMEOUT, RECOVERY_TIMEOUT, World, violation};
use crate::checker::{Operation, Violation};
use crate::node::clients::{self, Client};
use crate::runtime::{Simulation, TaskGroup};

impl World {
    /// Stops injecting faults and heals the active ones.
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        self.trace_event("heal all", 0);
        self.faults_enabled = false;
        for event in std::mem::take(&mut self.events).into_values() {
            match event {
                Event::Heal(_)
                | Event::RestoreLinks(_)
                | Event::FastDisk(_)
                | Event::Resume(..)
                | Event::Flap { .. } => {
                    self.handle_event(event)?;
                }
                // Members with a pending shutdown or power loss are crashed below.
                Event::InjectFault
                | Event::Start(_)
                | Event::PowerLossDuringIo(..)
                | Event::ShutdownTimeout(..) => {}
            }
        }
        for host in 0..self.hosts.len() {
            let Host {
                boots, incarnation, ..
            } = &self.hosts[host];
            let is_old = self.is_upgraded && *boots == 1;
            let ends = |incarnation: &Incarnation| {
                incarnation.has_bad_disk || incarnation.stopped.is_some() || is_old
            };
            if incarnation.as_ref().is_some_and(ends) {
                self.crash(host, CrashKind::PowerLoss)?;
            }
            self.start(host);
        }
        Ok(())
    }

    /// Waits until every member serves and has accepted a write. Returns the elapsed time.
    pub(super) fn recover(&mut self) -> Result<Duration, Violation> {
        let since = self.simulation.now();
        let mut probed = BTreeSet::new();
        let written = Arc::new(AtomicUsize::new(0));
        let active_count = |world: &Self| {
            let hosts = 0..world.hosts.len();
            hosts.filter(|host| world.is_active(*host)).count()
        };
        while written.load(Ordering::Relaxed) < active_count(self) {
            self.step()?;
            for host in 0..self.hosts.len() {
                if !probed.contains(&host) && self.probe(host, &written) {
                    probed.insert(host);
                }
            }
            if self.simulation.now() > since + RECOVERY_TIMEOUT {
                let incarnations = self.hosts.iter().map(|host| host.incarnation.as_ref());
                let serving = incarnations.map(|incarnation| {
                    incarnation.is_some_and(|incarnation| incarnation.node.is_some())
                });
                let message = format!(
                    "{RECOVERY_TIMEOUT:?} after everything was healed, only {} members of {} accept writes; serving: {:?}",
                    written.load(Ordering::Relaxed),
                    active_count(self),
                    serving.collect::<Vec<_>>()
                );
                return violation(message);
            }
        }
        Ok(self.simulation.now() - since)
    }

    /// Checks that some member accepts writes during a persistent partition that leaves a majority connected.
    pub(super) fn check_liveness_under_partition(&mut self) -> Result<(), Violation> {
        let leader = self.leader();
        let links = faults::persistent_partition(&mut self.rng, &self.ids, leader);
        if !faults::has_majority(&self.ids, &links) {
            return Ok(());
        }
        self.coverage.persistent_partitions += 1;
        self.trace_event(&format!("persistent {links:?}"), 0);
        self.cut(&links);
        let since = self.simulation.now();
        let written = Arc::new(AtomicUsize::new(0));
        for host in 0..self.hosts.len() {
            self.probe(host, &written);
        }
        while written.load(Ordering::Relaxed) == 0 {
            self.step()?;
            if self.simulation.now() > since + RECOVERY_TIMEOUT {
                return violation(format!(
                    "a majority is connected, but no member has accepted a write in {RECOVERY_TIMEOUT:?}; cut: {links:x?}"
                ));
            }
        }
        // Give the isolated members time to detect the partition.
        let extra_ms = self.rng.random_range(0..2_000);
        let until = self.simulation.now() + Duration::from_millis(extra_ms);
        while self.simulation.now() < until {
            self.step()?;
        }
        for (from, to) in links {
            self.network.heal(from, to);
        }
        Ok(())
    }

    /// Returns a client of a member, and the group in which it must run. Returns `None` if the member is not serving.
    pub(super) fn client(&self, host: usize, timeout: Duration) -> Option<(Client, TaskGroup)> {
        let incarnation = self.hosts[host].incarnation.as_ref()?;
        let client = Client {
            node: incarnation.node.clone()?,
            shared: Arc::clone(&self.shared),
            max_served: Arc::clone(&self.hosts[host].max_served),
            timeout,
            pause: 0..=0,
            never_cancels: true,
        };
        Some((client, incarnation.group))
    }

    /// Spawns a task that performs an operation once on a member, and passes on whether it succeeded.
    pub(super) fn call_once(
        &self,
        host: usize,
        operation: Operation,
        timeout: Duration,
        done: impl FnOnce(bool) + Send + 'static,
    ) {
        match self.client(host, timeout) {
            Some((client, group)) => drop(self.simulation.spawn_in(group, async move {
                done(client.call(operation, false).await == Some(true));
            })),
            None => done(false),
        }
    }

    /// Returns a put whose value is unique in this run.
    pub(super) fn unique_put(&mut self) -> Operation {
        self.probes += 1;
        Operation::Put {
            key: Bytes::from_static(b"key/probe"),
            value: format!("put {}", self.probes).into(),
        }
    }

    /// Spawns a task that writes to a member until it succeeds. Returns false if the member is not serving yet.
    pub(super) fn probe(&mut self, host: usize, written: &Arc<AtomicUsize>) -> bool {
        let Some((client, group)) = self.client(host, Duration::from_millis(500)) else {
            return false;
        };
        let written = Arc::clone(written);
        let first = self.probes;
        self.probes += 1_000_000;
        drop(self.simulation.spawn_in(group, async move {
            for probe in first.. {
                let put = Operation::Put {
                    key: Bytes::from_static(b"key/probe"),
                    value: format!("probe {probe}").into(),
                };
                if client.call(put, false).await == Some(true) {
                    break;
                }
                Simulation::sleep(Duration::from_millis(10)).await;
            }
            written.fetch_add(1, Ordering::Relaxed);
        }));
        true
    }

    /// Waits, under load, until the cluster has the highest feature level that its members support.
    pub(super) fn wait_for_upgrade(&mut self) -> Result<(), Violation> {
        let since = self.simulation.now();
        let is_upgraded_member = |host: &Host| {
            let internals = host
                .incarnation
                .as_ref()
                .and_then(|incarnation| incarnation.internals.as_ref());
            internals
                .is_some_and(|(_, reader)| reader.view().feature_level == host.max_feature_level)
        };
        while !(0..self.hosts.len())
            .all(|host| !self.is_active(host) || is_upgraded_member(&self.hosts[host]))
        {
            self.step()?;
            if self.simulation.now() > since + RECOVERY_TIMEOUT {
                let message =
                    "all members support a higher feature level, but the cluster does not upgrade";
                return violation(message.to_owned());
            }
        }
        Ok(())
    }

    /// Stops the clients, and waits until all members and watchers have reached the same revision.
    pub(super) fn quiesce(&mut self) -> Result<(), Violation> {
        *self.shared.is_over.lock() = true;
        let since = self.simulation.now();
        loop {
            for _ in 0..64 {
                self.step()?;
            }
            let running = self.clients.load(Ordering::Relaxed);
            let known = self.shared.checker.lock().known();
            let progress: Vec<(u64, i64, i64, usize)> = self
                .hosts
                .iter()
                .filter_map(|host| {
                    let (_, reader) = host.incarnation.as_ref()?.internals.as_ref()?;
                    let view = reader.view();
                    let applied = view.applied.map_or(0, |id| id.index);
                    let watched = host.watched.load(Ordering::Relaxed);
                    let leases = reader.leases().len();
                    Some((applied, view.revision, watched, leases))
                })
                .collect();
            let has_converged = progress
                .iter()
                .all(|one| *one == progress[0] && one.1 == one.2 && one.1 >= known && one.3 == 0);
            let roamed = self.roaming_watcher.cursor.load(Ordering::Relaxed);
            let has_converged = has_converged && progress.iter().all(|one| one.1 == roamed);
            if running == 0 && has_converged {
                return Ok(());
            }
            if self.simulation.now() > since + QUIESCE_TIMEOUT {
                return violation(format!(
                    "{QUIESCE_TIMEOUT:?} after the workload stopped, {running} clients are still running; (entry, revision, watched, leases): {progress:?}, \
                     known: {known}, the roaming watcher saw {roamed}"
                ));
            }
        }
    }

    /// Checks the final state of every member against the history.
    pub(super) fn compare(&mut self) -> Result<(), Violation> {
        self.check_members()?;
        self.observe()?;
        self.check_states()?;
        self.trace_event("compare", 0);
        let _entered = self.simulation.enter();
        for (nth, host) in self.hosts.iter().enumerate() {
            if !self.is_active(nth) {
                continue;
            }
            let internals = host
                .incarnation
                .as_ref()
                .and_then(|incarnation| incarnation.internals.as_ref());
            let Some((_, reader)) = internals else {
                return violation(format!("member {:x} is not running", host.id));
            };
            let oldest = reader.view().compact_revision.max(1);
            clients::observe_after(reader, &self.shared, oldest)?;
            clients::compare(reader, &self.shared, &mut self.rng)?;
        }
        Ok(())
    }
}
