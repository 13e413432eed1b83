//! Imports an etcd database into an empty engine: every version, the current revision and the compacted revision.
//!
//! Versions are read and written in revision order, a few MiB at a time, so memory does not grow with the database. The
//! last batch writes the snapshot metadata; until then the engine opens as an empty database.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use holdfast_proto::command::member_change::{Bootstrap, Change};
use holdfast_proto::etcd::etcdserverpb::{AlarmMember, Member};
use holdfast_proto::etcd::mvccpb::KeyValue;
use prost::Message as _;

use super::bolt::BoltError;
use super::bolt::read::{Bucket, Database, VisitedPages};
use super::{
    FINISHED_COMPACTION, KEY, MAX_REVISION, META, SCHEDULED_COMPACTION, VERBATIM_BUCKETS, revision,
    storage_version, value_of,
};
use crate::auth::Auth;
use crate::cluster::members::Members;
use crate::engine::{Batch, StateEngine, Step};
use crate::lease::Leases;
use crate::schema;
use crate::schema::{ColumnFamily, Op};
use crate::types::entry::LogId;
use crate::types::error::StoreError;
use crate::types::feature_level;
use crate::types::lease_ttl::LeaseTtl;
use crate::types::record::{Fields, Record, VersionMeta};
use crate::types::snapshot_meta::StoredMembership;

/// A batch is written when it has this many bytes.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// The TTL in seconds of a lease that the file lacks. It is etcd's default minimum, and the same on every member.
pub const MISSING_LEASE_TTL: i64 = 2;

/// The metadata of an etcd database, read before the import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The storage version; `None` before etcd 3.6.
    pub storage_version: Option<String>,
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
    /// The alarms that are active.
    pub alarms: Vec<AlarmMember>,
}

/// Statistics of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportStats {
    /// The latest revision.
    pub revision: i64,
    /// The compacted revision; -1 if there is none.
    pub compact_revision: i64,
    /// The number of versions.
    pub versions: u64,
    /// Bytes of these versions.
    pub bytes: u64,
    /// The number of leases that had keys but were not in the file, and were granted again.
    pub missing_leases: u64,
}

/// The Raft log position and members that the imported state starts with.
#[derive(Clone, Debug)]
pub struct InitialState {
    /// The position in the Raft log that counts as applied.
    pub applied: LogId,
    /// The membership at that position.
    pub membership: StoredMembership,
    /// The same members with their names and addresses.
    pub members: Vec<Member>,
    /// Added to the latest revision. Everything up to there is marked as compacted, so that watchers and caches of a
    /// later state notice.
    pub bump_revision: Option<i64>,
}

/// The reason that an import failed.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The file cannot be read.
    #[error(transparent)]
    Bolt(#[from] BoltError),
    /// The engine cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The file contains data that etcd never writes.
    #[error("the file is not a valid etcd database: {0}")]
    InvalidContent(String),
}

/// Reads the metadata from the small buckets.
pub fn inspect(database: &Database<'_>) -> Result<Summary, ImportError> {
    let mut alarms = Vec::new();
    for_each_item(database, "alarm", &mut database.visited(), &mut |key, _| {
        let alarm = AlarmMember::decode(key);
        alarms.push(
            alarm.map_err(|_| {
                ImportError::InvalidContent("an alarm that cannot be read".to_owned())
            })?,
        );
        Ok(())
    })?;
    if database.bucket(KEY.as_bytes())?.is_none() {
        let names = database.names()?;
        let names: Vec<_> = names
            .iter()
            .map(|name| name.escape_ascii().to_string())
            .collect();
        let text = format!(
            "there is no bucket \"key\" (there are: {})",
            names.join(", ")
        );
        return Err(ImportError::InvalidContent(text));
    }
    Ok(Summary {
        storage_version: storage_version(database)?,
        is_auth_enabled: value_of(database, "auth", "authEnabled")?.as_deref() == Some(&[1]),
        alarms,
    })
}

