//! Whether an object belongs to a node, or is used by one of its pods.

use holdfast_machinery::auth::Action;
use holdfast_machinery::auth::node_authorizer::{mounts_with, used_by};
use holdfast_machinery::auth::rbac::Source;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_state::View;

use super::Proof;
use crate::resource::objects::glance::Selection;
use crate::resource::objects::stored;
use crate::resource::read::pick::Wanted;
use crate::resource::{Api, meta};

const CLAIMS: &str = "persistentvolumeclaims";

impl Api {
    /// The proof that the object of an action is related to a node; none if it is not.
    pub(super) async fn related(
        &self,
        node: &str,
        action: &Action<'_>,
    ) -> Result<Option<Proof>, Status> {
        let Action {
            group,
            resource,
            namespace,
            name,
            ..
        } = *action;
        let view = self.registry.reader().view();
        let mut proof = Proof::default();
        let is_related = match resource {
            "pods" | "volumeattachments" | "resourceslices" | "podcertificaterequests" => {
                let (key, object) = self.find(&view, (group, resource), namespace, name)?;
                proof.while_there(&view, &key);
                object["spec"]["nodeName"] == node
            }
            "persistentvolumes" => {
                let (key, volume) = self.find(&view, ("", resource), "", name)?;
                rest_on(&mut proof, key, &volume);
                let claim = |field: &str| {
                    volume["spec"]["claimRef"][field]
                        .as_str()
                        .unwrap_or_default()
                };
                self.is_used(
                    &view,
                    node,
                    (CLAIMS, claim("namespace"), claim("name")),
                    &mut proof,
                )
                .await?
            }
            _ => {
                self.is_used(&view, node, (resource, namespace, name), &mut proof)
                    .await?
                    || resource == "secrets"
                        && self
                            .is_mounted_with(&view, node, (namespace, name), &mut proof)
                            .await?
            }
        };
        Ok(is_related.then_some(proof))
    }

    /// An object of a kind that ships with the binary, and its key. The object is null if there is none.
    pub(super) fn find(
        &self,
        view: &View,
        (group, plural): (&str, &str),
        namespace: &str,
        name: &str,
    ) -> Result<(String, Value), Status> {
        let kind = self.kind(group, "v1", plural);
        let key = kind.key(namespace, name);
        let found = self.registry.look_at(view, &key)?;
        let found = found.map(|found| found.apart(kind)).transpose()?;
        Ok((key, found.map(|found| found.value).unwrap_or_default()))
    }

    /// Whether a pod of the node names an object.
    async fn is_used(
        &self,
        view: &View,
        node: &str,
        (resource, namespace, name): (&str, &str, &str),
        proof: &mut Proof,
    ) -> Result<bool, Status> {
        if namespace.is_empty() {
            return Ok(false);
        }
        // Only the name of an ephemeral volume's claim is not written in the pod.
        let word = if resource == CLAIMS { "" } else { name };
        let pods = self.pods_on(view, node, namespace, word).await?;
        let found = pods
            .iter()
            .find(|(_, pod)| used_by(pod, resource).iter().any(|one| one == name));
        Ok(found
            .inspect(|(key, _)| proof.while_there(view, key))
            .is_some())
    }

    /// Whether the node needs a secret for a persistent volume of one of its pods.
    async fn is_mounted_with(
        &self,
        view: &View,
        node: &str,
        (namespace, name): (&str, &str),
        proof: &mut Proof,
    ) -> Result<bool, Status> {
        for (pod_key, pod) in self.pods_on(view, node, "", "olumeClaim").await? {
            let home = meta::text(&pod, "namespace");
            for claim_name in used_by(&pod, CLAIMS) {
                let (_, claim) = self.find(view, ("", CLAIMS), home, &claim_name)?;
                let volume_name = claim["spec"]["volumeName"].as_str().unwrap_or_default();
                let (key, volume) = self.find(view, ("", "persistentvolumes"), "", volume_name)?;
                // Anybody can write a volume's name into a claim. Only the volume says whose it is.
                let bound = &volume["spec"]["claimRef"];
                if bound["namespace"] == home
                    && bound["name"] == *claim_name
                    && mounts_with(&volume, namespace, name)
                {
                    proof.while_there(view, &pod_key);
                    rest_on(proof, key, &volume);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The pods of a node in whose text a word occurs, with their keys.
    async fn pods_on(
        &self,
        view: &View,
        node: &str,
        namespace: &str,
        word: &str,
    ) -> Result<Vec<(String, Value)>, Status> {
        let kind = self.kind("", "v1", "pods");
        let fields = format!(
            "spec.nodeName={}",
            holdfast_machinery::meta::selector::fields::escaped(node)
        );
        let wanted = Wanted {
            kind,
            namespace,
            selection: &Selection::new(holdfast_machinery::meta::selector::Selector::read(
                kind, "", &fields,
            )?),
            from: &kind.key(namespace, ""),
            revision: view.revision,
            limit: 0,
        };
        let (mut records, _) = self.pick(view, &wanted).await?;
        records.retain(|record| String::from_utf8_lossy(record.value()).contains(word));
        let read = |record: &holdfast_state::Record| {
            let pod = stored::parse(record.value(), record.mod_revision(), kind)?;
            Ok((String::from_utf8_lossy(record.key()).into_owned(), pod))
        };
        records.iter().map(read).collect()
    }
}

/// Adds to a proof that an object stays as it is.
pub(super) fn rest_on(proof: &mut Proof, key: String, object: &Value) {
    let revision = meta::text(object, "resourceVersion")
        .parse()
        .unwrap_or_default();
    proof.as_it_is(&Source {
        key: key.into(),
        revision,
    });
}
