//! Creates a data directory from a snapshot file.
//!
//! The identity file is written last. Until then no node can start, and another restore starts over, so a crash never
//! leaves a partial database in service.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use holdfast_state::backup::bolt::read::Database;
use holdfast_state::backup::import;
use holdfast_state::backup::import::{ImportStats, InitialState, Summary};
use holdfast_state::fs::RealFs;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{LogId, Membership, StateEngine, StoredMembership, Vote};
use parking_lot::Mutex;

use super::{BackupError, Progress, file};
use crate::config::Config;
use crate::membership::{InitialCluster, bootstrap, ids};
use crate::storage::data_dir::{Identity, RestoreDir};
use crate::version::ETCD_CLUSTER_VERSION;

/// The Raft log starts after this entry, which represents the contents of the snapshot.
const APPLIED: LogId = LogId { term: 1, index: 1 };

/// Clients resume from revisions later than the backup. This covers more than a week at 1,500 writes per second.
const MIN_BUMP: i64 = 1_000_000_000;

/// No cluster sustains this many writes per second.
const BUMP_PER_SECOND: i64 = 100_000;

/// The first second of 2026.
const BUMP_EPOCH: Duration = Duration::from_secs(1_767_225_600);

/// Returns how far a recovery or a restore raises the revision: 10^9, and 100,000 more for each second since 2026 began.
/// So a second restore of one backup starts above the revisions of the first, and a wrong clock leaves at least 10^9.
pub fn revision_bump(now: SystemTime) -> i64 {
    let elapsed = now
        .duration_since(SystemTime::UNIX_EPOCH + BUMP_EPOCH)
        .unwrap_or_default();
    MIN_BUMP + BUMP_PER_SECOND * i64::from(u32::try_from(elapsed.as_secs()).unwrap_or(u32::MAX))
}

/// Options of a restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether the checksum at the end of the file is not verified.
    pub skips_hash_check: bool,
    /// How far the revision is raised. All older revisions are then compacted. With `None`, the data decides.
    pub bump_revision: Option<i64>,
}

