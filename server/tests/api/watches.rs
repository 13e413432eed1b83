//! Watches: framing, start position, selectors, bookmarks and termination.

use std::time::{Duration, Instant};

use serde_json::json;

use super::harness::{Api, CONFIG_MAPS, config_map, config_map_with, error_tests, pod};
use super::http_client::{Event, MERGE, delete, get, patch, post, put};

fn watch(query: &str) -> super::http_client::Request {
    get(format!("{CONFIG_MAPS}?watch=true&{query}"))
}

fn options(text: &str) -> String {
    format!("ListOptions.meta.k8s.io \"\" is invalid: {text}")
}

error_tests! {
    send_initial_events_requires_resource_version_match: watch("sendInitialEvents=true")
        => 422 "Invalid" &options("resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to NotOlderThan");
    send_initial_events_false_also_requires_resource_version_match: watch("sendInitialEvents=false")
        => 422 "Invalid" &options("resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to NotOlderThan");
    resource_version_match_requires_send_initial_events: watch("resourceVersionMatch=NotOlderThan")
        => 422 "Invalid" &options("resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided");
    send_initial_events_rejects_an_exact_match: watch("sendInitialEvents=true&resourceVersionMatch=Exact")
        => 422 "Invalid" &options("[resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to \
            NotOlderThan, resourceVersionMatch: Unsupported value: \"Exact\": supported values: \"NotOlderThan\"]");
    watch_with_an_unsupported_field_selector_is_a_bad_request: watch("fieldSelector=a%3Db")
        => 400 "BadRequest" "\"a\" is not a known field selector: only \"metadata.name\", \"metadata.namespace\"";
}

fn summarize(events: &[Event]) -> Vec<(&str, &str)> {
    events
        .iter()
        .map(|event| (event.event_type.as_str(), event.name()))
        .collect()
}

#[test]
fn a_watch_from_a_non_numeric_version_is_invalid() {
    let api = Api::shared();
    api.send(&watch("resourceVersion=abc"))
        .assert_error_contains(422, "Invalid", "resourceVersion: Invalid value: \"abc\"");
}

#[test]
fn a_watch_from_a_version_shows_all_later_changes() {
    let api = Api::shared();
    let path = api.namespace("after");
    let first = api.create(&path, &config_map("a"));
    let from = first["metadata"]["resourceVersion"].as_str().unwrap();
    let changed = api
        .send(&patch(
            MERGE,
            format!("{path}/a"),
            r#"{"data":{"key":"new"}}"#,
        ))
        .ok(200);
    let second = api.create(&path, &config_map("b"));
    api.send(&delete(format!("{path}/a"))).ok(200);
    let events = api.collect_events(format!(
        "{path}?watch=true&timeoutSeconds=1&resourceVersion={from}"
    ));
    assert_eq!(
        summarize(&events),
        [("MODIFIED", "a"), ("ADDED", "b"), ("DELETED", "a")]
    );
    assert_eq!(events[0].object, changed);
    assert_eq!(events[1].object, second);
    // A deleted object has its last content, and the revision of its deletion.
    assert_eq!(events[2].object["data"], changed["data"]);
    assert_eq!(events[2].revision(), events[1].revision() + 1);
}

#[test]
fn a_watch_without_a_version_starts_with_the_existing_objects() {
    let api = Api::shared();
    let path = api.namespace("synthetic").replace("configmaps", "secrets");
    api.create(&path, &json!({ "metadata": { "name": "a" } }));
    for query in ["", "&resourceVersion=", "&resourceVersion=0"] {
        let mut watch = api.watch(format!("{path}?watch=true&timeoutSeconds=20{query}"));
        let event = watch.next().unwrap().unwrap();
        assert_eq!((event.event_type.as_str(), event.name()), ("ADDED", "a"));
        let name = format!("after-{}", query.len());
        let created = api.create(&path, &json!({ "metadata": { "name": name } }));
        let event = loop {
            let event = watch.next().unwrap().unwrap();
            if event.name() == name {
                break event;
            }
            // Skip objects from earlier iterations.
            assert_eq!(event.event_type, "ADDED");
        };
        assert_eq!(
            (event.event_type.as_str(), &event.object),
            ("ADDED", &created)
        );
    }
}

