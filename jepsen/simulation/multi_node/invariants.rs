//! Raft's safety invariants. They are checked between simulation steps, on the internal state of all members.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use holdfast_state::wal::Wal;
use holdfast_state::{LogId, Payload, Reader};

use crate::checker::Violation;
use crate::runtime::network::AcknowledgedState;

/// The state observed across all members and incarnations.
#[derive(Default)]
pub(super) struct Invariants {
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// The entry first applied at each index, and the highest term that had a leader by then. The entry was committed
    /// in that term or earlier. Its own term is no such bound, since a later leader may commit an old leader's entries.
    entries: BTreeMap<u64, (Applied, u64)>,
    /// The state hash after each sampled entry.
    states: BTreeMap<u64, u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Applied {
    term: u64,
    hash: u64,
}

/// The state observed in one incarnation of a member.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// The next entry to compare.
    next: u64,
    applied: u64,
    committed: Option<LogId>,
    term: u64,
}

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(Violation(format!($($message)+)));
        }
    };
}

/// FNV-1a, which is stable across builds.
struct Fnv1a(u64);

impl Hasher for Fnv1a {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

fn hash(payload: &Payload) -> u64 {
    let mut hasher = Fnv1a(0xcbf2_9ce4_8422_2325);
    match payload {
        Payload::Blank => 0_u8.hash(&mut hasher),
        Payload::Commands(commands) => commands.hash(&mut hasher),
        Payload::Membership(membership) => format!("{membership:?}").hash(&mut hasher),
    }
    hasher.finish()
}

/// Checks that the vote and the entry that a member acknowledged survived its restart. `flushed` is the last entry in
/// its durable state.
pub(super) fn check_acknowledged_state(
    member: u64,
    acknowledged_state: AcknowledgedState,
    wal: &Wal,
    flushed: Option<LogId>,
) -> Result<(), Violation> {
    let vote = wal.vote().unwrap_or_default();
    if let Some((term, candidate)) = acknowledged_state.vote {
        // Once the term has a leader, the member's vote no longer matters.
        let is_kept = vote.committed || vote.voted_for == Some(candidate);
        ensure!(
            vote.term > term || vote.term == term && is_kept,
            "member {member:x} voted for {candidate:x} in term {term} and restarted with {vote:?}"
        );
    }
    let Some(entry) = acknowledged_state.entry else {
        return Ok(());
    };
    if entry.index < wal.range().start || vote.term > entry.leader_term {
        return Ok(());
    }
    // An installed snapshot is durable, and acknowledged, before the log is purged up to it.
    if flushed.is_some_and(|id| id.index >= entry.index && id.term >= entry.term) {
        return Ok(());
    }
    let held = wal.entries(entry.index..entry.index + 1, usize::MAX);
    let found = held.ok().and_then(|held| Some(held.first()?.id.term));
    ensure!(
        found >= Some(entry.term),
        "member {member:x} acknowledged {entry:?} and restarted with {found:?} at that index, state flushed at {flushed:?}, and {vote:?}"
    );
    Ok(())
}

impl Invariants {
    /// Checks a member's term, commit index and applied entries.
    pub(super) fn check_member(
        &mut self,
        member: u64,
        (wal, reader): (&Wal, &Reader),
        seen: &mut Observed,
    ) -> Result<(), Violation> {
        if let Some(vote) = wal.vote() {
            ensure!(
                vote.term >= seen.term,
                "member {member:x} went back from term {} to {}",
                seen.term,
                vote.term
            );
            seen.term = vote.term;
            if let Some(leader) = vote.voted_for.filter(|_| vote.committed) {
                let known = *self.leaders.entry(vote.term).or_insert(leader);
                ensure!(
                    known == leader,
                    "term {} has two leaders: {known:x}, and for member {member:x} {leader:x}",
                    vote.term
                );
            }
        }
        let committed = wal.committed();
        ensure!(
            committed >= seen.committed,
            "member {member:x} knew {:?} as committed, and later only {committed:?}",
            seen.committed
        );
        seen.committed = committed;
        let applied = reader.view().applied.map_or(0, |id| id.index);
        ensure!(
            applied >= seen.applied,
            "member {member:x} went back from entry {} to {applied}",
            seen.applied
        );
        seen.applied = applied;
        self.compare_entries(member, wal, applied, seen)
    }

    /// Checks state machine safety: all members apply the same entry at each index.
    fn compare_entries(
        &mut self,
        member: u64,
        wal: &Wal,
        applied: u64,
        seen: &mut Observed,
    ) -> Result<(), Violation> {
        let from = seen.next.max(wal.range().start);
        if from > applied {
            return Ok(());
        }
        // The log cannot be read after its disk has failed.
        let Ok(entries) = wal.entries(from..applied + 1, usize::MAX) else {
            return Ok(());
        };
        let newest = self.leaders.last_key_value().map_or(0, |(term, _)| *term);
        for entry in entries {
            let applied = Applied {
                term: entry.id.term,
                hash: hash(&entry.payload),
            };
            let (known, _) = *self
                .entries
                .entry(entry.id.index)
                .or_insert((applied, newest));
            ensure!(
                known == applied,
                "member {member:x} applied {applied:?} at index {}, but another member applied {known:?}",
                entry.id.index
            );
            seen.next = entry.id.index + 1;
        }
        Ok(())
    }

    /// Checks leader completeness: a leader has all entries committed in earlier terms.
    pub(super) fn check_leader(&self, member: u64, term: u64, wal: &Wal) -> Result<(), Violation> {
        let mut newest_first = self.entries.iter().rev();
        let newest = newest_first.find(|(_, (_, committed))| *committed < term);
        let Some((&index, (applied, _))) = newest else {
            return Ok(());
        };
        if index < wal.range().start {
            return Ok(());
        }
        let held = wal.entries(index..index + 1, usize::MAX);
        let Ok(held) = held else { return Ok(()) };
        let found = held.first().map(|entry| entry.id.term);
        ensure!(
            found == Some(applied.term),
            "member {member:x} leads term {term} with {found:?} at index {index}, where {applied:?} was applied"
        );
        Ok(())
    }

    /// Checks determinism: applying the same entries produces the same state.
    pub(super) fn check_state(&mut self, member: u64, reader: &Reader) -> Result<(), Violation> {
        let view = reader.view();
        let Some(applied) = view.applied else {
            return Ok(());
        };
        let hash = reader
            .hash_all(&view, &|| true)
            .map_err(|error| Violation(format!("the state cannot be hashed: {error}")))?
            .unwrap_or_default();
        let known = *self.states.entry(applied.index).or_insert(hash);
        ensure!(
            known == hash,
            "the state of member {member:x} after entry {} differs from another's",
            applied.index
        );
        Ok(())
    }

    /// Returns the number of terms that had a leader.
    pub(super) fn terms(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// Returns the number of sampled states.
    pub(super) fn states(&self) -> u64 {
        self.states.len() as u64
    }
}
