//! Services. Cluster IPs and node ports are allocated and released in the transaction that writes the Service.
//!
//! Each allocated IP is an `IPAddress` object, as in upstream, and each allocated port is a key. The transaction checks
//! that they are free, so two Services never get the same one, whichever members write them.

use std::collections::{BTreeSet, HashMap};
use std::net::Ipv4Addr;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::options::ServiceCidr;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::codec::StoredObject;
use crate::storage::keys::NODE_PORT_PREFIX;
use crate::storage::{Txn, codec};
use crate::{error, meta};

pub(crate) struct ServiceStrategy;

impl Strategy for ServiceStrategy {
    fn allow_create_on_subresource(&self, subresource: &str) -> bool {
        subresource == "status"
    }

    fn begin_create(
        &self,
        registry: &Registry,
        _request: &Request,
        object: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        allocate(registry, &Allocations::default(), object, txn)
    }

    fn prepare_for_update(
        &self,
        _registry: &Registry,
        old: &Value,
        new: &mut Value,
        subresource: &str,
    ) {
        if subresource.is_empty() {
            preserve_allocations(old, new);
        }
    }

    fn begin_update(
        &self,
        registry: &Registry,
        _request: &Request,
        old: &Value,
        new: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        allocate(registry, &Allocations::from_service(old), new, txn)
    }

    fn begin_delete(
        &self,
        resource: &ApiResource,
        current: &StoredObject,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        Allocations::from_service(&current.decode_object(resource)?.value)
            .release_except(&Allocations::default(), txn);
        Ok(())
    }
}

/// The node port range.
const NODE_PORTS: std::ops::RangeInclusive<i64> = 30_000..=32_767;

const NOT_DUAL_STACK: &str = "this cluster is not configured for dual-stack services";

/// How many random IPs are tried before the range is scanned in order.
const MAX_RANDOM_ATTEMPTS: usize = 16;

fn service_type(service: &Value) -> &str {
    service["spec"]["type"].as_str().unwrap_or("ClusterIP")
}

fn needs_cluster_ip(service: &Value) -> bool {
    service_type(service) != "ExternalName"
}

fn has_node_ports(service: &Value) -> bool {
    matches!(service_type(service), "NodePort" | "LoadBalancer")
}

/// Returns whether the ports that name no node port get one.
fn needs_node_ports(service: &Value) -> bool {
    matches!(service_type(service), "NodePort")
        || service_type(service) == "LoadBalancer"
            && service["spec"]["allocateLoadBalancerNodePorts"] != json!(false)
}

/// Returns whether load balancers probe each node for local endpoints of the Service.
fn needs_health_check_port(service: &Value) -> bool {
    service_type(service) == "LoadBalancer" && service["spec"]["externalTrafficPolicy"] == "Local"
}

fn address_key(address: &str) -> String {
    format!("/registry/ipaddresses/{address}")
}

pub(crate) fn port_key(port: i64) -> String {
    format!("{NODE_PORT_PREFIX}{port}")
}

fn invalid(service: &Value, error: FieldError) -> Status {
    let resource = meta::builtin("", "v1", "services");
    meta::invalid(resource, meta::field(service, "name"), &[error])
}

/// The cluster IP and the node ports of a Service.
#[derive(Default)]
pub(crate) struct Allocations {
    address: Option<String>,
    pub(crate) ports: BTreeSet<i64>,
}

impl Allocations {
    pub(crate) fn from_service(service: &Value) -> Self {
        let spec = &service["spec"];
        let address = spec["clusterIP"].as_str();
        let address = address.filter(|address| !address.is_empty() && *address != "None");
        Self {
            address: address.map(str::to_owned),
            // An ExternalName Service may name node ports, but does not own them.
            ports: named_ports(service)
                .filter(|_| has_node_ports(service))
                .collect(),
        }
    }

