//! ResourceQuota: charges writes to the quotas of their namespace. The charge is a part of the write's transaction, so
//! concurrent writes never exceed a quota, even on different members.

use std::collections::BTreeSet;

use holdfast_machinery::admission::resourcequota::QuotaError;
use holdfast_machinery::admission::{Attributes, Operation, resourcequota};
use holdfast_machinery::apiextensions::without_conversion;
use holdfast_machinery::budget;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::discovery::ResourceSet;
use crate::meta;
use crate::storage::client::StorageClient;
use crate::storage::codec;

/// Charges a write to every quota of the namespace.
pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    object: &Value,
) -> Result<(), Status> {
    let (admission, resource) = (chain.admission, &**attrs.resource);
    let old = (attrs.operation == Operation::Update).then_some(attrs.old);
    // Of other resources, only the number of objects is counted.
    let has_usage = || {
        ["pods", "persistentvolumeclaims", "services"]
            .iter()
            .any(|plural| attrs.is_for("", plural))
    };
    if !resource.namespaced || old.is_some() && !has_usage() {
        return Ok(());
    }
    let namespace = meta::field(object, "namespace");
    let quotas = meta::builtin("", "v1", "resourcequotas");
    for quota in admission
        .storage
        .list_decoded(&admission.storage.snapshot(), quotas, namespace)
    {
        let mut quota = quota?;
        if !resourcequota::tracks(&quota, resource) {
            continue;
        }
        let revision = meta::field(&quota, "resourceVersion").parse().unwrap_or(0);
        let mut admitted = resourcequota::admit(&quota, resource, old, object);
        if matches!(admitted, Err(QuotaError::StatusUnknown(_))) {
            quota["status"] = calculate_usage(
                &admission.storage,
                &admission.resource_sets.current(),
                namespace,
                &quota,
            )?;
            admitted = resourcequota::admit(&quota, resource, old, object);
        }
        match admitted {
            Ok(None) => {}
            Ok(Some(charged)) => {
                let key = quotas.key(namespace, meta::field(&quota, "name"));
                chain.txn.compare_mod_revision(&key, revision);
                chain.txn.put(&key, codec::encode(quotas, &charged), 0);
            }
            Err(QuotaError::Forbidden(message) | QuotaError::StatusUnknown(message)) => {
                return Err(attrs.forbidden(object, &message));
            }
        }
    }
    Ok(())
}

/// Computes the status of a quota from all objects in its namespace.
pub(crate) fn calculate_usage(
    storage: &StorageClient,
    resource_set: &ResourceSet,
    namespace: &str,
    quota: &Value,
) -> Result<Value, Status> {
    let snapshot = storage.snapshot();
    let mut seen = BTreeSet::new();
    // A resource that is served in two versions is stored only once.
    let resources = resource_set.scheme.all().iter();
    let resources = resources.filter(|resource| {
        resource.namespaced
            && resourcequota::tracks(quota, resource)
            && seen.insert(resource.key(namespace, ""))
    });
    let resources: Vec<_> = resources.map(without_conversion).collect();
    let mut found = Vec::new();
    for resource in &resources {
        found.push(
            storage
                .list_decoded(&snapshot, resource, namespace)
                .map(move |object| (&**resource, object)),
        );
    }
    let mut failure = None;
    let decoded = found.into_iter().flatten().map_while(|(resource, object)| {
        let object = object.map_err(|error| failure = Some(error)).ok()?;
        Some((resource, object))
    });
    let mut status = budget::exempt(|| resourcequota::calculate_status(quota, decoded));
    if let Some(error) = failure {
        return Err(error);
    }
    // Omit empty maps, as stored objects do.
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|_, resource_list| {
            resource_list.as_object().is_some_and(|map| !map.is_empty())
        });
    }
    Ok(status)
}
