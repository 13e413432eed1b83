//! The endpoint reconciler: publishes the addresses of the members as the endpoints of the `default/kubernetes`
//! Service. Each member keeps its address in a key with a lease, so that it is withdrawn when the member fails.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::garbagecollector;
use crate::meta;
use crate::registry::Registry;
use crate::storage::keys::ENDPOINT_LEASE_PREFIX;
use crate::storage::{Txn, codec};

const LEASE_TTL_SECONDS: i64 = 15;
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps advertising the address of this member, if it has one.
pub(super) async fn advertise(registry: &Registry) {
    let Some(address) = registry.options.advertise_address else {
        return;
    };
    let renew = || async {
        let (lease, mut txn) = (
            registry.storage.grant(LEASE_TTL_SECONDS).await?,
            Txn::default(),
        );
        txn.put(
            &format!("{ENDPOINT_LEASE_PREFIX}{address}"),
            codec::encode_opaque(""),
            lease,
        );
        registry.storage.commit(txn, "").await
    };
    loop {
        let guard = registry.shutdown.advertisement.lock().await;
        if !registry.shutdown.is_announced()
            && let Err(error) = renew().await
        {
            tracing::debug!(
                error = error.message,
                "cannot advertise the address of this member; will retry"
            );
        }
        drop(guard);
        tokio::time::sleep(RENEW_INTERVAL).await;
    }
}

/// Withdraws the address of this member. If that fails, its lease expires.
pub(crate) async fn withdraw(registry: &Registry) {
    let Some(address) = registry.options.advertise_address else {
        return;
    };
    let delete = async {
        let _guard = registry.shutdown.advertisement.lock().await;
        let mut txn = Txn::default();
        txn.delete(&format!("{ENDPOINT_LEASE_PREFIX}{address}"));
        registry.storage.commit(txn, "").await
    };
    if !matches!(
        tokio::time::timeout(WITHDRAW_TIMEOUT, delete).await,
        Ok(Ok(_))
    ) {
        tracing::info!(
            "cannot withdraw this member from the Service default/kubernetes; its lease will expire"
        );
    }
}

/// Updates the Endpoints and the EndpointSlice if the addresses have changed.
pub(super) async fn run(registry: &Registry) -> Result<(), Status> {
    let (address_type, addresses) = addresses(registry)?;
    // Without any address, the objects are created but not updated: the last endpoints are better than none.
    let updated = |fields: &'static [&'static str]| {
        if addresses.is_empty() {
            &[][..]
        } else {
            fields
        }
    };
    let ports = json!([{ "name": "https", "port": registry.options.port, "protocol": "TCP" }]);
    let metadata = json!({
        "name": "kubernetes",
        "namespace": "default",
        "labels": { "endpointslice.kubernetes.io/skip-mirror": "true" },
    });
    let mut endpoints = json!({ "kind": "Endpoints", "apiVersion": "v1", "metadata": metadata });
    if !addresses.is_empty() {
        let ips: Vec<Value> = addresses.iter().map(|ip| json!({ "ip": ip })).collect();
        endpoints["subsets"] = json!([{ "addresses": ips, "ports": ports }]);
    }
    create_or_update(
        registry,
        meta::builtin("", "v1", "endpoints"),
        "default",
        endpoints,
        updated(&["subsets"]),
    )
    .await?;

    let entries = addresses.iter();
    let entries = entries.map(|ip| json!({ "addresses": [ip], "conditions": { "ready": true } }));
    let mut slice = json!({
        "kind": "EndpointSlice",
        "apiVersion": "discovery.k8s.io/v1",
        "metadata": metadata,
        "addressType": address_type,
        "endpoints": entries.collect::<Vec<Value>>(),
        "ports": ports,
    });
    slice["metadata"]["labels"] = json!({ "kubernetes.io/service-name": "kubernetes" });
    let slices = meta::builtin("discovery.k8s.io", "v1", "endpointslices");
    create_or_update(
        registry,
        slices,
        "default",
        slice,
        updated(&["endpoints", "ports"]),
    )
    .await
}

/// Creates an object, or updates the given top-level fields of an existing one.
pub(super) async fn create_or_update(
    registry: &Registry,
    resource: &Arc<ApiResource>,
    namespace: &str,
    object: Value,
    fields: &[&str],
) -> Result<(), Status> {
    let key = resource.key(namespace, meta::field(&object, "name"));
    if registry.storage.get(&key)?.is_none() {
        let created = registry.create_internal(resource, namespace, object).await;
        return match created {
            Err(error) if error.reason != Reason::AlreadyExists => Err(error),
            _ => Ok(()),
        };
    }
    garbagecollector::update_object(
        registry,
        resource,
        namespace,
        meta::field(&object, "name"),
        &|existing| {
            for field in fields {
                match (object.get(field), existing.as_object_mut()) {
                    (Some(desired), _) => existing[*field] = desired.clone(),
                    (None, Some(existing)) => drop(existing.remove(field)),
                    (None, None) => {}
                }
            }
        },
    )
    .await?;
    Ok(())
}

/// Returns the address type and the addresses of all live members.
fn addresses(registry: &Registry) -> Result<(&'static str, BTreeSet<String>), Status> {
    let leases = registry
        .storage
        .list_prefix(&registry.storage.snapshot(), ENDPOINT_LEASE_PREFIX)?;
    let advertised = leases.iter().filter_map(|lease| {
        str::from_utf8(&lease.key[ENDPOINT_LEASE_PREFIX.len()..])
            .ok()?
            .parse()
            .ok()
    });
    // The leader may not have written its own lease yet.
    let found: BTreeSet<IpAddr> = advertised
        .chain(registry.options.advertise_address)
        .collect();
    // An EndpointSlice has only one address type. The Service prefers IPv4.
    let is_v6 = !found.is_empty() && found.iter().all(IpAddr::is_ipv6);
    let found = found.iter().filter(|address| address.is_ipv6() == is_v6);
    let family = if is_v6 { "IPv6" } else { "IPv4" };
    Ok((family, found.map(IpAddr::to_string).collect()))
}
