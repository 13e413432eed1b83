//! The API serves only data that Holdfast wrote.

use holdfast_testkit::Node;
use tempfile::TempDir;

use crate::api::harness::{Api, CONFIG_MAPS, config_map, etcdctl};

#[test]
fn the_data_of_kube_apiserver_is_refused_and_left_unchanged() {
    const KEY: &str = "/registry/services/specs/default/kubernetes";
    let dir = TempDir::new().unwrap();
    let put = [
        "put",
        KEY,
        r#"{"metadata":{"managedFields":[{"manager":"kube-apiserver"}]}}"#,
    ];
    etcdctl(&Node::start(dir.path()).endpoint, &put);

    let mut refused = Node::launch(&[], dir.path(), &["--listen-api-urls=http://127.0.0.1:0"]);
    assert!(!refused.becomes_ready());
    assert!(refused.wait_for_log(KEY).contains("--listen-api-urls=''"));
    assert_eq!(refused.wait().0, Some(1));

    let node = Node::start_with(dir.path(), &["--listen-api-urls="]);
    assert_eq!(
        etcdctl(&node.endpoint, &["get", "--prefix", "--keys-only", "/"]).trim(),
        KEY
    );
    etcdctl(&node.endpoint, &put);
}

#[test]
fn data_that_predates_the_marker_is_served() {
    let mut api = Api::start();
    let created = api.create(CONFIG_MAPS, &config_map("a"));
    for missing in ["/registry/holdfast/api", "/registry/holdfast/"] {
        let dir = api.stop();
        etcdctl(
            &Node::start_with(dir.path(), &["--guard-registry=false"]).endpoint,
            &["del", "--prefix", missing],
        );
        api = Api::start_in(dir, &[]);
        assert_eq!(api.read(&format!("{CONFIG_MAPS}/a")), created);
        api.namespace(&format!("writable-{}", missing.len()));
    }
}
