//! What a kubelet may ask for: its own node, its own pods, and what these pods use.

use std::sync::LazyLock;

use super::rbac::Rule;
use super::{Action, bootstrap_policy, text_at, values_at};
use crate::json::Value;
use crate::meta::selector::fields;

/// The annotation of a pod that only mirrors a file on its node.
pub const MIRROR: &str = "kubernetes.io/config.mirror";

/// The answer to a kubelet.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It may.
    Allowed,
    /// It may if the object belongs to its node, or to one of its pods.
    IfRelated,
    /// It may not, unless a role allows it. The reason is upstream's, and may be empty.
    Refused(String),
}

/// What all kubelets may do with the kinds that are not named below.
static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| {
    let role = bootstrap_policy::builtin()
        .into_iter()
        .find(|role| role["metadata"]["name"] == "system:node");
    Rule::all_of(&role.unwrap_or_default())
});

/// Decides about an action of the kubelet of a node.
pub fn decide(node: &str, action: &Action<'_>) -> Verdict {
    let Action {
        verb,
        subresource: part,
        name,
        namespace,
        ..
    } = *action;
    let is = |verbs: &[&str]| verbs.contains(&verb);
    let no = |why: &str| Verdict::Refused(why.to_owned());
    let related = || {
        if name.is_empty() {
            no("No Object name found")
        } else {
            Verdict::IfRelated
        }
    };
    let get = || match (verb, part) {
        ("get", "") => related(),
        ("get", _) => no("cannot get subresource"),
        _ => no("can only get individual resources of this type"),
    };
    let read = || match (is(&["get", "list", "watch"]), part, namespace) {
        (false, ..) => no("can only read resources of this type"),
        (_, "", "") => no("can only read namespaced object of this type"),
        (_, "", _) => related(),
        _ => no("cannot read subresource"),
    };
    let is_selected =
        || fields::required(action.fields, "spec.nodeName").is_some_and(|one| one == node);
    let selected = |why: &str| {
        if is_selected() {
            Verdict::Allowed
        } else {
            no(why)
        }
    };
    let is_single = is(&["get", "create", "update", "patch", "delete"]);
    let own = |what: &str| match verb == "create" || name == node {
        true => Verdict::Allowed,
        false => no(&format!(
            "can only access {what} with the same name as the requesting node"
        )),
    };
    match (action.group, action.resource) {
        _ if node.is_empty() => no("unknown node for user \"system:node:\""),
        ("", "secrets" | "configmaps") => read(),
        ("", "persistentvolumeclaims") if part == "status" => match verb {
            "update" | "patch" => related(),
            _ => no("can only get/update/patch this type"),
        },
        ("", "persistentvolumeclaims" | "persistentvolumes")
        | ("resource.k8s.io", "resourceclaims")
        | ("storage.k8s.io", "volumeattachments") => get(),
        ("", "serviceaccounts") => match (verb, part) {
            ("get", "") => read(),
            _ if verb != "create" || name.is_empty() => {
                no("can only create tokens for individual service accounts")
            }
            (_, "token") => related(),
            _ => no("can only create token subresource of serviceaccount"),
        },
        ("coordination.k8s.io", "leases") => match (is_single, namespace) {
            (false, _) => no("can only get, create, update, patch, or delete a node lease"),
            (_, "kube-node-lease") => own("node lease"),
            _ => no("can only access leases in the \"kube-node-lease\" system namespace"),
        },
        ("storage.k8s.io", "csinodes") => match part {
            "" if is_single => own("CSINode"),
            "" => no("can only get, create, update, patch, or delete a CSINode"),
            "status" => no("CSINode status access requires CSIVolumeHealth feature"),
            _ => no("cannot authorize CSINode subresources"),
        },
        ("resource.k8s.io", "resourceslices") => match verb {
            _ if !part.is_empty() => no("cannot authorize ResourceSlice subresources"),
            "create" => Verdict::Allowed,
            _ if is_single => related(),
            "list" | "watch" | "deletecollection" => selected(
                "can only list/watch/deletecollection resourceslices with nodeName field selector",
            ),
            _ => no(
                "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, \
                     delete, deletecollection",
            ),
        },
        ("certificates.k8s.io", "podcertificaterequests") => match verb {
            _ if !part.is_empty() => {
                no("nodes may not access the status subresource of PodCertificateRequests")
            }
            "create" => Verdict::Allowed,
            "get" => related(),
            "list" | "watch" => {
                selected("can only list/watch podcertificaterequests with nodeName field selector")
            }
            _ => no(&format!("nodes may not {verb} podcertificaterequests")),
        },
        ("", "nodes") => match (part, verb) {
            ("", "create") | ("" | "status", "update" | "patch") => Verdict::Allowed,
            ("", "get" | "list" | "watch") => match name {
                _ if name == node => Verdict::Allowed,
                "" => no(&format!(
                    "node '{node}' cannot read all nodes, only its own Node object"
                )),
                _ => no(&format!(
                    "node '{node}' cannot read '{name}', only its own Node object"
                )),
            },
            _ => no(""),
        },
        ("", "pods") => match (part, verb) {
            ("", "get") => related(),
            ("", "list" | "watch") if !name.is_empty() && !is_selected() => related(),
            ("", "list" | "watch") => {
                selected("can only list/watch pods with spec.nodeName field selector")
            }
            ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => {
                Verdict::Allowed
            }
            _ => no(""),
        },
        _ if RULES.iter().any(|rule| rule.allows(action)) => Verdict::Allowed,
        _ => no(""),
    }
}

/// Where a pod names other objects of its namespace. `spec.*` stands for the three lists of containers.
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

/// The names of the objects of a resource that a pod names.
pub fn named_by(pod: &Value, resource: &str) -> Vec<String> {
    let paths = REFERENCES
        .iter()
        .filter(|(one, _)| *one == resource)
        .flat_map(|(_, paths)| *paths);
    let names = paths
        .flat_map(|path| values_at(pod, path))
        .filter_map(Value::as_str);
    let mut names: Vec<String> = names
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect();
    if resource == "persistentvolumeclaims" {
        // The claim of an ephemeral volume is named after the pod and the volume.
        let volumes = values_at(pod, "spec.volumes")
            .into_iter()
            .filter(|volume| volume["ephemeral"].is_object());
        names.extend(volumes.map(|volume| {
            format!(
                "{}-{}",
                text_at(pod, "metadata.name"),
                text_at(volume, "name")
            )
        }));
    }
    names
}

/// The names of the objects of a resource that a kubelet may read for a pod. A mirror pod gives no right: the kubelet has
/// written it.
pub fn used_by(pod: &Value, resource: &str) -> Vec<String> {
    match pod["metadata"]["annotations"][MIRROR] {
        Value::Null => named_by(pod, resource),
        _ => Vec::new(),
    }
}

/// Whether a node needs a secret to mount a persistent volume.
pub fn mounts_with(volume: &Value, namespace: &str, name: &str) -> bool {
    let of_claim = text_at(volume, "spec.claimRef.namespace");
    let is_it = |home: &str, secret: &str| {
        secret == name && namespace == if home.is_empty() { of_claim } else { home }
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
    secrets.any(|secret| is_it(text_at(secret, "namespace"), text_at(secret, "name")))
        || is_it(
            text_at(volume, "spec.azureFile.secretNamespace"),
            text_at(volume, "spec.azureFile.secretName"),
        )
}
