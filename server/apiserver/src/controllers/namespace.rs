//! The namespace controller: creates the default service account, and deletes the content of terminating namespaces.

use std::collections::BTreeMap;

use holdfast_machinery::aggregation::is_remote;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::deleter::{Deleter, Deletion};
use super::graph::{Graph, PartialObject};
use super::{garbagecollector, remote};
use crate::registry::Registry;
use crate::registry::generic::delete::DeleteOptions;
use crate::{error, meta};

/// The finalizer that this controller removes.
const KUBERNETES_FINALIZER: &str = "kubernetes";

/// Reconciles a namespace. Returns false if it must be retried.
pub(super) async fn sync(
    registry: &Registry,
    deleter: &Deleter<'_>,
    graph: &Graph,
    key: &str,
) -> Result<bool, Status> {
    let Some(partial) = graph.get(key) else {
        return Ok(true);
    };
    if partial.metadata.deletion_timestamp.is_none() {
        return ensure_default_service_account(registry, &partial.metadata.name).await;
    }
    delete_content(registry, deleter, graph, partial).await
}

/// Creates the `default` service account, which pods use if they name none.
async fn ensure_default_service_account(
    registry: &Registry,
    namespace: &str,
) -> Result<bool, Status> {
    let accounts = meta::builtin("", "v1", "serviceaccounts");
    if registry
        .storage
        .get(&accounts.key(namespace, "default"))?
        .is_some()
    {
        return Ok(true);
    }
    let account = json!({
        "kind": "ServiceAccount",
        "apiVersion": "v1",
        "metadata": { "name": "default", "namespace": namespace },
    });
    match registry.create_internal(accounts, namespace, account).await {
        Ok(()) => Ok(true),
        Err(error) if error.reason == Reason::AlreadyExists => Ok(true),
        // The namespace is being deleted.
        Err(error) if matches!(error.reason, Reason::Forbidden | Reason::NotFound) => Ok(true),
        Err(error) => Err(error),
    }
}

/// How many finalizers the conditions of a terminating namespace name.
const MAX_REPORTED_FINALIZERS: usize = 100;

/// The objects that remain in a terminating namespace.
#[derive(Default)]
struct RemainingContent {
    /// The number of objects by resource.
    objects: BTreeMap<String, usize>,
    /// The number of objects by finalizer.
    finalizers: BTreeMap<String, usize>,
    /// The first error of a delete.
    error: Option<String>,
}

impl RemainingContent {
    fn count<'a>(&mut self, resource: &ApiResource, finalizers: impl Iterator<Item = &'a str>) {
        let name = match resource.group.as_str() {
            "" => format!("{}.", resource.plural),
            group => format!("{}.{group}", resource.plural),
        };
        *self.objects.entry(name).or_default() += 1;
        for finalizer in finalizers {
            *self.finalizers.entry(finalizer.to_owned()).or_default() += 1;
            if self.finalizers.len() > MAX_REPORTED_FINALIZERS {
                self.finalizers.pop_last();
            }
        }
    }

    /// Returns the namespace conditions, with upstream's messages, or `None` if nothing remains.
    fn conditions(&self, now: &str) -> Option<Vec<Value>> {
        if self.objects.is_empty() {
            return None;
        }
        let format_counts = |counts: &BTreeMap<String, usize>, separator: &str| {
            let counts = counts.iter();
            let counts =
                counts.map(|(name, count)| format!("{name}{separator}{count} resource instances"));
            counts.collect::<Vec<_>>().join(", ")
        };
        let objects = format_counts(&self.objects, " has ");
        let finalizers = format_counts(&self.finalizers, " in ");
        let has_finalizers = !self.finalizers.is_empty();
        let rows = [
            (
                "NamespaceDeletionDiscoveryFailure",
                false,
                "ResourcesDiscovered",
                "All resources successfully discovered".to_owned(),
            ),
            (
                "NamespaceDeletionGroupVersionParsingFailure",
                false,
                "ParsedGroupVersions",
                "All legacy kube types successfully parsed".to_owned(),
            ),
            match &self.error {
                Some(error) => (
                    "NamespaceDeletionContentFailure",
                    true,
                    "ContentDeletionFailed",
                    format!("Failed to delete all resource types: {error}"),
                ),
                None => (
                    "NamespaceDeletionContentFailure",
                    false,
                    "ContentDeleted",
                    "All content successfully deleted, may be waiting on finalization".to_owned(),
                ),
            },
            (
                "NamespaceContentRemaining",
                true,
                "SomeResourcesRemain",
                format!("Some resources are remaining: {objects}"),
            ),
            if has_finalizers {
                (
                    "NamespaceFinalizersRemaining",
                    true,
                    "SomeFinalizersRemain",
                    format!("Some content in the namespace has finalizers remaining: {finalizers}"),
                )
            } else {
                (
                    "NamespaceFinalizersRemaining",
                    false,
                    "ContentHasNoFinalizers",
                    "All content-preserving finalizers finished".to_owned(),
                )
            },
        ];
        let conditions = rows
            .into_iter()
            .map(|(condition_type, is_true, reason, message)| {
                json!({
                    "type": condition_type,
                    "status": if is_true { "True" } else { "False" },
                    "lastTransitionTime": now,
                    "reason": reason,
                    "message": message,
                })
            });
        Some(conditions.collect())
    }
}

