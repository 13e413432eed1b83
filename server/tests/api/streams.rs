//! Logs, exec, attach, port forwarding and proxies, with a scripted kubelet. `make cluster` has real ones.

use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_testkit::eventually;
use serde_json::{Value, json};

use crate::api::auth::{RBAC, binding, events_until};
use crate::api::backend::{Backend, Received, Reply};
use crate::api::harness::{Api, CONFIG_MAPS, PODS, config_map, pod};
use crate::api::http_client::{MERGE, Request, Watch, get, patch, post, post_raw};

fn text(code: u16, body: &str) -> Reply {
    Reply::Complete(code, "", body.to_owned())
}

fn upgrade(request: Request, protocol: &str) -> Request {
    request
        .header("connection", "Upgrade")
        .header("upgrade", protocol)
}

fn exec(method: &'static str) -> Request {
    upgrade(
        Request::new(
            method,
            format!("{PODS}/a/exec?command=ls&command=-l&stdout=true"),
        ),
        "SPDY/3.1",
    )
}

impl Api {
    fn set_status(&self, path: &str, status: &Value) {
        self.send(&patch(
            MERGE,
            format!("{path}/status"),
            json!({ "status": status }).to_string(),
        ))
        .ok(200);
    }

    fn set_node_address(&self, address: &str) {
        self.set_status(
            "/api/v1/nodes/node",
            &json!({ "addresses": [{ "type": "InternalIP", "address": address }] }),
        );
    }
}

/// Starts a server with the pod `a` on a node, whose kubelet runs `script`.
fn start(
    script: impl Fn(&Received) -> Reply + Send + Sync + 'static,
    flags: &[&str],
) -> (Api, Backend) {
    let kubelet = Backend::start(script);
    let files = [
        ("certificate-authority", "ca.crt"),
        ("client-certificate", "client.crt"),
        ("client-key", "client.key"),
    ];
    let mut all = files
        .map(|(flag, file)| format!("--kubelet-{flag}={}", kubelet.ca.file(file)))
        .to_vec();
    all.extend(
        ["--allow-loopback-backends"]
            .iter()
            .chain(flags)
            .map(|flag| (*flag).to_owned()),
    );
    let api = Api::start_with(&all);
    let status = json!({ "daemonEndpoints": { "kubeletEndpoint": { "Port": kubelet.port } } });
    api.create(
        "/api/v1/nodes",
        &json!({ "metadata": { "name": "node" }, "status": status }),
    );
    api.set_node_address("127.0.0.1");
    let mut pod = pod("a");
    (
        pod["spec"]["nodeName"],
        pod["spec"]["containers"][0]["name"],
    ) = (json!("node"), json!("main"));
    api.create(PODS, &pod);
    api.set_status(&format!("{PODS}/a"), &json!({ "podIP": "127.0.0.1" }));
    (api, kubelet)
}

#[test]
fn a_log_is_read_from_the_kubelet_with_validated_options() {
    let (api, kubelet) = start(
        |request| {
            if request.line.contains("previous") {
                text(400, "none\n")
            } else {
                text(200, "line\n")
            }
        },
        &[],
    );
    let log = |query: &str| api.send(&get(format!("{PODS}/a/log?{query}")));
    assert_eq!(log("tailLines=3&follow=1&other=x").text(), "line\n");
    assert!(
        kubelet.received("GET /containerLogs/default/a/main?follow=true&tailLines=3")[0]
            .is_authenticated
    );
    log("previous=true").assert_error(400, "BadRequest", "none");
    log("container=../x").assert_error(400, "BadRequest", "container ../x is not valid for pod a");
    log("sinceTime=now").assert_error_contains(400, "BadRequest", "RFC 3339");
    log("limitBytes=0").assert_error_contains(422, "Invalid", "limitBytes: Invalid value: 0");
    api.send(&get(format!("{PODS}/b/log"))).ok(404);
}

