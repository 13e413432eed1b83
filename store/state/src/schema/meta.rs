//! Column family `meta`: database metadata, such as the applied state. For etcd's items, see `buckets`.

use holdfast_proto::command::MemberTable;
use prost::Message as _;

use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::cluster::term_history::TermHistory;
use crate::types::entry::{LogId, Membership};
use crate::types::error::StoreError;
use crate::types::snapshot_meta::{SnapshotMeta, StoredMembership};
use crate::types::varint;

/// `meta`: the cluster's feature level, as a varint.
pub const META_FORMAT: &[u8] = b"format";
/// `meta`: an encoded [`SnapshotMeta`], written with every batch. A single value, so that reads are atomic.
pub const META_STATE: &[u8] = b"state";
/// `meta`: the GC position, as varints: the first revision in `log`, then the revision and sub-revision of the first
/// uncollected change. Differs between members.
pub const META_GC_POSITION: &[u8] = b"swept";
/// `meta`: the alarms that are active, as varints: type and member of each. Absent before the first.
pub const META_ALARMS: &[u8] = b"alarms";
/// `meta`: the desired members, as an encoded [`MemberTable`]. Absent before the first.
pub const META_MEMBERS: &[u8] = b"members";
/// `meta`: set if this member installed a snapshot: the term and index of its last applied entry, as varints. Differs
/// between members.
pub const META_INSTALLED: &[u8] = b"installed";
/// `meta`: term and index of the first applied entry of each term, as varints. Absent before the first.
pub const META_TERMS: &[u8] = b"terms";

/// Appends the value of [`META_FORMAT`].
pub fn put_feature_level(out: &mut Vec<u8>, level: u32) {
    varint::put(out, level.into());
}

/// Reads [`META_FORMAT`].
pub fn stored_feature_level(stored: &[u8]) -> Result<u32, StoreError> {
    let mut rest = stored;
    varint::take(&mut rest)
        .filter(|_| rest.is_empty())
        .and_then(|found| u32::try_from(found).ok())
        .ok_or_else(|| {
            StoreError::corrupt("the feature level in column family meta is not a number")
        })
}

/// Appends the value of [`META_STATE`]; `membership` is [`Membership::encode`]d, since it rarely changes.
pub(crate) fn put_state(
    out: &mut Vec<u8>,
    applied: LogId,
    membership: (Option<LogId>, &[u8]),
    revision: i64,
    compact_revision: i64,
    retained_revision: i64,
) {
    let (membership_id, membership) = membership;
    put_log_id(out, applied);
    varint::put(out, u64::from(membership_id.is_some()));
    put_log_id(out, membership_id.unwrap_or_default());
    varint::put(out, membership.len() as u64);
    out.extend_from_slice(membership);
    for revision in [revision, compact_revision, retained_revision] {
        varint::put(out, revision.cast_unsigned());
    }
}

/// Appends snapshot metadata in the format of [`META_STATE`].
pub(crate) fn put_snapshot_meta(out: &mut Vec<u8>, meta: &SnapshotMeta) {
    let membership = meta.membership.membership.encode();
    put_state(
        out,
        meta.applied,
        (meta.membership.log_id, &membership),
        meta.revision,
        meta.compact_revision,
        meta.retained_revision,
    );
}

/// Reads [`META_STATE`].
pub fn state(stored: &[u8]) -> Result<SnapshotMeta, StoreError> {
    let mut rest = stored;
    parse_state(&mut rest)
        .filter(|meta| rest.is_empty() && is_valid(meta))
        .ok_or_else(|| StoreError::corrupt("the state in column family meta cannot be read"))
}

/// Returns whether a state is plausible. Other code relies on it, such as on every revision having a successor.
fn is_valid(meta: &SnapshotMeta) -> bool {
    let revisions = -1..=meta.revision;
    (1..i64::MAX).contains(&meta.revision)
        && revisions.contains(&meta.compact_revision)
        && revisions.contains(&meta.retained_revision)
        && meta.applied.index < u64::MAX
}