/// Returns whether any version of any key starts with a prefix.
pub fn has_prefix(database: &Database<'_>, prefix: &[u8]) -> Result<bool, ImportError> {
    let mut is_found = false;
    for_each_item(database, KEY, &mut database.visited(), &mut |_, value| {
        // The import reports a version that cannot be decoded.
        is_found = is_found
            || KeyValue::decode(value).is_ok_and(|version| version.key.starts_with(prefix));
        Ok(())
    })?;
    Ok(is_found)
}

/// Imports everything and makes it durable. Calls `progress` periodically with the statistics so far.
pub fn import(
    database: &Database<'_>,
    engine: &dyn StateEngine,
    initial_state: &InitialState,
    progress: &mut dyn FnMut(&ImportStats),
) -> Result<ImportStats, ImportError> {
    let compaction = |name| -> Result<Option<i64>, ImportError> {
        let Some(stored) = value_of(database, META, name)? else {
            return Ok(None);
        };
        match revision(&stored) {
            Some((main, _, false)) => Ok(Some(main)),
            _ => Err(ImportError::InvalidContent(format!(
                "{name} is not a revision"
            ))),
        }
    };
    let finished = compaction(FINISHED_COMPACTION)?.unwrap_or(-1);
    // Finish a compaction that was still running when the file was written.
    let compacted = compaction(SCHEDULED_COMPACTION)?
        .unwrap_or(-1)
        .max(finished);
    let mut import = Import {
        engine,
        compacted,
        imported: ImportStats::default(),
        batch: Batch::default(),
        last: (-1, 0),
        keys_of_revision: HashSet::new(),
    };
    let mut visited = database.visited();
    for_each_item(database, KEY, &mut visited, &mut |key, value| {
        import.version(key, value)?;
        if import.write_if_large()? {
            progress(&import.imported);
        }
        Ok(())
    })?;
    for name in VERBATIM_BUCKETS {
        for_each_item(database, name, &mut visited, &mut |key, value| {
            let put = |out: &mut Vec<u8>| {
                out.extend_from_slice(&schema::bucket_prefix(name));
                out.extend_from_slice(key);
            };
            import
                .batch
                .put(ColumnFamily::Meta, put, |out| out.extend_from_slice(value));
            import.write_if_large()?;
            Ok(())
        })?;
    }
    import.write()?;
    // Users and roles that cannot be read would keep the node from starting.
    Auth::read(engine)?;
    import.grant_missing_leases()?;
    let Import {
        imported, batch, ..
    } = &mut import;
    imported.revision = imported.revision.max(compacted).max(1);
    imported.compact_revision = compacted;
    if let Some(bump) = initial_state.bump_revision {
        let bumped = imported
            .revision
            .checked_add(bump)
            .filter(|&bumped| bumped < MAX_REVISION);
        imported.revision = bumped.ok_or_else(|| {
            ImportError::InvalidContent(format!(
                "revision {} cannot be raised by {bump}",
                imported.revision
            ))
        })?;
        imported.compact_revision = imported.revision;
    }
    let ImportStats {
        revision,
        compact_revision,
        ..
    } = *imported;
    if compact_revision > finished {
        prune(engine, compact_revision)?;
    }
    batch.put(
        ColumnFamily::Meta,
        |out| out.extend_from_slice(schema::META_FORMAT),
        |out| schema::put_feature_level(out, feature_level::OLDEST),
    );
    let membership = &initial_state.membership;
    let encoded = membership.membership.encode();
    batch.put(
        ColumnFamily::Meta,
        |out| out.extend_from_slice(schema::META_STATE),
        |out| {
            let membership = (membership.log_id, &*encoded);
            schema::put_state(
                out,
                initial_state.applied,
                membership,
                revision,
                compact_revision,
                compact_revision,
            );
        },
    );
    let mut members = Members::default();
    let bootstrap = Bootstrap {
        members: initial_state.members.clone(),
    };
    if members.apply(&Change::Bootstrap(bootstrap)) == Ok(true) {
        batch.put(
            ColumnFamily::Meta,
            |out| out.extend_from_slice(schema::META_MEMBERS),
            |out| schema::put_members(out, &members),
        );
    }
    import.write()?;
    engine.flush()?;
    Ok(import.imported)
}

