//! The memory that a request, a watch or a controller holds does not grow with what a tenant has stored.

use serde_json::{Value, json};

use crate::api::harness::{Api, CONFIG_MAPS, config_map_with};
use crate::api::http_client::{MERGE, PROTOBUF, Watch, delete, get, patch, post, post_raw};
use crate::api::protobuf_responses::assert_same;

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

/// Starts a server with small caches and this many objects of one megabyte.
fn start(objects: usize) -> Api {
    let api = Api::start_with(&["--memory-budget=64MiB".to_owned()]);
    let mut object = config_map_with("NAME", "labels", json!({ "size": "large" }));
    object["data"] = json!({ "text": "TEXT" });
    let text = "x".repeat(1_000_000);
    for number in 0..objects {
        let body = object
            .to_string()
            .replace("NAME", &format!("m{number:03}"))
            .replace("TEXT", &text);
        assert_eq!(api.send(&post_raw(CONFIG_MAPS, body)).status, 201);
    }
    api
}

/// Asserts that the server's peak memory grows by less than this many MiB while `work` runs.
#[track_caller]
fn assert_memory_below(api: &Api, limit: usize, work: impl FnOnce()) {
    let pid = api.node.lock().unwrap().pid();
    let peak = || {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let mut words = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:");
        words.nth(1).unwrap().parse::<usize>().unwrap() / 1024
    };
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
    let before = peak();
    work();
    let growth = peak().saturating_sub(before);
    assert!(growth < limit, "{growth} MiB");
}

fn names(list: &Value) -> Vec<Value> {
    list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["metadata"]["name"].clone())
        .collect()
}

#[test]
fn a_list_holds_only_a_part_of_its_collection() {
    let api = start(400);
    for request in [
        get(CONFIG_MAPS),
        get(CONFIG_MAPS).accept(PROTOBUF),
        get(format!("{CONFIG_MAPS}?includeObject=Object")).accept(TABLE),
        get(format!("{CONFIG_MAPS}?labelSelector=size&limit=500")),
        get(format!("{CONFIG_MAPS}?watch=1")),
        delete(format!("{CONFIG_MAPS}?dryRun=All")),
    ] {
        assert_memory_below(&api, 300, || {
            assert_eq!(Watch::open(&api.endpoint, &request).unwrap().status, 200)
        });
    }
}

#[test]
fn a_list_that_is_not_buffered_is_complete_and_at_one_revision() {
    const OBJECTS: usize = 40;
    let api = start(OBJECTS);
    let expected: Vec<_> = (0..OBJECTS)
        .map(|number| json!(format!("m{number:03}")))
        .collect();
    let path = format!("{CONFIG_MAPS}?labelSelector=size");
    let mut watch = api.watch(format!("{path}&watch=1"));
    let first = api.read(&format!("{CONFIG_MAPS}?limit=500"));
    let [revision, token] =
        ["resourceVersion", "continue"].map(|field| first["metadata"][field].as_str().unwrap());
    api.send(&delete(format!("{CONFIG_MAPS}/m039"))).ok(200);

    let rest = names(&api.read(&format!("{CONFIG_MAPS}?limit=500&continue={token}")));
    assert_eq!(first["metadata"]["remainingItemCount"], rest.len());
    assert!([names(&first), rest].concat().ends_with(&expected));

    let exact = format!("{path}&resourceVersion={revision}&resourceVersionMatch=Exact");
    let list = api.send(&get(&exact));
    assert_eq!(names(&list.json()), expected);
    assert_same(&api.send(&get(&exact).accept(PROTOBUF)), &list);
    let table = api
        .send(&get(format!("{exact}&includeObject=Object")).accept(TABLE))
        .ok(200);
    assert_eq!(table["rows"].as_array().unwrap().len(), OBJECTS);

    for name in &expected {
        assert_eq!(watch.next().unwrap().unwrap().name(), *name);
    }
    assert_eq!(watch.next().unwrap().unwrap().event_type, "DELETED");

    assert_eq!(
        names(&api.send(&delete(&path)).ok(200)),
        expected[..OBJECTS - 1]
    );
    assert!(names(&api.read(&path)).is_empty());
}

#[test]
fn a_watch_that_is_far_behind_holds_few_events_and_misses_none() {
    const UPDATES: usize = 300;
    let api = start(1);
    let object = format!("{CONFIG_MAPS}/m000");
    let from = api.read(&object)["metadata"]["resourceVersion"].clone();
    let path = format!(
        "{CONFIG_MAPS}?watch=1&resourceVersion={}",
        from.as_str().unwrap()
    );
    let mut stalled = api.watch(&path);
    assert_memory_below(&api, 500, || {
        for number in 0..UPDATES {
            let change = json!({ "metadata": { "labels": { "update": number.to_string() } } });
            assert_eq!(
                api.send(&patch(MERGE, &object, change.to_string())).status,
                200
            );
        }
    });
    assert_memory_below(&api, 200, || {
        let mut replay = api.watch(format!("{path}&labelSelector=update={}", UPDATES - 1));
        assert_eq!(replay.next().unwrap().unwrap().event_type, "ADDED");
    });
    // This is more than the sockets can have buffered.
    for number in 0..30 {
        assert_eq!(
            stalled.next().unwrap().unwrap().object["metadata"]["labels"]["update"],
            number.to_string()
        );
    }
}

#[test]
fn every_name_has_a_maximum_length() {
    let budget = json!({ "metadata": { "name": "a".repeat(1025) } });
    let response = Api::shared().send(&post(
        "/apis/policy/v1/namespaces/default/poddisruptionbudgets",
        &budget,
    ));
    response.assert_error_contains(422, "Invalid", "may not be more than 1024 bytes");
}
