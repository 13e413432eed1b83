//! The Node authorizer: a kubelet may access the objects that belong to its node or that its pods use.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

use holdfast_machinery::auth::node_authorizer::{
    Decision as NodeDecision, readable_names, volume_references_secret,
};
use holdfast_machinery::auth::{Attributes, node_authorizer};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::selector::Selector;
use tokio::sync::{Mutex, MutexGuard};

use super::{Authorizer, Decision};
use crate::authentication::preconditions::{AuthPreconditions, require_resource_version};
use crate::meta;
use crate::storage::list::{Cursor, ListQuery, TimeSlice};
use crate::storage::predicate::SelectionPredicate;
use crate::storage::{Snapshot, codec};

const CLAIMS: &str = "persistentvolumeclaims";

/// Occurs in every pod that uses a claim: in `persistentVolumeClaim` or in `volumeClaimTemplate`.
const CLAIM_NEEDLE: &str = "olumeClaim";

/// Runs one search through the pods of a node at a time. A search holds them while it yields, and has no seat yet.
#[derive(Default)]
pub(super) struct Turns {
    /// Each is shared by the nodes whose names have the same hash.
    locks: [Mutex<()>; 32],
    hasher: RandomState,
}

impl Turns {
    async fn wait(&self, node: &str) -> MutexGuard<'_, ()> {
        let hash = self.hasher.hash_one(node).to_le_bytes()[0];
        self.locks[usize::from(hash) % self.locks.len()]
            .lock()
            .await
    }
}

impl Authorizer {
    pub(crate) async fn authorize_node(&self, node: &str, attrs: &Attributes<'_>) -> Decision {
        match node_authorizer::authorize(node, attrs) {
            NodeDecision::Allow => return Decision::allow(AuthPreconditions::default()),
            NodeDecision::NoOpinion(message) => return Decision::no_opinion(&message),
            NodeDecision::AllowIfRelated => {}
        }
        let mut found = self.find_relationship(node, attrs).await;
        // This member may not have applied the creation of the pod yet.
        if matches!(found, Ok(None)) && self.storage.read_barrier_if_leader_known().await.is_ok() {
            found = self.find_relationship(node, attrs).await;
        }
        match found {
            Ok(Some(preconditions)) => Decision::allow(preconditions),
            Ok(None) => Decision::no_opinion(&format!(
                "no relationship found between node '{node}' and this object"
            )),
            Err(error) => Decision {
                error: Some(error.message),
                ..Decision::default()
            },
        }
    }

    /// Returns the preconditions under which the object of a request is related to a node, or `None` if it is not.
    pub(crate) async fn find_relationship(
        &self,
        node: &str,
        attrs: &Attributes<'_>,
    ) -> Result<Option<AuthPreconditions>, Status> {
        let Attributes {
            group,
            resource,
            namespace,
            name,
            ..
        } = *attrs;
        let snapshot = self.storage.snapshot();
        let mut preconditions = AuthPreconditions::default();
        let is_related = match resource {
            "pods" | "volumeattachments" | "resourceslices" | "podcertificaterequests" => {
                let (key, object) =
                    self.storage
                        .get_builtin(&snapshot, (group, resource), namespace, name)?;
                preconditions.require_exists(&self.storage, &snapshot, &key);
                object["spec"]["nodeName"] == node
            }
            "persistentvolumes" => {
                let (key, volume) =
                    self.storage
                        .get_builtin(&snapshot, ("", resource), "", name)?;
                require_resource_version(&mut preconditions, key, &volume);
                let claim = |field: &str| {
                    volume["spec"]["claimRef"][field]
                        .as_str()
                        .unwrap_or_default()
                };
                self.is_used_by_pod(
                    &snapshot,
                    node,
                    (CLAIMS, claim("namespace"), claim("name")),
                    &mut preconditions,
                )
                .await?
            }
            _ => {
                self.is_used_by_pod(
                    &snapshot,
                    node,
                    (resource, namespace, name),
                    &mut preconditions,
                )
                .await?
                    || resource == "secrets"
                        && self
                            .is_volume_secret(
                                &snapshot,
                                node,
                                (namespace, name),
                                &mut preconditions,
                            )
                            .await?
            }
        };
        Ok(is_related.then_some(preconditions))
    }

