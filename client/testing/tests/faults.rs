//! Each fault, as a client sees it.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use holdfast_testing::{Fault, Faults, Server};
use holdfast_testkit::http::{self, Response};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const CONTROLLER: &str = "controller";

fn start(fault: Fault) -> Server {
    let faults = Faults::none()
        .rate(fault, 1.0)
        .seed(7)
        .user_agent(CONTROLLER);
    Server::builder().controllers(false).faults(faults).start()
}

fn address(server: &Server) -> String {
    server.api().replace("http://", "")
}

fn send(server: &Server, agent: &str, method: &str, path: &str, body: &Value) -> Response {
    let headers = [("user-agent", agent), ("content-type", "application/json")];
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    http::call(
        &address(server),
        method,
        &format!("{MAPS}{path}"),
        &headers,
        &body,
    )
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn create(server: &Server, agent: &str) -> Response {
    send(
        server,
        agent,
        "POST",
        "",
        &json!({ "metadata": { "name": "a" } }),
    )
}

#[test]
fn a_write_with_a_lost_response_is_applied() {
    let server = start(Fault::LostResponse);
    let lost = create(&server, CONTROLLER);
    assert_eq!(lost.status, 504);
    assert!(lost.body.contains("HOLDFAST_FAULT_SEED=7"), "{lost:?}");
    assert_eq!(
        lost.header("retry-after"),
        None,
        "client-go would repeat it"
    );
    assert_eq!(create(&server, CONTROLLER).status, 409);
    assert_eq!(server.injected(Fault::LostResponse), 1);
    server.stop_faults();
    assert_eq!(
        send(&server, CONTROLLER, "DELETE", "/a", &Value::Null).status,
        200
    );
}

#[test]
fn a_conflict_changes_only_the_resource_version() {
    let server = start(Fault::Conflict);
    let mut created = parse(&create(&server, CONTROLLER).body);
    assert_eq!(send(&server, CONTROLLER, "PUT", "/a", &created).status, 409);
    let mut current = parse(&send(&server, "test", "GET", "/a", &Value::Null).body);
    let version = |object: &mut Value| object["metadata"]["resourceVersion"].take();
    assert_ne!(version(&mut current), version(&mut created));
    assert_eq!(current, created);
    let unconditional = send(&server, CONTROLLER, "PUT", "/a", &created);
    assert_eq!(unconditional.status, 200);
}

#[test]
fn only_a_list_that_allows_it_is_stale() {
    let server = start(Fault::StaleList);
    create(&server, "test");
    let count = |agent, query| {
        let list = parse(&send(&server, agent, "GET", query, &Value::Null).body);
        list["items"].as_array().unwrap().len()
    };
    assert_eq!(count(CONTROLLER, "?resourceVersion=0"), 0);
    assert_eq!(count(CONTROLLER, ""), 1);
    assert_eq!(count("test", "?resourceVersion=0"), 1);
}

#[test]
fn a_watch_is_cut_expires_or_lags() {
    for (fault, expected) in [
        (Fault::WatchCut, None),
        (Fault::WatchExpiry, Some(json!(["ERROR", 410]))),
        (Fault::WatchDelay, Some(json!(["ADDED", null]))),
    ] {
        let server = start(fault);
        let path = format!("{MAPS}?watch=1");
        let mut watch = http::open(
            &address(&server),
            "GET",
            &path,
            &[("user-agent", CONTROLLER)],
            "",
        );
        assert_eq!(http::head(&mut watch).0, 200);
        create(&server, "test");
        let event = http::chunk(&mut watch).map(|line| parse(&line));
        let event = event.map(|event| json!([event["type"], event["object"]["code"]]));
        assert_eq!((event, server.injected(fault)), (expected, 1), "{fault}");
    }
}
