//! Flow control: a user who floods the server gets 429 without delaying other users.

use std::io::Write as _;
use std::net::TcpStream;

use holdfast_testkit::eventually;
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;

use super::{RBAC, binding};
use crate::api::harness::{Api, CONFIG_MAPS, PODS, config_map, pod};
use crate::api::http_client::{MERGE, Watch, get, patch, post};

#[test]
fn a_flood_fills_only_the_queue_of_its_own_user() {
    let api = Api::start();
    let flooder = api.account("flooder");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("flooder", "edit"),
    );
    let mut ann_binding = binding("ann", "edit");
    ann_binding["subjects"] = serde_json::json!([{ "kind": "User", "name": "ann" }]);
    api.create(&format!("{RBAC}/clusterrolebindings"), &ann_binding);
    assert!(api.username_for(&flooder).is_some());
    // Each request holds its seat for seconds, because it waits for a future revision.
    let slow = get(format!("{CONFIG_MAPS}?resourceVersion=1000000")).bearer(&flooder);
    let flood: Vec<_> = (0..500)
        .map(|_| api.connect())
        .map(|mut connection| connection.write(&slow).map(|()| connection).unwrap())
        .collect();
    eventually("a full queue", || {
        let response = api.send(&get(format!("{CONFIG_MAPS}/absent")).bearer(&flooder));
        response.status == 429 && response.header("retry-after") == Some("1")
    });
    // The flood exceeds the total concurrency limit for reads.
    api.send(&get(CONFIG_MAPS).header("impersonate-user", "ann"))
        .ok(200);
    api.send(&post(CONFIG_MAPS, &config_map("m")).header("impersonate-user", "ann"))
        .ok(201);
    api.read(CONFIG_MAPS);
    drop(flood);
    eventually("an empty queue", || {
        api.send(&get(CONFIG_MAPS).bearer(&flooder)).status == 200
    });
}

#[test]
fn others_do_not_wait_behind_requests_that_decode_a_large_object() {
    const REQUESTS: usize = 250;
    for (path, is_revoked) in [("/log", false), ("?resourceVersion=0", false), ("", true)] {
        let api = Api::start();
        let mut token = api.account("tenant");
        api.create(
            &format!("{RBAC}/clusterrolebindings"),
            &binding("tenant", "view"),
        );
        let mut large = pod("large");
        large["spec"]["serviceAccountName"] = json!("tenant");
        if is_revoked {
            api.create(PODS, &large);
            token = api.token("tenant", &json!({ "boundObjectRef": { "apiVersion": "v1", "kind": "Pod", "name": "large" } }));
            api.send(&crate::api::http_client::delete(format!("{PODS}/large")))
                .ok(200);
        }
        large["spec"]["containers"][0]["args"] = json!(vec![""; 400_000]);
        api.create(PODS, &large);
        assert_eq!(api.username_for(&token).is_none(), is_revoked);
        let request = format!(
            "GET {PODS}/large{path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\n\
             accept: application/json;as=Table;v=v1;g=meta.k8s.io, */*\r\n\r\n"
        );
        let flood = [(); REQUESTS].map(|()| TcpStream::connect(&api.endpoint).unwrap());
        for mut stream in &flood {
            stream.write_all(request.as_bytes()).unwrap();
            stream.set_nonblocking(true).unwrap();
        }
        api.read(CONFIG_MAPS);
        let answered = flood
            .iter()
            .filter(|stream| stream.peek(&mut [0]).is_ok())
            .count();
        assert!(answered < REQUESTS / 2, "{answered} of {path:?}");
    }
}

