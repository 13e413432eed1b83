//! The desired cluster members: a table that commands change and that the Raft configuration follows.
//!
//! Every node validates a change identically here. Network checks happen before the proposal.
//!
//! - A non-empty table has at least one voter.
//! - A removed id is never reused: a member that was offline must not be mistaken for another one.
//! - The version increases with each change, so observers need not compare tables.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::command::MemberTable;
use holdfast_proto::command::member_change::{Add, Change, Publish, Update};
use holdfast_proto::etcd::etcdserverpb::Member;

use crate::types::response::RequestError;

/// The members, and the ids of removed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    members: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
    version: u64,
}

impl Members {
    /// All members, by id.
    pub fn list(&self) -> Vec<Member> {
        self.iter().cloned().collect()
    }

    /// All members, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// The voting members, by id.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| !member.is_learner)
    }

    /// The member with this id.
    pub fn get(&self, id: u64) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns whether the table is still empty.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether a member with this id was removed.
    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// The ids of removed members, ascending.
    pub fn removed(&self) -> impl Iterator<Item = u64> {
        self.removed.iter().copied()
    }

    /// The table version: starts at 0 and increases with each change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Applies a change and returns whether the table changed. A node's table changes only through commands; other
    /// callers use this on a copy, to look ahead.
    pub fn apply(&mut self, change: &Change) -> Result<bool, RequestError> {
        let has_changed = match change {
            Change::Bootstrap(bootstrap) => self.bootstrap(&bootstrap.members),
            Change::Add(add) => self.add(add)?,
            Change::Remove(remove) => self.remove(remove.id)?,
            Change::Update(update) => self.update(update)?,
            Change::Promote(promote) => self.promote(promote.id)?,
            Change::Publish(publish) => self.publish(publish)?,
        };
        self.version = self.version.saturating_add(has_changed.into());
        Ok(has_changed)
    }

    fn bootstrap(&mut self, members: &[Member]) -> bool {
        let members = members.iter().map(|member| (member.id, member.clone()));
        let members: BTreeMap<_, _> = members.collect();
        let has_voter = members.values().any(|member| !member.is_learner);
        let is_valid = has_voter && !members.contains_key(&0);
        let is_accepted = self.is_empty() && is_valid;
        if is_accepted {
            self.members = members;
        }
        is_accepted
    }

    fn add(&mut self, add: &Add) -> Result<bool, RequestError> {
        let member = add.member.clone().unwrap_or_default();
        let id = member.id;
        self.check_not_removed(id)?;
        if self.is_empty() {
            // The current members are not in the table yet, and would be treated as removed.
            return Err(RequestError::NoVoter);
        }
        if id == 0 {
            return Err(RequestError::MemberNotFound(id));
        }
        if self.members.contains_key(&id) {
            return Err(RequestError::MemberExists(id));
        }
        self.check_urls_unused(id, &member.peer_urls)?;
        let learners = self.iter().filter(|member| member.is_learner).count();
        if member.is_learner && learners as u64 >= add.max_learners {
            return Err(RequestError::TooManyLearners);
        }
        self.members.insert(id, member);
        Ok(true)
    }

    fn remove(&mut self, id: u64) -> Result<bool, RequestError> {
        self.check_not_removed(id)?;
        let member = self.get(id).ok_or(RequestError::MemberNotFound(id))?;
        if !member.is_learner && self.voters().count() == 1 {
            return Err(RequestError::NoVoter);
        }
        self.members.remove(&id);
        self.removed.insert(id);
        Ok(true)
    }

    fn update(&mut self, update: &Update) -> Result<bool, RequestError> {
        let member = self.existing(update.id)?;
        let has_changed = member.peer_urls != update.peer_urls;
        self.check_urls_unused(update.id, &update.peer_urls)?;
        self.existing(update.id)?
            .peer_urls
            .clone_from(&update.peer_urls);
        Ok(has_changed)
    }

    fn promote(&mut self, id: u64) -> Result<bool, RequestError> {
        let member = self.existing(id)?;
        if !member.is_learner {
            return Err(RequestError::MemberNotLearner(id));
        }
        member.is_learner = false;
        Ok(true)
    }

    fn publish(&mut self, publish: &Publish) -> Result<bool, RequestError> {
        let member = self.existing(publish.id)?;
        let has_changed = member.name != publish.name || member.client_urls != publish.client_urls;
        member.name.clone_from(&publish.name);
        member.client_urls.clone_from(&publish.client_urls);
        Ok(has_changed)
    }

    fn existing(&mut self, id: u64) -> Result<&mut Member, RequestError> {
        self.check_not_removed(id)?;
        let member = self.members.get_mut(&id);
        member.ok_or(RequestError::MemberNotFound(id))
    }

    fn check_not_removed(&self, id: u64) -> Result<(), RequestError> {
        if self.is_removed(id) {
            return Err(RequestError::MemberRemoved(id));
        }
        Ok(())
    }

    /// Rejects peer URLs that another member has.
    fn check_urls_unused(&self, id: u64, peer_urls: &[String]) -> Result<(), RequestError> {
        let others = self.iter().filter(|member| member.id != id);
        let used = others
            .flat_map(|member| &member.peer_urls)
            .find(|url| peer_urls.contains(url));
        used.map_or(Ok(()), |url| Err(RequestError::PeerUrlExists(url.clone())))
    }

    /// Converts to the stored form.
    pub(crate) fn to_table(&self) -> MemberTable {
        MemberTable {
            members: self.list(),
            removed_ids: self.removed().collect(),
            version: self.version,
        }
    }

    /// Converts from the stored form; `None` if it is invalid.
    pub(crate) fn from_table(table: MemberTable) -> Option<Self> {
        let members = table.members.into_iter().map(|member| (member.id, member));
        let members: BTreeMap<_, _> = members.collect();
        let removed: BTreeSet<_> = table.removed_ids.into_iter().collect();
        let is_valid =
            !members.contains_key(&0) && removed.iter().all(|id| !members.contains_key(id));
        is_valid.then_some(Self {
            members,
            removed,
            version: table.version,
        })
    }
}

