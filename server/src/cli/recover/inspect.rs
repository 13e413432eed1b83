//! Reads a survivor's data directory and decides whether it can be recovered. Changes nothing.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use holdfast_proto::command::member_change::Change;
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::fs::{RealFs, WalFs};
use holdfast_state::wal::dump::{Content, EntryKind};
use holdfast_state::{LogId, Members, Membership, SnapshotMeta, Vote};
use holdfast_store::data_dir;
use holdfast_store::data_dir::{CheckError, Identity, Reconciliation, RecoveryDir};

use super::BoxError;
use crate::probe::is_listening;

/// The state of a survivor's data directory at the end of its log.
#[derive(Debug)]
pub(super) struct Inspection {
    pub(super) identity: Identity,
    /// Whether an earlier recovery was interrupted.
    pub(super) has_begun: bool,
    /// The member table, with all changes in the log applied.
    pub(super) members: Members,
    /// The Raft membership at the end of the log.
    pub(super) membership: Membership,
    /// The last entry applied to the database.
    pub(super) applied: Option<LogId>,
    /// The last entry that is known to be committed.
    pub(super) committed: Option<LogId>,
    /// The last entry.
    pub(super) last: LogId,
    /// The highest term of any entry or valid vote.
    pub(super) term: u64,
    /// The current revision of the database.
    pub(super) revision: i64,
    /// Set if a crash interrupted a snapshot installation. The WAL must then be cleared and continue after this entry.
    pub(super) wal_resets_after: Option<LogId>,
}

/// Whether there is anything to recover.
#[derive(Debug)]
pub(super) enum Decision {
    /// The member is already the only voter.
    NothingToDo,
    /// The member can be recovered with this plan.
    Recover(Plan),
}

/// The changes to append to the log.
#[derive(Debug)]
pub(super) struct Plan {
    /// The members to remove from the table.
    pub(super) removed: Vec<Member>,
    /// Whether the Raft membership has other voters. False only if a recovery crashed just before finishing.
    pub(super) has_other_voters: bool,
}

impl Inspection {
    /// Reads the database and the log entries that follow it.
    pub(super) fn read(dir: &RecoveryDir) -> Result<Self, BoxError> {
        let database = DatabaseState::read(dir)?;
        let wal = WalState::read(&RealFs::new(dir.wal()), database.applied())?;
        Self::from_parts(dir.identity(), dir.has_begun(), database, wal)
    }

    fn from_parts(
        identity: Identity,
        has_begun: bool,
        database: DatabaseState,
        wal: WalState,
    ) -> Result<Self, BoxError> {
        let applied = database.applied();
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let state = data_dir::StatePosition {
            applied,
            installed: database.installed,
        };
        let agreed = data_dir::compare(state, index(wal.purged), index(wal.last), |id| {
            Ok::<_, CheckError>(
                wal.entries
                    .get(&id.index)
                    .is_some_and(|entry| entry.term == id.term),
            )
        })?;
        let mut members = database.members;
        let (mut membership, revision) = match database.state {
            Some(state) => (state.membership.membership, state.revision),
            None => (Membership::default(), 1),
        };
        // Ignore a vote whose term is too high for any further election.
        let vote = wal.vote.filter(|vote| vote.term <= LogId::MAX_VALUE);
        let vote = vote.map_or(0, |vote| vote.term);
        if let Reconciliation::ResetLogAfter(entry) = agreed {
            return Ok(Self {
                identity,
                has_begun,
                members,
                membership,
                applied,
                committed: applied,
                last: entry,
                term: vote.max(entry.term).max(wal.last.map_or(0, |id| id.term)),
                revision,
                wal_resets_after: Some(entry),
            });
        }
        let last = wal.last.unwrap_or_default();
        // The first entry of a cluster has index 0.
        let first_unapplied = applied.map_or(0, |id| id.index + 1);
        let end = wal.last.map_or(0, |id| id.index + 1);
        let count = wal.entries.range(first_unapplied..).count() as u64;
        if first_unapplied + count < end {
            return Err(format!(
                "the raft log ends with entry {}, but {} of the entries that the database still needs are missing",
                last.index,
                end - first_unapplied - count
            )
            .into());
        }
        for (_, entry) in wal.entries.range(first_unapplied..) {
            for change in &entry.changes {
                // A rejected change has no effect, as in a running member.
                let _ = members.apply(change);
            }
            if let Some(newer) = &entry.membership {
                membership.clone_from(newer);
            }
        }
        Ok(Self {
            identity,
            has_begun,
            members,
            membership,
            applied,
            // Applied entries are committed, even if the WAL does not record that yet.
            committed: wal
                .committed
                .filter(|id| id.index <= last.index)
                .max(applied),
            last,
            term: vote.max(last.term),
            revision,
            wal_resets_after: None,
        })
    }

