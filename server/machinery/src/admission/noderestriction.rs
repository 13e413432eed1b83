//! What a kubelet may write: upstream's `NodeRestriction`. These rules need the object, which `nodes` does not see.

use std::collections::BTreeSet;

use crate::auth::node_authorizer::{MIRROR, named_by};
use crate::auth::{Action, text_at, values_at};
use crate::json::Value;

/// The labels of Kubernetes that a kubelet sets itself, beside those below `kubelet.kubernetes.io` and `node.kubernetes.io`.
const KUBELET_LABELS: [&str; 10] = [
    "kubernetes.io/hostname",
    "kubernetes.io/arch",
    "kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];

/// A write of a kubelet.
pub struct Write<'a> {
    /// Its node.
    pub node: &'a str,
    /// What it does. The name is that of the object, also if it is new.
    pub action: Action<'a>,
    /// The stored object, unless it is created.
    pub old: Option<&'a Value>,
    /// What it sends, unless it deletes.
    pub new: Option<&'a Value>,
    /// Finds an object by group, resource and name, in the namespace of the write. Null if there is none.
    pub find: &'a dyn Fn(&str, &str, &str) -> Value,
}

/// Why a write is refused.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal {
    /// In upstream's words.
    pub why: String,
    /// A verb, a resource and a name: with this right the kubelet may do it all the same.
    pub unless: Option<(&'static str, String, String)>,
}

fn require(is_so: bool, why: impl Into<String>) -> Result<(), Refusal> {
    match is_so {
        true => Ok(()),
        false => Err(Refusal {
            why: why.into(),
            unless: None,
        }),
    }
}