impl FromIterator<Member> for Members {
    fn from_iter<T: IntoIterator<Item = Member>>(members: T) -> Self {
        let members = members.into_iter().map(|member| (member.id, member));
        Self {
            members: members.collect(),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::command::member_change::{Bootstrap, Promote, Remove};

    use super::*;

    fn member(id: u64, is_learner: bool) -> Member {
        Member {
            id,
            peer_urls: vec![format!("http://m{id}:2380")],
            is_learner,
            ..Member::default()
        }
    }

    fn add(member: Member) -> Change {
        Change::Add(Add {
            member: Some(member),
            max_learners: 1,
        })
    }

    fn bootstrap(members: Vec<Member>) -> Change {
        Change::Bootstrap(Bootstrap { members })
    }

    fn remove(id: u64) -> Change {
        Change::Remove(Remove { id })
    }

    fn promote(id: u64) -> Change {
        Change::Promote(Promote { id })
    }

    fn update(id: u64, url: &str) -> Change {
        Change::Update(Update {
            id,
            peer_urls: vec![url.to_owned()],
        })
    }

    fn publish(id: u64, name: &str) -> Change {
        Change::Publish(Publish {
            id,
            name: name.to_owned(),
            client_urls: vec![format!("http://{name}:2379")],
        })
    }

    fn ids(members: &Members) -> Vec<u64> {
        members.iter().map(|member| member.id).collect()
    }

    /// A table of two voters, 1 and 2.
    fn two() -> Members {
        let mut members = Members::default();
        let voters = vec![member(2, false), member(1, false)];
        assert_eq!(members.apply(&bootstrap(voters)), Ok(true));
        members
    }

    #[test]
    fn the_first_members_are_set_only_once_and_need_a_voter() {
        let mut members = Members::default();
        for none in [vec![], vec![member(1, true)], vec![member(0, false)]] {
            assert_eq!(members.apply(&bootstrap(none)), Ok(false));
        }
        assert_eq!((members.is_empty(), members.version()), (true, 0));
        let mut members = two();
        assert_eq!(members.apply(&bootstrap(vec![member(3, false)])), Ok(false));
        assert_eq!((ids(&members), members.version()), (vec![1, 2], 1));
    }

    #[test]
    fn no_member_is_added_to_an_empty_table_or_twice_or_with_a_peer_url_in_use() {
        let mut members = Members::default();
        let third = member(3, false);
        assert_eq!(
            members.apply(&add(third.clone())),
            Err(RequestError::NoVoter)
        );
        let mut members = two();
        assert_eq!(members.apply(&add(third.clone())), Ok(true));
        assert_eq!(ids(&members), [1, 2, 3]);
        assert_eq!(
            members.apply(&add(third)),
            Err(RequestError::MemberExists(3))
        );
        let mut other = member(4, false);
        other.peer_urls.push("http://m1:2380".to_owned());
        let used = RequestError::PeerUrlExists("http://m1:2380".to_owned());
        assert_eq!(members.apply(&add(other)), Err(used));
        let zero_id = add(Member::default());
        assert_eq!(
            members.apply(&zero_id),
            Err(RequestError::MemberNotFound(0))
        );
        assert_eq!(members.version(), 2, "rejected changes have no effect");
    }

    #[test]
    fn the_number_of_learners_is_limited_and_promoted_learners_vote() {
        let mut members = two();
        assert_eq!(members.apply(&add(member(3, true))), Ok(true));
        let fourth = add(member(4, true));
        assert_eq!(members.apply(&fourth), Err(RequestError::TooManyLearners));
        assert_eq!(members.voters().count(), 2);
        assert_eq!(members.apply(&promote(3)), Ok(true));
        assert_eq!(members.voters().count(), 3);
        let again = members.apply(&promote(3));
        assert_eq!(again, Err(RequestError::MemberNotLearner(3)));
        assert_eq!(
            members.apply(&promote(9)),
            Err(RequestError::MemberNotFound(9))
        );
        assert_eq!(members.apply(&fourth), Ok(true));
    }

    #[test]
    fn a_removed_member_never_returns_and_the_last_voter_cannot_be_removed() {
        let mut members = two();
        assert_eq!(members.apply(&remove(1)), Ok(true));
        assert!(members.is_removed(1));
        for rejected in [
            remove(1),
            promote(1),
            add(member(1, false)),
            update(1, "http://x:1"),
            publish(1, "one"),
        ] {
            assert_eq!(
                members.apply(&rejected),
                Err(RequestError::MemberRemoved(1))
            );
        }
        assert_eq!(
            members.apply(&remove(3)),
            Err(RequestError::MemberNotFound(3))
        );
        assert_eq!(members.apply(&add(member(3, true))), Ok(true));
        assert_eq!(members.apply(&remove(2)), Err(RequestError::NoVoter));
        assert_eq!(members.apply(&remove(3)), Ok(true));
        assert_eq!((ids(&members), members.version()), (vec![2], 4));
        assert_eq!(Vec::from_iter(members.removed()), [1, 3]);
    }

    #[test]
    fn changing_a_peer_url_or_a_name_changes_nothing_else() {
        let mut members = two();
        members.apply(&add(member(3, true))).unwrap();
        assert_eq!(members.apply(&publish(3, "three")), Ok(true));
        assert_eq!(members.apply(&update(3, "http://x:1")), Ok(true));
        let expected = Member {
            id: 3,
            name: "three".to_owned(),
            peer_urls: vec!["http://x:1".to_owned()],
            client_urls: vec!["http://three:2379".to_owned()],
            is_learner: true,
        };
        assert_eq!(members.get(3), Some(&expected));
        let version = members.version();
        for same in [publish(3, "three"), update(3, "http://x:1")] {
            assert_eq!(members.apply(&same), Ok(false), "nothing is new");
        }
        assert_eq!(members.version(), version);
        let used = members.apply(&update(3, "http://m2:2380"));
        assert!(matches!(used, Err(RequestError::PeerUrlExists(_))));
        let unknown = members.apply(&publish(9, "nine"));
        assert_eq!(unknown, Err(RequestError::MemberNotFound(9)));
    }
}
