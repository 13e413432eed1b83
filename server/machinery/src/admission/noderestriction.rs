//! The NodeRestriction admission plugin. It limits a kubelet's writes based on the object, which the Node authorizer
//! does not see.

use std::collections::BTreeSet;

use crate::auth::node_authorizer::{MIRROR_POD_ANNOTATION, referenced_names};
use crate::auth::{Attributes, str_at, values_at};
use crate::json::Value;

/// The Kubernetes labels that a kubelet may set, in addition to those under `kubelet.kubernetes.io` and
/// `node.kubernetes.io`.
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

/// A write request from a kubelet.
pub struct NodeWrite<'a> {
    /// The name of the kubelet's node.
    pub node: &'a str,
    /// The request attributes. `name` is set even for a create.
    pub attrs: Attributes<'a>,
    /// The stored object; `None` for a create.
    pub old: Option<&'a Value>,
    /// The submitted object; `None` for a delete.
    pub new: Option<&'a Value>,
    /// Looks up an object by group, resource and name in the request's namespace. Returns null if it does not exist.
    pub find: &'a dyn Fn(&str, &str, &str) -> Value,
}

/// The reason why a write is rejected.
#[derive(Debug, PartialEq, Eq)]
pub struct NodeRestrictionError {
    /// Upstream's error message.
    pub message: String,
    /// A verb, resource and name. The write is allowed after all if the kubelet is authorized for them.
    pub unless_authorized: Option<(&'static str, String, String)>,
}

fn require(condition: bool, message: impl Into<String>) -> Result<(), NodeRestrictionError> {
    match condition {
        true => Ok(()),
        false => Err(NodeRestrictionError {
            message: message.into(),
            unless_authorized: None,
        }),
    }
}

impl NodeWrite<'_> {
    /// Admits or rejects the write.
    ///
    /// # Errors
    ///
    /// Fails if the kubelet is not allowed to perform it.
    pub fn admit(&self) -> Result<(), NodeRestrictionError> {
        let (
            node,
            Attributes {
                subresource,
                name,
                namespace,
                ..
            },
        ) = (self.node, self.attrs);
        let is_on_node = |object: &Value| str_at(object, "spec.nodeName") == node;
        let is_named = |what: &str| {
            require(
                name == node,
                format!("can only access {what} with the same name as the requesting node"),
            )
        };
        match (self.attrs.group, self.attrs.resource, self.old, self.new) {
            _ if node.is_empty() => {
                require(false, "could not determine node from user \"system:node:\"")
            }
            ("", "pods", Some(old), Some(new)) if subresource == "status" => {
                self.admit_pod_status(old, new)
            }
            ("", "pods", Some(old), None) if subresource == "eviction" => require(
                is_on_node(old),
                format!("node {node} can only evict pods with spec.nodeName set to itself"),
            ),
            ("", "pods", ..) if !subresource.is_empty() => require(
                false,
                format!(
                    "unexpected pod subresource {subresource:?}, only 'status' and 'eviction' are allowed"
                ),
            ),
            ("", "pods", None, Some(new)) => self.admit_mirror_pod(new),
            ("", "pods", Some(old), None) => require(
                is_on_node(old),
                format!("node {node:?} can only delete pods with spec.nodeName set to itself"),
            ),
            ("", "pods", ..) => require(
                false,
                format!(
                    "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
                ),
            ),
            ("", "nodes", ..) => self.admit_node(),
            ("", "persistentvolumeclaims", Some(old), Some(new)) if subresource == "status" => {
                require(
                    without_resize_fields(old) == without_resize_fields(new),
                    format!(
                        "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
                    ),
                )
            }
            ("", "persistentvolumeclaims", ..) => require(false, "may only update PVC status"),
            ("", "serviceaccounts", _, Some(new)) if subresource == "token" => {
                self.admit_token_request(new)
            }
            ("certificates.k8s.io", "podcertificaterequests", None, Some(new)) => {
                self.admit_pod_certificate_request(new)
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
                let message = format!(
                    "can only {verb} ResourceSlice with the same NodeName as the requesting node"
                );
                require(old.into_iter().chain(new).all(is_on_node), message)
            }
            _ => Ok(()),
        }
    }