impl Write<'_> {
    /// Checks the write.
    ///
    /// # Errors
    ///
    /// If the kubelet may not do it.
    pub fn check(&self) -> Result<(), Refusal> {
        let (
            node,
            Action {
                subresource: part,
                name,
                namespace,
                ..
            },
        ) = (self.node, self.action);
        let is_here = |object: &Value| text_at(object, "spec.nodeName") == node;
        let is_named = |what: &str| {
            require(
                name == node,
                format!("can only access {what} with the same name as the requesting node"),
            )
        };
        match (self.action.group, self.action.resource, self.old, self.new) {
            _ if node.is_empty() => {
                require(false, "could not determine node from user \"system:node:\"")
            }
            ("", "pods", Some(old), Some(new)) if part == "status" => self.pod_status(old, new),
            ("", "pods", Some(old), None) if part == "eviction" => require(
                is_here(old),
                format!("node {node} can only evict pods with spec.nodeName set to itself"),
            ),
            ("", "pods", ..) if !part.is_empty() => require(
                false,
                format!(
                    "unexpected pod subresource {part:?}, only 'status' and 'eviction' are allowed"
                ),
            ),
            ("", "pods", None, Some(new)) => self.mirror(new),
            ("", "pods", Some(old), None) => require(
                is_here(old),
                format!("node {node:?} can only delete pods with spec.nodeName set to itself"),
            ),
            ("", "pods", ..) => require(
                false,
                format!(
                    "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
                ),
            ),
            ("", "nodes", ..) => self.own_node(),
            ("", "persistentvolumeclaims", Some(old), Some(new)) if part == "status" => require(
                without_sizes(old) == without_sizes(new),
                format!(
                    "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
                ),
            ),
            ("", "persistentvolumeclaims", ..) => require(false, "may only update PVC status"),
            ("", "serviceaccounts", _, Some(new)) if part == "token" => self.token(new),
            ("certificates.k8s.io", "podcertificaterequests", None, Some(new)) => {
                self.pod_certificate(new)
            }
            ("certificates.k8s.io", "podcertificaterequests", ..) => {
                require(false, "unexpected operation")
            }
            ("coordination.k8s.io", "leases", ..) => {
                require(
                    namespace == "kube-node-lease",
                    "can only access leases in the \"kube-node-lease\" system namespace",
                )?;
                is_named("node lease")
            }
            ("storage.k8s.io", "csinodes", ..) => is_named("CSINode"),
            ("resource.k8s.io", "resourceslices", old, new) => {
                let verb = match (old, new) {
                    (None, _) => "create",
                    (_, None) => "delete",
                    _ => "update",
                };
                let why = format!(
                    "can only {verb} ResourceSlice with the same NodeName as the requesting node"
                );
                require(old.into_iter().chain(new).all(is_here), why)
            }
            _ => Ok(()),
        }
    }

    fn mirror(&self, pod: &Value) -> Result<(), Refusal> {
        let node = self.node;
        let is_mirror = !pod["metadata"]["annotations"][MIRROR].is_null();
        require(
            is_mirror,
            format!(
                "pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods"
            ),
        )?;
        let only = |is_so, what: &str| {
            require(
                is_so,
                format!("node {node:?} can only create pods with {what} set to itself"),
            )
        };
        only(text_at(pod, "spec.nodeName") == node, "spec.nodeName")?;
        let owners = values_at(pod, "metadata.ownerReferences");
        only(owners.len() < 2, "a single owner reference")?;
        let owner = owners.first().copied().unwrap_or(&Value::Null);
        only(
            owner["apiVersion"] == "v1" && owner["kind"] == "Node" && owner["name"] == node,
            "an owner reference",
        )?;
        only(owner["controller"] == true, "a controller owner reference")?;
        let why = format!("node {node:?} must not set blockOwnerDeletion on an owner reference");
        require(owner["blockOwnerDeletion"] != true, why)?;
        let stored = (self.find)("", "nodes", node);
        let (said, real) = (text_at(owner, "uid"), text_at(&stored, "metadata.uid"));
        require(
            said == real,
            format!("node {node} UID mismatch: expected {said} got {real}"),
        )?;
        let refuse = |is_free, what: &str| {
            require(
                is_free,
                format!("node {node:?} can not create pods that reference {what}"),
            )
        };
        for resource in [
            "serviceaccounts",
            "secrets",
            "configmaps",
            "persistentvolumeclaims",
        ] {
            refuse(named_by(pod, resource).is_empty(), resource)?;
        }
        for (path, what) in [
            ("spec.resourceClaims", "resourceclaims"),
            ("spec.volumes.csi", "csidrivers (via CSI volumes)"),
            (
                "spec.volumes.glusterfs",
                "endpoints (via glusterFS volumes)",
            ),
            (
                "spec.volumes.projected.sources.serviceAccountToken",
                "serviceaccounts (via projected volumes)",
            ),
            (
                "spec.volumes.projected.sources.clusterTrustBundle",
                "clustertrustbundles",
            ),
            (
                "spec.volumes.projected.sources.podCertificate",
                "podcertificates",
            ),
        ] {
            refuse(values_at(pod, path).is_empty(), what)?;
        }
        Ok(())
    }

    fn pod_status(&self, old: &Value, new: &Value) -> Result<(), Refusal> {
        let node = self.node;
        let why = format!(
            "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
        );
        require(text_at(old, "spec.nodeName") == node, why)?;
        for (part, field, what) in [
            ("metadata", "labels", "labels through pod status"),
            ("status", "resourceClaimStatuses", "resource claim statues"),
            (
                "status",
                "extendedResourceClaimStatus",
                "extended resource claim status",
            ),
            (
                "status",
                "nodeAllocatableResourceClaimStatuses",
                "node allocatable resource claim statuses",
            ),
        ] {
            require(
                old[part][field] == new[part][field],
                format!("node {node:?} cannot update {what}"),
            )?;
        }
        Ok(())
    }

    fn own_node(&self) -> Result<(), Refusal> {
        let (node, name) = (self.node, self.action.name);
        let refuse = |is_fine, what: &str| {
            require(is_fine, format!("node {node:?} is not allowed to {what}"))
        };
        refuse(name == node, &format!("modify node {name:?}"))?;
        let Some(new) = self.new else { return Ok(()) };
        let old = self.old.unwrap_or(&Value::Null);
        let source = &new["spec"]["configSource"];
        refuse(
            source.is_null() || *source == old["spec"]["configSource"],
            "update configSource to a new non-nil configSource",
        )?;
        let (before, after) = (&old["metadata"]["labels"], &new["metadata"]["labels"]);
        let names = [before, after]
            .into_iter()
            .filter_map(Value::as_object)
            .flat_map(crate::json::Map::keys);
        let names: BTreeSet<&str> = names
            .map(|name| name.as_str())
            .filter(|name| before[name] != after[name] && is_reserved(name))
            .collect();
        let names = Vec::from_iter(names).join(", ");
        if self.old.is_none() {
            return refuse(
                names.is_empty(),
                &format!("set the following labels: {names}"),
            );
        }
        refuse(
            old["spec"]["taints"] == new["spec"]["taints"],
            "modify taints",
        )?;
        refuse(
            old["metadata"]["ownerReferences"] == new["metadata"]["ownerReferences"],
            "modify ownerReferences",
        )?;
        require(
            names.is_empty(),
            format!("is not allowed to modify labels: {names}"),
        )
    }

    fn token(&self, request: &Value) -> Result<(), Refusal> {
        let bound = &request["spec"]["boundObjectRef"];
        let (name, uid) = (text_at(bound, "name"), text_at(bound, "uid"));
        let is_pod = bound["apiVersion"] == "v1" && bound["kind"] == "Pod" && !name.is_empty();
        require(is_pod, "node requested token not bound to a pod")?;
        require(
            !uid.is_empty(),
            "node requested token with a pod binding without a uid",
        )?;
        let pod = (self.find)("", "pods", name);
        require(uid == text_at(&pod, "metadata.uid"), other_uid(uid))?;
        let why = "node requested token bound to a pod scheduled on a different node";
        require(text_at(&pod, "spec.nodeName") == self.node, why)?;
        let audiences = values_at(request, "spec.audiences");
        require(
            audiences.len() < 2,
            "node may only request 0 or 1 audiences",
        )?;
        let audience = audiences
            .first()
            .and_then(|one| one.as_str())
            .unwrap_or_default();
        if self.has_audience(&pod, audience) {
            return Ok(());
        }
        Err(Refusal {
            why: format!(
                "system:node:{} is not authorized to request tokens for audience {audience:?}",
                self.node
            ),
            unless: Some((
                "request-serviceaccounts-token-audience",
                audience.to_owned(),
                self.action.name.to_owned(),
            )),
        })
    }

    /// Whether a pod, or the driver of one of its volumes, asks for tokens with an audience.
    fn has_audience(&self, pod: &Value, audience: &str) -> bool {
        let asks = |object: &Value, path| {
            values_at(object, path)
                .iter()
                .any(|one| text_at(one, "audience") == audience)
        };
        let inline = values_at(pod, "spec.volumes.csi")
            .into_iter()
            .map(|csi| text_at(csi, "driver").to_owned());
        let claimed = named_by(pod, "persistentvolumeclaims")
            .into_iter()
            .map(|claim| {
                let claim = (self.find)("", "persistentvolumeclaims", &claim);
                let volume =
                    (self.find)("", "persistentvolumes", text_at(&claim, "spec.volumeName"));
                text_at(&volume, "spec.csi.driver").to_owned()
            });
        asks(pod, "spec.volumes.projected.sources.serviceAccountToken")
            || inline.chain(claimed).any(|driver| {
                asks(
                    &(self.find)("storage.k8s.io", "csidrivers", &driver),
                    "spec.tokenRequests",
                )
            })
    }

    fn pod_certificate(&self, request: &Value) -> Result<(), Refusal> {
        let said = |field| text_at(&request["spec"], field);
        let node = self.node;
        let why = format!(
            "PodCertificateRequest.Spec.NodeName={:?}, which is not the requesting node {node:?}",
            said("nodeName")
        );
        require(said("nodeName") == node, why)?;
        let (pod, account) = (
            (self.find)("", "pods", said("podName")),
            said("serviceAccountName"),
        );
        let name = format!("{}/{}", self.action.namespace, said("podName"));
        for (field, object, path) in [
            ("nodeUID", &(self.find)("", "nodes", node), "metadata.uid"),
            ("podUID", &pod, "metadata.uid"),
            ("nodeName", &pod, "spec.nodeName"),
            ("serviceAccountName", &pod, "spec.serviceAccountName"),
            (
                "serviceAccountUID",
                &(self.find)("", "serviceaccounts", account),
                "metadata.uid",
            ),
        ] {
            let why = format!(
                "PodCertificateRequest for pod {name:?} has another {field} than the running pod"
            );
            require(
                !object.is_null() && said(field) == text_at(object, path),
                why,
            )?;
        }
        require(
            pod["metadata"]["annotations"][MIRROR].is_null(),
            format!("pod {name:?} is a mirror pod"),
        )?;
        let signer = said("signerName");
        if values_at(
            &pod,
            "spec.volumes.projected.sources.podCertificate.signerName",
        )
        .iter()
        .any(|one| *one == signer)
        {
            return Ok(());
        }
        Err(Refusal {
            why: format!(
                "pod {name:?} does not mount a podCertificate projected volume for signer {signer:?}"
            ),
            unless: Some((
                "request-serviceaccounts-podcertificate-signer",
                signer.replace('/', ":"),
                account.to_owned(),
            )),
        })
    }
}

/// The error for a token that is to be bound to an object with another uid.
pub fn other_uid(uid: &str) -> String {
    format!(
        "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted \
         and then recreated"
    )
}

/// Whether a label of a node is one that only administrators set. Pods are placed by such labels.
fn is_reserved(label: &str) -> bool {
    let domain = label.split_once('/').map_or("", |(domain, _)| domain);
    let is_in = |parent: &str| {
        domain
            .strip_suffix(parent)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    let is_own = KUBELET_LABELS.contains(&label)
        || is_in("kubelet.kubernetes.io")
        || is_in("node.kubernetes.io");
    (is_in("kubernetes.io") || is_in("k8s.io")) && !is_own
}

/// A claim without what a kubelet writes when it makes the volume larger.
fn without_sizes(claim: &Value) -> Value {
    let mut claim = claim.clone();
    let written = [
        "capacity",
        "conditions",
        "allocatedResourceStatuses",
        "allocatedResources",
        "resourceVersion",
    ];
    for part in ["status", "metadata"] {
        if let Some(fields) = claim[part].as_object_mut() {
            fields.retain(|name, _| !written.contains(&name.as_str()));
        }
    }
    claim
}