    /// Returns this member's entry in the member table.
    pub(super) fn own(&self) -> Option<&Member> {
        self.members.get(self.identity.member_id)
    }

    /// Returns the number of entries that are not known to be committed.
    pub(super) fn uncommitted(&self) -> u64 {
        let end = self.last.index + 1;
        end - self.committed.map_or(0, |id| id.index + 1)
    }

    /// Returns the other voters that accept connections on their peer ports, if they form a quorum with this member.
    pub(super) fn find_quorum(&self) -> Option<Vec<&Member>> {
        let own = self.identity.member_id;
        let others = self.members.voters().filter(|member| member.id != own);
        let listening: Vec<_> = others
            .filter(|member| member.peer_urls.iter().any(|url| is_listening(url)))
            .collect();
        let is_up = |id: &&u64| **id == own || listening.iter().any(|member| member.id == **id);
        let has_majority =
            |voters: &BTreeSet<u64>| voters.iter().filter(is_up).count() > voters.len() / 2;
        self.membership
            .voters
            .iter()
            .all(has_majority)
            .then_some(listening)
    }

    /// Decides whether and how the member can be recovered.
    pub(super) fn decide(&self) -> Result<Decision, BoxError> {
        let own = self.identity.member_id;
        let advice = "recover another survivor, or restore a snapshot (holdfast help snapshot)";
        if self.members.is_removed(own) {
            return Err(format!(
                "member {own:x} was removed from its cluster, and cannot be recovered; {advice}"
            )
            .into());
        }
        if self.membership.voters.is_empty() {
            return Err(format!(
                "there is no data in this directory: the member has never received an entry from its cluster; {advice}"
            )
            .into());
        }
        if self.members.is_empty() {
            return Err(
                "nothing was ever written to this cluster, not even its member list: there is nothing to recover. \
                 Move the data directory away and start from scratch (or restore its snapshot again)"
                    .into(),
            );
        }
        let is_voter = self.membership.voters.iter().any(|set| set.contains(&own));
        if !is_voter || self.own().is_none_or(|member| member.is_learner) {
            return Err(format!(
                "member {own:x} is a learner: it has no vote yet, and may lack many acknowledged writes; \
                 {advice}"
            )
            .into());
        }
        let has_other_voters = self.membership.voters.iter().any(|set| set.len() > 1);
        if !has_other_voters && !self.has_begun {
            return Ok(Decision::NothingToDo);
        }
        let others = self.members.iter().filter(|member| member.id != own);
        Ok(Decision::Recover(Plan {
            removed: others.cloned().collect(),
            has_other_voters,
        }))
    }
}

/// The relevant state of the database.
#[derive(Debug, Default)]
struct DatabaseState {
    state: Option<SnapshotMeta>,
    members: Members,
    installed: Option<LogId>,
}

impl DatabaseState {
    fn read(dir: &RecoveryDir) -> Result<Self, BoxError> {
        let path = dir.database()?;
        let read = || {
            let engine = holdfast_state::engine::rocks::RocksEngine::open_read_only(&path)?;
            let summary = holdfast_state::backup::dump::summary(&engine)?;
            let known = holdfast_state::types::feature_level::max_supported();
            if let Some(found) = summary.feature_level.filter(|found| *found > known) {
                return Err(holdfast_state::StoreError::NewerFeatureLevel { found, known });
            }
            Ok(Self {
                state: summary.state,
                members: summary.members,
                installed: holdfast_state::engine::meta::installed(&engine)?,
            })
        };
        read().map_err(|error: holdfast_state::StoreError| {
            let error = holdfast_api::error_chain(&error);
            format!("cannot read the database in {}: {error}", path.display()).into()
        })
    }