#[test]
fn a_log_can_be_read_over_a_websocket() {
    let (api, _kubelet) = start(|_| text(200, "line\n"), &[]);
    for (protocol, frames) in [
        ("binary.k8s.io", &b"\x82\x00\x82\x05line\n\x88"[..]),
        ("base64.binary.k8s.io", b"\x81\x00\x81\x08bGluZQo=\x88"),
    ] {
        let request = upgrade(get(format!("{PODS}/a/log")), "websocket")
            .header("origin", "http://library.example")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
            .header("sec-websocket-protocol", protocol);
        let mut connection = api.connect();
        let response = connection.call(&request).unwrap();
        assert_eq!(
            (response.status, response.header("sec-websocket-accept")),
            (101, Some("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="))
        );
        assert_eq!(connection.read_raw(frames.len()).unwrap(), frames);
        // A page of another site cannot do this.
        api.send(&request.header("user-agent", "Mozilla/5.0"))
            .ok(403);
    }
}

#[test]
fn upgraded_connections_are_passed_through_and_audited_until_they_close() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("audit.log");
    let (api, kubelet) = start(
        |_| Reply::Echo,
        &[&format!("--audit-log-path={}", log.display())],
    );
    for (request, line) in [
        (
            exec("POST"),
            "POST /exec/default/a/main?command=ls&command=-l&output=1",
        ),
        (
            upgrade(get(format!("{PODS}/a/attach?stdin=1&tty=1")), "SPDY/3.1"),
            "GET /attach/default/a/main?input=1&tty=1",
        ),
        (
            upgrade(get(format!("{PODS}/a/portforward?ports=80,81")), "SPDY/3.1"),
            "GET /portForward/default/a?port=80%2C81",
        ),
    ] {
        let mut connection = api.connect();
        assert_eq!(connection.call(&request).unwrap().status, 101);
        connection.write_raw(b"ping").unwrap();
        assert_eq!(connection.read_raw(4).unwrap(), b"ping");
        assert_eq!(kubelet.received(line).len(), 1, "{line}");
    }
    eventually("closed connections", || {
        kubelet.activity.connections.load(Ordering::Relaxed) == 0
    });
    events_until(&log, |event| {
        event["objectRef"]["subresource"] == "exec"
            && event["stage"] == "ResponseComplete"
            && event["responseStatus"]["code"] == 101
    });
    api.send(&get(format!("{PODS}/a/exec"))).assert_error(
        400,
        "BadRequest",
        "Upgrade request required",
    );
}

#[test]
fn exec_needs_the_permission_to_create_and_sends_no_credentials_to_the_kubelet() {
    let (api, kubelet) = start(|_| Reply::Echo, &[]);
    for (name, verbs, code) in [
        ("reader", json!(["get"]), 403),
        ("writer", json!(["get", "create"]), 101),
    ] {
        let rules = json!([{ "apiGroups": [""], "resources": ["pods/exec"], "verbs": verbs }]);
        api.create(
            &format!("{RBAC}/clusterroles"),
            &json!({ "metadata": { "name": name }, "rules": rules }),
        );
        api.create(&format!("{RBAC}/clusterrolebindings"), &binding(name, name));
        let protocols = "v5.channel.k8s.io, base64url.bearer.authorization.k8s.io.YQ";
        assert_eq!(
            api.send(
                &exec("GET")
                    .bearer(&api.account(name))
                    .header("sec-websocket-protocol", protocols)
            )
            .status,
            code
        );
    }
    let [request] = &kubelet.received("exec")[..] else {
        panic!("expected one request")
    };
    assert!(request.header("authorization").is_empty());
    assert_eq!(
        request.header("sec-websocket-protocol"),
        ["v5.channel.k8s.io"]
    );
}

