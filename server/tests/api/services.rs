//! The endpoints of `default/kubernetes`, and the allocation of node ports.

use holdfast_testkit::{Cluster, check, eventually};
use serde_json::{Value, json};

use crate::cluster::Requests as _;
use crate::harness::Api;
use crate::http_client::get;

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