    fn applied(&self) -> Option<LogId> {
        self.state.as_ref().map(|state| state.applied)
    }
}

/// The relevant state of the WAL.
#[derive(Debug, Default)]
struct WalState {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    entries: BTreeMap<u64, EntryInfo>,
}

/// The relevant parts of a log entry.
#[derive(Debug)]
struct EntryInfo {
    term: u64,
    membership: Option<Membership>,
    changes: Vec<Change>,
}

impl WalState {
    /// Reads the whole WAL. Commands up to `applied` are not decoded.
    fn read(fs: &dyn WalFs, applied: Option<LogId>) -> Result<Self, BoxError> {
        let applied = applied.map_or(0, |id| id.index);
        let mut wal: Option<Self> = None;
        let mut corruption = None;
        for item in holdfast_state::wal::dump::read(fs)? {
            let position = || format!("{}, byte {}", fs.describe(&item.segment), item.offset);
            match item.content {
                // Purged segments may be deleted in any order. As at startup, only those after the last gap count.
                Content::Missing => (wal, corruption) = (None, None),
                Content::Corruption { reason, .. } => {
                    corruption
                        .get_or_insert(format!("the WAL is corrupt ({}): {reason}", position()));
                }
                Content::Unreadable(error) => {
                    corruption
                        .get_or_insert(format!("cannot read the WAL ({}): {error}", position()));
                }
                Content::Segment {
                    last,
                    committed,
                    purged,
                    vote,
                    ..
                } if wal.is_none() => {
                    wal = Some(Self {
                        vote,
                        committed,
                        purged,
                        last,
                        entries: BTreeMap::new(),
                    });
                }
                content => {
                    if let Some(wal) = &mut wal {
                        wal.replay(content, applied)?;
                    }
                }
            }
        }
        if let Some(corruption) = corruption {
            return Err(format!(
                "{corruption}. The records after this position cannot be trusted; recover another survivor, or restore a snapshot \
                 (holdfast help snapshot)"
            )
            .into());
        }
        Ok(wal.unwrap_or_default())
    }

    fn replay(&mut self, content: Content, applied: u64) -> Result<(), BoxError> {
        match content {
            Content::Entry { id, kind, payload } => {
                let mut entry = EntryInfo {
                    term: id.term,
                    membership: None,
                    changes: Vec::new(),
                };
                match kind {
                    EntryKind::Membership => entry.membership = Some(Membership::decode(&payload)?),
                    EntryKind::Commands if id.index > applied => {
                        let newest = holdfast_state::types::feature_level::max_supported();
                        entry.changes = holdfast_state::member_changes(id.index, &payload, newest)?;
                    }
                    EntryKind::Commands | EntryKind::Blank => {}
                }
                self.entries.insert(id.index, entry);
                self.last = Some(id);
            }
            Content::Vote(vote) => self.vote = Some(vote),
            Content::Truncate(after) => {
                self.entries
                    .split_off(&after.map_or(0, |id| id.index + 1));
                self.last = after;
            }
            Content::Purge(upto) => {
                self.entries = self.entries.split_off(&(upto.index + 1));
                self.purged = self.purged.max(Some(upto));
                if self.last.is_none_or(|last| last.index < upto.index) {
                    self.last = Some(upto);
                }
            }
            Content::Committed(upto) => self.committed = upto,
            Content::Segment { .. }
            | Content::Batch { .. }
            | Content::Seal
            // An incomplete write, none of which was acknowledged.
            | Content::TornTail { .. }
            | Content::Corruption { .. }
            | Content::Missing
            | Content::Unreadable(_) => {}
        }
        Ok(())
    }
}
