//! Definitions of custom kinds, and what their objects need of them.

use std::sync::Arc;

use holdfast_machinery::apiextensions::{Custom, crd};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::{Kind, Kinds};
use holdfast_proto::etcd::etcdserverpb::RangeRequest;

use crate::resource::objects::Change;
use crate::resource::{Api, meta};

pub(super) fn is_definition(kind: &Kind) -> bool {
    super::is(kind, "apiextensions.k8s.io", "CustomResourceDefinition")
}

/// The kind of definitions.
pub(crate) fn definitions(api: &Api) -> &'static Arc<Kind> {
    api.kind("apiextensions.k8s.io", "v1", "customresourcedefinitions")
}

/// Brings the status of a definition up to date: which names it gets depends on the other definitions of its group.
/// Returns the revision as of which these were looked at.
pub(crate) fn settle(api: &Api, definition: &mut Value) -> i64 {
    let (catalogue, revision) = api.live.as_of();
    let name = meta::text(definition, "name").to_owned();
    let group = definition["spec"]["group"].clone();
    let others = catalogue.definitions.iter();
    let others = others.filter(|other| {
        other["spec"]["group"] == group && other["metadata"]["name"] != name.as_str()
    });
    let now = meta::timestamp(api.registry.now());
    crd::settle(
        definition,
        Kinds::builtin(),
        others.map(|other| &**other),
        &now,
    );
    revision
}

/// The same, for a transaction that writes the definition. It fails if another definition changes at the same time.
pub(super) fn writing(api: &Api, definition: &mut Value, change: &mut Change) {
    let revision = settle(api, definition);
    change.none_newer(&definitions(api).key("", ""), revision);
}

/// Lets a transaction that writes an object of a custom kind fail if the kind has another definition by then.
pub(crate) fn require_definition(api: &Api, kind: &Kind, change: &mut Change) {
    if let Some(custom) = &kind.custom {
        let key = definitions(api).key("", &custom.definition);
        change.only_at(&key, custom.revision);
    }
}

/// Before another try: waits until this member knows all definitions if one is to be written, and fails if the kind of a
/// custom object has another definition by now.
pub(crate) async fn check_definition(api: &Api, kind: &Kind) -> Result<(), Status> {
    if is_definition(kind) {
        api.live.newest(&api.registry).await?;
    }
    let Some(custom) = &kind.custom else {
        return Ok(());
    };
    if revision(api, custom)? == custom.revision {
        return Ok(());
    }
    let message = "the definition of this kind has changed; please try again";
    Err(Status::new(Reason::Conflict, message))
}

/// The revision of the definition of a kind; 0 if there is none.
fn revision(api: &Api, custom: &Custom) -> Result<i64, Status> {
    let key = definitions(api).key("", &custom.definition);
    let request = RangeRequest {
        key: key.into(),
        keys_only: true,
        ..RangeRequest::default()
    };
    let found = api
        .registry
        .range(&api.registry.reader().view(), &request)?;
    let record = found.records.first();
    Ok(record.map_or(0, |record| record.mod_revision()))
}
