//! Exports the state as the file that etcd would have after a compaction at our compacted revision.
//!
//! At or below the compacted revision each key keeps only its latest version, or none if that is an earlier deletion;
//! above it, all versions. We store versions by key and etcd by revision, so they go through an external sort with
//! bounded memory. Nothing is locked: one engine scan sees one consistent state. The first scan copies column family
//! `meta`, which has the revision together with the leases, members, users and alarms. The second reads the versions
//! up to that revision, which never change.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::sync::Arc;

use holdfast_proto::command::Lease;
use holdfast_proto::etcd::etcdserverpb::{AlarmMember, AlarmType, Member};
use prost::Message as _;

use super::bolt::BoltError;
use super::bolt::write::{PAGE_SIZE, Writer};
use super::sort::{Sorter, Version};
use super::{
    BUCKETS, CONF_STATE, CONSISTENT_INDEX, FINISHED_COMPACTION, KEY, LEASE, META,
    SCHEDULED_COMPACTION, STORAGE_VERSION, TERM, put_revision,
};
use crate::auth::Auth;
use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::engine::memory::MemoryEngine;
use crate::engine::{Batch, StateEngine, Step, meta};
use crate::mvcc::reader::Reader;
use crate::schema;
use crate::schema::{ColumnFamily, Op};
use crate::types::entry::LogId;
use crate::types::error::StoreError;
use crate::types::record::{Fields, Record};

/// The number of versions between two calls of [`CancelCheck`]: tens of MiB at most.
const CANCEL_CHECK_INTERVAL: u64 = 32;

/// Cluster information that the state does not hold, and the memory limit.
#[derive(Clone, Debug)]
pub struct Options {
    /// The storage version to claim.
    pub storage_version: String,
    /// The cluster version.
    pub cluster_version: String,
    /// The members to list while the member table is empty.
    pub initial_members: Members,
    /// Encodes a member as etcd's JSON.
    pub encode_member: fn(&Member) -> String,
    /// Memory for sorting.
    pub sort_bytes: usize,
}

/// Statistics of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExportStats {
    /// The file size in bytes.
    pub size: u64,
    /// The latest revision in it.
    pub revision: i64,
    /// The number of versions.
    pub versions: u64,
}