    /// Returns whether a pod on the node references an object.
    async fn is_used_by_pod(
        &self,
        snapshot: &Snapshot,
        node: &str,
        (resource, namespace, name): (&str, &str, &str),
        preconditions: &mut AuthPreconditions,
    ) -> Result<bool, Status> {
        if namespace.is_empty() {
            return Ok(false);
        }
        // The name of an ephemeral volume's claim is the only one that does not occur in the pod.
        let needle = if resource == CLAIMS { "" } else { name };
        let _turn = self.node_turns.wait(node).await;
        let mut pods = self.pods_on(snapshot, node, namespace).await?;
        let mut time = TimeSlice::start();
        while let Some((key, pod)) = next_containing(&mut pods, needle, &mut time).await? {
            if readable_names(&pod, resource)
                .iter()
                .any(|item| item == name)
            {
                preconditions.require_exists(&self.storage, snapshot, &key);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the node needs a Secret to mount a persistent volume of one of its pods.
    async fn is_volume_secret(
        &self,
        snapshot: &Snapshot,
        node: &str,
        (namespace, name): (&str, &str),
        preconditions: &mut AuthPreconditions,
    ) -> Result<bool, Status> {
        let _turn = self.node_turns.wait(node).await;
        let mut pods = self.pods_on(snapshot, node, "").await?;
        let mut time = TimeSlice::start();
        while let Some((pod_key, pod)) = next_containing(&mut pods, CLAIM_NEEDLE, &mut time).await?
        {
            let pod_namespace = meta::field(&pod, "namespace");
            for claim_name in BTreeSet::from_iter(readable_names(&pod, CLAIMS)) {
                time.yield_if_used().await;
                let (_, claim) =
                    self.storage
                        .get_builtin(snapshot, ("", CLAIMS), pod_namespace, &claim_name)?;
                let volume_name = claim["spec"]["volumeName"].as_str().unwrap_or_default();
                let (key, volume) = self.storage.get_builtin(
                    snapshot,
                    ("", "persistentvolumes"),
                    "",
                    volume_name,
                )?;
                // Any user can write a volume's name into a claim. Only the volume's `claimRef` is authoritative.
                let bound = &volume["spec"]["claimRef"];
                if bound["namespace"] == pod_namespace
                    && bound["name"] == *claim_name
                    && volume_references_secret(&volume, namespace, name)
                {
                    preconditions.require_exists(&self.storage, snapshot, &pod_key);
                    require_resource_version(preconditions, key, &volume);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns the pods on a node.
    async fn pods_on(
        &self,
        snapshot: &Snapshot,
        node: &str,
        namespace: &str,
    ) -> Result<Cursor, Status> {
        let resource = meta::builtin("", "v1", "pods");
        let fields = format!(
            "spec.nodeName={}",
            holdfast_machinery::selector::fields::escape_value(node)
        );
        let query = ListQuery {
            resource,
            namespace,
            predicate: &SelectionPredicate::new(Selector::parse(resource, "", &fields)?),
            from: &resource.key(namespace, ""),
            revision: snapshot.revision,
            limit: 0,
        };
        self.storage.list(snapshot, &query).await
    }
}

/// Returns the next pod whose stored form contains `needle`, with its key.
async fn next_containing(
    pods: &mut Cursor,
    needle: &str,
    time: &mut TimeSlice,
) -> Result<Option<(String, Value)>, Status> {
    while let Some(record) = pods.next().await? {
        time.yield_if_used().await;
        if codec::contains(&record.value, needle) {
            let pod = codec::decode(
                &record.value,
                record.mod_revision,
                meta::builtin("", "v1", "pods"),
            )?;
            return Ok(Some((
                String::from_utf8_lossy(&record.key).into_owned(),
                pod,
            )));
        }
    }
    Ok(None)
}