#[test]
fn a_user_who_reads_no_responses_gets_429() {
    let api = Api::start();
    let tenant = api.account("tenant");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("tenant", "view"),
    );
    for number in 0..10 {
        let mut large = config_map(&format!("m{number}"));
        large["data"] = serde_json::json!({ "a": "x".repeat(1_000_000) });
        api.create(CONFIG_MAPS, &large);
    }
    for request in [
        get(format!("{CONFIG_MAPS}?watch=1")).bearer(&tenant),
        get(CONFIG_MAPS)
            .accept(crate::api::http_client::PROTOBUF)
            .bearer(&tenant),
    ] {
        let mut stalled = Vec::new();
        while api
            .send(&get(format!("{CONFIG_MAPS}/absent")).bearer(&tenant))
            .status
            != 429
        {
            assert!(stalled.len() < 400, "no request was rejected");
            stalled.push(api.connect());
            stalled.last_mut().unwrap().write(&request).unwrap();
        }
        api.read(CONFIG_MAPS);
        drop(stalled);
        eventually("an empty queue", || {
            api.send(&get(CONFIG_MAPS).bearer(&tenant)).status == 200
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn small_unread_responses_count_on_all_connections_of_a_user() {
    let api = Api::start();
    let tenant = api.account("tenant");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("tenant", "view"),
    );
    let mut object = config_map("small");
    object["data"] = json!({ "a": "x".repeat(60_000) });
    api.create(CONFIG_MAPS, &object);
    let path = format!("{CONFIG_MAPS}/small");
    let mut unread = Vec::new();
    while api.send(&get(&path).bearer(&tenant)).status != 429 {
        assert!(unread.len() < 3000, "no request was rejected");
        let stream = tokio::net::TcpStream::connect(&api.endpoint).await.unwrap();
        let mut builder = http2::Builder::new(TokioExecutor::new());
        let (mut requests, connection) = builder
            .initial_stream_window_size(1)
            .handshake(TokioIo::new(stream))
            .await
            .unwrap();
        tokio::spawn(connection);
        let responses = (0..50).map(|_| {
            let request = http::Request::get(format!("http://localhost{path}"))
                .header("authorization", format!("Bearer {tenant}"));
            requests.send_request(request.body(Empty::<bytes::Bytes>::new()).unwrap())
        });
        unread.extend(futures_util::future::try_join_all(responses).await.unwrap());
    }
    api.read(&path);
    drop(unread);
    eventually("a free budget", || {
        api.send(&get(&path).bearer(&tenant)).status == 200
    });
}

#[test]
fn an_unread_collection_is_charged_for_all_that_it_buffers() {
    let api = Api::start();
    let tenant = api.account("tenant");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("tenant", "edit"),
    );
    for number in 0..40 {
        let mut large = config_map(&format!("m{number}"));
        large["data"] = json!({ "a": "x".repeat(1_000_000) });
        api.create(CONFIG_MAPS, &large);
    }
    for request in [
        get(CONFIG_MAPS),
        get(format!("{CONFIG_MAPS}?watch=1&resourceVersion=0")),
        crate::api::http_client::delete(format!("{CONFIG_MAPS}?dryRun=All")),
    ] {
        let unread = Watch::open(&api.endpoint, &request.bearer(&tenant)).unwrap();
        assert_eq!(unread.status, 200);
        let second = get(format!("{CONFIG_MAPS}?timeout=1s")).bearer(&tenant);
        assert_eq!(api.send(&second).status, 504);
    }
    assert_eq!(api.send(&get(CONFIG_MAPS).bearer(&tenant)).status, 200);
}

#[test]
fn a_flow_schema_assigns_requests_to_a_priority_level() {
    let api = Api::start();
    let group = "/apis/flowcontrol.apiserver.k8s.io/v1";
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("user", "cluster-admin"),
    );
    let token = api.account("user");
    let subjects = json!([{ "kind": "ServiceAccount", "serviceAccount": { "namespace": "default", "name": "*" } }, { "kind": "Group", "group": { "name": "system:masters" } }]);
    let rules = json!([{ "verbs": ["list"], "apiGroups": [""], "resources": ["secrets"], "namespaces": ["*"] }]);
    let spec = json!({ "priorityLevelConfiguration": { "name": "none" }, "rules": [{ "subjects": subjects, "resourceRules": rules }] });
    api.create(
        &format!("{group}/flowschemas"),
        &json!({ "metadata": { "name": "secrets" }, "spec": spec }),
    );
    let wait_until_dangling = |status: &str| {
        api.wait(&format!("{group}/flowschemas/secrets"), |schema| {
            schema.json()["status"]["conditions"][0]["status"] == status
        })
    };
    wait_until_dangling("True");
    let list = |resource: &str| get(format!("/api/v1/namespaces/default/{resource}"));
    api.send(&list("secrets").bearer(&token)).ok(200);

    let spec = json!({ "type": "Limited", "limited": { "nominalConcurrencyShares": 0, "limitResponse": { "type": "Reject" } } });
    api.create(
        &format!("{group}/prioritylevelconfigurations"),
        &json!({ "metadata": { "name": "none" }, "spec": spec }),
    );
    wait_until_dangling("False");
    eventually("a rejection", || {
        api.send(&list("secrets").bearer(&token)).status == 429
    });
    api.send(&list("configmaps").bearer(&token)).ok(200);
    api.send(&list("secrets")).ok(200);

    let builtin = format!("{group}/flowschemas/catch-all");
    api.send(&crate::api::http_client::delete(&builtin)).ok(200);
    api.wait_for(&builtin);
}

#[test]
fn the_mandatory_flow_control_objects_have_a_fixed_spec() {
    let api = Api::start();
    for (object, spec, code) in [
        (
            "flowschemas/exempt",
            json!({ "matchingPrecedence": 9 }),
            422,
        ),
        ("flowschemas/catch-all", json!({ "rules": null }), 422),
        ("flowschemas/global-default", json!({ "rules": null }), 200),
        (
            "prioritylevelconfigurations/catch-all",
            json!({ "limited": { "nominalConcurrencyShares": 0 } }),
            422,
        ),
        (
            "prioritylevelconfigurations/exempt",
            json!({ "exempt": { "lendablePercent": 5 } }),
            200,
        ),
    ] {
        let path = format!("/apis/flowcontrol.apiserver.k8s.io/v1/{object}");
        api.wait_for(&path);
        api.send(&patch(MERGE, &path, json!({ "spec": spec }).to_string()))
            .ok(code);
    }
}

#[test]
fn a_tenant_who_fills_the_port_loses_its_own_connections() {
    let api = Api::start_with(&["--api-max-connections=64".to_owned()]);
    let watch = format!("{CONFIG_MAPS}?watch=true&fieldSelector=metadata.name=m");
    let mut oldest = api.watch(&watch);
    let mut flood = Vec::new();
    for number in 0..20 {
        let name = format!("account-{number}");
        let request = get(&watch).bearer(&api.account(&name));
        api.create(
            &format!("{RBAC}/clusterrolebindings"),
            &binding(&name, "view"),
        );
        flood.extend((0..5).map(|_| Watch::open(&api.endpoint, &request).unwrap()));
    }
    api.create(CONFIG_MAPS, &config_map("m"));
    assert_eq!(oldest.next().unwrap().unwrap().name(), "m");
    assert!(!matches!(flood[0].next(), Ok(Some(_))));
}
