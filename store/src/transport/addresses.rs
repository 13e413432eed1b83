//! The peer URLs of each member: initially from the bootstrap flags, and later from the member table.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::etcd::etcdserverpb::Member;
use parking_lot::RwLock;

/// The maximum number of members learned from peers, so that a faulty peer cannot exhaust memory.
const MAX_DISCOVERED: usize = 1000;

/// The members and their peer URLs.
#[derive(Default)]
pub(crate) struct PeerAddresses {
    members: RwLock<BTreeMap<u64, Member>>,
    removed: RwLock<BTreeSet<u64>>,
    /// Peer URLs learned from other members or before a restart, which the local member table may lack.
    discovered: RwLock<BTreeMap<u64, Vec<String>>>,
}

impl PeerAddresses {
    /// Creates the table from the initial members.
    pub(crate) fn new(members: impl IntoIterator<Item = Member>) -> Self {
        let addresses = Self::default();
        let members: Vec<Member> = members.into_iter().collect();
        addresses.set(members.clone(), []);
        addresses.add_discovered(members);
        addresses
    }

    /// Adds the URLs that were known before a restart. They are newer than the bootstrap flags.
    pub(crate) fn restore(&self, urls: BTreeMap<u64, Vec<String>>) {
        for member in self.members.write().values_mut() {
            if let Some(urls) = urls.get(&member.id) {
                member.peer_urls.clone_from(urls);
            }
        }
        self.discovered.write().extend(urls);
    }

    /// Records peer URLs learned from other members.
    pub(crate) fn add_discovered(&self, members: impl IntoIterator<Item = Member>) {
        let mut discovered = self.discovered.write();
        for member in members.into_iter().take(MAX_DISCOVERED) {
            if discovered.len() >= MAX_DISCOVERED {
                discovered.clear();
            }
            discovered.insert(member.id, member.peer_urls);
        }
    }

    /// Sets the current members and the IDs of removed ones. The URLs of removed members are kept, because Raft
    /// replicates to them until they leave its configuration.
    pub(crate) fn set(
        &self,
        members: impl IntoIterator<Item = Member>,
        removed: impl IntoIterator<Item = u64>,
    ) {
        let removed: BTreeSet<u64> = removed.into_iter().collect();
        let members = members.into_iter().map(|member| (member.id, member));
        let members: BTreeMap<u64, Member> = members.collect();
        let mut known = self.members.write();
        // A URL that changes in the member table takes precedence over one that was discovered earlier.
        let is_changed = |new: &Member| {
            let old = known.get(&new.id);
            old.is_none_or(|old| old.peer_urls != new.peer_urls)
        };
        let mut discovered = self.discovered.write();
        discovered.retain(|id, _| !members.get(id).is_some_and(is_changed));
        known.retain(|id, _| removed.contains(id));
        known.extend(members);
        *self.removed.write() = removed;
    }

    /// Returns whether a member was removed.
    pub(crate) fn is_removed(&self, member: u64) -> bool {
        self.removed.read().contains(&member)
    }

    /// Returns a member's peer URLs, which are empty if it is unknown.
    pub(crate) fn peer_urls(&self, member: u64) -> Vec<String> {
        if let Some(member) = self.members.read().get(&member) {
            return member.peer_urls.clone();
        }
        let discovered = self.discovered.read();
        discovered.get(&member).cloned().unwrap_or_default()
    }

    /// Like [`Self::peer_urls`], but includes discovered URLs, because a member that was offline may have only stale
    /// ones.
    pub(crate) fn all_peer_urls(&self, member: u64) -> Vec<String> {
        let mut urls = self.peer_urls(member);
        let discovered = self.discovered.read();
        urls.extend(discovered.get(&member).into_iter().flatten().cloned());
        urls.sort();
        urls.dedup();
        urls
    }

    /// Returns all current members, sorted by ID.
    pub(crate) fn members(&self) -> Vec<Member> {
        let members = self.members.read();
        let current = members
            .values()
            .filter(|member| !self.is_removed(member.id));
        current.cloned().collect()
    }

    /// Returns whether the ID belongs to a current member.
    pub(crate) fn contains(&self, member: u64) -> bool {
        self.members.read().contains_key(&member) && !self.is_removed(member)
    }
}