struct Import<'a> {
    engine: &'a dyn StateEngine,
    compacted: i64,
    imported: ImportStats,
    batch: Batch,
    /// Revision and sub-revision of the last version.
    last: (i64, u32),
    /// Hashes of the keys that the last revision has written so far. If a hash repeats, an engine lookup checks whether
    /// the key does.
    keys_of_revision: HashSet<u64>,
}

impl Import<'_> {
    fn version(&mut self, stored_key: &[u8], stored: &[u8]) -> Result<(), ImportError> {
        let location = || stored_key.escape_ascii().to_string();
        let invalid = |reason: &str| {
            ImportError::InvalidContent(format!("the version at {} {reason}", location()))
        };
        let (main, sub, is_deletion) =
            revision(stored_key).ok_or_else(|| invalid("has no revision"))?;
        let sub = u32::try_from(sub).map_err(|_| invalid("has a sub-revision that is too high"))?;
        let version = KeyValue::decode(stored).map_err(|_| invalid("cannot be decoded"))?;
        // etcd never writes two keys that differ only in the tombstone mark.
        if (main, sub) <= self.last {
            return Err(invalid("has the same revision as another one"));
        }
        let is_next_revision = main != self.last.0;
        self.last = (main, sub);
        self.imported.revision = main;
        // etcdutl marks a bumped revision with a version that has no key.
        if version.key.is_empty() {
            return Ok(());
        }
        if is_next_revision {
            self.keys_of_revision.clear();
        }
        let mut hasher = DefaultHasher::new();
        version.key.hash(&mut hasher);
        if !self.keys_of_revision.insert(hasher.finish()) {
            self.supersede(&version.key, main)?;
        }
        let op = if is_deletion { Op::Delete } else { Op::Put };
        let record = if is_deletion {
            Record::tombstone(&mut Vec::new(), &version.key, main)
        } else {
            if version.mod_revision != main
                || version.version < 1
                || !(1..=main).contains(&version.create_revision)
            {
                return Err(invalid("has inconsistent fields"));
            }
            Record::new(&Fields {
                key: &version.key,
                create_revision: version.create_revision,
                mod_revision: main,
                version: version.version,
                value: &version.value,
                lease: version.lease,
            })
        };
        let key = &*version.key;
        let batch = &mut self.batch;
        batch.put(
            ColumnFamily::Kv,
            |out| schema::put_kv_key(out, key, main),
            |out| schema::put_kv_value(out, op, sub, &record),
        );
        // Watchers can still request the changes from the compacted revision on.
        if main >= self.compacted {
            batch.put(
                ColumnFamily::Changelog,
                |out| schema::put_log_key(out, main, sub),
                |out| schema::put_log_value(out, op, key),
            );
        }
        if is_deletion {
            batch.delete(ColumnFamily::Index, |out| out.extend_from_slice(key));
        } else {
            let meta = VersionMeta {
                create_revision: version.create_revision,
                mod_revision: main,
                version: version.version,
                lease: version.lease,
                value_len: version.value.len() as u64,
            };
            batch.put(
                ColumnFamily::Index,
                |out| out.extend_from_slice(key),
                |out| schema::put_index_entry(out, &meta),
            );
        }
        self.imported.versions += 1;
        self.imported.bytes += (stored_key.len() + stored.len()) as u64;
        Ok(())
    }

    /// If this revision has already written `key`, stores that version again under a superseded key.
    fn supersede(&mut self, key: &[u8], revision: i64) -> Result<(), ImportError> {
        self.write()?;
        let (mut plain, mut stored) = (Vec::new(), Vec::new());
        schema::put_kv_key(&mut plain, key, revision);
        let found = self.engine.get(ColumnFamily::Kv, &plain, &mut |value| {
            stored = value.to_vec()
        })?;
        if found {
            let (_, sub, _) = schema::kv_value(&stored)?;
            self.batch.put(
                ColumnFamily::Kv,
                |out| schema::put_superseded_kv_key(out, key, revision, sub),
                |out| out.extend_from_slice(&stored),
            );
        }
        Ok(())
    }

    /// Grants the missing leases of live keys, which would otherwise never expire.
    fn grant_missing_leases(&mut self) -> Result<(), StoreError> {
        let leases = Leases::read(self.engine)?;
        let lease_ttl = LeaseTtl {
            ttl: MISSING_LEASE_TTL,
            ..LeaseTtl::default()
        };
        let (mut scratch, mut result) = (Vec::new(), Ok(()));
        self.engine
            .scan_uncached(ColumnFamily::Index, &[], None, &mut |key, stored, _| {
                result = schema::decode_index_entry(&mut scratch, key, stored).map(|entry| {
                    let id = entry.meta().lease;
                    if id != 0 && leases.grant(id, lease_ttl) {
                        self.imported.missing_leases += 1;
                        self.batch.put(
                            ColumnFamily::Meta,
                            |out| schema::put_lease_key(out, id),
                            |out| schema::put_lease(out, id, lease_ttl),
                        );
                    }
                });
                if result.is_ok() {
                    Step::Next
                } else {
                    Step::Stop
                }
            })?;
        result
    }

    /// Writes the batch if it is large; returns whether it was.
    fn write_if_large(&mut self) -> Result<bool, StoreError> {
        let is_large = self.batch.bytes() >= MAX_BATCH_BYTES;
        if is_large {
            self.write()?;
        }
        Ok(is_large)
    }

    fn write(&mut self) -> Result<(), StoreError> {
        if !self.batch.is_empty() {
            self.engine.write(&self.batch)?;
            self.batch.clear();
        }
        Ok(())
    }
}