    /// Releases everything that is not in `kept`.
    fn release_except(&self, kept: &Self, txn: &mut Txn) {
        if let Some(address) = &self.address
            && self.address != kept.address
        {
            txn.delete(&address_key(address));
        }
        for port in self.ports.difference(&kept.ports) {
            txn.delete(&port_key(*port));
        }
    }
}

/// Returns the node ports in a Service, including that of its health check.
fn named_ports(service: &Value) -> impl Iterator<Item = i64> {
    let spec = &service["spec"];
    let ports = spec["ports"].items().iter().map(|port| &port["nodePort"]);
    ports
        .chain([&spec["healthCheckNodePort"]])
        .filter_map(Value::as_i64)
        .filter(|port| *port != 0)
}

/// Keeps the cluster IP and the node ports of a Service if an update omits them.
fn preserve_allocations(old: &Value, new: &mut Value) {
    preserve_health_check_port(old, new);
    drop_type_dependent_fields(old, new);
    if !needs_cluster_ip(new) || !needs_cluster_ip(old) {
        return;
    }
    for name in ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
        if new["spec"][name].is_null() && !old["spec"][name].is_null() {
            new["spec"][name] = old["spec"][name].clone();
        }
    }
    if new["spec"]["ipFamilyPolicy"] == "SingleStack"
        && new["spec"]["ipFamilies"] == old["spec"]["ipFamilies"]
        && let Some(families) = new["spec"]
            .get_mut("ipFamilies")
            .and_then(Value::as_array_mut)
    {
        families.truncate(1);
    }
    if !needs_node_ports(new) || !needs_node_ports(old) {
        return;
    }
    // Ports are identified by number and protocol.
    let port_id = |port: &Value| (port["port"].to_string(), port["protocol"].to_string());
    let mut before: HashMap<(String, String), &Value> = HashMap::new();
    for port in old["spec"]["ports"].as_array().into_iter().flatten() {
        before.entry(port_id(port)).or_insert(port);
    }
    for port in meta::items_mut(&mut new["spec"], "ports") {
        let field = |name: &str| port.get(name).unwrap_or(&Value::Null).to_string();
        if port.get("nodePort").and_then(Value::as_i64).unwrap_or(0) == 0
            && let Some(same) = before.get(&(field("port"), field("protocol")))
            && !same["nodePort"].is_null()
        {
            port.insert("nodePort", same["nodePort"].clone());
        }
    }
}

/// Drops the fields that only the former type of a Service allowed, unless the update changes them.
fn drop_type_dependent_fields(old: &Value, new: &mut Value) {
    let is_balancer = |service: &Value| service_type(service) == "LoadBalancer";
    let is_external = |service: &Value| {
        has_node_ports(service)
            || service_type(service) == "ClusterIP" && service["spec"]["externalIPs"].is_array()
    };
    let mut obsolete = Vec::new();
    if needs_cluster_ip(old) && !needs_cluster_ip(new) {
        obsolete.extend([
            "clusterIP",
            "clusterIPs",
            "ipFamilies",
            "ipFamilyPolicy",
            "internalTrafficPolicy",
        ]);
    }
    if is_balancer(old) && !is_balancer(new) {
        obsolete.extend(["allocateLoadBalancerNodePorts", "loadBalancerClass"]);
        new["status"]["loadBalancer"] = json!({});
    }
    if is_external(old) && !is_external(new) {
        obsolete.push("externalTrafficPolicy");
    }
    if has_node_ports(old)
        && !has_node_ports(new)
        && BTreeSet::from_iter(named_ports(new)).is_subset(&named_ports(old).collect())
    {
        for port in meta::items_mut(&mut new["spec"], "ports") {
            port.remove("nodePort");
        }
    }
    if let Some(spec) = new["spec"].as_object_mut() {
        spec.retain(|name, value| {
            !obsolete.contains(&name.as_str()) || *value != old["spec"][name.as_str()]
        });
    }
}