#[test]
fn a_bookmark_marks_the_end_of_the_initial_events() {
    let api = Api::shared();
    let path = api.namespace("initial").replace("configmaps", "secrets");
    api.create(&path, &json!({ "metadata": { "name": "a" } }));
    let last = api.create(&path, &json!({ "metadata": { "name": "b" } }));
    let last: i64 = last["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let query =
        "watch=true&timeoutSeconds=20&sendInitialEvents=true&resourceVersionMatch=NotOlderThan";
    for version in [
        "",
        "&resourceVersion=0",
        &format!("&resourceVersion={last}"),
    ] {
        let mut watch = api.watch(format!("{path}?{query}&allowWatchBookmarks=true{version}"));
        let events: Vec<Event> = (0..3).map(|_| watch.next().unwrap().unwrap()).collect();
        assert_eq!(summarize(&events[..2]), [("ADDED", "a"), ("ADDED", "b")]);
        assert_eq!(events[2].event_type, "BOOKMARK");
        assert!(events[2].revision() >= last);
        assert_eq!(
            events[2].object,
            json!({ "kind": "Secret", "apiVersion": "v1", "metadata": {
                "resourceVersion": events[2].version(), "annotations": { "k8s.io/initial-events-end": "true" } } })
        );
    }
    // Without initial events, the watch starts at that version.
    let query = query
        .replace("Events=true", "Events=false")
        .replace("=20", "=1");
    assert!(
        api.collect_events(format!("{path}?{query}&resourceVersion={last}"))
            .is_empty()
    );
}

#[test]
fn initial_events_at_a_future_version_are_a_timeout() {
    let api = Api::shared();
    let query = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&resourceVersion=99999999&timeoutSeconds=5";
    let details = api.send(&watch(query)).assert_error_contains(
        504,
        "Timeout",
        "Timeout: Too large resource version: 99999999",
    );
    assert_eq!(details["causes"][0]["reason"], "ResourceVersionTooLarge");
}

#[test]
fn objects_that_enter_or_leave_a_selector_are_shown_as_added_or_deleted() {
    let api = Api::shared();
    let path = api.namespace("transitions");
    let created = api.create(
        &path,
        &config_map_with("a", "labels", json!({ "is": "in" })),
    );
    let from = created["metadata"]["resourceVersion"].as_str().unwrap();
    let label = |is: &str| {
        let text = json!({ "metadata": { "labels": { "is": is } } }).to_string();
        api.send(&patch(MERGE, format!("{path}/a"), text)).ok(200)["metadata"]["resourceVersion"]
            .clone()
    };
    let change = |value: &str| {
        let text = json!({ "data": { "key": value } }).to_string();
        api.send(&patch(MERGE, format!("{path}/a"), text)).ok(200)["metadata"]["resourceVersion"]
            .clone()
    };
    let versions = [
        change("in"),
        label("out"),
        change("unseen"),
        label("in"),
        change("again"),
    ];
    api.send(&delete(format!("{path}/a"))).ok(200);
    let query = format!("watch=true&timeoutSeconds=1&labelSelector=is%3Din&resourceVersion={from}");
    let events = api.collect_events(format!("{path}?{query}"));
    assert_eq!(
        summarize(&events),
        [
            ("MODIFIED", "a"),
            ("DELETED", "a"),
            ("ADDED", "a"),
            ("MODIFIED", "a"),
            ("DELETED", "a")
        ]
    );
    let seen: Vec<_> = events[..4]
        .iter()
        .map(|event| json!(event.version()))
        .collect();
    assert_eq!(
        seen,
        [&versions[0], &versions[1], &versions[3], &versions[4]].map(Clone::clone)
    );
    // The DELETED event carries the last state that matched the selector.
    assert_eq!(events[1].object["metadata"]["labels"]["is"], "in");
    assert_eq!(events[1].object["data"]["key"], "in");
}

#[test]
fn a_watch_of_one_name_shows_no_other_objects() {
    let api = Api::shared();
    let path = api.namespace("one-name");
    let from = api.create(&path, &config_map("a"))["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned();
    api.create(&path, &config_map("aa"));
    api.send(&delete(format!("{path}/a"))).ok(200);
    for version in [format!("&resourceVersion={from}"), String::new()] {
        let query = format!("watch=true&timeoutSeconds=1&fieldSelector=metadata.name%3Da{version}");
        let events = api.collect_events(format!("{path}?{query}"));
        assert!(events.iter().all(|event| event.name() == "a"), "{events:?}");
        assert_eq!(events.is_empty(), version.is_empty());
    }
}

#[test]
fn watch_by_node_name_sees_pods_once_they_are_bound() {
    let api = Api::shared();
    let pods = api.namespace("watched-nodes").replace("configmaps", "pods");
    let on = |name: &str, node: &str| {
        let mut one = pod(name);
        one["spec"]["nodeName"] = json!(node);
        one
    };
    api.create(&pods, &pod("a"));
    let last = api.create(&pods, &on("b", "watched-2"));
    let from = last["metadata"]["resourceVersion"].as_str().unwrap();
    let query = format!("fieldSelector=spec.nodeName%3Dwatched-1&resourceVersion={from}");
    let path = format!("/api/v1/pods?watch=true&{query}");
    let mut live = api.watch(format!("{path}&timeoutSeconds=60"));
    let binding = json!({ "metadata": { "name": "a" }, "target": { "name": "watched-1" } });
    api.send(&post(format!("{pods}/a/binding"), &binding))
        .ok(201);
    for name in ["b", "a"] {
        let label = r#"{"metadata":{"labels":{"is":"changed"}}}"#;
        api.send(&patch(MERGE, format!("{pods}/{name}"), label))
            .ok(200);
    }
    let now = "gracePeriodSeconds=0";
    api.send(&delete(format!("{pods}/a?{now}"))).ok(200);
    api.create(&pods, &on("c", "watched-1"));
    let seen: Vec<Event> = (0..4).map(|_| live.next().unwrap().unwrap()).collect();
    let expected = [
        ("ADDED", "a"),
        ("MODIFIED", "a"),
        ("DELETED", "a"),
        ("ADDED", "c"),
    ];
    assert_eq!(summarize(&seen), expected);
    // A watch that starts later gets the same events.
    let later = api.collect_events(format!("{path}&timeoutSeconds=1"));
    assert_eq!(summarize(&later), expected);
    for (one, other) in seen.iter().zip(&later) {
        assert_eq!(one.object, other.object);
    }
    // A watch that starts from the current state gets only that state.
    let current =
        "/api/v1/pods?watch=true&timeoutSeconds=1&fieldSelector=spec.nodeName%3Dwatched-1";
    assert_eq!(
        summarize(&api.collect_events(current.to_owned())),
        [("ADDED", "c")]
    );
}

/// As upstream, a request with a name in the path is a get, regardless of `watch`.
#[test]
fn a_request_with_a_name_in_its_path_is_never_a_watch() {
    let api = Api::shared();
    let object = api.read(&format!("{CONFIG_MAPS}/there?watch=true"));
    assert_eq!(object["metadata"]["name"], "there");
}

/// Every value except `false` and `0` is true, and so is a missing value.
#[test]
fn a_parameter_without_a_value_counts_as_true() {
    let api = Api::shared();
    for truthy in ["watch", "watch=", "watch=1", "watch=True", "watch=yes"] {
        let response = api.send(&get(format!("{CONFIG_MAPS}?timeoutSeconds=1&{truthy}")));
        assert!(
            response.text().starts_with("{\"type\":\"ADDED\""),
            "{truthy}: {}",
            response.text()
        );
    }
    for falsy in ["watch=false", "watch=0", "watch=False"] {
        let response = api.send(&get(format!("{CONFIG_MAPS}?timeoutSeconds=1&{falsy}")));
        assert_eq!(response.ok(200)["kind"], "ConfigMapList", "{falsy}");
    }
}

#[test]
fn a_watch_ends_cleanly_at_its_timeout_after_a_last_bookmark() {
    let api = Api::shared();
    let path = api.namespace("timeout");
    let version = api.create(&path, &config_map("a"))["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned();
    let started = Instant::now();
    let query =
        format!("watch=true&timeoutSeconds=3&allowWatchBookmarks=true&resourceVersion={version}");
    let events = api.collect_events(format!("{path}?{query}"));
    assert!(
        started.elapsed() >= Duration::from_secs(3),
        "the watch ended early"
    );
    assert!(!events.is_empty());
    for event in &events {
        assert_eq!(event.event_type, "BOOKMARK");
        assert!(event.revision() >= version.parse().unwrap());
        let metadata = json!({ "resourceVersion": event.version() });
        assert_eq!(
            event.object,
            json!({ "kind": "ConfigMap", "apiVersion": "v1", "metadata": metadata })
        );
    }
    // Bookmarks are only sent on request.
    let query = format!("watch=true&timeoutSeconds=1&resourceVersion={version}");
    assert!(api.collect_events(format!("{path}?{query}")).is_empty());
}

#[test]
fn a_watch_sends_one_json_object_per_line_in_chunks() {
    let api = Api::shared();
    let watch = api.watch(format!("{CONFIG_MAPS}?watch=true&timeoutSeconds=1"));
    let header = |name: &str| {
        watch
            .headers
            .iter()
            .find(|(other, _)| other == name)
            .map(|(_, value)| value.as_str())
    };
    assert_eq!(header("content-type"), Some("application/json"));
    assert_eq!(header("transfer-encoding"), Some("chunked"));
    assert_eq!(header("content-length"), None);
    assert!(!watch.rest().unwrap().is_empty());
}

#[test]
fn only_the_first_table_of_a_watch_has_columns() {
    let api = Api::shared();
    let path = api.namespace("tables");
    let version = api.create(&path, &config_map("a"))["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned();
    api.create(&path, &config_map("b"));
    api.create(&path, &config_map("c"));
    let request = get(format!(
        "{path}?watch=true&timeoutSeconds=1&resourceVersion={version}"
    ));
    let request = request.accept("application/json;as=Table;v=v1;g=meta.k8s.io,application/json");
    let events = super::http_client::Watch::open(&api.endpoint, &request)
        .unwrap()
        .rest()
        .unwrap();
    assert_eq!(events.len(), 2);
    for (event, name) in events.iter().zip(["b", "c"]) {
        assert_eq!(event.object["kind"], "Table");
        assert_eq!(event.object["rows"].as_array().unwrap().len(), 1);
        assert_eq!(event.object["rows"][0]["cells"][0], name);
    }
    assert!(
        !events[0].object["columnDefinitions"]
            .as_array()
            .unwrap()
            .is_empty()
    );
    assert!(
        events[1].object["columnDefinitions"]
            .as_array()
            .is_none_or(Vec::is_empty)
    );
}

#[test]
fn an_open_watch_ends_when_the_node_stops() {
    let api = Api::start();
    let mut watch = api.watch(format!("{CONFIG_MAPS}?watch=true&resourceVersion=1"));
    api.create(CONFIG_MAPS, &config_map("a"));
    while watch.next().unwrap().unwrap().name() != "a" {}
    api.node
        .lock()
        .unwrap()
        .signal(holdfast_testkit::Signal::TERM);
    while let Some(event) = watch.next().unwrap() {
        assert_ne!(event.event_type, "ERROR");
    }
}

/// There are more changes than the server buffers for a watcher that does not read. The store still has them.
#[test]
fn stalled_watch_gets_every_change_once_and_continues() {
    const CHANGES: usize = 1500;
    let api = Api::start();
    let path = api.namespace("slow");
    let mut object = config_map("a");
    let created = api.create(&path, &object);
    let version = created["metadata"]["resourceVersion"].as_str().unwrap();
    let mut watch = api.watch(format!("{path}?watch=true&resourceVersion={version}"));
    let mut connection = api.connect();
    let mut change = |number: usize| {
        object["data"] = json!({ "number": number.to_string(), "long": "x".repeat(20_000) });
        put(format!("{path}/a"), &object)
    };
    let changes: Vec<_> = (0..=CHANGES).map(&mut change).collect();
    for request in &changes[..CHANGES] {
        assert_eq!(connection.call(request).unwrap().status, 200);
    }
    let mut number = 0;
    let mut next = || {
        let event = watch.next().unwrap().unwrap();
        assert_eq!(event.event_type, "MODIFIED");
        assert_eq!(event.object["data"]["number"], number.to_string());
        number += 1;
    };
    for _ in 0..CHANGES {
        next();
    }
    assert_eq!(connection.call(&changes[CHANGES]).unwrap().status, 200);
    next();
}

#[test]
fn watch_resumed_in_the_middle_of_a_transaction_loses_no_event() {
    let api = Api::shared();
    let maps = api.namespace("two-quotas");
    let quotas = maps.replace("configmaps", "resourcequotas");
    let hard = json!({ "configmaps": "10" });
    let mut version = String::new();
    for name in ["a", "b"] {
        api.create(
            &quotas,
            &json!({ "metadata": { "name": name }, "spec": { "hard": hard } }),
        );
        let status = json!({ "status": { "hard": hard, "used": { "configmaps": "0" } } });
        let path = format!("{quotas}/{name}/status");
        let written = api.send(&patch(MERGE, path, status.to_string())).ok(200);
        version = written["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .to_owned();
    }
    let mut watch = api.watch(format!("{quotas}?watch=1&resourceVersion={version}"));
    api.create(&maps, &config_map("charged"));
    let first = watch.next().unwrap().unwrap();
    drop(watch);

    let mut resumed = api.watch(format!(
        "{quotas}?watch=1&resourceVersion={}",
        first.version()
    ));
    api.create(&quotas, &json!({ "metadata": { "name": "later" } }));
    let second = resumed.next().unwrap().unwrap();
    assert_eq!([first.name(), second.name()], ["a", "b"]);
    assert_eq!(resumed.next().unwrap().unwrap().name(), "later");
}
