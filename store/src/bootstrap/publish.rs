//! Publishes a member's own line in the table of members, at the start and when it has changed.

use holdfast_proto::command::member_change::{Bootstrap, Change, Publish};
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::Members;

use crate::raft::node::{Call, Node};
use crate::types::CallError;

/// Makes sure that the table describes this member as it is. Proposes the first members if the table is empty, and then
/// the attributes of this member if the table has others.
///
/// After an error, the caller may try again. Only a refusal is final: this member was removed.
pub async fn publish(
    node: &Node,
    call: &Call,
    initial_members: Vec<Member>,
    own: Member,
) -> Result<(), CallError> {
    if let Some(change) = first(&node.reader().view().members, initial_members) {
        node.change_members(call, change).await?;
    }
    let change = attributes(&node.reader().view().members, own);
    match change {
        Some(change) => node.change_members(call, change).await.map(drop),
        None => Ok(()),
    }
}

/// The change that adds the first members, if the table is empty.
fn first(members: &Members, initial: Vec<Member>) -> Option<Change> {
    let members = Some(initial).filter(|initial| members.is_empty() && !initial.is_empty())?;
    Some(Change::Bootstrap(Bootstrap { members }))
}

/// The change that publishes a member's attributes, if the table has others.
fn attributes(members: &Members, own: Member) -> Option<Change> {
    let is_told = |told: &Member| told.name == own.name && told.client_urls == own.client_urls;
    if members.get(own.id).is_some_and(is_told) {
        return None;
    }
    Some(Change::Publish(Publish {
        id: own.id,
        name: own.name,
        client_urls: own.client_urls,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str) -> Member {
        Member {
            id,
            name: name.to_owned(),
            client_urls: vec![format!("http://{name}:2379")],
            ..Member::default()
        }
    }

    #[test]
    fn the_first_members_are_proposed_only_if_there_are_none() {
        let initial = vec![member(1, "one"), member(2, "two")];
        let change = first(&Members::default(), initial.clone());
        let told = Bootstrap {
            members: initial.clone(),
        };
        assert_eq!(change, Some(Change::Bootstrap(told)));
        let members = Members::from_iter([member(7, "seven")]);
        assert_eq!(first(&members, initial), None);
    }

    #[test]
    fn a_member_publishes_its_attributes_only_if_they_changed() {
        let members = Members::from_iter([member(1, "one"), member(2, "two")]);
        assert_eq!(attributes(&members, member(1, "one")), None);
        let mut moved = member(1, "one");
        moved.client_urls.push("http://other:2379".to_owned());
        let mut known = member(2, "two");
        // A member does not publish this itself.
        known.is_learner = true;
        assert_eq!(attributes(&members, known), None);
        for changed in [moved, member(1, "other"), member(9, "nine")] {
            let publish = Publish {
                id: changed.id,
                name: changed.name.clone(),
                client_urls: changed.client_urls.clone(),
            };
            let change = attributes(&members, changed);
            assert_eq!(change, Some(Change::Publish(publish)));
        }
    }
}
