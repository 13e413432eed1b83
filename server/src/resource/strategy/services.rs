//! Gives addresses and ports to services, and takes them back. Both happen in the transaction that writes the service.
//!
//! Each address in use is an `IPAddress` object, as in upstream, and each port in use is a key. The transaction checks
//! that they are free, so two services never get the same one, whichever member writes them.

use std::collections::{BTreeSet, HashMap};
use std::net::Ipv4Addr;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Fault, FieldError, Status};

use crate::resource::objects::{Change, stored};
use crate::resource::{Api, meta};

/// The network for the addresses of services.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    base: u32,
    bits: u32,
}

impl Network {
    /// The network of an address. None if it is too large or too small.
    pub fn new(address: Ipv4Addr, bits: u32) -> Option<Self> {
        (8..=30).contains(&bits).then(|| Self {
            base: u32::from(address) & (u32::MAX << (32 - bits)),
            bits,
        })
    }

    /// The address of the service `default/kubernetes`.
    pub fn first(self) -> Ipv4Addr {
        Ipv4Addr::from(self.base + 1)
    }

    fn hosts(self) -> u32 {
        1 << (32 - self.bits)
    }

    fn has(self, address: Ipv4Addr) -> bool {
        (1..self.hosts()).contains(&u32::from(address).wrapping_sub(self.base))
    }
}

impl std::fmt::Display for Network {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}/{}", Ipv4Addr::from(self.base), self.bits)
    }
}

/// The ports that a service can have on every node.
const PORTS: std::ops::RangeInclusive<i64> = 30_000..=32_767;

/// Each port in use has a key with this prefix.
const PORT_KEYS: &str = "/registry/ranges/servicenodeports/";

/// How many random addresses are tried before all are searched in order.
const TRIES: usize = 16;

fn kind_of(service: &Value) -> &str {
    service["spec"]["type"].as_str().unwrap_or("ClusterIP")
}

fn wants_address(service: &Value) -> bool {
    kind_of(service) != "ExternalName"
}

fn wants_ports(service: &Value) -> bool {
    matches!(kind_of(service), "NodePort")
        || kind_of(service) == "LoadBalancer"
            && service["spec"]["allocateLoadBalancerNodePorts"] != json!(false)
}

/// Whether load balancers ask each node if it has pods of the service.
fn wants_health_port(service: &Value) -> bool {
    kind_of(service) == "LoadBalancer" && service["spec"]["externalTrafficPolicy"] == "Local"
}

fn address_key(address: &str) -> String {
    format!("/registry/ipaddresses/{address}")
}

fn port_key(port: i64) -> String {
    format!("{PORT_KEYS}{port}")
}

fn invalid(api: &Api, service: &Value, error: FieldError) -> Status {
    let kind = api.kind("", "v1", "services");
    meta::invalid(kind, meta::text(service, "name"), &[error])
}

/// The address and the ports of a service.
#[derive(Default)]
struct Given {
    address: Option<String>,
    ports: BTreeSet<i64>,
}

impl Given {
    fn of(service: &Value) -> Self {
        let spec = &service["spec"];
        let address = spec["clusterIP"].as_str();
        let address = address.filter(|address| !address.is_empty() && *address != "None");
        let ports = spec["ports"].as_array().into_iter().flatten();
        let ports = ports.filter_map(|port| port["nodePort"].as_i64());
        let health = spec["healthCheckNodePort"].as_i64();
        Self {
            address: address.map(str::to_owned),
            ports: ports.chain(health).filter(|port| *port != 0).collect(),
        }
    }
}

/// Gives a new service its address and ports.
pub(crate) fn creating(api: &Api, service: &mut Value, change: &mut Change) -> Result<(), Status> {
    give(api, &Given::default(), service, change)
}

/// Gives a changed service what it needs now, and frees what it no longer needs.
pub(crate) fn updating(
    api: &Api,
    old: &Value,
    service: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    let before = Given::of(old);
    give(api, &before, service, change)?;
    let after = Given::of(service);
    if let Some(address) = &before.address
        && before.address != after.address
    {
        change.delete(&address_key(address));
    }
    for port in before.ports.difference(&after.ports) {
        change.delete(&port_key(*port));
    }
    Ok(())
}

