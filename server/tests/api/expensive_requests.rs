//! The most expensive requests that the limits allow. `holdfast-bench isolation` measures their effect on other
//! clients.

use holdfast_proto::etcd::etcdserverpb::request_op::Request as Op;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use holdfast_testkit::raw::Client;
use serde_json::{Value, json};

use crate::api::harness::{Api, CONFIG_MAPS, DEPLOYMENTS, PODS, config_map, deployment};
use crate::api::http_client::{self, Request, STRATEGIC, patch};

/// Returns a list of items whose total JSON size is about `bytes`.
fn items_of_size(bytes: usize, item: impl Fn(usize) -> Value) -> Vec<Value> {
    let mut length = 0;
    let mut all = Vec::new();
    while length < bytes {
        let item = item(all.len());
        length += item.to_string().len() + 1;
        all.push(item);
    }
    all
}

#[test]
fn maximum_size_requests_complete() {
    const MAX_SIZE: usize = 2_900_000;
    let api = Api::start();
    api.create(DEPLOYMENTS, &deployment("busy"));
    let path = format!("{DEPLOYMENTS}/busy");
    let container = |field: &str, list: Vec<Value>| {
        let name = &api.read(&path)["spec"]["template"]["spec"]["containers"][0]["name"];
        let container = json!({ "name": name, field: list });
        let spec = json!({ "template": { "spec": { "containers": [container] } } });
        patch(STRATEGIC, &path, json!({ "spec": spec }).to_string())
    };
    let pod = |spec: Value| {
        let metadata = json!({ "name": "busy" });
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec });
        http_client::post(PODS, &pod)
    };
    let image = |ports: Vec<Value>| json!([{ "name": "a", "image": "a", "ports": ports }]);
    let items = items_of_size(MAX_SIZE, |n| json!({ "key": "k", "path": format!("{n}") }));
    let volume = json!([{ "name": "v", "configMap": { "name": "m", "items": items } }]);
    let requests: [(&str, Request); 5] = [
        (
            "variables",
            container(
                "env",
                items_of_size(MAX_SIZE, |n| json!({ "name": format!("v{n}") })),
            ),
        ),
        (
            "the same variable",
            container("env", items_of_size(MAX_SIZE, |_| json!({ "name": "v" }))),
        ),
        (
            "ports",
            pod(
                json!({ "containers": image(items_of_size(MAX_SIZE, |n| json!({ "containerPort": 1, "hostPort": n }))) }),
            ),
        ),
        (
            "paths",
            pod(json!({ "containers": image(Vec::new()), "volumes": volume })),
        ),
        (
            "containers",
            pod(json!({ "containers": items_of_size(MAX_SIZE, |_| json!({})) })),
        ),
    ];
    for (case, request) in requests {
        let status = api.send(&request).status;
        assert!(
            matches!(status, 200 | 201 | 400 | 413 | 422),
            "{case}: {status}"
        );
    }
}

#[test]
fn a_selector_with_a_thousand_terms_is_evaluated() {
    const OBJECTS: usize = 300;
    let api = Api::start();
    std::thread::scope(|scope| {
        for worker in 0..4 {
            let mut connection = api.connect();
            scope.spawn(move || {
                for number in (worker..OBJECTS).step_by(4) {
                    let object = config_map(&format!("busy-{number}"));
                    let created = connection
                        .call(&http_client::post(CONFIG_MAPS, &object))
                        .unwrap();
                    assert_eq!(created.status, 201);
                }
            });
        }
    });
    let terms: Vec<String> = (0..1_000).map(|number| format!("!x{number}")).collect();
    let found = api.read(&format!("{CONFIG_MAPS}?labelSelector={}", terms.join(",")));
    assert!(found["items"].as_array().unwrap().len() >= OBJECTS);
}