/// Called with key and value.
type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), ImportError> + 'a;

/// Visits the items of a bucket; a missing bucket has none.
fn for_each_item(
    database: &Database<'_>,
    name: &str,
    visited: &mut VisitedPages,
    visit: &mut Visit<'_>,
) -> Result<(), ImportError> {
    let bucket: Option<Bucket<'_>> = database.bucket(name.as_bytes())?;
    let Some(bucket) = bucket else {
        return Ok(());
    };
    let mut items = bucket.items(visited);
    while let Some(item) = items.next()? {
        visit(item.key, item.value)?;
    }
    Ok(())
}

/// Removes the versions and changes that a compaction at `compacted` discards. At or below that revision a key keeps
/// only its latest version, or none if that is an earlier deletion.
fn prune(engine: &dyn StateEngine, compacted: i64) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    batch.delete_range(
        ColumnFamily::Changelog,
        |_| {},
        |out| out.extend_from_slice(&schema::log_bound(compacted)),
    );
    let (mut from, mut current, mut is_key_done) = (Vec::new(), Vec::new(), false);
    loop {
        let (mut failure, mut next, mut pruned_changes) = (None, None, Vec::new());
        engine.scan(ColumnFamily::Kv, &from, None, &mut |key, value, _| {
            if batch.bytes() >= MAX_BATCH_BYTES {
                next = Some(key.to_vec());
                return Step::Stop;
            }
            let mut step = || -> Result<bool, StoreError> {
                let found = schema::split_kv_key(key)?;
                if found.escaped != current {
                    current.clear();
                    current.extend_from_slice(found.escaped);
                    is_key_done = false;
                }
                if found.mod_revision > compacted {
                    return Ok(false);
                }
                let is_latest = !std::mem::replace(&mut is_key_done, true);
                let (op, sub, _) = schema::kv_value(value)?;
                let is_pruned = !is_latest || (op == Op::Delete && found.mod_revision < compacted);
                if is_pruned && found.mod_revision == compacted {
                    pruned_changes.push(sub);
                }
                Ok(is_pruned)
            };
            let is_pruned = match step() {
                Ok(is_pruned) => is_pruned,
                Err(error) => {
                    failure = Some(error);
                    return Step::Stop;
                }
            };
            if is_pruned {
                batch.delete(ColumnFamily::Kv, |out| out.extend_from_slice(key));
            }
            Step::Next
        })?;
        if let Some(failure) = failure {
            return Err(failure);
        }
        for sub in pruned_changes {
            batch.delete(ColumnFamily::Changelog, |out| {
                schema::put_log_key(out, compacted, sub)
            });
        }
        engine.write(&batch)?;
        batch.clear();
        match next {
            Some(next) => from = next,
            None => return Ok(()),
        }
    }
}
