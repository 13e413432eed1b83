//! The addresses behind the service `default/kubernetes`: those at which clients reach the members.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;

use super::garbage;
use crate::resource::{Api, meta};

/// Writes where the members are, if that has changed.
pub(super) async fn run(api: &Api) -> Result<(), Status> {
    let (address_type, addresses) = addresses(api);
    let ports = json!([{ "name": "https", "port": api.options.port, "protocol": "TCP" }]);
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
    keep(
        api,
        api.kind("", "v1", "endpoints"),
        "default",
        endpoints,
        &["subsets"],
    )
    .await?;

    let each = addresses.iter();
    let each = each.map(|ip| json!({ "addresses": [ip], "conditions": { "ready": true } }));
    let mut slice = json!({
        "kind": "EndpointSlice",
        "apiVersion": "discovery.k8s.io/v1",
        "metadata": metadata,
        "addressType": address_type,
        "endpoints": each.collect::<Vec<Value>>(),
        "ports": ports,
    });
    slice["metadata"]["labels"] = json!({ "kubernetes.io/service-name": "kubernetes" });
    let slices = api.kind("discovery.k8s.io", "v1", "endpointslices");
    keep(api, slices, "default", slice, &["endpoints", "ports"]).await
}

/// Creates an object, or updates some of its fields.
pub(super) async fn keep(
    api: &Api,
    kind: &Arc<Kind>,
    namespace: &str,
    object: Value,
    fields: &[&str],
) -> Result<(), Status> {
    let key = kind.key(namespace, meta::text(&object, "name"));
    if api.registry.look(&key)?.is_none() {
        let created = api.create_own(kind, namespace, object).await;
        return match created {
            Err(error) if error.reason != Reason::AlreadyExists => Err(error),
            _ => Ok(()),
        };
    }
    garbage::change(api, kind, namespace, meta::text(&object, "name"), &|held| {
        for field in fields {
            match (object.get(field), held.as_object_mut()) {
                (Some(wanted), _) => held[*field] = wanted.clone(),
                (None, Some(held)) => drop(held.remove(field)),
                (None, None) => {}
            }
        }
    })
    .await?;
    Ok(())
}

/// The addresses of all members, without those that only their own machine can reach; and their type.
fn addresses(api: &Api) -> (&'static str, BTreeSet<String>) {
    let members = api.registry.reader().view().members.list();
    let urls = members.iter().flat_map(|member| &member.client_urls);
    let found: BTreeSet<IpAddr> = urls.filter_map(|url| address(url)).collect();
    // A slice has addresses of one type only. The service prefers IPv4.
    let is_v6 = !found.is_empty() && found.iter().all(IpAddr::is_ipv6);
    let found = found.iter().filter(|address| address.is_ipv6() == is_v6);
    let family = if is_v6 { "IPv6" } else { "IPv4" };
    (family, found.map(IpAddr::to_string).collect())
}

/// The address in a URL, if it is one that others can reach.
fn address(url: &str) -> Option<IpAddr> {
    let (_, rest) = url.split_once("://")?;
    let (host, _) = rest.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let address: IpAddr = host.parse().ok()?;
    (!address.is_loopback() && !address.is_unspecified()).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reachable_ip_addresses_are_published() {
        let told = |url| address(url).map(|address| address.to_string());
        assert_eq!(told("http://10.0.0.1:2379").as_deref(), Some("10.0.0.1"));
        assert_eq!(told("http://[fd00::1]:2379").as_deref(), Some("fd00::1"));
        for url in [
            "http://127.0.0.1:2379",
            "http://0.0.0.0:2379",
            "http://a.example:2379",
        ] {
            assert_eq!(told(url), None, "{url}");
        }
    }
}