    fn admit_mirror_pod(&self, pod: &Value) -> Result<(), NodeRestrictionError> {
        let node = self.node;
        let is_mirror = !pod["metadata"]["annotations"][MIRROR_POD_ANNOTATION].is_null();
        require(
            is_mirror,
            format!(
                "pod does not have {MIRROR_POD_ANNOTATION:?} annotation, node {node:?} can only create mirror pods"
            ),
        )?;
        let only = |condition, what: &str| {
            require(
                condition,
                format!("node {node:?} can only create pods with {what} set to itself"),
            )
        };
        only(str_at(pod, "spec.nodeName") == node, "spec.nodeName")?;
        let owners = values_at(pod, "metadata.ownerReferences");
        only(owners.len() < 2, "a single owner reference")?;
        let owner = owners.first().copied().unwrap_or(&Value::Null);
        only(
            owner["apiVersion"] == "v1" && owner["kind"] == "Node" && owner["name"] == node,
            "an owner reference",
        )?;
        only(owner["controller"] == true, "a controller owner reference")?;
        let message =
            format!("node {node:?} must not set blockOwnerDeletion on an owner reference");
        require(owner["blockOwnerDeletion"] != true, message)?;
        let stored = (self.find)("", "nodes", node);
        let (claimed, actual) = (str_at(owner, "uid"), str_at(&stored, "metadata.uid"));
        require(
            claimed == actual,
            format!("node {node} UID mismatch: expected {claimed} got {actual}"),
        )?;
        let deny_unless = |is_absent, what: &str| {
            require(
                is_absent,
                format!("node {node:?} can not create pods that reference {what}"),
            )
        };
        for resource in [
            "serviceaccounts",
            "secrets",
            "configmaps",
            "persistentvolumeclaims",
        ] {
            deny_unless(referenced_names(pod, resource).is_empty(), resource)?;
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
            deny_unless(values_at(pod, path).is_empty(), what)?;
        }
        Ok(())
    }