/// Builds nested transactions that delete many keys. `branches` is the number of operations at each level.
fn nested(branches: &[usize], key: &mut u32) -> Op {
    let Some((&count, inside)) = branches.split_first() else {
        *key += 1;
        let delete = DeleteRangeRequest {
            key: key.to_be_bytes().to_vec().into(),
            ..DeleteRangeRequest::default()
        };
        return Op::RequestDeleteRange(delete);
    };
    let op = |_| RequestOp {
        request: Some(nested(inside, key)),
    };
    Op::RequestTxn(TxnRequest {
        success: (0..count).map(op).collect(),
        ..TxnRequest::default()
    })
}

#[tokio::test]
async fn a_transaction_with_too_many_levels_is_rejected() {
    let api = Api::start();
    // Both have the maximum request size. The second also has the maximum depth, which makes it too expensive.
    for (levels, is_accepted) in [(0, true), (27, false)] {
        let mut branches = vec![1; levels];
        branches.extend([18, 18, 18, 20]);
        let Op::RequestTxn(txn) = nested(&branches, &mut 0) else {
            panic!("the outermost one is a transaction");
        };
        let client: Client = holdfast_testkit::raw::connect(api.etcd.clone())
            .await
            .unwrap();
        let result = client.kv().txn(txn).await;
        assert_eq!(result.is_ok(), is_accepted, "{result:?}");
    }
}

#[tokio::test]
async fn a_transaction_that_reads_too_many_keys_is_rejected() {
    let api = Api::start_with(&["--guard-registry=false".to_owned()]);
    let client: Client = holdfast_testkit::raw::connect(api.etcd.clone())
        .await
        .unwrap();
    let put = |number: usize| {
        let put = PutRequest {
            key: format!("key-{number}").into(),
            ..PutRequest::default()
        };
        RequestOp {
            request: Some(Op::RequestPut(put)),
        }
    };
    for first in (0..5_000).step_by(100) {
        let txn = TxnRequest {
            success: (first..first + 100).map(put).collect(),
            ..TxnRequest::default()
        };
        client.kv().txn(txn).await.unwrap();
    }
    // Each range scans all keys. Nested transactions can contain far more ranges than --max-txn-ops.
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        max_mod_revision: 1,
        ..RangeRequest::default()
    };
    let txn = |op: Op, times: usize| TxnRequest {
        success: vec![RequestOp { request: Some(op) }; times],
        ..TxnRequest::default()
    };
    let nested = txn(Op::RequestTxn(txn(Op::RequestRange(all), 90)), 30);
    let rejected = client.kv().txn(nested).await.unwrap_err();
    assert!(
        rejected.message().contains("but only 10000000 are allowed"),
        "{rejected}"
    );
}

#[test]
fn many_references_to_a_large_object_do_not_block_a_thread() {
    let api = Api::start();
    let finalizers = items_of_size(500_000, |number| json!(format!("a.b/{number}")));
    let claim = json!({
        "metadata": { "name": "large", "finalizers": finalizers },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    api.create("/api/v1/namespaces/default/persistentvolumeclaims", &claim);
    let volume = |number| json!({ "name": format!("v{number}"), "persistentVolumeClaim": { "claimName": "large" } });
    let mut large = crate::api::harness::pod("large");
    large["spec"]["volumes"] = json!(items_of_size(500_000, volume));
    large["spec"]["nodeName"] = json!("n1");
    api.create(PODS, &large);
    let secret = http_client::get("/api/v1/namespaces/default/secrets/unrelated");
    api.send(
        &secret
            .header("impersonate-user", "system:node:n1")
            .header("impersonate-group", "system:nodes"),
    )
    .ok(403);

    let endpoint = json!({ "addresses": ["192.0.2.1"], "targetRef": { "kind": "Pod", "namespace": "default", "name": "large" } });
    let slice = json!({
        "metadata": { "generateName": "web-", "labels": { "kubernetes.io/service-name": "web" } }, "addressType": "IPv4",
        "ports": [{ "name": "http", "port": 80 }], "endpoints": vec![endpoint; 1000],
    });
    for _ in 0..30 {
        api.create(
            "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
            &slice,
        );
    }
    // This request would decode the pod for many minutes.
    let api = api.restart_with(&["--request-timeout=2s".to_owned()]);
    api.send(&http_client::get(
        "/api/v1/namespaces/default/services/web:http/proxy/",
    ))
    .ok(504);
}