/// Keeps the health check node port if an update omits it, and drops it once it is no longer needed.
fn preserve_health_check_port(old: &Value, new: &mut Value) {
    const NAME: &str = "healthCheckNodePort";
    let existing = &old["spec"][NAME];
    let is_needed = needs_health_check_port(new);
    let Some(spec) = new["spec"].as_object_mut() else {
        return;
    };
    let requested = spec.get(NAME).and_then(Value::as_i64).unwrap_or(0);
    if !is_needed && Some(requested) == existing.as_i64() {
        spec.remove(NAME);
    } else if is_needed && requested == 0 && needs_health_check_port(old) && !existing.is_null() {
        spec.insert(NAME, existing.clone());
    }
}

/// Allocates what a Service needs beyond `before`, and releases what it no longer needs.
fn allocate(
    registry: &Registry,
    before: &Allocations,
    service: &mut Value,
    txn: &mut Txn,
) -> Result<(), Status> {
    if !service["spec"].is_object() {
        return Ok(());
    }
    if needs_cluster_ip(service) {
        init_ip_families(service).map_err(|error| invalid(service, error))?;
        allocate_cluster_ip(registry, before, service, txn)?;
    }
    check_node_ports(registry, before, service)?;
    fill_node_ports(registry, service)?;
    let after = Allocations::from_service(service);
    for port in after.ports.difference(&before.ports) {
        reserve_node_port(service, *port, txn);
    }
    before.release_except(&after, txn);
    Ok(())
}

/// Defaults the IP families of a Service, and checks them against the cluster, which has only IPv4.
fn init_ip_families(service: &mut Value) -> Result<(), FieldError> {
    let spec = &mut service["spec"];
    let reject = |path: &str, value: &Value, detail: &str| {
        Err(FieldError::new(path, ErrorType::Invalid, detail).with_value(value.clone()))
    };
    match spec["clusterIPs"].items() {
        [] => {}
        _ if spec["clusterIP"].text().is_empty() => {
            return reject(
                "spec.clusterIPs",
                &spec["clusterIPs"],
                "must be empty when `clusterIP` is not specified",
            );
        }
        [only] if *only == spec["clusterIP"] => {}
        [_] => {
            return reject(
                "spec.clusterIPs",
                &spec["clusterIPs"],
                "first value must match `clusterIP`",
            );
        }
        _ => return reject("spec.clusterIPs", &spec["clusterIPs"], NOT_DUAL_STACK),
    }
    // Such a Service has neither IPs nor generated endpoints, so it may name any family.
    let is_unmanaged = spec["clusterIP"] == "None" && spec["selector"].is_null();
    if spec["ipFamilyPolicy"].is_null() {
        spec["ipFamilyPolicy"] = json!(if is_unmanaged {
            "RequireDualStack"
        } else {
            "SingleStack"
        });
    }
    let (policy, families) = (spec["ipFamilyPolicy"].clone(), spec["ipFamilies"].clone());
    spec["ipFamilies"] = match (families.items(), is_unmanaged && policy != "SingleStack") {
        ([_, _], _) if policy == "SingleStack" => {
            return reject(
                "spec.ipFamilyPolicy",
                &policy,
                "must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified",
            );
        }
        _ if !is_unmanaged && policy == "RequireDualStack" => {
            return reject("spec.ipFamilyPolicy", &policy, NOT_DUAL_STACK);
        }
        (all, _) if !is_unmanaged && all.iter().any(|family| family == "IPv6") => {
            return reject(
                "spec.ipFamilies",
                &families,
                "not configured on this cluster",
            );
        }
        ([], false) => json!(["IPv4"]),
        ([], true) => json!(["IPv4", "IPv6"]),
        ([first], true) => json!([first, if first == "IPv6" { "IPv4" } else { "IPv6" }]),
        _ => return Ok(()),
    };
    Ok(())
}

