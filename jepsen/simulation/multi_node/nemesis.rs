//! Injects faults into the simulated cluster.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::faults::{CrashKind, Fault, Link};
use super::{Event, Host, POWER_LOSS_TIMEOUT, World};
use crate::checker::Violation;

impl World {
    pub(super) fn inject(&mut self, fault: Fault) -> Result<(), Violation> {
        self.trace_event(&format!("{fault:?}"), 0);
        let now = self.simulation.now();
        match fault {
            Fault::Crash {
                hosts,
                kind,
                downtimes,
            } => {
                let is_all = hosts.len() == self.hosts.len();
                self.coverage.blackouts += u64::from(is_all);
                for (host, down) in hosts.into_iter().zip(downtimes) {
                    if self.hosts[host].incarnation.is_none() {
                        continue;
                    }
                    match kind {
                        CrashKind::PowerLoss => self.coverage.power_losses += 1,
                        CrashKind::Kill => self.coverage.kills += 1,
                    }
                    self.crash(host, kind)?;
                    self.at(down, Event::Start(host));
                }
            }
            Fault::PowerLossDuringIo { host, operations } => {
                let Host {
                    disk, incarnation, ..
                } = &mut self.hosts[host];
                if let Some(incarnation) = incarnation
                    && incarnation.cut_at.is_none()
                {
                    disk.cut_power_after(operations);
                    incarnation.cut_at = Some(disk.operations() + operations);
                    incarnation.has_bad_disk = true;
                    let group = incarnation.group;
                    self.at(POWER_LOSS_TIMEOUT, Event::PowerLossDuringIo(host, group));
                }
            }
            Fault::FailedSync { host, syncs } => {
                let Host {
                    disk, incarnation, ..
                } = &mut self.hosts[host];
                if let Some(incarnation) = incarnation {
                    disk.fail_sync_after(syncs);
                    incarnation.has_bad_disk = true;
                }
            }
            Fault::Stop { host } => self.stop(host),
            Fault::Pause { host, time } => {
                let Host {
                    id, incarnation, ..
                } = &mut self.hosts[host];
                if let Some(incarnation) = incarnation
                    && !incarnation.is_paused
                    && incarnation.stopped.is_none()
                {
                    self.coverage.pauses += 1;
                    incarnation.is_paused = true;
                    let group = incarnation.group;
                    self.network.pause(*id, now);
                    self.simulation.pause(group);
                    self.at(time, Event::Resume(host, group));
                }
            }
            Fault::SlowDisk {
                host,
                log,
                apply,
                time,
            } => {
                self.coverage.slow_disks += 1;
                self.hosts[host].tasks.slow_down(log, apply);
                self.at(time, Event::FastDisk(host));
            }
            Fault::SlowSyncs {
                host,
                sync_ms,
                time,
            } => {
                self.coverage.slow_disks += 1;
                self.hosts[host].tasks.set_sync_ms(sync_ms);
                self.at(time, Event::FastDisk(host));
            }
            Fault::Cut { links, time } => {
                self.coverage.partitions += 1;
                self.cut(&links);
                self.at(time, Event::Heal(links));
            }
            Fault::Flap {
                links,
                half_period,
                times,
            } => {
                self.coverage.partitions += 1;
                self.flap(links, half_period, false, times * 2);
            }
            Fault::DegradedLinks {
                links,
                quality,
                time,
            } => {
                self.coverage.degraded_links += 1;
                for &(from, to) in &links {
                    self.network.set_quality(from, to, quality.clone());
                }
                self.at(time, Event::RestoreLinks(links));
            }
            Fault::TimeJump { time } => self.simulation.advance(time),
            Fault::ClockSkew {
                host,
                clock_skew_ms,
            } => {
                self.hosts[host]
                    .clock_skew_ms
                    .store(clock_skew_ms, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    pub(super) fn cut(&self, links: &[Link]) {
        for &(from, to) in links {
            self.network.cut(from, to, self.simulation.now());
        }
    }

    pub(super) fn flap(
        &mut self,
        links: Vec<Link>,
        half_period: Duration,
        is_cut: bool,
        remaining_flaps: u32,
    ) {
        if is_cut {
            for &(from, to) in &links {
                self.network.heal(from, to);
            }
        }
        if remaining_flaps == 0 || !self.faults_enabled {
            return;
        }
        if !is_cut {
            self.cut(&links);
        }
        let next = Event::Flap {
            links,
            half_period,
            is_cut: !is_cut,
            remaining_flaps: remaining_flaps - 1,
        };
        self.at(half_period, next);
    }
}