/// The reason that an export failed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The state cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The file cannot be written.
    #[error(transparent)]
    Bolt(#[from] BoltError),
    /// The temporary file cannot be used.
    #[error("cannot use a temporary file: {0}")]
    Temporary(#[from] io::Error),
    /// The caller cancelled the export, for the given reason.
    #[error("{0}")]
    Cancelled(String),
}

/// Called periodically; returning `Err` cancels the export.
pub type CancelCheck<'a> = dyn FnMut() -> Result<(), String> + 'a;

/// Writes the latest state to `out`. Both `out` and `temporary` must be empty. May block for a long time.
pub fn export<W: Write + Seek>(
    reader: &Reader,
    out: W,
    temporary: &File,
    options: &Options,
    check_cancelled: &mut CancelCheck<'_>,
) -> Result<(W, ExportStats), ExportError> {
    let (state, sorter) = loop {
        let state = State::read(reader.engine())?;
        let sorter = Sorter::new(temporary, options.sort_bytes);
        if let Some(sorter) = collect_versions(reader, &state, sorter, check_cancelled)? {
            break (state, sorter);
        }
        check_cancelled().map_err(ExportError::Cancelled)?;
    };
    let mut writer = Writer::new(out, PAGE_SIZE)?;
    for bucket in BUCKETS.into_iter().filter(|&bucket| bucket != KEY) {
        writer.begin_bucket(bucket.as_bytes())?;
        if bucket == LEASE {
            put_verbatim(&state.meta, bucket, &mut writer, check_cancelled)?;
        }
        for (key, value) in generated_items(&state, options, bucket) {
            writer.put(&key, &value)?;
        }
    }
    writer.begin_bucket(KEY.as_bytes())?;
    let (mut versions, mut key) = (0_u64, Vec::new());
    sorter.finish::<ExportError>(|version| {
        if versions.is_multiple_of(CANCEL_CHECK_INTERVAL) {
            check_cancelled().map_err(ExportError::Cancelled)?;
        }
        versions += 1;
        key.clear();
        put_revision(&mut key, version.revision, version.sub, version.is_deletion);
        Ok(writer.put(&key, version.encoded)?)
    })?;
    let (out, size) = writer.finish()?;
    let exported = ExportStats {
        size,
        revision: state.revision,
        versions,
    };
    Ok((out, exported))
}

/// Everything except the versions, as of one applied entry.
struct State {
    revision: i64,
    compact_revision: i64,
    applied: Option<LogId>,
    alarms: Alarms,
    auth: Auth,
    members: Members,
    /// The copy of column family `meta`.
    meta: MemoryEngine,
    /// The engine that it was copied from: the state machine may switch to another database meanwhile.
    engine: Arc<dyn StateEngine>,
}

impl State {
    fn read(engine: Arc<dyn StateEngine>) -> Result<Self, StoreError> {
        let (copy, mut batch) = (MemoryEngine::new(), Batch::default());
        engine.scan_uncached(ColumnFamily::Meta, &[], None, &mut |key, value, _| {
            batch.put(
                ColumnFamily::Meta,
                |out| out.extend_from_slice(key),
                |out| out.extend_from_slice(value),
            );
            Step::Next
        })?;
        copy.write(&batch)?;
        let state = meta::current(&copy)?;
        Ok(Self {
            revision: state.as_ref().map_or(1, |state| state.revision),
            compact_revision: state.as_ref().map_or(-1, |state| state.compact_revision),
            applied: state.map(|state| state.applied),
            alarms: meta::alarms(&copy)?,
            auth: Auth::read(&copy)?,
            members: meta::members(&copy)?,
            meta: copy,
            engine,
        })
    }
}

/// Collects the versions of a state. Returns `None` if a compaction happened before the scan started: versions may then
/// be missing, and the caller must retry with a newer state. A running scan sees all that it needs.
fn collect_versions<'f>(
    reader: &Reader,
    state: &State,
    mut sorter: Sorter<'f>,
    check_cancelled: &mut CancelCheck<'_>,
) -> Result<Option<Sorter<'f>>, ExportError> {
    let mut filter = VersionFilter {
        revision: state.revision,
        compacted: state.compact_revision,
        key: Vec::new(),
        is_key_done: false,
    };
    let is_compacted = || reader.view().compact_revision > state.compact_revision;
    let (mut visited, mut failure) = (0_u64, None);
    state
        .engine
        .scan_uncached(ColumnFamily::Kv, &[], None, &mut |key, value, _| {
            if visited == 0 && is_compacted() {
                return Step::Stop;
            }
            let mut step = || {
                if visited.is_multiple_of(CANCEL_CHECK_INTERVAL) {
                    check_cancelled().map_err(ExportError::Cancelled)?;
                }
                filter.visit(key, value, &mut sorter)
            };
            let done = step();
            visited += 1;
            match done {
                Ok(()) => Step::Next,
                Err(error) => {
                    failure = Some(error);
                    Step::Stop
                }
            }
        })?;
    match failure {
        Some(failure) => Err(failure),
        None => Ok((visited > 0 || !is_compacted()).then_some(sorter)),
    }
}

/// Selects the versions that etcd would have from a stream ordered by key, latest version first.
struct VersionFilter {
    revision: i64,
    compacted: i64,
    /// The escaped key that is being visited.
    key: Vec<u8>,
    /// The key's version in effect at the compacted revision was visited: all older ones are compacted.
    is_key_done: bool,
}

impl VersionFilter {
    fn visit(
        &mut self,
        key: &[u8],
        value: &[u8],
        sorter: &mut Sorter<'_>,
    ) -> Result<(), ExportError> {
        let found = schema::split_kv_key(key)?;
        if found.escaped != self.key {
            self.key.clear();
            self.key.extend_from_slice(found.escaped);
            self.is_key_done = false;
        }
        let revision = found.mod_revision;
        if revision > self.revision || self.is_key_done {
            return Ok(());
        }
        let (op, sub, record) = schema::kv_value(value)?;
        if revision <= self.compacted {
            self.is_key_done = true;
            if op == Op::Delete && revision < self.compacted {
                return Ok(());
            }
        }
        let version = |encoded| Version {
            revision,
            sub,
            is_deletion: op == Op::Delete,
            encoded,
        };
        match op {
            Op::Put => sorter.push(version(record.encoded()))?,
            Op::Delete => {
                let key_only = Record::new(&Fields {
                    key: record.key(),
                    ..Fields::default()
                });
                sorter.push(version(key_only.encoded()))?;
            }
        }
        Ok(())
    }
}

