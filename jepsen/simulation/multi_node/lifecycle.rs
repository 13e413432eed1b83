//! The lifecycle of member processes: start, serve, stop, crash and pause.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::types::feature_level;
use holdfast_store::Store;
use holdfast_store::simulation::{BootIds, BootstrapMode, Handshaker, Inbound, PeerProgressStore};
use parking_lot::Mutex;
use rand::{Rng, RngExt};

use super::faults::CrashKind;
use super::invariants::Observed;
use super::{
    CLIENTS, Event, Host, Incarnation, Role, Running, SHUTDOWN_TIMEOUT, World, is_removal, leases,
    violation, watcher,
};
use crate::checker::Violation;
use crate::node::clients::{self, Client};
use crate::node::environment::{self, Syncs, VirtualClock};
use crate::node::{self, Boot};
use crate::runtime::TaskGroup;

impl World {
    /// Ends a member's incarnation if it has lost power, shut down, or stopped on a disk failure.
    pub(super) fn poll_exit(&mut self, host: usize) -> Result<(), Violation> {
        let Host {
            disk, incarnation, ..
        } = &self.hosts[host];
        let Some(incarnation) = incarnation else {
            return Ok(());
        };
        if incarnation
            .cut_at
            .is_some_and(|cut_at| disk.operations() >= cut_at)
        {
            self.coverage.power_losses_during_io += 1;
            self.crash(host, CrashKind::PowerLoss)?;
            self.start_later(host);
            return Ok(());
        }
        if incarnation
            .stopped
            .as_ref()
            .is_some_and(|stopped| *stopped.lock())
        {
            self.coverage.stops += 1;
            self.crash(host, CrashKind::Kill)?;
            self.start_later(host);
            return Ok(());
        }
        let Some(node) = &incarnation.node else {
            return Ok(());
        };
        match node.failure() {
            Some(_) if incarnation.has_bad_disk => {
                self.coverage.failed_syncs += 1;
                self.crash(host, CrashKind::PowerLoss)?;
                self.start_later(host);
                Ok(())
            }
            Some(reason) if self.hosts[host].role == Role::Leaving && is_removal(&reason) => {
                self.hosts[host].role = Role::Removed;
                self.crash(host, CrashKind::Kill)
            }
            Some(reason) => violation(format!("a member stopped unexpectedly: {reason}")),
            None => Ok(()),
        }
    }

    pub(super) fn start_later(&mut self, host: usize) {
        let delay = self.rng.random_range(0..2_000);
        self.at(Duration::from_millis(delay), Event::Start(host));
    }

    pub(super) fn resume(&mut self, host: usize, group: TaskGroup) {
        let Host {
            id, incarnation, ..
        } = &mut self.hosts[host];
        if let Some(incarnation) = incarnation
            && incarnation.group == group
            && incarnation.is_paused
        {
            incarnation.is_paused = false;
            self.network.resume(*id);
            self.simulation.resume(group);
            self.trace_event("resume", self.hosts[host].id);
        }
    }

    /// Starts a graceful shutdown, as on SIGTERM. The member transfers leadership while its clients keep running.
    pub(super) fn stop(&mut self, host: usize) {
        let Some(incarnation) = &mut self.hosts[host].incarnation else {
            return;
        };
        let Some(node) = incarnation.node.clone() else {
            return;
        };
        if incarnation.is_paused || incarnation.stopped.is_some() {
            return;
        }
        let stopped = Arc::new(Mutex::new(false));
        incarnation.stopped = Some(Arc::clone(&stopped));
        let group = incarnation.group;
        drop(self.simulation.spawn_in(group, async move {
            node.shutdown().await;
            *stopped.lock() = true;
        }));
        self.at(SHUTDOWN_TIMEOUT, Event::ShutdownTimeout(host, group));
    }

    /// Starts a new incarnation of a member, unless it is running.
    pub(super) fn start(&mut self, host: usize) {
        let group = TaskGroup(self.next_group);
        let known = self.shared.checker.lock().known();
        let compacted = *self.shared.compacted.lock();
        if self.hosts[host].incarnation.is_some() || !self.is_active(host) {
            return;
        }
        self.next_group += 1;
        self.trace_event("start", self.hosts[host].id);
        let host = &mut self.hosts[host];
        host.boots += 1;
        if self.is_upgraded && host.boots == 2 {
            host.max_feature_level = feature_level::NEXT;
            self.coverage.upgrades += 1;
        }
        let boot = Arc::new(Mutex::new(Boot::default()));
        let inbound: Arc<Inbound> = Arc::default();
        let newest = self.rng.next_u64();
        host.boot_ids.insert(newest);
        let boot_ids = BootIds {
            all: host.boot_ids.clone(),
            current: newest,
        };
        let peer_progress = PeerProgressStore::open(Arc::new(host.peer_progress_disk.clone()));
        let peer_progress = Arc::new(peer_progress.expect("the file is replaced atomically"));
        let handshaker = Handshaker::new(host.id, boot_ids, peer_progress, &inbound);
        let handshaker = Arc::new(handshaker);
        let quarantined = Arc::clone(&host.quarantined);
        let (log_options, store_options, mut settings) =
            node::random_options(&mut self.rng, host.id, host.boots);
        if self.purges_log {
            settings.keep_log_bytes /= 16;
            settings.flush_log_bytes /= 16;
        } else {
            settings.keep_log_bytes = u64::MAX;
        }
        let parts = node::Parts {
            member: host.id,
            bootstrap_mode: host
                .initial_members
                .clone()
                .map_or(BootstrapMode::Join, BootstrapMode::New),
            disk: environment::disk(host.disk.clone(), None, &Arc::<Syncs>::default()),
            engine: Arc::clone(&host.engine),
            log_options,
            store_options,
            max_feature_level: host.max_feature_level,
            settings,
            transport: self.network.transport(host.id, Arc::clone(&handshaker)),
            inbound: Arc::clone(&inbound),
            handshaker,
            on_quarantine: Box::new(move |reason| {
                *quarantined.lock() = Some(reason.to_owned());
            }),
            clock: VirtualClock {
                clock_skew_ms: Arc::clone(&host.clock_skew_ms),
            },
            exec: host.tasks.clone(),
        };
        host.incarnation = Some(Incarnation {
            group,
            boot: Arc::clone(&boot),
            internals: None,
            node: None,
            seen: Observed::default(),
            min_revisions: (known, compacted),
            cut_at: None,
            has_bad_disk: false,
            is_paused: false,
            stopped: None,
        });
        self.network.up(host.id, group, inbound);
        drop(self.simulation.spawn_in(group, async move {
            let result = node::start(parts, &boot).await;
            boot.lock().result = Some(result);
        }));
    }

