//! Request deadlines, and numeric options at their extremes.

use serde_json::json;

use crate::api::harness::{Api, CONFIG_MAPS, config_map, pod};
use crate::api::http_client::{Response, delete, get, post};

/// Sends a write whose body never arrives.
fn stalled_write(api: &Api, query: &str) -> Response {
    let mut connection = api.connect();
    let head = format!(
        "POST {CONFIG_MAPS}?{query} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 9\r\n\r\n"
    );
    connection.write_raw(head.as_bytes()).unwrap();
    connection.read().unwrap()
}

#[test]
fn a_write_that_times_out_has_an_unknown_outcome_and_is_not_to_be_repeated() {
    let response = stalled_write(&Api::shared(), "timeout=50ms");
    response.assert_error_contains(504, "Timeout", "may or may not have happened");
    assert_eq!(response.header("retry-after"), None);
}

#[test]
fn a_read_times_out_and_an_invalid_timeout_is_rejected() {
    let api = Api::shared();
    let future = get(format!(
        "{CONFIG_MAPS}?resourceVersion=999999999&timeout=10ms"
    ));
    api.send(&future).assert_error_contains(504, "Timeout", "");
    for timeout in ["soon", "5", "9223372036854775807h"] {
        let response = api.send(&get(format!("{CONFIG_MAPS}?timeout={timeout}")));
        response.assert_error_contains(400, "BadRequest", "invalid timeout");
    }
}

#[test]
fn the_flag_limits_all_requests_except_watches() {
    let api = Api::start_with(&["--request-timeout=1s".to_owned()]);
    let mut watch = api.watch(format!(
        "{CONFIG_MAPS}?watch=1&timeout=1ms&fieldSelector=metadata.name=late"
    ));
    for query in ["", "timeout=2562047h", "timeout=-1s"] {
        stalled_write(&api, query).assert_error_contains(504, "Timeout", "allotted timeout");
    }
    holdfast_testkit::eventually("a write within the timeout", || {
        api.send(&post(CONFIG_MAPS, &config_map("late"))).status != 504
    });
    assert_eq!(watch.next().unwrap().unwrap().name(), "late");
}

#[test]
fn numeric_options_work_at_their_extremes() {
    let api = Api::start();
    let root = "/api/v1/namespaces/default";
    let numbers = [i64::MIN, -1, 1 << 31, 1 << 40, i64::MAX / 1000, i64::MAX];
    for (index, number) in numbers.into_iter().enumerate() {
        let watch = api.watch(format!(
            "{CONFIG_MAPS}?watch=1&resourceVersion=0&allowWatchBookmarks=1&timeoutSeconds={number}"
        ));
        assert_eq!(watch.status, 200);
        let mut pod = pod(&format!("p{index}"));
        pod["spec"]["nodeName"] = json!("node");
        pod["spec"]["terminationGracePeriodSeconds"] = json!(number);
        let path = format!("{root}/pods/p{index}");
        for request in [
            get(format!(
                "{CONFIG_MAPS}?limit={number}&timeoutSeconds={number}"
            )),
            post(
                format!("{root}/serviceaccounts/default/token"),
                &json!({ "spec": { "expirationSeconds": number } }),
            ),
            post(format!("{root}/pods"), &pod),
            get(format!(
                "{path}/log?sinceSeconds={number}&tailLines={number}&limitBytes={number}"
            )),
            delete(&path),
            delete(format!("{path}?gracePeriodSeconds={}", number / 2)),
            get(format!("{root}/pods")).accept("application/vnd.kubernetes.protobuf"),
            get(format!("{root}/pods")).accept("application/json;as=Table;v=v1;g=meta.k8s.io"),
        ] {
            let response = api.send(&request);
            assert!(
                response.status < 500,
                "{}: {}",
                request.path,
                response.text()
            );
        }
    }
}