fn parse_state(rest: &mut &[u8]) -> Option<SnapshotMeta> {
    let applied = take_log_id(rest)?;
    let has_membership = varint::take(rest)?;
    let membership_id = take_log_id(rest)?;
    let len = usize::try_from(varint::take(rest)?).ok()?;
    let (membership, tail) = rest.split_at_checked(len)?;
    *rest = tail;
    let mut revision = || varint::take(rest).map(u64::cast_signed);
    Some(SnapshotMeta {
        applied,
        membership: StoredMembership {
            log_id: (has_membership == 1).then_some(membership_id),
            membership: Membership::decode(membership).ok()?,
        },
        revision: revision()?,
        compact_revision: revision()?,
        retained_revision: revision()?,
    })
}

/// Reads [`META_INSTALLED`].
pub(crate) fn installed(stored: &[u8]) -> Result<LogId, StoreError> {
    let mut rest = stored;
    take_log_id(&mut rest)
        .filter(|_| rest.is_empty())
        .ok_or_else(|| {
            StoreError::corrupt(
                "the installed snapshot marker in column family meta cannot be read",
            )
        })
}

/// Appends the value of [`META_TERMS`].
pub(crate) fn put_terms(out: &mut Vec<u8>, terms: &TermHistory) {
    for first in terms.first_entries() {
        put_log_id(out, *first);
    }
}

/// Reads [`META_TERMS`].
pub fn terms(stored: &[u8]) -> Result<TermHistory, StoreError> {
    let mut rest = stored;
    let mut first_entries = Vec::new();
    while let Some(first) = take_log_id(&mut rest) {
        first_entries.push(first);
    }
    TermHistory::from_first_entries(first_entries)
        .filter(|_| rest.is_empty())
        .ok_or_else(|| StoreError::corrupt("the terms in column family meta cannot be read"))
}

/// The position of garbage collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GcPosition {
    /// The part of `log` below this revision is gone.
    pub(crate) cleared: i64,
    /// The revision and sub-revision of the first uncollected change.
    pub(crate) next: (i64, u32),
}

/// Appends the value of [`META_GC_POSITION`].
pub(crate) fn put_gc_position(out: &mut Vec<u8>, gc_position: &GcPosition) {
    varint::put(out, gc_position.cleared.cast_unsigned());
    varint::put(out, gc_position.next.0.cast_unsigned());
    varint::put(out, u64::from(gc_position.next.1));
}

/// Reads [`META_GC_POSITION`].
pub(crate) fn gc_position(stored: &[u8]) -> Result<GcPosition, StoreError> {
    let mut rest = stored;
    let parsed = (|| {
        Some(GcPosition {
            cleared: varint::take(&mut rest)?.cast_signed(),
            next: (
                varint::take(&mut rest)?.cast_signed(),
                u32::try_from(varint::take(&mut rest)?).ok()?,
            ),
        })
    })();
    parsed
        .filter(|_| rest.is_empty())
        .ok_or_else(|| StoreError::corrupt("the GC position in column family meta cannot be read"))
}

/// Appends the value of [`META_ALARMS`].
pub(crate) fn put_alarms(out: &mut Vec<u8>, alarms: &Alarms) {
    for (alarm, member) in alarms.iter() {
        // As in protobuf, a negative number takes ten bytes.
        varint::put(out, i64::from(alarm).cast_unsigned());
        varint::put(out, member);
    }
}

/// Reads [`META_ALARMS`].
pub fn alarms(stored: &[u8]) -> Result<Alarms, StoreError> {
    let mut rest = stored;
    let mut next = || {
        let alarm = i32::try_from(varint::take(&mut rest)?.cast_signed()).ok()?;
        Some((alarm, varint::take(&mut rest)?))
    };
    let mut active = Vec::new();
    while let Some(alarm) = next() {
        active.push(alarm);
    }
    let alarms = Alarms::from_iter(active);
    let mut again = Vec::with_capacity(stored.len());
    put_alarms(&mut again, &alarms);
    if again != stored {
        return Err(StoreError::corrupt(
            "the alarms in column family meta cannot be read",
        ));
    }
    Ok(alarms)
}

