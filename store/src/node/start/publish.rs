//! Publishes a member's attributes to the member table.

use holdfast_proto::command::member_change::{Bootstrap, Change, Publish};
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::Members;

use crate::membership::ids;
use crate::node::{RequestContext, Store};
use crate::types::NodeError;

/// Returns the members that the table begins with. The configuration may have changed since the first start: then they
/// are known only if this member started alone.
pub(super) fn initial_members(node: &Store, configured: Vec<Member>) -> Vec<Member> {
    let own = &node.inner.own;
    let is_initial_member = configured.iter().any(|member| member.id == own.id);
    let started_alone = ids::cluster_id(&[own.id]) == node.inner.cluster_id;
    match (is_initial_member, started_alone) {
        (true, _) => configured,
        (false, true) => vec![own.clone()],
        (false, false) => Vec::new(),
    }
}

/// Tries to publish this member. Returns whether there is no need to try again.
pub(super) async fn attempt(node: &Store, initial_members: &[Member]) -> bool {
    let ctx = RequestContext::new(node.config().request_timeout);
    match publish(node, &ctx, initial_members.to_vec(), node.inner.own.clone()).await {
        Ok(()) | Err(NodeError::Stopped) => true,
        Err(error @ NodeError::Rejected(_)) => {
            tracing::warn!(%error, "this member has been removed from the cluster");
            true
        }
        Err(error) => {
            tracing::warn!(%error, "cannot publish the name and addresses of this member; will retry");
            false
        }
    }
}

/// Ensures that the member table has this member's current attributes. Proposes the initial members first if the table
/// is empty.
///
/// The caller may retry after an error. Only a rejection is final: it means that this member was removed.
pub(crate) async fn publish(
    node: &Store,
    ctx: &RequestContext,
    initial_members: Vec<Member>,
    own: Member,
) -> Result<(), NodeError> {
    if let Some(change) = bootstrap_change(&node.reader().view().members, initial_members) {
        node.change_members(ctx, change).await?;
    }
    let change = publish_change(&node.reader().view().members, own);
    match change {
        Some(change) => node.change_members(ctx, change).await.map(drop),
        None => Ok(()),
    }
}

/// Returns the change that adds the initial members, if the table is empty.
fn bootstrap_change(members: &Members, initial: Vec<Member>) -> Option<Change> {
    let members = Some(initial).filter(|initial| members.is_empty() && !initial.is_empty())?;
    Some(Change::Bootstrap(Bootstrap { members }))
}

/// Returns the change that publishes a member's attributes, if they differ from the table.
fn publish_change(members: &Members, own: Member) -> Option<Change> {
    let is_current =
        |published: &Member| published.name == own.name && published.client_urls == own.client_urls;
    if members.get(own.id).is_some_and(is_current) {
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
        let change = bootstrap_change(&Members::default(), initial.clone());
        let published = Bootstrap {
            members: initial.clone(),
        };
        assert_eq!(change, Some(Change::Bootstrap(published)));
        let members = Members::from_iter([member(7, "seven")]);
        assert_eq!(bootstrap_change(&members, initial), None);
    }

    #[test]
    fn a_member_publishes_its_attributes_only_if_they_changed() {
        let members = Members::from_iter([member(1, "one"), member(2, "two")]);
        assert_eq!(publish_change(&members, member(1, "one")), None);
        let mut moved = member(1, "one");
        moved.client_urls.push("http://other:2379".to_owned());
        let mut known = member(2, "two");
        // A member does not publish this itself.
        known.is_learner = true;
        assert_eq!(publish_change(&members, known), None);
        for changed in [moved, member(1, "other"), member(9, "nine")] {
            let publish = Publish {
                id: changed.id,
                name: changed.name.clone(),
                client_urls: changed.client_urls.clone(),
            };
            let change = publish_change(&members, changed);
            assert_eq!(change, Some(Change::Publish(publish)));
        }
    }
}