/// Creates the data directory of the member that `config` describes from the snapshot at `path`.
pub fn restore(
    path: &Path,
    config: &Config,
    options: Options,
    report: &mut dyn FnMut(Progress<'_>),
) -> Result<(), BackupError> {
    let file = file::open(path)?;
    let digest = file::digest(path, &file, options.skips_hash_check, report)?;
    let in_file =
        |error: &dyn std::fmt::Display| BackupError::from(format!("{}: {error}", path.display()));
    let database = Database::open(&file).map_err(|error| in_file(&error))?;
    let summary = import::inspect(&database).map_err(|error| in_file(&error))?;
    check(path, &summary, report)?;

    let InitialCluster {
        mut identity,
        members,
    } = bootstrap(config)?;
    let ids: BTreeSet<u64> = members.iter().map(|member| member.id).collect();
    let member_ids: Vec<u64> = ids.iter().copied().collect();
    let raised_by = match options.bump_revision {
        Some(bump) => bump,
        None if import::has_prefix(&database, b"/registry/")
            .map_err(|error| in_file(&error))? =>
        {
            report(Progress::Note(&format!(
                "the snapshot holds Kubernetes objects: raising the revision by {MIN_BUMP} and marking it compacted, so \
                 that watchers list again. If you have restored this file before, pass a larger --bump-revision with \
                 --mark-compacted; --bump-revision=0 keeps the revisions"
            )));
            MIN_BUMP
        }
        None => 0,
    };
    identity.cluster_id = ids::restored_cluster_id(&member_ids, &digest, raised_by);
    let dir = RestoreDir::begin(&config.data_dir, config.wal_dir.as_deref(), identity)?;
    let is_single_member = members.len() == 1;
    let bootstrap_mode = InitialState {
        applied: APPLIED,
        membership: StoredMembership {
            log_id: Some(APPLIED),
            membership: Membership {
                voters: vec![ids.clone()],
                members: ids,
            },
        },
        members,
        bump_revision: (raised_by > 0).then_some(raised_by),
    };
    let imported = {
        let engine = engine(&dir)?;
        let total = database.size();
        let imported = import::import(&database, &*engine, &bootstrap_mode, &mut |imported| {
            let ImportStats {
                bytes, versions, ..
            } = *imported;
            report(Progress::Importing {
                versions,
                bytes,
                total,
            });
        });
        // The engine is closed here, and all of its files are complete.
        imported.map_err(|error| in_file(&error))?
    };
    init_wal(&dir, identity, is_single_member)?;
    dir.finish()?;
    let ImportStats {
        revision,
        compact_revision,
        versions,
        ..
    } = imported;
    if imported.missing_leases > 0 {
        report(Progress::Note(&format!(
            "the snapshot lacks {} leases that have keys: they are granted again with a TTL of {} seconds, so these \
             keys expire soon after the start",
            imported.missing_leases,
            import::MISSING_LEASE_TTL
        )));
    }
    let oldest = compact_revision.max(1);
    report(Progress::Note(&format!(
        "restored revisions {oldest} to {revision} (versions of keys: {versions}) into {}; \
         cluster {:x}, member {:x} ({:?})",
        config.data_dir.display(),
        identity.cluster_id,
        identity.member_id,
        config.name
    )));
    Ok(())
}

/// Rejects a snapshot that cannot be restored, and reports what will differ after the restore.
fn check(
    path: &Path,
    summary: &Summary,
    report: &mut dyn FnMut(Progress<'_>),
) -> Result<(), BackupError> {
    let name = path.display();
    if let Some(version) = &summary.storage_version
        && minor(version).is_none_or(|found| Some(found) > minor(ETCD_CLUSTER_VERSION))
    {
        return Err(format!(
            "{name} has etcd's storage version {version}; this Holdfast supports only versions up to {ETCD_CLUSTER_VERSION}"
        )
        .into());
    }
    if summary.is_auth_enabled {
        report(Progress::Note(
            "authentication is enabled, as in the old cluster: clients must log in",
        ));
    }
    for alarm in &summary.alarms {
        report(Progress::Note(&format!(
            "the alarm {} of member {:x} is not restored: it was about that member's disk",
            alarm.alarm().as_str_name(),
            alarm.member_id
        )));
    }
    Ok(())
}

/// Parses the major and minor version.
fn minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// Creates an empty WAL that continues after the restored state.
fn init_wal(
    dir: &RestoreDir,
    identity: Identity,
    is_single_member: bool,
) -> Result<(), BackupError> {
    let options = WalOptions::new(identity.cluster_id, identity.member_id);
    let (wal, worker, _) = Wal::open(Arc::new(RealFs::new(dir.wal())), options)?;
    let results = Arc::new(Mutex::new(Vec::new()));
    let done = || {
        let results = results.clone();
        Box::new(move |result: io::Result<()>| results.lock().push(result))
    };
    wal.save_vote(
        Vote {
            term: APPLIED.term,
            voted_for: Some(identity.member_id),
            // A single member becomes leader immediately; a larger cluster needs an election.
            committed: is_single_member,
        },
        done(),
    );
    wal.purge(APPLIED, done());
    wal.save_committed(APPLIED);
    wal.close();
    worker.run();
    let results = std::mem::take(&mut *results.lock());
    results.into_iter().collect::<io::Result<Vec<()>>>()?;
    match wal.failure() {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

fn engine(dir: &RestoreDir) -> Result<Box<dyn StateEngine>, BackupError> {
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    let engine = RocksEngine::open(&dir.database(), &RocksOptions::default())?;
    Ok(Box::new(engine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_only_enlarges_the_bump() {
        let bump = |seconds| revision_bump(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(bump(0), MIN_BUMP);
        assert_eq!(bump(BUMP_EPOCH.as_secs() + 60), MIN_BUMP + 6_000_000);
        assert!((MIN_BUMP..1 << 50).contains(&bump(1 << 50)));
    }
}