/// Appends the value of [`META_MEMBERS`].
pub(crate) fn put_members(out: &mut Vec<u8>, members: &Members) {
    out.extend_from_slice(&members.to_table().encode_to_vec());
}

/// Reads [`META_MEMBERS`].
pub fn members(stored: &[u8]) -> Result<Members, StoreError> {
    let members = MemberTable::decode(stored).ok().and_then(|table| {
        let members = Members::from_table(table)?;
        // A table has one encoding. Fields that a newer version added are rejected: the next change would lose them.
        (members.to_table().encode_to_vec() == stored).then_some(members)
    });
    members.ok_or_else(|| StoreError::corrupt("the members in column family meta cannot be read"))
}

pub(crate) fn put_log_id(out: &mut Vec<u8>, id: LogId) {
    varint::put(out, id.term);
    varint::put(out, id.index);
}

fn take_log_id(rest: &mut &[u8]) -> Option<LogId> {
    Some(LogId {
        term: varint::take(rest)?,
        index: varint::take(rest)?,
    })
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::Member;

    use super::*;

    #[test]
    fn the_state_round_trips() {
        let membership = Membership {
            voters: vec![[1, 2].into(), [2, 3].into()],
            members: [1, 2, 3, 4].into(),
        };
        for log_id in [None, Some(LogId { term: 1, index: 0 })] {
            let meta = SnapshotMeta {
                applied: LogId {
                    term: 3,
                    index: 1 << 40,
                },
                membership: StoredMembership {
                    log_id,
                    membership: membership.clone(),
                },
                revision: 1 << 50,
                compact_revision: -1,
                retained_revision: -1,
            };
            let mut stored = Vec::new();
            put_state(
                &mut stored,
                meta.applied,
                (log_id, &membership.encode()),
                meta.revision,
                -1,
                -1,
            );
            assert_eq!(state(&stored).unwrap(), meta);
            assert!(state(&stored[..stored.len() - 1]).is_err());
        }
    }

    #[test]
    fn alarms_round_trip() {
        for active in [
            vec![],
            vec![(1, 7)],
            vec![(-1, 0), (1, 7), (1, u64::MAX), (2, 7), (i32::MAX, 1)],
        ] {
            let active = Alarms::from_iter(active);
            let mut stored = Vec::new();
            put_alarms(&mut stored, &active);
            assert_eq!(alarms(&stored).unwrap(), active);
            if !stored.is_empty() {
                assert!(alarms(&stored[..stored.len() - 1]).is_err());
            }
        }
        assert!(alarms(&[2, 7, 1, 7]).is_err(), "out of order");
    }

    #[test]
    fn members_round_trip() {
        let member = |id| Member {
            id,
            name: "name".to_owned(),
            peer_urls: vec!["http://a:1".to_owned(), "http://b:1".to_owned()],
            client_urls: vec!["http://a:2".to_owned()],
            is_learner: id == 7,
        };
        let stored = |members: Vec<Member>, removed: Vec<u64>| MemberTable {
            members,
            removed_ids: removed,
            version: 9,
        };
        let good = stored(vec![member(3), member(7)], vec![2, 5]).encode_to_vec();
        let read = members(&good).unwrap();
        assert_eq!((read.version(), read.list().len()), (9, 2));
        let mut again = Vec::new();
        put_members(&mut again, &read);
        assert_eq!(again, good);
        assert!(members(&good[..good.len() - 1]).is_err());
        for bad in [
            stored(vec![member(7), member(3)], vec![]),
            stored(vec![member(3), member(3)], vec![]),
            stored(vec![member(3)], vec![5, 2]),
            stored(vec![member(3)], vec![3]),
            stored(vec![member(0)], vec![]),
        ] {
            assert!(members(&bad.encode_to_vec()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_position_of_gc_round_trips() {
        let position = GcPosition {
            cleared: 7,
            next: (1 << 40, u32::MAX),
        };
        let mut stored = Vec::new();
        put_gc_position(&mut stored, &position);
        assert_eq!(gc_position(&stored).unwrap(), position);
        assert!(gc_position(&stored[..stored.len() - 1]).is_err());
        stored.push(0);
        assert!(gc_position(&stored).is_err());
    }
}