/// Frees the address and the ports of a service.
pub(crate) fn deleting(service: &Value, change: &mut Change) {
    let given = Given::of(service);
    if let Some(address) = &given.address {
        change.delete(&address_key(address));
    }
    for port in &given.ports {
        change.delete(&port_key(*port));
    }
}

/// Keeps the address and the ports of a service if an update does not name them.
pub(crate) fn merging(old: &Value, new: &mut Value) {
    merge_health_port(old, new);
    drop_type_dependent_fields(old, new);
    if !wants_address(new) || !wants_address(old) {
        return;
    }
    for name in ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
        if new["spec"][name].is_null() && !old["spec"][name].is_null() {
            new["spec"][name] = old["spec"][name].clone();
        }
    }
    if !wants_ports(new) || !wants_ports(old) {
        return;
    }
    // Ports are compared as text: number and protocol.
    let place = |port: &Value| (port["port"].to_string(), port["protocol"].to_string());
    let mut before: HashMap<(String, String), &Value> = HashMap::new();
    for port in old["spec"]["ports"].as_array().into_iter().flatten() {
        before.entry(place(port)).or_insert(port);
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

/// Drops the fields that only the former type of a service allowed, unless the update changes them.
fn drop_type_dependent_fields(old: &Value, new: &mut Value) {
    let is_balancer = |service: &Value| kind_of(service) == "LoadBalancer";
    let has_node_ports = |service: &Value| is_balancer(service) || kind_of(service) == "NodePort";
    let is_external = |service: &Value| {
        has_node_ports(service)
            || kind_of(service) == "ClusterIP" && service["spec"]["externalIPs"].is_array()
    };
    let mut obsolete = Vec::new();
    if wants_address(old) && !wants_address(new) {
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
        && Given::of(new).ports.is_subset(&Given::of(old).ports)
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

/// Keeps the port for health checks if an update does not name it, and drops it once it is not needed any more.
fn merge_health_port(old: &Value, new: &mut Value) {
    const NAME: &str = "healthCheckNodePort";
    let held = &old["spec"][NAME];
    let is_needed = wants_health_port(new);
    let Some(spec) = new["spec"].as_object_mut() else {
        return;
    };
    let asked = spec.get(NAME).and_then(Value::as_i64).unwrap_or(0);
    if !is_needed && Some(asked) == held.as_i64() {
        spec.remove(NAME);
    } else if is_needed && asked == 0 && wants_health_port(old) && !held.is_null() {
        spec.insert(NAME, held.clone());
    }
}

fn give(api: &Api, before: &Given, service: &mut Value, change: &mut Change) -> Result<(), Status> {
    if !service["spec"].is_object() {
        return Ok(());
    }
    if wants_address(service) {
        give_address(api, before, service, change)?;
    } else if let Some(spec) = service["spec"].as_object_mut() {
        for name in ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
            spec.remove(name);
        }
    }
    give_ports(api, before, service, change)
}

fn give_address(
    api: &Api,
    before: &Given,
    service: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    let asked = service["spec"]["clusterIP"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    let address = match asked.as_str() {
        "None" => asked,
        "" => free_address(api)?,
        _ if before.address.as_deref() == Some(&asked) => asked,
        _ => {
            let is_free = match asked.parse::<Ipv4Addr>() {
                Ok(address) if api.options.services.has(address) => {
                    api.registry.look(&address_key(&asked))?.is_none()
                }
                _ => {
                    let detail = format!(
                        "failed to allocate IP {asked}: the provided IP is not in the valid range. The range of valid \
                         IPs is {}",
                        api.options.services
                    );
                    let error = FieldError::new("spec.clusterIPs", Fault::Invalid, detail)
                        .of(json!([asked]));
                    return Err(invalid(api, service, error));
                }
            };
            if !is_free {
                let detail =
                    format!("failed to allocate IP {asked}: provided IP is already allocated");
                let error =
                    FieldError::new("spec.clusterIPs", Fault::Invalid, detail).of(json!([asked]));
                return Err(invalid(api, service, error));
            }
            asked
        }
    };
    let spec = &mut service["spec"];
    spec["clusterIP"] = json!(address);
    spec["clusterIPs"] = json!([address]);
    if spec["ipFamilies"].is_null() {
        spec["ipFamilies"] = json!(["IPv4"]);
    }
    if spec["ipFamilyPolicy"].is_null() {
        spec["ipFamilyPolicy"] = json!("SingleStack");
    }
    if address != "None" && before.address.as_deref() != Some(&address) {
        let key = address_key(&address);
        change.only_at(&key, 0);
        change.put(
            &key,
            stored::keep(
                api.kind("networking.k8s.io", "v1", "ipaddresses"),
                &taken(service, &address, api.registry.now()),
            ),
            0,
        );
    }
    Ok(())
}

/// The object that marks an address as used.
fn taken(service: &Value, address: &str, now: i64) -> Value {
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
                "namespace": meta::text(service, "namespace"),
                "name": meta::text(service, "name"),
            },
        },
    })
}