    fn admit_pod_status(&self, old: &Value, new: &Value) -> Result<(), NodeRestrictionError> {
        let node = self.node;
        let message = format!(
            "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
        );
        require(str_at(old, "spec.nodeName") == node, message)?;
        for (section, field, what) in [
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
                old[section][field] == new[section][field],
                format!("node {node:?} cannot update {what}"),
            )?;
        }
        Ok(())
    }

    fn admit_node(&self) -> Result<(), NodeRestrictionError> {
        let (node, name) = (self.node, self.attrs.name);
        let deny_unless = |is_allowed, what: &str| {
            require(
                is_allowed,
                format!("node {node:?} is not allowed to {what}"),
            )
        };
        deny_unless(name == node, &format!("modify node {name:?}"))?;
        let Some(new) = self.new else { return Ok(()) };
        let old = self.old.unwrap_or(&Value::Null);
        let source = &new["spec"]["configSource"];
        deny_unless(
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
            .filter(|name| before[name] != after[name] && is_restricted_label(name))
            .collect();
        let names = Vec::from_iter(names).join(", ");
        if self.old.is_none() {
            return deny_unless(
                names.is_empty(),
                &format!("set the following labels: {names}"),
            );
        }
        deny_unless(
            old["spec"]["taints"] == new["spec"]["taints"],
            "modify taints",
        )?;
        deny_unless(
            old["metadata"]["ownerReferences"] == new["metadata"]["ownerReferences"],
            "modify ownerReferences",
        )?;
        require(
            names.is_empty(),
            format!("is not allowed to modify labels: {names}"),
        )
    }

    fn admit_token_request(&self, request: &Value) -> Result<(), NodeRestrictionError> {
        let bound = &request["spec"]["boundObjectRef"];
        let (name, uid) = (str_at(bound, "name"), str_at(bound, "uid"));
        let is_pod = bound["apiVersion"] == "v1" && bound["kind"] == "Pod" && !name.is_empty();
        require(is_pod, "node requested token not bound to a pod")?;
        require(
            !uid.is_empty(),
            "node requested token with a pod binding without a uid",
        )?;
        let pod = (self.find)("", "pods", name);
        require(
            uid == str_at(&pod, "metadata.uid"),
            uid_mismatch_message(uid),
        )?;
        let message = "node requested token bound to a pod scheduled on a different node";
        require(str_at(&pod, "spec.nodeName") == self.node, message)?;
        let audiences = values_at(request, "spec.audiences");
        require(
            audiences.len() < 2,
            "node may only request 0 or 1 audiences",
        )?;
        let audience = audiences
            .first()
            .and_then(|item| item.as_str())
            .unwrap_or_default();
        if self.has_audience(&pod, audience) {
            return Ok(());
        }
        Err(NodeRestrictionError {
            message: format!(
                "system:node:{} is not authorized to request tokens for audience {audience:?}",
                self.node
            ),
            unless_authorized: Some((
                "request-serviceaccounts-token-audience",
                audience.to_owned(),
                self.attrs.name.to_owned(),
            )),
        })
    }

    /// Returns whether a pod, or the CSI driver of one of its volumes, requests tokens for `audience`.
    fn has_audience(&self, pod: &Value, audience: &str) -> bool {
        let requests = |object: &Value, path| {
            values_at(object, path)
                .iter()
                .any(|item| str_at(item, "audience") == audience)
        };
        let inline = values_at(pod, "spec.volumes.csi")
            .into_iter()
            .map(|csi| str_at(csi, "driver").to_owned());
        let claimed = referenced_names(pod, "persistentvolumeclaims")
            .into_iter()
            .map(|claim| {
                let claim = (self.find)("", "persistentvolumeclaims", &claim);
                let volume =
                    (self.find)("", "persistentvolumes", str_at(&claim, "spec.volumeName"));
                str_at(&volume, "spec.csi.driver").to_owned()
            });
        requests(pod, "spec.volumes.projected.sources.serviceAccountToken")
            || inline.chain(claimed).any(|driver| {
                requests(
                    &(self.find)("storage.k8s.io", "csidrivers", &driver),
                    "spec.tokenRequests",
                )
            })
    }

    fn admit_pod_certificate_request(&self, request: &Value) -> Result<(), NodeRestrictionError> {
        let spec_field = |field| str_at(&request["spec"], field);
        let node = self.node;
        let message = format!(
            "PodCertificateRequest.Spec.NodeName={:?}, which is not the requesting node {node:?}",
            spec_field("nodeName")
        );
        require(spec_field("nodeName") == node, message)?;
        let (pod, account) = (
            (self.find)("", "pods", spec_field("podName")),
            spec_field("serviceAccountName"),
        );
        let name = format!("{}/{}", self.attrs.namespace, spec_field("podName"));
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
            let message = format!(
                "PodCertificateRequest for pod {name:?} has another {field} than the running pod"
            );
            require(
                !object.is_null() && spec_field(field) == str_at(object, path),
                message,
            )?;
        }
        require(
            pod["metadata"]["annotations"][MIRROR_POD_ANNOTATION].is_null(),
            format!("pod {name:?} is a mirror pod"),
        )?;
        let signer = spec_field("signerName");
        if values_at(
            &pod,
            "spec.volumes.projected.sources.podCertificate.signerName",
        )
        .iter()
        .any(|item| *item == signer)
        {
            return Ok(());
        }
        Err(NodeRestrictionError {
            message: format!(
                "pod {name:?} does not mount a podCertificate projected volume for signer {signer:?}"
            ),
            unless_authorized: Some((
                "request-serviceaccounts-podcertificate-signer",
                signer.replace('/', ":"),
                account.to_owned(),
            )),
        })
    }
}

/// Returns the error message for a token request whose bound object has a different UID.
pub fn uid_mismatch_message(uid: &str) -> String {
    format!(
        "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted \
         and then recreated"
    )
}

/// Returns whether only administrators may set a node label. Scheduling decisions rely on such labels.
fn is_restricted_label(label: &str) -> bool {
    let domain = label.split_once('/').map_or("", |(domain, _)| domain);
    let is_in_domain = |parent: &str| {
        domain
            .strip_suffix(parent)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    let is_kubelet_label = KUBELET_LABELS.contains(&label)
        || is_in_domain("kubelet.kubernetes.io")
        || is_in_domain("node.kubernetes.io");
    (is_in_domain("kubernetes.io") || is_in_domain("k8s.io")) && !is_kubelet_label
}

/// Returns a PVC without the fields that a kubelet updates during volume expansion.
fn without_resize_fields(claim: &Value) -> Value {
    let mut claim = claim.clone();
    let written = [
        "capacity",
        "conditions",
        "allocatedResourceStatuses",
        "allocatedResources",
        "resourceVersion",
    ];
    for section in ["status", "metadata"] {
        if let Some(fields) = claim[section].as_object_mut() {
            fields.retain(|name, _| !written.contains(&name.as_str()));
        }
    }
    claim
}
