//! Creates a data directory from a snapshot file.
//!
//! The folder's identity is written last. Until then no node starts on it, and another restore begins anew. So no node
//! ever serves half a database, whenever a crash comes.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_state::backup::bolt::read::Database;
use holdfast_state::backup::import;
use holdfast_state::backup::import::{ImportStats, InitialState, Summary};
use holdfast_state::fs::RealFs;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{LogId, Membership, StateEngine, StoredMembership, Vote};
use parking_lot::Mutex;

use super::{Failure, Progress, file};
use crate::bootstrap::{Config, Founding, bootstrap, ids};
use crate::storage::data_dir::{Identity, Restoring};
use crate::version::ETCD_CLUSTER_VERSION;

/// The raft log begins after this entry, which stands for everything that was in the file.
const APPLIED: LogId = LogId { term: 1, index: 1 };

/// Clients of Kubernetes resume at revisions from after the backup. This is more than a week of 1,500 writes a second.
const KUBERNETES_BUMP: i64 = 1_000_000_000;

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
) -> Result<(), Failure> {
    let file = file::open(path)?;
    let digest = file::digest(path, &file, options.skips_hash_check, report)?;
    let in_file =
        |error: &dyn std::fmt::Display| Failure::from(format!("{}: {error}", path.display()));
    let database = Database::open(&file).map_err(|error| in_file(&error))?;
    let summary = import::inspect(&database).map_err(|error| in_file(&error))?;
    check(path, &summary, report)?;

    let Founding {
        mut identity,
        members,
    } = bootstrap(config)?;
    let ids: BTreeSet<u64> = members.iter().map(|member| member.id).collect();
    let founders: Vec<u64> = ids.iter().copied().collect();
    let raised_by = match options.bump_revision {
        Some(bump) => bump,
        None if import::has_prefix(&database, b"/registry/")
            .map_err(|error| in_file(&error))? =>
        {
            report(Progress::Note(&format!(
                "the snapshot holds Kubernetes objects: raising the revision by {KUBERNETES_BUMP} and marking it compacted, so \
                 that watchers list again. If you have restored this file before, pass a larger --bump-revision with \
                 --mark-compacted; --bump-revision=0 keeps the revisions"
            )));
            KUBERNETES_BUMP
        }
        None => 0,
    };
    identity.cluster_id =
        ids::restored_cluster_id(&founders, &digest, raised_by, summary.is_auth_enabled);
    let folder = Restoring::begin(&config.data_dir, config.wal_dir.as_deref(), identity)?;
    let is_alone = members.len() == 1;
    let beginning = InitialState {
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
        let engine = engine(&folder)?;
        let total = database.size();
        let imported = import::import(&database, &*engine, &beginning, &mut |imported| {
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
    begin_log(&folder, identity, is_alone)?;
    folder.finish()?;
    let ImportStats {
        revision,
        compact_revision,
        versions,
        ..
    } = imported;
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

/// Refuses what cannot be restored, and reports what will be different.
fn check(
    path: &Path,
    summary: &Summary,
    report: &mut dyn FnMut(Progress<'_>),
) -> Result<(), Failure> {
    let shown = path.display();
    if let Some(version) = &summary.storage_version
        && minor(version).is_none_or(|found| Some(found) > minor(ETCD_CLUSTER_VERSION))
    {
        return Err(format!(
            "{shown} has etcd's storage version {version}; this Holdfast knows only versions up to {ETCD_CLUSTER_VERSION}"
        )
        .into());
    }
    if summary.is_auth_enabled {
        report(Progress::Note(
            "users and roles are enforced, as they were in the old cluster: clients must log in",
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

/// Major and minor version.
fn minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// Makes an empty log that continues after the restored state.
fn begin_log(folder: &Restoring, identity: Identity, is_alone: bool) -> Result<(), Failure> {
    let options = WalOptions::new(identity.cluster_id, identity.member_id);
    let (log, worker, _) = Wal::open(Arc::new(RealFs::new(folder.wal())), options)?;
    let results = Arc::new(Mutex::new(Vec::new()));
    let done = || {
        let results = results.clone();
        Box::new(move |result: io::Result<()>| results.lock().push(result))
    };
    log.save_vote(
        Vote {
            term: APPLIED.term,
            voted_for: Some(identity.member_id),
            // A lone member leads at once; of several, none leads yet.
            committed: is_alone,
        },
        done(),
    );
    log.purge(APPLIED, done());
    log.save_committed(APPLIED);
    log.close();
    worker.run();
    let results = std::mem::take(&mut *results.lock());
    results.into_iter().collect::<io::Result<Vec<()>>>()?;
    match log.failure() {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

fn engine(folder: &Restoring) -> Result<Box<dyn StateEngine>, Failure> {
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    let engine = RocksEngine::open(&folder.database(), &RocksOptions::default())?;
    Ok(Box::new(engine))
}
