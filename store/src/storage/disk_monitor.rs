//! Monitors free disk space in the background. Writes are rejected while space is low, and accepted again afterwards.
//!
//! There are two thresholds, derived from what the node itself may have to write:
//! - below two WAL segments plus twice the memtables, writes that add data are rejected; deletions and compactions are
//!   accepted, because they free space;
//! - below the next WAL segment plus the memtables, only alarms and membership changes are accepted.
//!
//! No alarm has to be disarmed afterwards. A ballast file reserves space, so that a node can start even on a completely
//! full disk. Startup then removes the file, and it is recreated when there is space.
//!
//! A write that still hits a full disk blocks: an engine write is retried ([`DiskSpace::report_full`]), and the WAL
//! worker waits for its next segment.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_state::wal::Wal;
use parking_lot::{Condvar, Mutex};
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::runtime::BackgroundWorker;

/// How often free space is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The name of the ballast file in the member directory.
pub(crate) const BALLAST: &str = "ballast";
/// Enough for many starts, each of which writes a new manifest and a few small files.
const BALLAST_BYTES: u64 = 8 << 20;

/// Which writes are accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// All writes.
    #[default]
    Sufficient,
    /// Only writes that free space: deletions and compactions.
    Low,
    /// Only alarms and membership changes.
    Exhausted,
}

/// A monitored file system.
#[derive(Clone, Debug)]
struct Volume {
    /// The metric label: `data`, `wal`, or `data+wal`.
    name: &'static str,
    dir: PathBuf,
    has_log: bool,
    has_database: bool,
}

/// The result of checking one volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeStatus {
    /// What the volume holds: `data`, `wal`, or `data+wal`.
    pub name: &'static str,
    /// A directory on the volume.
    pub dir: PathBuf,
    /// The bytes available to this user.
    pub free: u64,
    /// The bytes that must be free for all writes to be accepted.
    pub needed: u64,
    /// The resulting level.
    pub level: SpaceLevel,
}

/// The sizes from which the thresholds are derived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpaceRequirements {
    /// The size of a WAL segment.
    pub segment: u64,
    /// The total size of the memtables.
    pub memtables: u64,
}

impl SpaceRequirements {
    /// Returns the free bytes that a volume needs for all writes to be accepted, and for any write to be accepted.
    fn for_volume(self, volume: &Volume, is_next_segment_ready: bool) -> (u64, u64) {
        let (segment, memtables) = (
            if volume.has_log { self.segment } else { 0 },
            if volume.has_database {
                self.memtables
            } else {
                0
            },
        );
        let next = if is_next_segment_ready { 0 } else { segment };
        (2 * segment + 2 * memtables, next + memtables)
    }
}

/// Returns the level for `free` bytes. Improving on `before` takes an extra eighth, so that the level does not flap.
fn level(free: u64, (all, any): (u64, u64), before: SpaceLevel) -> SpaceLevel {
    let reached = |needed: u64, below: SpaceLevel| {
        let margin = if before >= below { needed / 8 } else { 0 };
        free >= needed + margin
    };
    if !reached(any, SpaceLevel::Exhausted) {
        SpaceLevel::Exhausted
    } else if !reached(all, SpaceLevel::Low) {
        SpaceLevel::Low
    } else {
        SpaceLevel::Sufficient
    }
}

/// The disk space status that writes consult.
#[derive(Default)]
pub struct DiskSpace {
    level: AtomicU8,
    /// The number of writes that are blocked on a full disk.
    waiting: AtomicUsize,
    last_poll: Mutex<LastPoll>,
    state: Mutex<State>,
    /// Wakes the monitor early.
    poll_requested: Condvar,
    /// Blocked writes wait on this. Only shutdown wakes them early; they do not wake each other.
    waiters: Condvar,
}

#[derive(Default)]
struct LastPoll {
    statuses: Vec<VolumeStatus>,
    /// The level that was logged last.
    logged_level: SpaceLevel,
}

#[derive(Default)]
struct State {
    /// A write hit a full disk, so the next poll is due immediately.
    is_poll_requested: bool,
    is_stopping: bool,
}

impl DiskSpace {
    /// Returns which writes are currently accepted.
    pub fn level(&self) -> SpaceLevel {
        match self.level.load(Ordering::Relaxed) {
            0 => SpaceLevel::Sufficient,
            1 => SpaceLevel::Low,
            _ => SpaceLevel::Exhausted,
        }
    }

    /// Returns the results of the last poll.
    pub fn statuses(&self) -> Vec<VolumeStatus> {
        self.last_poll.lock().statuses.clone()
    }

    /// Returns whether the last poll found space for every write that may be in flight.
    pub fn has_space(&self) -> bool {
        let last_poll = self.last_poll.lock();
        last_poll
            .statuses
            .iter()
            .all(|volume| volume.level != SpaceLevel::Exhausted)
    }

