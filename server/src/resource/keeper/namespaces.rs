//! Gives each namespace what it needs, and empties it before it is deleted.

use std::collections::BTreeMap;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;

use super::garbage;
use super::graph::{Graph, Head};
use crate::resource::write::Deletion;
use crate::resource::{Api, meta};

/// The finalizer that this server removes itself.
const KUBERNETES: &str = "kubernetes";

/// Gives a namespace what it needs, or empties it.
pub(super) async fn look_after(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(head) = graph.head(key) else {
        return Ok(true);
    };
    if head.metadata.deletion_timestamp.is_none() {
        return furnish(api, &head.metadata.name).await;
    }
    empty(api, graph, head).await
}

/// Creates the service account `default`, which pods use if they name none.
async fn furnish(api: &Api, namespace: &str) -> Result<bool, Status> {
    let accounts = api.kind("", "v1", "serviceaccounts");
    if api
        .registry
        .look(&accounts.key(namespace, "default"))?
        .is_some()
    {
        return Ok(true);
    }
    let account = json!({
        "kind": "ServiceAccount",
        "apiVersion": "v1",
        "metadata": { "name": "default", "namespace": namespace },
    });
    match api.create_own(accounts, namespace, account).await {
        Ok(()) => Ok(true),
        Err(error) if error.reason == Reason::AlreadyExists => Ok(true),
        // The namespace is being deleted.
        Err(error) if matches!(error.reason, Reason::Forbidden | Reason::NotFound) => Ok(true),
        Err(error) => Err(error),
    }
}

/// The objects that a namespace still has, and that wait for somebody.
#[derive(Default)]
struct Waiting {
    /// How many objects, by kind.
    objects: BTreeMap<String, usize>,
    /// How many objects, by finalizer.
    finalizers: BTreeMap<String, usize>,
}

impl Waiting {
    fn count<'a>(&mut self, kind: &Kind, finalizers: impl Iterator<Item = &'a str>) {
        let name = match kind.group.as_str() {
            "" => format!("{}.", kind.plural),
            group => format!("{}.{group}", kind.plural),
        };
        *self.objects.entry(name).or_default() += 1;
        for finalizer in finalizers {
            *self.finalizers.entry(finalizer.to_owned()).or_default() += 1;
        }
    }

    /// The conditions that report this, in upstream's words. `None` if nothing waits.
    fn conditions(&self, now: &str) -> Option<Vec<Value>> {
        if self.objects.is_empty() {
            return None;
        }
        let listed = |counts: &BTreeMap<String, usize>, between: &str| {
            let counts = counts.iter();
            let counts =
                counts.map(|(name, count)| format!("{name}{between}{count} resource instances"));
            counts.collect::<Vec<_>>().join(", ")
        };
        let objects = listed(&self.objects, " has ");
        let finalizers = listed(&self.finalizers, " in ");
        let waits = !self.finalizers.is_empty();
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
            (
                "NamespaceDeletionContentFailure",
                false,
                "ContentDeleted",
                "All content successfully deleted, may be waiting on finalization".to_owned(),
            ),
            (
                "NamespaceContentRemaining",
                true,
                "SomeResourcesRemain",
                format!("Some resources are remaining: {objects}"),
            ),
            if waits {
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
        let conditions = rows.into_iter().map(|(of, is_so, reason, message)| {
            json!({
                "type": of,
                "status": if is_so { "True" } else { "False" },
                "lastTransitionTime": now,
                "reason": reason,
                "message": message,
            })
        });
        Some(conditions.collect())
    }
}

/// Writes into the conditions of a namespace why it is still there. Does nothing if they say so already.
async fn say(api: &Api, name: &str, conditions: &[Value]) -> Result<bool, Status> {
    let namespaces = api.kind("", "v1", "namespaces");
    garbage::change(api, namespaces, "", name, &|object| {
        let held = object["status"]["conditions"].as_array();
        let held = held.cloned().unwrap_or_default();
        let is_said = |condition: &Value| {
            held.iter().any(|one| {
                ["type", "status", "reason", "message"]
                    .iter()
                    .all(|field| one[field] == condition[field])
            })
        };
        if !conditions.iter().all(is_said) {
            object["status"]["conditions"] = json!(conditions);
        }
    })
    .await
}

/// Deletes all objects in a namespace. Once none is left, the namespace can go.
async fn empty(api: &Api, graph: &Graph, head: &Head) -> Result<bool, Status> {
    let name = &head.metadata.name;
    let now = api.registry.now();
    let deletion = Deletion {
        policy: Some("Background".to_owned()),
        ..Deletion::default()
    };
    // Its custom kinds may be new.
    api.live.newest(&api.registry).await?;
    let mut is_empty = true;
    let mut waiting = Waiting::default();
    for (_, one) in graph.in_namespace(name) {
        let Some(kind) = garbage::kind_of(api, &one.api_version, &one.kind) else {
            continue;
        };
        let kind = &kind;
        is_empty = false;
        if one.metadata.deletion_timestamp.is_some() && !one.metadata.finalizers.is_empty() {
            // Somebody else must remove the finalizers first.
            waiting.count(kind, one.metadata.finalizers.iter().map(String::as_str));
            continue;
        }
        // An earlier round has deleted it, but the graph has not got the event yet.
        if api
            .registry
            .look(&kind.key(name, &one.metadata.name))?
            .is_none()
        {
            continue;
        }
        let deleted = api
            .delete_own(kind, name, &one.metadata.name, &deletion)
            .await;
        match deleted {
            Ok(deleted) if deleted.is_gone() => {}
            Ok(deleted) => waiting.count(kind, meta::finalizers(&deleted.object.value).into_iter()),
            Err(gone) if gone.reason == Reason::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    if !is_empty {
        // Each deleted object starts this task again.
        return match waiting.conditions(&meta::timestamp(now)) {
            Some(conditions) => say(api, name, &conditions).await,
            None => Ok(true),
        };
    }
    let namespaces = api.kind("", "v1", "namespaces");
    garbage::change(api, namespaces, "", name, &|object| {
        if let Some(list) = object["spec"]
            .get_mut("finalizers")
            .and_then(Value::as_array_mut)
        {
            list.retain(|one| one != KUBERNETES);
        }
        let is_last = object["spec"]["finalizers"]
            .as_array()
            .is_none_or(Vec::is_empty);
        if is_last && let Some(spec) = object["spec"].as_object_mut() {
            spec.remove("finalizers");
        }
        meta::of(object);
    })
    .await
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::scheme::kind::Kinds;

    use super::*;

    #[test]
    fn remaining_objects_are_counted_by_kind_and_by_finalizer() {
        let mut waiting = Waiting::default();
        assert!(waiting.conditions("now").is_none());
        let kinds = Kinds::builtin();
        let config_maps = kinds.at("", "v1", "configmaps").unwrap();
        waiting.count(config_maps, ["a.example/x"].into_iter());
        waiting.count(config_maps, ["a.example/x", "b.example/y"].into_iter());
        let deployments = kinds.at("apps", "v1", "deployments").unwrap();
        waiting.count(deployments, std::iter::empty());
        let told = waiting.conditions("now").unwrap();
        assert_eq!(
            told[3]["message"],
            "Some resources are remaining: configmaps. has 2 resource instances, \
             deployments.apps has 1 resource instances"
        );
        assert_eq!(
            told[4]["message"],
            "Some content in the namespace has finalizers remaining: a.example/x in 2 resource instances, \
             b.example/y in 1 resource instances"
        );
    }
}