/// Exports a bucket as it was imported.
fn put_verbatim<W: Write + Seek>(
    engine: &dyn StateEngine,
    bucket: &str,
    writer: &mut Writer<W>,
    check_cancelled: &mut CancelCheck<'_>,
) -> Result<(), ExportError> {
    let prefix = schema::bucket_prefix(bucket);
    let (mut visited, mut outcome) = (0_u64, Ok(()));
    engine.scan_uncached(ColumnFamily::Meta, &prefix, None, &mut |key, value, _| {
        let Some(key) = key.strip_prefix(&*prefix) else {
            return Step::Stop;
        };
        let mut step = || {
            if visited.is_multiple_of(CANCEL_CHECK_INTERVAL) {
                check_cancelled().map_err(ExportError::Cancelled)?;
            }
            if bucket == LEASE {
                // etcd's format has no generation, which would be meaningless in another log.
                let mut lease = Lease::decode(value).map_err(|_| {
                    StoreError::corrupt("a lease in column family meta cannot be read")
                })?;
                if std::mem::take(&mut lease.generation) != 0 {
                    return Ok(writer.put(key, &lease.encode_to_vec())?);
                }
            }
            Ok(writer.put(key, value)?)
        };
        let done = step();
        visited += 1;
        match done {
            Ok(()) => Step::Next,
            Err(error) => {
                outcome = Err(error);
                Step::Stop
            }
        }
    })?;
    outcome
}

/// Returns the sorted items of a bucket that is generated from our own state.
fn generated_items(state: &State, options: &Options, bucket: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut items = BTreeMap::new();
    let mut put = |key: &str, value: &[u8]| {
        items.insert(key.as_bytes().to_vec(), value.to_vec());
    };
    let members = match state.members.is_empty() {
        true => &options.initial_members,
        false => &state.members,
    };
    match bucket {
        META => {
            if let Some(applied) = state.applied.filter(|applied| applied.index > 0) {
                put(CONSISTENT_INDEX, &applied.index.to_be_bytes());
                put(TERM, &applied.term.to_be_bytes());
            }
            if state.compact_revision >= 0 {
                let mut revision = Vec::new();
                put_revision(&mut revision, state.compact_revision, 0, false);
                put(SCHEDULED_COMPACTION, &revision);
                put(FINISHED_COMPACTION, &revision);
            }
            put(STORAGE_VERSION, options.storage_version.as_bytes());
            let (learners, voters): (Vec<_>, Vec<_>) =
                members.iter().partition(|member| member.is_learner);
            let list = |members: Vec<&Member>| {
                Vec::from_iter(members.iter().map(|member| member.id.to_string())).join(",")
            };
            let learners = match learners.is_empty() {
                true => String::new(),
                false => format!(r#""learners":[{}],"#, list(learners)),
            };
            let voters = list(voters);
            let conf_state = format!(r#"{{"voters":[{voters}],{learners}"auto_leave":false}}"#);
            put(CONF_STATE, conf_state.as_bytes());
        }
        "cluster" => put("clusterVersion", options.cluster_version.as_bytes()),
        "members" => {
            for member in members.iter() {
                let attributes = (options.encode_member)(member);
                put(&format!("{:x}", member.id), attributes.as_bytes());
            }
        }
        "members_removed" => {
            for id in members.removed() {
                put(&format!("{id:x}"), b"removed");
            }
        }
        "alarm" => {
            for alarm in state.alarms.list(AlarmType::None as i32) {
                items.insert(AlarmMember::encode_to_vec(&alarm), Vec::new());
            }
        }
        "auth" | "authRoles" | "authUsers" => {
            for item in state.auth.items() {
                let (item_bucket, key) = item.name();
                if item_bucket == bucket {
                    items.insert(key.to_vec(), item.value());
                }
            }
        }
        _ => {}
    }
    items
}