    /// Returns a message for the operator if some writes are being rejected.
    pub fn warning(&self) -> Option<String> {
        if self.level() == SpaceLevel::Sufficient {
            return None;
        }
        let last_poll = self.last_poll.lock();
        let shortages = last_poll
            .statuses
            .iter()
            .filter(|volume| volume.level != SpaceLevel::Sufficient)
            .map(|volume| describe_shortage(volume, volume.needed));
        let shortages: Vec<String> = shortages.collect();
        Some(if shortages.is_empty() {
            "holdfast: a write is blocked on a full disk".to_owned()
        } else {
            format!("holdfast: the disk is full: {}", shortages.join(", "))
        })
    }

    /// Describes the shortage if the database cannot grow by `bytes` on top of the reserve for writes.
    pub fn shortage_for(&self, bytes: u64) -> Option<String> {
        let last_poll = self.last_poll.lock();
        // The database is on the first volume. Without a monitor, there are no statuses.
        let volume = last_poll.statuses.first()?;
        let needed = volume.needed.saturating_add(bytes);
        (volume.free < needed).then(|| describe_shortage(volume, needed))
    }

    /// Reports that a write hit a full disk. No further writes are accepted until the guard is dropped.
    pub fn report_full(&self) -> DiskFullGuard<'_> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        self.level
            .store(SpaceLevel::Exhausted as u8, Ordering::Relaxed);
        DiskFullGuard(self)
    }

    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        state.is_poll_requested = true;
        self.poll_requested.notify_all();
        if !state.is_stopping {
            self.waiters.wait_for(&mut state, POLL_INTERVAL);
        }
        !state.is_stopping
    }

    /// Wakes all blocked writes, because the node is shutting down.
    pub fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.poll_requested.notify_all();
        self.waiters.notify_all();
    }

    /// Stores the results of a poll, and logs a level change.
    pub(crate) fn update(&self, statuses: Vec<VolumeStatus>, is_wal_blocked: bool) {
        let found = statuses.iter().map(|volume| volume.level).max();
        let mut level = found.unwrap_or_default();
        let mut last_poll = self.last_poll.lock();
        if is_wal_blocked || self.waiting.load(Ordering::Relaxed) > 0 {
            level = SpaceLevel::Exhausted;
        }
        self.level.store(level as u8, Ordering::Relaxed);
        if last_poll.logged_level != level {
            log_level_change(level, last_poll.logged_level, &statuses);
            if found.unwrap_or_default() == SpaceLevel::Sufficient && level == SpaceLevel::Exhausted
            {
                tracing::error!(
                    "a write is blocked on a full disk; no data is lost, and other writes are rejected until there is space"
                );
            }
        }
        last_poll.logged_level = level;
        last_poll.statuses = statuses;
    }
}

/// Held by a write that is blocked on a full disk.
pub struct DiskFullGuard<'a>(&'a DiskSpace);

impl DiskFullGuard<'_> {
    /// Waits until the next retry. Returns false if the node is shutting down.
    pub fn wait(&self) -> bool {
        self.0.wait()
    }
}

impl Drop for DiskFullGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

fn describe_shortage(volume: &VolumeStatus, needed: u64) -> String {
    format!(
        "{} has {} MiB free of {} MiB needed",
        volume.dir.display(),
        volume.free >> 20,
        needed.div_ceil(1 << 20)
    )
}

fn log_level_change(level: SpaceLevel, before: SpaceLevel, statuses: &[VolumeStatus]) {
    for status in statuses {
        let (volume, dir) = (status.name, status.dir.display());
        let (free_bytes, needed_bytes) = (status.free, status.needed);
        match level {
            SpaceLevel::Sufficient => tracing::info!(
                volume, %dir, free_bytes, needed_bytes,
                "there is space on the disk again; all writes are accepted"
            ),
            _ if status.level == SpaceLevel::Sufficient => {}
            SpaceLevel::Low if before == SpaceLevel::Sufficient => tracing::warn!(
                volume, %dir, free_bytes, needed_bytes,
                "the disk is nearly full: puts are rejected until there is space, then they are accepted again; \
                 reads, deletions and compactions still work"
            ),
            SpaceLevel::Low => tracing::warn!(
                volume, %dir, free_bytes, needed_bytes,
                "there is a little space on the disk again: deletions and compactions are accepted, puts are not yet"
            ),
            SpaceLevel::Exhausted => tracing::error!(
                volume, %dir, free_bytes, needed_bytes,
                "the disk is full: every write is rejected until there is space, then writes are accepted again; \
                 reads still work"
            ),
        }
    }
}