    /// Checks that a newly serving member has everything observed before its start, and starts its clients.
    pub(super) fn on_serving(&mut self, host: usize, node: Store) -> Result<(), Violation> {
        self.trace_event("serves", self.hosts[host].id);
        let entered = self.simulation.enter();
        let Host {
            id,
            max_served,
            watched,
            engine,
            incarnation: Some(incarnation),
            ..
        } = &mut self.hosts[host]
        else {
            return Ok(());
        };
        let view = node.reader().view();
        self.simulation.note("serves", view.revision.unsigned_abs());
        let (revision, compacted) = incarnation.min_revisions;
        let is_behind = view.revision < revision || view.compact_revision.max(0) < compacted;
        if is_behind && !self.expects_data_loss {
            return violation(format!(
                "member {id:x} serves at revision {} and compaction {}, but {revision} and {compacted} were observed before it started",
                view.revision, view.compact_revision
            ));
        }
        if let Some(recovered) = &incarnation.boot.lock().recovered {
            self.coverage.torn_tails += u64::from(recovered.torn_tail.is_some());
        }
        let group = incarnation.group;
        incarnation.node = Some(node.clone());
        for _ in 0..CLIENTS {
            let client = Client {
                node: node.clone(),
                shared: Arc::clone(&self.shared),
                max_served: Arc::clone(max_served),
                timeout: Duration::from_millis(1 << self.rng.random_range(7..13)),
                pause: 13..=18,
                never_cancels: false,
            };
            let running = Running::new(&self.clients);
            drop(self.simulation.spawn_in(group, async move {
                client.run().await;
                drop(running);
            }));
        }
        let watching = watcher::watch(node.clone(), Arc::clone(&self.shared), Arc::clone(watched));
        drop(self.simulation.spawn_in(group, watching));
        let roaming = watcher::roam(
            node.clone(),
            Arc::clone(&self.shared),
            Arc::clone(&self.roaming_watcher),
        );
        drop(self.simulation.spawn_in(group, roaming));
        let lease_client = leases::run_client(
            node.clone(),
            Arc::clone(&self.shared),
            Arc::clone(&self.leases),
        );
        drop(self.simulation.spawn_in(group, lease_client));
        let max_interval = Duration::from_millis(1 << self.rng.random_range(6..14));
        let compactor = clients::compactor(node.clone(), Arc::clone(&self.shared), max_interval);
        drop(self.simulation.spawn_in(group, compactor));
        drop(self.simulation.spawn_in(group, clients::flusher(node)));
        let engine_compactor = clients::engine_compactor(Arc::clone(engine));
        drop(self.simulation.spawn_in(group, engine_compactor));
        drop(entered);
        Ok(())
    }

    /// Crashes a member, after recording what was visible on it.
    pub(super) fn crash(&mut self, host: usize, kind: CrashKind) -> Result<(), Violation> {
        let now = self.simulation.now();
        let seed = self.rng.next_u64();
        self.trace_event(&format!("{kind:?}"), self.hosts[host].id);
        let host = &mut self.hosts[host];
        let Some(incarnation) = host.incarnation.take() else {
            return Ok(());
        };
        if let Some((_, reader)) = &incarnation.internals
            && !self.expects_data_loss
        {
            let _entered = self.simulation.enter();
            clients::observe(reader, &self.shared)?;
        }
        self.coverage.unfinished_starts += u64::from(incarnation.node.is_none());
        self.network
            .down(host.id, kind == CrashKind::PowerLoss, now);
        // Crash the disk first, so that the node's destructors cannot write to it.
        for disk in [&mut host.disk, &mut host.peer_progress_disk] {
            let survivor = (kind == CrashKind::Kill).then(|| disk.fork(seed));
            disk.crash();
            if let Some(survivor) = survivor {
                *disk = survivor;
            }
        }
        self.simulation.kill(incarnation.group);
        {
            let _entered = self.simulation.enter();
            drop(incarnation);
        }
        host.engine.crash();
        Ok(())
    }
}
