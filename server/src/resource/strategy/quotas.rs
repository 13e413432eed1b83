//! Limits and quotas of a namespace. The transaction that creates an object also counts it in the quota. So two clients
//! never get the same last place, even if they use different members.

use std::collections::BTreeSet;

use holdfast_machinery::admission::resourcequota::Refusal;
use holdfast_machinery::admission::{limitranger, resourcequota};
use holdfast_machinery::apiextensions::in_place;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;

use super::objects;
use crate::resource::access::Plugin;
use crate::resource::objects::{Change, stored};
use crate::resource::{Api, meta};

fn ranges(api: &Api, namespace: &str) -> Result<Vec<Value>, Status> {
    if !api.has(Plugin::LimitRanger) {
        return Ok(Vec::new());
    }
    let view = api.registry.reader().view();
    objects(api, &view, api.kind("", "v1", "limitranges"), namespace)?.collect()
}

/// Gives a pod the limits that it does not set itself.
pub(super) fn limit(api: &Api, namespace: &str, pod: &mut Value) -> Result<(), Status> {
    for range in ranges(api, namespace)? {
        limitranger::apply_limits(&range, pod);
    }
    Ok(())
}

/// Whether an object is within the limits of its namespace.
pub(super) fn check_limits(api: &Api, kind: &Kind, object: &Value) -> Result<(), Status> {
    for range in ranges(api, meta::text(object, "namespace"))? {
        limitranger::check_limits(&range, kind, object)
            .map_err(|why| forbidden(kind, object, &why))?;
    }
    Ok(())
}

fn forbidden(kind: &Kind, object: &Value, why: &str) -> Status {
    Status::forbidden(meta::about(kind, meta::text(object, "name")), why)
}

/// Counts in every quota of the namespace what an object needs.
pub(super) fn charge(
    api: &Api,
    kind: &Kind,
    old: Option<&Value>,
    object: &Value,
    change: &mut Change,
) -> Result<(), Status> {
    if !api.has(Plugin::ResourceQuota) {
        return Ok(());
    }
    let namespace = meta::text(object, "namespace");
    let quotas = api.kind("", "v1", "resourcequotas");
    for held in objects(api, &api.registry.reader().view(), quotas, namespace)? {
        let mut held = held?;
        if !resourcequota::counts(&held, kind) {
            continue;
        }
        let revision = meta::text(&held, "resourceVersion").parse().unwrap_or(0);
        let mut admitted = resourcequota::admit(&held, kind, old, object);
        if matches!(admitted, Err(Refusal::Uncounted(_))) {
            held["status"] = recounted(api, namespace, &held)?;
            admitted = resourcequota::admit(&held, kind, old, object);
        }
        match admitted {
            Ok(None) => {}
            Ok(Some(charged)) => {
                let key = quotas.key(namespace, meta::text(&held, "name"));
                change.only_at(&key, revision);
                change.put(&key, stored::keep(quotas, &charged), 0);
            }
            Err(Refusal::Forbidden(why) | Refusal::Uncounted(why)) => {
                return Err(forbidden(kind, object, &why));
            }
        }
    }
    Ok(())
}

/// The status of a quota, made from all that is in its namespace.
pub(crate) fn recounted(api: &Api, namespace: &str, held: &Value) -> Result<Value, Status> {
    let view = api.registry.reader().view();
    let mut seen = BTreeSet::new();
    let catalogue = api.live.now();
    // A kind that is served in two versions is stored only once.
    let kinds = catalogue.kinds.all().iter();
    let kinds = kinds.filter(|kind| {
        kind.namespaced && resourcequota::counts(held, kind) && seen.insert(kind.key(namespace, ""))
    });
    let kinds: Vec<_> = kinds.map(in_place).collect();
    let mut found = Vec::new();
    for kind in &kinds {
        found.push(objects(api, &view, kind, namespace)?.map(move |object| (&**kind, object)));
    }
    let mut failure = None;
    let decoded = found.into_iter().flatten().map_while(|(kind, object)| {
        let object = object.map_err(|error| failure = Some(error)).ok()?;
        Some((kind, object))
    });
    let mut status = resourcequota::recount(held, decoded);
    if let Some(error) = failure {
        return Err(error);
    }
    // Leave out empty maps, as objects are written without them.
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|_, amounts| amounts.as_object().is_some_and(|map| !map.is_empty()));
    }
    Ok(status)
}