fn allocate_cluster_ip(
    registry: &Registry,
    before: &Allocations,
    service: &mut Value,
    txn: &mut Txn,
) -> Result<(), Status> {
    let requested = service["spec"]["clusterIP"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    let address = match requested.as_str() {
        "None" => requested,
        "" => find_free_ip(registry, txn)?,
        _ if before.address.as_deref() == Some(&requested) => requested,
        _ => {
            let is_free = match requested.parse::<Ipv4Addr>() {
                Ok(address)
                    if select_range(registry, txn, |cidr| {
                        Ok(cidr.contains(address).then_some(()))
                    })?
                    .is_some() =>
                {
                    registry.storage.get(&address_key(&requested))?.is_none()
                }
                _ => {
                    let detail = format!(
                        "failed to allocate IP {requested}: the provided IP is not in the valid range. The range of valid \
                         IPs is {}",
                        registry.options.service_cidr
                    );
                    let error = FieldError::new("spec.clusterIPs", ErrorType::Invalid, detail)
                        .with_value(json!([requested]));
                    return Err(invalid(service, error));
                }
            };
            if !is_free {
                let detail =
                    format!("failed to allocate IP {requested}: provided IP is already allocated");
                let error = FieldError::new("spec.clusterIPs", ErrorType::Invalid, detail)
                    .with_value(json!([requested]));
                return Err(invalid(service, error));
            }
            requested
        }
    };
    let spec = &mut service["spec"];
    spec["clusterIP"] = json!(address);
    spec["clusterIPs"] = json!([address]);
    if address != "None" && before.address.as_deref() != Some(&address) {
        let key = address_key(&address);
        txn.compare_mod_revision(&key, 0);
        txn.put(
            &key,
            codec::encode(
                meta::builtin("networking.k8s.io", "v1", "ipaddresses"),
                &ip_address_object(service, &address, registry.storage.now()),
            ),
            0,
        );
    }
    Ok(())
}

/// Returns the `IPAddress` object that marks an IP as allocated.
fn ip_address_object(service: &Value, address: &str, now: i64) -> Value {
    json!({
        "kind": "IPAddress",
        "apiVersion": "networking.k8s.io/v1",
        "metadata": {
            "name": address,
            "uid": uuid::Uuid::new_v4().to_string(),
            "creationTimestamp": meta::timestamp(now),
            "labels": {
                "ipaddress.kubernetes.io/ip-family": "IPv4",
                "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
            },
        },
        "spec": {
            "parentRef": {
                "resource": "services",
                "namespace": meta::field(service, "namespace"),
                "name": meta::field(service, "name"),
            },
        },
    })
}

/// Returns the first result for the range of the flag, or else for a ServiceCIDR that is not being deleted. The write
/// then requires that this ServiceCIDR is unchanged.
fn select_range<T>(
    registry: &Registry,
    txn: &mut Txn,
    select: impl Fn(ServiceCidr) -> Result<Option<T>, Status>,
) -> Result<Option<T>, Status> {
    if let Some(found) = select(registry.options.service_cidr)? {
        return Ok(Some(found));
    }
    let (storage, resource) = (
        &registry.storage,
        meta::builtin("networking.k8s.io", "v1", "servicecidrs"),
    );
    for object in storage.list_decoded(&storage.snapshot(), resource, "") {
        let object = object?;
        let ranges = object["spec"]["cidrs"]
            .items()
            .iter()
            .filter(|_| !meta::is_terminating(&object));
        for range in ranges.filter_map(|range| ServiceCidr::parse(range.text())) {
            if let Some(found) = select(range)? {
                let revision = meta::field(&object, "resourceVersion").parse().unwrap_or(0);
                txn.compare_mod_revision(&resource.key("", meta::field(&object, "name")), revision);
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

fn find_free_ip(registry: &Registry, txn: &mut Txn) -> Result<String, Status> {
    let found = select_range(registry, txn, |cidr| find_free_ip_in(registry, cidr))?;
    found.ok_or_else(|| error::range_exhausted("range is full: no service address is free"))
}

fn find_free_ip_in(registry: &Registry, cidr: ServiceCidr) -> Result<Option<String>, Status> {
    // The lowest IPs are reserved for Services that request a specific one, as long as others are free.
    let (low, end) = ((cidr.size() / 16).clamp(2, 256), cidr.size() - 1);
    let random =
        (0..MAX_RANDOM_ATTEMPTS).map(|_| low + u32::from_be_bytes(meta::random()) % (end - low));
    for host in random.chain(low..end).chain(2..low) {
        let address = Ipv4Addr::from(cidr.base + host).to_string();
        if registry.storage.get(&address_key(&address))?.is_none() {
            return Ok(Some(address));
        }
    }
    Ok(None)
}

/// Checks that the node ports which a Service newly requests are free.
fn check_node_ports(
    registry: &Registry,
    before: &Allocations,
    service: &Value,
) -> Result<(), Status> {
    let check = |field: &str, port: &Value, is_duplicate: bool| {
        let port = port.as_i64().unwrap_or(0);
        let message = if port == 0 || before.ports.contains(&port) {
            return Ok(());
        } else if !NODE_PORTS.contains(&port) {
            "provided port is not in the valid range. The range of valid ports is 30000-32767"
        } else if is_duplicate || registry.storage.get(&port_key(port))?.is_some() {
            "provided port is already allocated"
        } else {
            return Ok(());
        };
        let error = FieldError::new(field, ErrorType::Invalid, message).with_value(port);
        Err(invalid(service, error))
    };
    let (ports, health) = (
        service["spec"]["ports"].items(),
        &service["spec"]["healthCheckNodePort"],
    );
    if has_node_ports(service) {
        for (index, port) in ports.iter().enumerate() {
            check(
                &format!("spec.ports[{index}].nodePort"),
                &port["nodePort"],
                false,
            )?;
        }
    }
    if needs_health_check_port(service) {
        let is_duplicate = ports.iter().any(|port| port["nodePort"] == *health);
        check("spec.healthCheckNodePort", health, is_duplicate)?;
    }
    Ok(())
}

/// Chooses the node ports that a Service needs and does not name.
fn fill_node_ports(registry: &Registry, service: &mut Value) -> Result<(), Status> {
    let mut taken: BTreeSet<i64> = named_ports(service).collect();
    let mut choose = || {
        let port = find_free_port(registry, &taken)?;
        taken.insert(port);
        Ok::<_, Status>(json!(port))
    };
    let is_missing = |port: Option<&Value>| port.and_then(Value::as_i64).unwrap_or(0) == 0;
    let is_needed = needs_node_ports(service);
    for port in meta::items_mut(&mut service["spec"], "ports") {
        if !is_missing(port.get("nodePort")) {
            continue;
        }
        if is_needed {
            port.insert("nodePort", choose()?);
        } else {
            port.remove("nodePort");
        }
    }
    if needs_health_check_port(service) && is_missing(service["spec"].get("healthCheckNodePort")) {
        service["spec"]["healthCheckNodePort"] = choose()?;
    }
    Ok(())
}

/// Reserves a node port for a Service. The transaction fails if the port is taken.
pub(crate) fn reserve_node_port(service: &Value, port: i64, txn: &mut Txn) {
    let owner = format!(
        "{}/{}",
        meta::field(service, "namespace"),
        meta::field(service, "name")
    );
    let owner = codec::to_json(&json!({ "service": owner }));
    txn.compare_mod_revision(&port_key(port), 0);
    txn.put(&port_key(port), codec::encode_opaque(owner), 0);
}

fn find_free_port(registry: &Registry, allocated: &BTreeSet<i64>) -> Result<i64, Status> {
    let first = NODE_PORTS.start();
    let count = NODE_PORTS.end() - first + 1;
    let from = i64::from(u16::from_be_bytes(meta::random()));
    for step in 0..count {
        let port = first + (from + step) % count;
        if !allocated.contains(&port) && registry.storage.get(&port_key(port))?.is_none() {
            return Ok(port);
        }
    }
    Err(error::range_exhausted(
        "range is full: no node port is free",
    ))
}