/// Updates the conditions of a namespace, unless they are already current.
async fn update_conditions(
    registry: &Registry,
    name: &str,
    conditions: &[Value],
) -> Result<bool, Status> {
    let namespaces = meta::builtin("", "v1", "namespaces");
    garbagecollector::update_object(registry, namespaces, "", name, &|object| {
        let existing = object["status"]["conditions"].as_array();
        let existing = existing.cloned().unwrap_or_default();
        let is_present = |condition: &Value| {
            existing.iter().any(|item| {
                ["type", "status", "reason", "message"]
                    .iter()
                    .all(|field| item[field] == condition[field])
            })
        };
        if !conditions.iter().all(is_present) {
            object["status"]["conditions"] = json!(conditions);
        }
    })
    .await
}

/// Deletes all objects in a namespace, and removes its finalizer once none remain.
async fn delete_content(
    registry: &Registry,
    deleter: &Deleter<'_>,
    graph: &Graph,
    partial: &PartialObject,
) -> Result<bool, Status> {
    let name = &partial.metadata.name;
    let now = registry.storage.now();
    // The resource set must include recently created CRDs and APIServices.
    let resource_set = registry.latest_resource_set().await?;
    let (mut is_empty, mut is_done) = (true, true);
    let mut remaining = RemainingContent::default();
    for (_, item) in graph.in_namespace(name) {
        let Some(resource) =
            garbagecollector::resource_for(registry, &item.api_version, &item.kind)
        else {
            continue;
        };
        let resource = &resource;
        is_empty = false;
        if item.metadata.deletion_timestamp.is_some() && !item.metadata.finalizers.is_empty() {
            // Another controller must remove the finalizers first.
            remaining.count(
                resource,
                item.metadata.finalizers.iter().map(String::as_str),
            );
            continue;
        }
        // An earlier pass deleted it, but the graph has not received the event yet.
        if !is_remote(resource)
            && registry
                .storage
                .get(&resource.key(name, &item.metadata.name))?
                .is_none()
        {
            continue;
        }
        let options = DeleteOptions {
            policy: Some("Background".to_owned()),
            uid: Some(item.metadata.uid.clone()),
            ..DeleteOptions::default()
        };
        match deleter
            .delete("namespace-controller", resource, &item.metadata, options)
            .await
        {
            Ok(Deletion::Gone) => {}
            Ok(Deletion::Terminating(finalizers)) => {
                remaining.count(resource, finalizers.iter().map(String::as_str))
            }
            Ok(Deletion::Pending) => is_done = false,
            Err(error) => {
                is_done = false;
                remaining.count(resource, std::iter::empty());
                remaining.error.get_or_insert(error.message);
            }
        }
    }
    if is_empty {
        // The graph lacks the objects that cannot be decoded.
        for resource in resource_set
            .keys
            .resources()
            .iter()
            .filter(|resource| resource.namespaced)
        {
            if let Some(key) = registry.storage.first_key(&resource.key(name, ""))? {
                (is_empty, is_done) = (false, false);
                remaining.count(resource, std::iter::empty());
                remaining.error =
                    Some(error::blocks_deletion(&String::from_utf8_lossy(&key)).message);
            }
        }
    }
    if !is_empty {
        // Each deletion triggers this task again.
        return match remaining.conditions(&meta::timestamp(now)) {
            Some(conditions) => {
                Ok(update_conditions(registry, name, &conditions).await? && is_done)
            }
            None => Ok(is_done),
        };
    }
    let has_remote_content = async {
        remote::check_discovered(registry)?;
        remote::any(registry, name, |_| true).await
    };
    match has_remote_content.await {
        Ok(false) => {}
        // The next poll adds it to the graph.
        Ok(true) => return Ok(false),
        Err(error) => {
            let condition = json!({
                "type": "NamespaceDeletionDiscoveryFailure", "status": "True", "reason": "DiscoveryFailed",
                "message": error.message, "lastTransitionTime": meta::timestamp(now),
            });
            return update_conditions(registry, name, &[condition])
                .await
                .map(|_| false);
        }
    }
    let namespaces = meta::builtin("", "v1", "namespaces");
    garbagecollector::update_object(registry, namespaces, "", name, &|object| {
        if let Some(list) = object["spec"]
            .get_mut("finalizers")
            .and_then(Value::as_array_mut)
        {
            list.retain(|item| item != KUBERNETES_FINALIZER);
        }
        let is_last = object["spec"]["finalizers"]
            .as_array()
            .is_none_or(Vec::is_empty);
        if is_last && let Some(spec) = object["spec"].as_object_mut() {
            spec.remove("finalizers");
        }
        meta::metadata_mut(object);
    })
    .await
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::scheme::api_resource::Scheme;

    use super::*;

    #[test]
    fn remaining_objects_are_counted_by_resource_and_by_finalizer() {
        let mut remaining = RemainingContent::default();
        assert!(remaining.conditions("now").is_none());
        let scheme = Scheme::builtin();
        let config_maps = scheme.find_resource("", "v1", "configmaps").unwrap();
        remaining.count(config_maps, ["a.example/x"].into_iter());
        remaining.count(config_maps, ["a.example/x", "b.example/y"].into_iter());
        let deployments = scheme.find_resource("apps", "v1", "deployments").unwrap();
        remaining.count(deployments, std::iter::empty());
        let conditions = remaining.conditions("now").unwrap();
        assert_eq!(
            conditions[3]["message"],
            "Some resources are remaining: configmaps. has 2 resource instances, \
             deployments.apps has 1 resource instances"
        );
        assert_eq!(
            conditions[4]["message"],
            "Some content in the namespace has finalizers remaining: a.example/x in 2 resource instances, \
             b.example/y in 1 resource instances"
        );
    }
}
