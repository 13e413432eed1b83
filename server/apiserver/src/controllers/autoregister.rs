//! Keeps a local APIService for each built-in group version, and for each one that a CRD serves.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use holdfast_machinery::json::json;
use holdfast_machinery::meta::status::Status;

use super::endpoint_reconciler::create_or_update;
use crate::aggregator::api_services;
use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::delete::DeleteOptions;
use crate::registry::generic::mutation::Mutation;

/// Is `onstart` on a built-in APIService, and `true` on that of a CRD.
const MANAGED_LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";

/// The names of the built-in APIServices, with their group and version priorities.
const BUILTIN: [(&str, i64, i64); 22] = [
    ("v1.", 18_000, 1),
    ("v1.admissionregistration.k8s.io", 16_700, 15),
    ("v1.apiextensions.k8s.io", 16_700, 15),
    ("v1.apps", 17_800, 15),
    ("v1.authentication.k8s.io", 17_700, 15),
    ("v1.authorization.k8s.io", 17_600, 15),
    ("v1.autoscaling", 17_500, 15),
    ("v1.batch", 17_400, 15),
    ("v1.certificates.k8s.io", 17_300, 15),
    ("v1.coordination.k8s.io", 16_500, 15),
    ("v1.discovery.k8s.io", 16_200, 15),
    ("v1.events.k8s.io", 17_750, 15),
    ("v1.flowcontrol.apiserver.k8s.io", 16_100, 21),
    ("v1.networking.k8s.io", 17_200, 15),
    ("v1.node.k8s.io", 16_300, 15),
    ("v1.policy", 17_100, 15),
    ("v1.rbac.authorization.k8s.io", 17_000, 15),
    ("v1.resource.k8s.io", 16_200, 21),
    ("v1.scheduling.k8s.io", 16_600, 15),
    ("v1.storage.k8s.io", 16_800, 15),
    ("v1.storagemigration.k8s.io", 15_800, 15),
    ("v2.autoscaling", 17_500, 30),
];

const CRD_PRIORITIES: (i64, i64) = (1000, 100);

/// Creates the missing APIServices, and deletes those of CRDs that are gone.
pub(super) async fn sync(registry: &Registry) -> Result<(), Status> {
    let (resource, storage) = (api_services(), &registry.storage);
    let resource_set = registry.resource_sets.latest(storage).await?;
    let custom = resource_set
        .scheme
        .all()
        .iter()
        .filter(|resource| resource.custom.is_some());
    let mut missing: BTreeMap<_, _> = custom
        .map(|resource| {
            (
                format!("{}.{}", resource.version, resource.group),
                ("true", CRD_PRIORITIES),
            )
        })
        .chain(
            BUILTIN.map(|(name, group, version)| (name.to_owned(), ("onstart", (group, version)))),
        )
        .collect();
    for service in storage.list_decoded(&storage.snapshot(), resource, "") {
        let service = service?;
        let name = meta::field(&service, "name");
        if missing.remove(name).is_none() && service["metadata"]["labels"][MANAGED_LABEL] == "true"
        {
            let options = DeleteOptions {
                resource_version: Some(meta::field(&service, "resourceVersion").to_owned()),
                skips_admission: true,
                ..DeleteOptions::default()
            };
            let request = registry.internal_request("delete", resource, "", name);
            Box::pin(registry.write(&request, Mutation::Delete(&options))).await?;
        }
    }
    let creates = missing.iter().map(|(name, (label, (group_priority, version_priority)))| {
        let (version, group) = name.split_once('.').unwrap_or_default();
        let service = json!({
            "apiVersion": resource.api_version(), "kind": resource.kind,
            "metadata": { "name": name, "labels": { MANAGED_LABEL: label } },
            "spec": { "group": group, "version": version, "groupPriorityMinimum": group_priority, "versionPriority": version_priority },
        });
        create_or_update(registry, resource, "", service, &[])
    });
    try_join_all(creates).await.map(drop)
}
