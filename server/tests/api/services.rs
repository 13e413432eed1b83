//! The endpoints of `default/kubernetes`, and the allocation of node ports.

use holdfast_testkit::{Cluster, check, eventually};
use serde_json::{Value, json};

use crate::api::cluster::Requests as _;
use crate::api::harness::{Api, etcdctl};
use crate::api::http_client::{MERGE, delete, get, patch, post, put};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const SLICE: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";

fn addresses(slice: &Value) -> Value {
    let endpoints = slice["endpoints"].as_array().into_iter().flatten();
    endpoints
        .map(|endpoint| endpoint["addresses"][0].clone())
        .collect()
}

#[test]
fn a_dead_member_leaves_the_endpoints() {
    let mut cluster = Cluster::new(3).election_timeout(1000).with_api();
    let all = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    for (flags, address) in cluster.flags.iter_mut().zip(all) {
        flags.push(format!("--advertise-client-urls=http://{address}:2379"));
    }
    cluster.start_all();
    let wait_for = |cluster: &Cluster, expected: &[&str]| {
        eventually("the endpoints", || {
            let found = addresses(&cluster.send(0, &get(SLICE)).json());
            check(found == json!(expected), found)
        });
    };
    wait_for(&cluster, &all);
    cluster.kill(2);
    wait_for(&cluster, &all[..2]);
    cluster.restart(2);
    wait_for(&cluster, &all);
}

#[test]
fn only_a_reachable_address_becomes_an_endpoint() {
    let urls = "http://127.0.0.1:1,http://0.0.0.0:1,http://a.example:1,http://[2001:db8::1]:1";
    let api = Api::start_with(&[format!("--advertise-client-urls={urls}")]);
    assert_eq!(addresses(&api.read(SLICE)), json!(["2001:db8::1"]));
}

fn service(name: &str, service_type: &str, port: u16) -> Value {
    let mut spec = json!({ "type": service_type, "ports": [{ "port": 80, "nodePort": port }] });
    match service_type {
        "LoadBalancer" => spec["allocateLoadBalancerNodePorts"] = json!(false),
        "ExternalName" => spec["externalName"] = json!("example.com"),
        _ => {}
    }
    json!({ "metadata": { "name": name }, "spec": spec })
}

fn is_free(api: &Api, port: u16) -> bool {
    let response = api.send(&post(
        format!("{SERVICES}?dryRun=All"),
        &service("probe", "NodePort", port),
    ));
    if response.status != 201 {
        response.assert_error_contains(422, "Invalid", "already allocated");
    }
    response.status == 201
}

#[test]
fn a_node_port_belongs_to_one_service() {
    let api = Api::start();
    api.create(SERVICES, &service("a", "LoadBalancer", 30001));
    assert!(!is_free(&api, 30001));
    let mut own_port = service("b", "LoadBalancer", 30003);
    own_port["spec"]["externalTrafficPolicy"] = json!("Local");
    own_port["spec"]["healthCheckNodePort"] = json!(30003);
    for refused in [service("b", "LoadBalancer", 30001), own_port] {
        api.send(&post(SERVICES, &refused)).assert_error_contains(
            422,
            "Invalid",
            "already allocated",
        );
    }
    api.send(&put(
        format!("{SERVICES}/a"),
        &service("a", "LoadBalancer", 30002),
    ))
    .ok(200);
    assert!(is_free(&api, 30001) && !is_free(&api, 30002));

    api.create(SERVICES, &service("b", "ExternalName", 30002));
    api.send(&put(
        format!("{SERVICES}/b"),
        &service("b", "NodePort", 30002),
    ))
    .assert_error_contains(422, "Invalid", "already allocated");
    api.send(&delete(format!("{SERVICES}/b"))).ok(200);
    assert!(!is_free(&api, 30002));
    api.send(&delete(format!("{SERVICES}/a"))).ok(200);
    assert!(is_free(&api, 30002));
}

#[test]
fn a_new_leader_repairs_node_ports() {
    let api = Api::start_with(&["--guard-registry=false".to_owned()]);
    api.create(SERVICES, &service("intact", "NodePort", 30000));
    api.create(SERVICES, &service("unreserved", "NodePort", 30001));
    etcdctl(
        &api.etcd,
        &["del", "/registry/ranges/servicenodeports/30001"],
    );
    etcdctl(
        &api.etcd,
        &["put", "/registry/ranges/servicenodeports/30002", "{}"],
    );
    let api = api.restart();
    eventually("the repair", || is_free(&api, 30002));
    assert!(!is_free(&api, 30000) && !is_free(&api, 30001));
}

#[test]
fn the_last_endpoints_of_the_api_are_kept_when_no_member_advertises_an_address() {
    let endpoints = "/api/v1/namespaces/default/endpoints/kubernetes";
    let api = Api::start();
    let subsets = json!([{ "addresses": [{ "ip": "192.0.2.7" }], "ports": [{ "port": 6443, "protocol": "TCP" }] }]);
    api.send(&patch(
        MERGE,
        endpoints,
        json!({ "subsets": subsets }).to_string(),
    ))
    .ok(200);
    // The slice comes last in each round of the reconciler.
    for _ in 0..2 {
        api.send(&delete(SLICE)).ok(200);
        api.wait_for(SLICE);
    }
    assert_eq!(api.read(endpoints)["subsets"], subsets);
}