#[test]
fn a_websocket_may_have_its_token_in_a_subprotocol() {
    let (api, _kubelet) = start(|_| text(200, "line\n"), &[]);
    let token = URL_SAFE_NO_PAD.encode(api.account("user"));
    let open = |token: &str| {
        let protocols = format!("base64url.bearer.authorization.k8s.io.{token}, binary.k8s.io");
        api.send(
            &upgrade(get(format!("{PODS}/a/log")), "websocket")
                .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
                .header("sec-websocket-protocol", &protocols),
        )
    };
    open("!").ok(401);
    open(&token).assert_error_contains(403, "Forbidden", "system:serviceaccount:default:user");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("user", "cluster-admin"),
    );
    assert_eq!(open(&token).status, 101);
}

#[test]
fn a_policy_can_deny_a_connection() {
    let (api, kubelet) = start(|_| Reply::Echo, &[]);
    let group = "/apis/admissionregistration.k8s.io/v1";
    let rules = json!([{ "operations": ["CONNECT"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods/exec"] }]);
    let validation = json!({ "expression": "false", "messageExpression": "request.kind.kind + ' ' + request.name + ' ' + object.command[0]" });
    for (resource, spec) in [
        (
            "validatingadmissionpolicies",
            json!({ "matchConstraints": { "resourceRules": rules }, "validations": [validation] }),
        ),
        (
            "validatingadmissionpolicybindings",
            json!({ "policyName": "exec", "validationActions": ["Deny"] }),
        ),
    ] {
        api.create(
            &format!("{group}/{resource}"),
            &json!({ "metadata": { "name": "exec" }, "spec": spec }),
        );
    }
    api.send(&exec("POST"))
        .assert_error_contains(422, "Invalid", "PodExecOptions a ls");
    assert!(kubelet.received("").is_empty());
}

/// CVE-2018-1002105.
#[test]
fn after_a_refused_upgrade_the_client_still_talks_to_the_server() {
    let (api, kubelet) = start(|_| text(400, "no streams"), &[]);
    for request in [
        exec("POST"),
        upgrade(get("/api/v1/nodes/node/proxy/exec"), "websocket"),
    ] {
        let mut connection = api.connect();
        assert_eq!(connection.call(&request).unwrap().status, 400);
        assert_eq!(connection.call(&get("/runningpods")).unwrap().status, 404);
    }
    assert!(kubelet.received("runningpods").is_empty());
}

#[test]
fn a_kubelet_may_not_redirect_or_have_a_wrong_certificate_or_a_local_address() {
    let (api, kubelet) = start(
        |_| Reply::Complete(302, "location: https://127.0.0.1:1/\r\n", String::new()),
        &[],
    );
    let log = get(format!("{PODS}/a/log"));
    for request in [&log, &exec("POST")] {
        assert_eq!(
            api.send(request).ok(502)["message"],
            "the backend attempted to redirect this request, which is not permitted"
        );
    }
    api.set_node_address("localhost");
    api.send(&log)
        .assert_error_contains(503, "ServiceUnavailable", "certificate");
    api.send(&get(format!(
        "{PODS}/a/log?insecureSkipTLSVerifyBackend=true"
    )))
    .ok(502);
    api.set_node_address("127.0.0.1/a?");
    api.send(&log)
        .assert_error_contains(400, "BadRequest", "invalid address");
    let (api, requests) = (api.restart(), kubelet.received("").len());
    for address in [
        "127.0.0.1",
        "localhost",
        "169.254.169.254",
        "::ffff:127.0.0.1",
    ] {
        api.set_node_address(address);
        for request in [
            &log,
            &get("/api/v1/nodes/node:80/proxy/"),
            &get(format!("{PODS}/a:{}/proxy/", kubelet.port)),
        ] {
            api.send(request).assert_error_contains(
                503,
                "ServiceUnavailable",
                "address not allowed",
            );
        }
    }
    assert_eq!(kubelet.received("").len(), requests);
}

#[test]
fn a_kubelet_that_hangs_or_streams_for_ever_blocks_nobody_and_is_not_buffered() {
    let (api, kubelet) = start(
        |request| {
            if request.line.contains("follow") {
                Reply::Endless
            } else {
                Reply::Hang
            }
        },
        &[],
    );
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("user", "cluster-admin"),
    );
    let token = api.account("user");
    // These are more than the seats of a user.
    let hanging = [(); 70].map(|()| {
        let mut connection = api.connect();
        connection
            .write(&get(format!("{PODS}/a/log")).bearer(&token))
            .unwrap();
        connection
    });
    eventually("all requests", || {
        kubelet.received("").len() == hanging.len()
    });
    let mut log = Watch::open(
        &api.endpoint,
        &get(format!("{PODS}/a/log?follow=true")).bearer(&token),
    )
    .unwrap();
    log.bytes(1 << 20).unwrap();
    for number in 0..100 {
        api.send(&post(CONFIG_MAPS, &config_map(&number.to_string())).bearer(&token))
            .ok(201);
    }
    api.send(&get(format!("{PODS}/a")).bearer(&token)).ok(200);
    // The buffers of four sockets hold most of this.
    assert!(kubelet.activity.sent.load(Ordering::Relaxed) < 64 << 20);
    drop((hanging, log));
    eventually("closed connections", || {
        kubelet.activity.connections.load(Ordering::Relaxed) == 0
    });
}

#[test]
fn nodes_pods_and_services_are_proxied() {
    let (api, backend) = start(
        |request| match &*request.line {
            "GET /" => Reply::Complete(
                200,
                "content-type: text/html\r\n",
                r#"<a href="/next">"#.to_owned(),
            ),
            "GET /old" => Reply::Complete(302, "location: /new\r\n", String::new()),
            line => text(
                200,
                &format!("{line} {} {}", request.body, request.is_authenticated),
            ),
        },
        &[],
    );
    let (services, port) = ("/api/v1/namespaces/default/services", backend.port);
    api.create(services, &json!({ "metadata": { "name": "web" }, "spec": { "ports": [{ "name": "http", "port": 80 }] } }));
    api.send(&get(format!("{services}/web:80/proxy/a")))
        .assert_error(
            503,
            "ServiceUnavailable",
            r#"no endpoints available for service "web""#,
        );
    let endpoint = |address| json!({ "addresses": [address], "targetRef": { "kind": "Pod", "namespace": "default", "name": "a" } });
    let slice = json!({
        "metadata": { "name": "web", "labels": { "kubernetes.io/service-name": "web" } }, "addressType": "IPv4",
        "ports": [{ "name": "http", "port": port }], "endpoints": [endpoint("192.0.2.1")],
    });
    api.create(
        "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
        &slice,
    );
    // The address is not that of the pod.
    api.send(&get(format!("{services}/web:http/proxy/a")))
        .assert_error_contains(503, "ServiceUnavailable", "no endpoints");

    assert_eq!(
        api.send(&get("/api/v1/nodes/node/proxy/healthz?a=b"))
            .text(),
        "GET /healthz?a=b  true"
    );
    api.send(&get(format!("{PODS}/a:{port:0100}/proxy/")))
        .ok(400);
    let proxy = format!("{PODS}/a:{port}/proxy");
    assert_eq!(
        api.send(&post_raw(format!("{proxy}/a%2Fb/"), "body"))
            .text(),
        "POST /a%2Fb/ body false"
    );
    assert_eq!(
        api.send(&Request::new(
            "OPTIONS",
            format!("{PODS}/https:a:{port}/proxy")
        ))
        .text(),
        "OPTIONS /  false"
    );
    assert_eq!(
        api.send(&get(&proxy)).header("location"),
        Some(&*format!("{proxy}/"))
    );
    assert_eq!(
        api.send(&get(format!("{proxy}/old"))).header("location"),
        Some(&*format!("{proxy}/new"))
    );
    assert_eq!(
        api.send(&get(format!("{proxy}/"))).text(),
        format!(r#"<a href="{proxy}/next">"#)
    );
}