/// Removes the ballast from a member directory. Returns whether it existed.
pub(crate) fn release_ballast(member: &Path) -> bool {
    fs::remove_file(member.join(BALLAST)).is_ok()
}

/// Removes the ballast if the disk is too full to start.
pub(crate) fn release_ballast_if_full(member: &Path) {
    let is_low = statvfs(member)
        .is_ok_and(|found| found.f_bavail.saturating_mul(found.f_frsize) < BALLAST_BYTES);
    if is_low && release_ballast(member) {
        tracing::warn!(
            dir = %member.display(),
            "the disk is full: removed the ballast file so that the node can start"
        );
    }
}

/// Returns whether an error means that the disk or the user's disk quota is full.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Creates the ballast if it does not exist.
fn ensure_ballast(member: &Path) -> io::Result<()> {
    let path = member.join(BALLAST);
    if fs::metadata(&path).is_ok_and(|found| found.blocks() * 512 >= BALLAST_BYTES) {
        return Ok(());
    }
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let file: File = options.open(&path)?;
    match fallocate(&file, FallocateFlags::empty(), 0, BALLAST_BYTES) {
        // This file system cannot reserve space, so there is no ballast.
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(()),
        Err(error) => {
            release_ballast(member);
            Err(error.into())
        }
        Ok(()) => Ok(()),
    }
}

/// What the monitor checks.
pub(crate) struct MonitorTargets {
    /// The member directory, which holds the database, and the WAL directory. `None` if both are in memory.
    pub dirs: Option<(PathBuf, PathBuf)>,
    /// The WAL.
    pub wal: Wal,
    /// The sizes from which the thresholds are derived.
    pub requirements: SpaceRequirements,
    /// Called on each poll.
    pub on_poll: Box<dyn Fn() + Send>,
}

/// The worker that polls free disk space, until [`DiskSpace::stop`].
pub(crate) struct Monitor {
    space: Arc<DiskSpace>,
    targets: MonitorTargets,
    volumes: Vec<Volume>,
}

impl Monitor {
    /// Polls once, so that the first writes are already checked.
    pub(crate) fn new(space: Arc<DiskSpace>, targets: MonitorTargets) -> io::Result<Self> {
        let volumes = volumes(&targets)?;
        poll(&space, &targets, &volumes);
        Ok(Self {
            space,
            targets,
            volumes,
        })
    }
}

impl BackgroundWorker for Monitor {
    fn step(&mut self) -> bool {
        poll(&self.space, &self.targets, &self.volumes);
        false
    }

    fn wait(&mut self) -> bool {
        let space = &self.space;
        let mut state = space.state.lock();
        if !state.is_stopping && !state.is_poll_requested {
            space.poll_requested.wait_for(&mut state, POLL_INTERVAL);
        }
        if !state.is_stopping && std::mem::take(&mut state.is_poll_requested) {
            // A blocked write retries once per interval, so polling much more often is useless.
            space.poll_requested.wait_for(&mut state, POLL_INTERVAL / 4);
        }
        !state.is_stopping
    }

    fn has_work(&self) -> bool {
        self.space.state.lock().is_poll_requested
    }
}

fn volumes(targets: &MonitorTargets) -> io::Result<Vec<Volume>> {
    let Some((member, wal)) = &targets.dirs else {
        return Ok(Vec::new());
    };
    let device = |dir: &Path| fs::metadata(dir).map(|found| found.dev());
    let is_shared = device(member)? == device(wal)?;
    let data = Volume {
        name: if is_shared { "data+wal" } else { "data" },
        dir: member.clone(),
        has_log: is_shared,
        has_database: true,
    };
    let wal = (!is_shared).then(|| Volume {
        name: "wal",
        dir: wal.clone(),
        has_log: true,
        has_database: false,
    });
    Ok([data].into_iter().chain(wal).collect())
}

