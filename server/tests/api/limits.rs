//! No stored object can break a list, and no verb keeps many large decoded objects in memory at the same time.

use serde_json::json;

use crate::api::harness::{Api, PODS, config_map_with, pod};
use crate::api::http_client::{MERGE, PROTOBUF, delete, get, patch, post};

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

fn assert_lists_work(api: &Api, path: &str) {
    for accept in ["application/json", PROTOBUF, TABLE] {
        let response = api.send(&get(path).accept(accept));
        assert_eq!(response.status, 200, "{accept}: {}", response.text());
    }
}

#[test]
fn a_time_outside_the_years_0_to_9999_breaks_no_list() {
    let api = Api::start();
    let maps = api.namespace("times");
    for (name, time) in [
        ("early", "0000-01-01T00:00:00+23:59"),
        ("late", "9999-12-31T23:59:59-23:59"),
    ] {
        let entry = json!({
            "manager": "m", "operation": "Update", "apiVersion": "v1", "time": time,
            "fieldsType": "FieldsV1", "fieldsV1": { "f:metadata": { "f:labels": {} } },
        });
        let response = api.send(&post(
            &maps,
            &config_map_with(name, "managedFields", json!([entry])),
        ));
        assert_lists_work(&api, "/api/v1/configmaps");
        assert_eq!(response.status, 400, "{}", response.text());
    }

    // The server computes this timestamp itself.
    let mut running = pod("running");
    running["spec"]["nodeName"] = "node".into();
    api.create(PODS, &running);
    api.send(&delete(format!(
        "{PODS}/running?gracePeriodSeconds=9000000000000"
    )))
    .ok(200);
    assert_lists_work(&api, "/api/v1/pods");
}

fn metric(api: &Api, name: &str) -> u64 {
    let metrics = api.send(&get("/metrics")).text();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("missing metric {name}"))
}

#[test]
fn parallel_requests_decode_a_bounded_number_of_bytes() {
    let api = Api::start();
    for number in 0..4 {
        let mut large = pod(&format!("large-{number}"));
        large["spec"]["containers"][0]["args"] = json!(vec![""; 400_000]);
        api.create(PODS, &large);
    }
    let label = r#"{"metadata":{"labels":{"a":"b"}}}"#;
    for request in [
        delete(format!("{PODS}?dryRun=All")),
        delete(format!("{PODS}/large-0?dryRun=All")),
        patch(MERGE, format!("{PODS}/large-1?dryRun=All"), label),
        get(PODS).accept(TABLE),
    ] {
        std::thread::scope(|scope| {
            for _ in 0..holdfast_testkit::repetitions(5, 16) {
                scope.spawn(|| assert!(matches!(api.send(&request).status, 200 | 429)));
            }
        });
    }
    assert!((1..=3 << 20).contains(&metric(&api, "holdfast_api_decoded_peak_bytes")));
}
