//! Where each member is reached: first as the flags of the first start say, then as the table of members says.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::etcd::etcdserverpb::Member;
use parking_lot::RwLock;

/// How many members are remembered that only others know. A member that answers wrongly must not fill the memory.
const INTRODUCED: usize = 1000;

/// The members and their peer addresses.
#[derive(Default)]
pub struct Addresses {
    members: RwLock<BTreeMap<u64, Member>>,
    removed: RwLock<BTreeSet<u64>>,
    /// Peer addresses that this member has only heard of. Its own data say nothing of them yet.
    introduced: RwLock<BTreeMap<u64, Vec<String>>>,
}

impl Addresses {
    /// The members as given at the start.
    pub fn new(members: impl IntoIterator<Item = Member>) -> Self {
        let addresses = Self::default();
        let members: Vec<Member> = members.into_iter().collect();
        addresses.set(members.clone(), []);
        addresses.introduce(members);
        addresses
    }

    /// Remembers where members are that others know.
    pub fn introduce(&self, members: impl IntoIterator<Item = Member>) {
        let mut introduced = self.introduced.write();
        for member in members.into_iter().take(INTRODUCED) {
            if introduced.len() >= INTRODUCED {
                introduced.clear();
            }
            introduced.insert(member.id, member.peer_urls);
        }
    }

    /// Takes the present members, and the ids of removed ones. Addresses of removed members are kept: raft speaks to
    /// them until it has dropped them.
    pub fn set(
        &self,
        members: impl IntoIterator<Item = Member>,
        removed: impl IntoIterator<Item = u64>,
    ) {
        let removed: BTreeSet<u64> = removed.into_iter().collect();
        let members = members.into_iter().map(|member| (member.id, member));
        let members: BTreeMap<u64, Member> = members.collect();
        let mut known = self.members.write();
        // An address that the table changes now counts more than what others have told before.
        let is_changed = |new: &Member| {
            let old = known.get(&new.id);
            old.is_none_or(|old| old.peer_urls != new.peer_urls)
        };
        let mut introduced = self.introduced.write();
        introduced.retain(|id, _| !members.get(id).is_some_and(is_changed));
        known.retain(|id, _| removed.contains(id));
        known.extend(members);
        *self.removed.write() = removed;
    }

    /// Whether a member was removed.
    pub fn has_removed(&self, member: u64) -> bool {
        self.removed.read().contains(&member)
    }

    /// The peer addresses of a member; none if nobody has told of it.
    pub fn of(&self, member: u64) -> Vec<String> {
        if let Some(member) = self.members.read().get(&member) {
            return member.peer_urls.clone();
        }
        let introduced = self.introduced.read();
        introduced.get(&member).cloned().unwrap_or_default()
    }

    /// The same, and the addresses that others have told: a member that was away knows only old ones itself.
    pub fn all_of(&self, member: u64) -> Vec<String> {
        let mut urls = self.of(member);
        let introduced = self.introduced.read();
        urls.extend(introduced.get(&member).into_iter().flatten().cloned());
        urls.sort();
        urls.dedup();
        urls
    }

    /// All present members, by id.
    pub fn all(&self) -> Vec<Member> {
        let members = self.members.read();
        let there = members.values().filter(|one| !self.has_removed(one.id));
        there.cloned().collect()
    }

    /// Whether a member is known.
    pub fn knows(&self, member: u64) -> bool {
        self.members.read().contains_key(&member) && !self.has_removed(member)
    }
}