fn poll(space: &DiskSpace, targets: &MonitorTargets, volumes: &[Volume]) {
    let before = space.level();
    let is_ready = targets.wal.is_next_ready();
    let statuses = volumes.iter().filter_map(|volume| {
        let requirements = targets.requirements.for_volume(volume, is_ready);
        match statvfs(&volume.dir) {
            Ok(found) => {
                let free = found.f_bavail.saturating_mul(found.f_frsize);
                Some(VolumeStatus {
                    name: volume.name,
                    dir: volume.dir.clone(),
                    free,
                    needed: requirements.0,
                    level: level(free, requirements, before),
                })
            }
            // The disk may or may not be full; a write will find out.
            Err(error) => {
                tracing::debug!(%error, dir = %volume.dir.display(), "cannot query free disk space");
                None
            }
        }
    });
    space.update(statuses.collect(), targets.wal.is_waiting_for_space());
    if space.level() == SpaceLevel::Sufficient
        && let Some((member, _)) = &targets.dirs
        && let Err(error) = ensure_ballast(member)
    {
        tracing::debug!(%error, "cannot create the ballast file");
    }
    (targets.on_poll)();
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUIREMENTS: SpaceRequirements = SpaceRequirements {
        segment: 64,
        memtables: 16,
    };

    fn volume(has_log: bool, has_database: bool) -> Volume {
        Volume {
            name: "data",
            dir: PathBuf::new(),
            has_log,
            has_database,
        }
    }

    #[test]
    fn the_reserve_of_a_volume_depends_on_its_content() {
        assert_eq!(
            REQUIREMENTS.for_volume(&volume(true, true), true),
            (160, 16)
        );
        assert_eq!(
            REQUIREMENTS.for_volume(&volume(true, true), false),
            (160, 80)
        );
        assert_eq!(
            REQUIREMENTS.for_volume(&volume(true, false), true),
            (128, 0)
        );
        assert_eq!(
            REQUIREMENTS.for_volume(&volume(true, false), false),
            (128, 64)
        );
        assert_eq!(
            REQUIREMENTS.for_volume(&volume(false, true), false),
            (32, 16)
        );
    }

    #[test]
    fn levels_fall_at_the_reserve_and_rise_a_little_above_it() {
        use SpaceLevel::{Exhausted, Low, Sufficient};
        let requirements = (160, 16);
        for (free, before, expected) in [
            (160, Sufficient, Sufficient),
            (159, Sufficient, Low),
            (160, Low, Low),
            (179, Low, Low),
            (180, Low, Sufficient),
            (16, Low, Low),
            (15, Low, Exhausted),
            (17, Exhausted, Exhausted),
            (18, Exhausted, Low),
            (170, Exhausted, Low),
            (180, Exhausted, Sufficient),
            (0, Sufficient, Exhausted),
        ] {
            assert_eq!(
                level(free, requirements, before),
                expected,
                "{free} after {before:?}"
            );
        }
    }

    #[test]
    fn a_write_blocked_on_a_full_disk_stops_waiting_on_shutdown() {
        let space = DiskSpace::default();
        assert_eq!(space.level(), SpaceLevel::Sufficient);
        let guard = space.report_full();
        assert_eq!(
            space.level(),
            SpaceLevel::Exhausted,
            "immediately, before any poll"
        );
        assert!(guard.wait());
        space.update(Vec::new(), false);
        assert_eq!(space.level(), SpaceLevel::Exhausted, "until it is done");
        space.stop();
        assert!(!guard.wait());
        drop(guard);
        space.update(Vec::new(), false);
        assert_eq!(space.level(), SpaceLevel::Sufficient);
        space.update(Vec::new(), true);
        assert_eq!(
            space.level(),
            SpaceLevel::Exhausted,
            "the log waits for a segment"
        );
    }

    #[test]
    fn writes_that_wait_for_space_do_not_wake_each_other() {
        let space = Arc::new(DiskSpace::default());
        let since = std::time::Instant::now();
        let waiters = [(); 2].map(|()| {
            let space = space.clone();
            std::thread::spawn(move || {
                let guard = space.report_full();
                (0..3).for_each(|_| assert!(guard.wait()));
            })
        });
        for waiter in waiters {
            waiter.join().unwrap();
        }
        assert!(
            since.elapsed() >= POLL_INTERVAL * 3,
            "{:?}",
            since.elapsed()
        );
    }

    #[test]
    fn the_reserve_for_writes_is_not_available_for_other_work() {
        let space = DiskSpace::default();
        assert_eq!(space.shortage_for(u64::MAX), None, "not polled yet");
        let found = |name, free| VolumeStatus {
            name,
            dir: PathBuf::from("/data"),
            free,
            needed: 160 << 20,
            level: SpaceLevel::Sufficient,
        };
        let statuses = vec![found("data", 200 << 20), found("wal", 160 << 20)];
        space.update(statuses, false);
        assert_eq!(space.shortage_for(40 << 20), None);
        assert_eq!(
            space.shortage_for(41 << 20).unwrap(),
            "/data has 200 MiB free of 201 MiB needed"
        );
    }

    #[test]
    fn the_ballast_file_takes_space_and_is_released_only_once() {
        let dir = tempfile::tempdir().unwrap();
        ensure_ballast(dir.path()).unwrap();
        ensure_ballast(dir.path()).unwrap();
        let found = fs::metadata(dir.path().join(BALLAST)).unwrap();
        assert_eq!(found.len(), BALLAST_BYTES);
        assert!(found.blocks() * 512 >= BALLAST_BYTES);
        assert!(release_ballast(dir.path()));
        assert!(!release_ballast(dir.path()));
    }
}
