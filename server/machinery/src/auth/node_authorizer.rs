//! The Node authorizer: a kubelet may access its own Node, its own pods, and the objects that those pods reference.

use super::rbac::PolicyRule;
use super::{Attributes, bootstrap_policy, str_at, values_at};
use crate::budget::Lazy;
use crate::json::Value;
/// The annotation that marks a mirror pod, which represents a static pod.
pub use crate::meta::MIRROR_POD_ANNOTATION;
use crate::selector::fields;

/// The decision of the Node authorizer.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// The request is allowed.
    Allow,
    /// The request is allowed if the object is related to the node or to one of its pods.
    AllowIfRelated,
    /// The request is denied unless RBAC allows it. Holds upstream's reason, which may be empty.
    NoOpinion(String),
}

/// The static rules for resources that [`authorize`] does not handle specially.
static RULES: Lazy<Vec<PolicyRule>> = Lazy::new(|| {
    let role = bootstrap_policy::builtin()
        .into_iter()
        .find(|role| role["metadata"]["name"] == "system:node");
    PolicyRule::from_role(&role.unwrap_or_default())
});

/// Authorizes a request from the kubelet of `node`.
pub fn authorize(node: &str, attrs: &Attributes<'_>) -> Decision {
    let Attributes {
        verb,
        subresource,
        name,
        namespace,
        ..
    } = *attrs;
    let is = |verbs: &[&str]| verbs.contains(&verb);
    let no_opinion = |reason: &str| Decision::NoOpinion(reason.to_owned());
    let related = || {
        if name.is_empty() {
            no_opinion("No Object name found")
        } else {
            Decision::AllowIfRelated
        }
    };
    let get = || match (verb, subresource) {
        ("get", "") => related(),
        ("get", _) => no_opinion("cannot get subresource"),
        _ => no_opinion("can only get individual resources of this type"),
    };
    let read = || match (is(&["get", "list", "watch"]), subresource, namespace) {
        (false, ..) => no_opinion("can only read resources of this type"),
        (_, "", "") => no_opinion("can only read namespaced object of this type"),
        (_, "", _) => related(),
        _ => no_opinion("cannot read subresource"),
    };
    let is_selected = || {
        fields::requires_exact_match(attrs.field_selector, "spec.nodeName")
            .is_some_and(|item| item == node)
    };
    let selected = |reason: &str| {
        if is_selected() {
            Decision::Allow
        } else {
            no_opinion(reason)
        }
    };
    let is_single = is(&["get", "create", "update", "patch", "delete"]);
    let own = |what: &str| match verb == "create" || name == node {
        true => Decision::Allow,
        false => no_opinion(&format!(
            "can only access {what} with the same name as the requesting node"
        )),
    };
    match (attrs.group, attrs.resource) {
        _ if node.is_empty() => no_opinion("unknown node for user \"system:node:\""),
        ("", "secrets" | "configmaps") => read(),
        ("", "persistentvolumeclaims") if subresource == "status" => match verb {
            "update" | "patch" => related(),
            _ => no_opinion("can only get/update/patch this type"),
        },
        ("", "persistentvolumeclaims" | "persistentvolumes")
        | ("resource.k8s.io", "resourceclaims")
        | ("storage.k8s.io", "volumeattachments") => get(),
        ("", "serviceaccounts") => match (verb, subresource) {
            ("get", "") => read(),
            _ if verb != "create" || name.is_empty() => {
                no_opinion("can only create tokens for individual service accounts")
            }
            (_, "token") => related(),
            _ => no_opinion("can only create token subresource of serviceaccount"),
        },
        ("coordination.k8s.io", "leases") => match (is_single, namespace) {
            (false, _) => no_opinion("can only get, create, update, patch, or delete a node lease"),
            (_, "kube-node-lease") => own("node lease"),
            _ => no_opinion("can only access leases in the \"kube-node-lease\" system namespace"),
        },
        ("storage.k8s.io", "csinodes") => match subresource {
            "" if is_single => own("CSINode"),
            "" => no_opinion("can only get, create, update, patch, or delete a CSINode"),
            "status" => no_opinion("CSINode status access requires CSIVolumeHealth feature"),
            _ => no_opinion("cannot authorize CSINode subresources"),
        },
        ("resource.k8s.io", "resourceslices") => match verb {
            _ if !subresource.is_empty() => {
                no_opinion("cannot authorize ResourceSlice subresources")
            }
            "create" => Decision::Allow,
            _ if is_single => related(),
            "list" | "watch" | "deletecollection" => selected(
                "can only list/watch/deletecollection resourceslices with nodeName field selector",
            ),
            _ => no_opinion(
                "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, \
                     delete, deletecollection",
            ),
        },
        ("certificates.k8s.io", "podcertificaterequests") => match verb {
            _ if !subresource.is_empty() => {
                no_opinion("nodes may not access the status subresource of PodCertificateRequests")
            }
            "create" => Decision::Allow,
            "get" => related(),
            "list" | "watch" => {
                selected("can only list/watch podcertificaterequests with nodeName field selector")
            }
            _ => no_opinion(&format!("nodes may not {verb} podcertificaterequests")),
        },
        ("", "nodes") => match (subresource, verb) {
            ("", "create") | ("" | "status", "update" | "patch") => Decision::Allow,
            ("", "get" | "list" | "watch") => match name {
                _ if name == node => Decision::Allow,
                "" => no_opinion(&format!(
                    "node '{node}' cannot read all nodes, only its own Node object"
                )),
                _ => no_opinion(&format!(
                    "node '{node}' cannot read '{name}', only its own Node object"
                )),
            },
            _ => no_opinion(""),
        },
        ("", "pods") => match (subresource, verb) {
            ("", "get") => related(),
            ("", "list" | "watch") if !name.is_empty() && !is_selected() => related(),
            ("", "list" | "watch") => {
                selected("can only list/watch pods with spec.nodeName field selector")
            }
            ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => {
                Decision::Allow
            }
            _ => no_opinion(""),
        },
        _ if RULES.iter().any(|rule| rule.allows(attrs)) => Decision::Allow,
        _ => no_opinion(""),
    }
}