fn free_address(api: &Api) -> Result<String, Status> {
    let network = api.options.services;
    // The lowest addresses are left for services that ask for a certain one, as long as there are others.
    let (low, end) = ((network.hosts() / 16).clamp(2, 256), network.hosts() - 1);
    let random =
        (0..TRIES).map(|_| low + u32::from_be_bytes(crate::resource::random()) % (end - low));
    for host in random.chain(low..end).chain(2..low) {
        let address = Ipv4Addr::from(network.base + host).to_string();
        if api.registry.look(&address_key(&address))?.is_none() {
            return Ok(address);
        }
    }
    Err(crate::resource::error::exhausted(
        "range is full: no service address is free",
    ))
}

fn give_ports(
    api: &Api,
    before: &Given,
    service: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    let mut own = before.ports.clone();
    if wants_ports(service) {
        let count = service["spec"]["ports"].as_array().map_or(0, Vec::len);
        for place in 0..count {
            let asked = service["spec"]["ports"][place]["nodePort"].as_i64();
            let field = format!("spec.ports[{place}].nodePort");
            let port = give_port(api, service, (&field, asked), &mut own, change)?;
            service["spec"]["ports"][place]["nodePort"] = json!(port);
        }
    } else if kind_of(service) != "LoadBalancer" {
        for port in meta::items_mut(&mut service["spec"], "ports") {
            if port.get("nodePort").and_then(Value::as_i64) == Some(0) {
                port.remove("nodePort");
            }
        }
    }
    if wants_health_port(service) {
        let asked = service["spec"]["healthCheckNodePort"].as_i64();
        let field = "spec.healthCheckNodePort";
        let port = give_port(api, service, (field, asked), &mut own, change)?;
        service["spec"]["healthCheckNodePort"] = json!(port);
    }
    Ok(())
}

/// The port that a field asks for, or any free one. `own` are those that the service has already.
fn give_port(
    api: &Api,
    service: &Value,
    (field, asked): (&str, Option<i64>),
    own: &mut BTreeSet<i64>,
    change: &mut Change,
) -> Result<i64, Status> {
    let port = match asked.unwrap_or(0) {
        0 => free_port(api, own)?,
        asked => {
            let why = if !PORTS.contains(&asked) {
                "provided port is not in the valid range. The range of valid ports is 30000-32767"
            } else if !own.contains(&asked) && api.registry.look(&port_key(asked))?.is_some() {
                "provided port is already allocated"
            } else {
                ""
            };
            if !why.is_empty() {
                let error = FieldError::new(field, Fault::Invalid, why).of(asked);
                return Err(invalid(api, service, error));
            }
            asked
        }
    };
    if own.insert(port) {
        let holder = format!(
            "{}/{}",
            meta::text(service, "namespace"),
            meta::text(service, "name")
        );
        change.only_at(&port_key(port), 0);
        let holder = stored::write(&json!({ "service": holder }));
        change.put(&port_key(port), holder.into(), 0);
    }
    Ok(port)
}

fn free_port(api: &Api, own: &BTreeSet<i64>) -> Result<i64, Status> {
    let first = PORTS.start();
    let count = PORTS.end() - first + 1;
    let from = i64::from(u16::from_be_bytes(crate::resource::random()));
    for step in 0..count {
        let port = first + (from + step) % count;
        if !own.contains(&port) && api.registry.look(&port_key(port))?.is_none() {
            return Ok(port);
        }
    }
    Err(crate::resource::error::exhausted(
        "range is full: no node port is free",
    ))
}
