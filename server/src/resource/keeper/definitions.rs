//! Definitions of custom kinds: gives them names that have become free, and deletes the objects of those that go.

use std::sync::Arc;

use holdfast_machinery::apiextensions::crd::CLEANUP;
use holdfast_machinery::apiextensions::in_place;
use holdfast_machinery::meta::status::{Reason, Status};

use super::garbage;
use super::graph::{Graph, Head};
use crate::resource::write::Deletion;
use crate::resource::{Api, strategy};

/// Brings a definition up to date, or finishes its deletion.
pub(super) async fn look_after(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(head) = graph.head(key) else {
        return Ok(true);
    };
    let definitions = strategy::definitions(api);
    let name = &head.metadata.name;
    let catalogue = api.live.newest(&api.registry).await?;
    let is_ending = head.metadata.deletion_timestamp.is_some();
    if !is_ending || !head.metadata.finalizers.iter().any(|one| one == CLEANUP) {
        let settle = |definition: &mut _| {
            strategy::settle(api, definition);
        };
        return garbage::change(api, definitions, "", name, &settle).await;
    }
    let mut kinds = catalogue.kinds.all().iter();
    let kind = kinds.find(|kind| {
        let custom = kind.custom.as_ref();
        custom.is_some_and(|custom| custom.definition == *name)
    });
    if let Some(kind) = kind
        && !is_empty_after(api, &in_place(kind)).await?
    {
        return Ok(false);
    }
    garbage::unhold(api, definitions, &head.metadata, CLEANUP).await
}

/// Deletes all objects of a kind. Returns whether all are gone: some may wait for somebody to remove their finalizers.
async fn is_empty_after(
    api: &Api,
    kind: &Arc<holdfast_machinery::scheme::kind::Kind>,
) -> Result<bool, Status> {
    let deletion = Deletion {
        policy: Some("Background".to_owned()),
        ..Deletion::default()
    };
    let view = api.registry.reader().view();
    let mut names = Vec::new();
    let note = |record: &holdfast_state::Record| {
        if let Some(head) = Head::read(record.value()) {
            names.push((head.metadata.namespace, head.metadata.name));
        }
    };
    api.registry.each(&view, &kind.key("", ""), note).await?;
    let mut is_empty = true;
    for (namespace, name) in names {
        let deleted = api.delete_own(kind, &namespace, &name, &deletion);
        match deleted.await {
            Ok(deleted) => is_empty &= deleted.is_gone(),
            Err(gone) if gone.reason == Reason::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(is_empty)
}