/// The fields in which a pod references other objects in its namespace. `spec.*` covers the three container lists.
const REFERENCES: [(&str, &[&str]); 5] = [
    ("serviceaccounts", &["spec.serviceAccountName"]),
    (
        "secrets",
        &[
            "spec.imagePullSecrets.name",
            "spec.*.envFrom.secretRef.name",
            "spec.*.env.valueFrom.secretKeyRef.name",
            "spec.volumes.secret.secretName",
            "spec.volumes.azureFile.secretName",
            "spec.volumes.*.secretRef.name",
            "spec.volumes.csi.nodePublishSecretRef.name",
            "spec.volumes.projected.sources.secret.name",
        ],
    ),
    (
        "configmaps",
        &[
            "spec.*.envFrom.configMapRef.name",
            "spec.*.env.valueFrom.configMapKeyRef.name",
            "spec.volumes.configMap.name",
            "spec.volumes.projected.sources.configMap.name",
        ],
    ),
    (
        "persistentvolumeclaims",
        &["spec.volumes.persistentVolumeClaim.claimName"],
    ),
    (
        "resourceclaims",
        &[
            "spec.resourceClaims.resourceClaimName",
            "status.resourceClaimStatuses.resourceClaimName",
            "status.extendedResourceClaimStatus.resourceClaimName",
        ],
    ),
];

/// Returns the names of the objects of `resource` that a pod references.
pub fn referenced_names(pod: &Value, resource: &str) -> Vec<String> {
    let paths = REFERENCES
        .iter()
        .filter(|(item, _)| *item == resource)
        .flat_map(|(_, paths)| *paths);
    let names = paths
        .flat_map(|path| values_at(pod, path))
        .filter_map(Value::as_str);
    let mut names: Vec<String> = names
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect();
    if resource == "persistentvolumeclaims" {
        // The PVC of an ephemeral volume is named after the pod and the volume.
        let volumes = values_at(pod, "spec.volumes")
            .into_iter()
            .filter(|volume| volume["ephemeral"].is_object());
        names.extend(volumes.map(|volume| {
            format!(
                "{}-{}",
                str_at(pod, "metadata.name"),
                str_at(volume, "name")
            )
        }));
    }
    names
}

/// Returns the names of the objects of `resource` that a kubelet may read on behalf of a pod. A mirror pod grants no
/// access, because the kubelet created it.
pub fn readable_names(pod: &Value, resource: &str) -> Vec<String> {
    match pod["metadata"]["annotations"][MIRROR_POD_ANNOTATION] {
        Value::Null => referenced_names(pod, resource),
        _ => Vec::new(),
    }
}

/// Returns whether a node needs the given secret to mount a PersistentVolume.
pub fn volume_references_secret(volume: &Value, namespace: &str, name: &str) -> bool {
    let claim_namespace = str_at(volume, "spec.claimRef.namespace");
    let matches = |secret_namespace: &str, secret: &str| {
        secret == name
            && namespace
                == if secret_namespace.is_empty() {
                    claim_namespace
                } else {
                    secret_namespace
                }
    };
    let paths = [
        "*.secretRef",
        "csi.nodePublishSecretRef",
        "csi.nodeStageSecretRef",
        "csi.nodeExpandSecretRef",
    ];
    let mut secrets = paths
        .iter()
        .flat_map(|path| values_at(&volume["spec"], path));
    secrets.any(|secret| matches(str_at(secret, "namespace"), str_at(secret, "name")))
        || matches(
            str_at(volume, "spec.azureFile.secretNamespace"),
            str_at(volume, "spec.azureFile.secretName"),
        )
}
