//! resourceVersion semantics of gets and lists, and pagination.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::harness::{Api, CONFIG_MAPS, PODS, config_map, error_tests, pod};
use super::http_client::{MERGE, delete, get, patch, put};

const EXISTING: &str = "/api/v1/namespaces/default/configmaps/there";
const FOREIGN_TOKEN: &str = "eyJ2IjoibWV0YS5rOHMuaW8vdjIiLCJydiI6NSwic3RhcnQiOiJhIn0";

fn list(query: &str) -> super::http_client::Request {
    get(format!("{CONFIG_MAPS}?{query}"))
}

fn options(text: &str) -> String {
    format!("ListOptions.meta.k8s.io \"\" is invalid: {text}")
}

error_tests! {
    exact_match_without_a_version_is_invalid: list("resourceVersionMatch=Exact")
        => 422 "Invalid" &options("resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden unless resourceVersion is provided");
    not_older_than_without_a_version_is_invalid: list("resourceVersionMatch=NotOlderThan")
        => 422 "Invalid" &options("resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden unless resourceVersion is provided");
    exact_match_of_version_0_is_invalid: list("resourceVersionMatch=Exact&resourceVersion=0")
        => 422 "Invalid" &options("resourceVersionMatch: Forbidden: resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"");
    unknown_resource_version_match_is_invalid: list("resourceVersionMatch=Foo&resourceVersion=1")
        => 422 "Invalid" &options("resourceVersionMatch: Unsupported value: \"Foo\": supported values: \"Exact\", \"NotOlderThan\", \"\"");
    send_initial_events_on_a_list_is_invalid: list("sendInitialEvents=true")
        => 422 "Invalid" &options("sendInitialEvents: Forbidden: sendInitialEvents is forbidden for list");
    resource_version_with_a_continue_token_is_a_bad_request: list(&format!("resourceVersion=5&continue={}", token("there\0", 5)))
        => 400 "BadRequest" "specifying resource version is not allowed when using continue";
    non_numeric_limit_is_a_bad_request: list("limit=abc")
        => 400 "BadRequest" "strconv.ParseInt: parsing \"abc\": invalid syntax";
    non_numeric_timeout_is_a_bad_request: list("timeoutSeconds=abc")
        => 400 "BadRequest" "strconv.ParseInt: parsing \"abc\": invalid syntax";
}

fn token(start: &str, revision: i64) -> String {
    let token = json!({ "v": "meta.k8s.io/v1", "rv": revision, "start": start });
    URL_SAFE_NO_PAD.encode(token.to_string())
}

#[test]
fn a_read_at_a_non_numeric_version_is_invalid() {
    let api = Api::shared();
    for path in [EXISTING, CONFIG_MAPS] {
        for version in ["abc", "-1", "1.5", "99999999999999999999"] {
            let response = api.send(&get(format!("{path}?resourceVersion={version}")));
            let details = response.assert_error_contains(
                422,
                "Invalid",
                &format!("resourceVersion: Invalid value: {version:?}: strconv.ParseUint"),
            );
            assert_eq!(details["causes"][0]["field"], "resourceVersion");
        }
    }
}

#[test]
fn forged_continue_token_is_a_bad_request() {
    let api = Api::shared();
    let tokens = [
        "x".to_owned(),
        "%25%25".to_owned(),
        FOREIGN_TOKEN.to_owned(),
        token("", 5),
        token("a", 0),
        token("../../secrets", 5),
        token("a/../../b", 5),
        URL_SAFE_NO_PAD.encode("{}"),
        URL_SAFE_NO_PAD.encode(r#"{"v":"meta.k8s.io/v1","rv":"a","start":5}"#),
        URL_SAFE_NO_PAD.encode([0xff, 0xfe]),
    ];
    for token in tokens {
        let response = api.send(&list(&format!("limit=2&continue={token}")));
        assert_eq!(
            (response.status, &token),
            (400, &token),
            "{}",
            response.text()
        );
        response.assert_error_contains(400, "BadRequest", "continue key is not valid");
    }
    let matched = api.send(&list(&format!(
        "resourceVersionMatch=Exact&resourceVersion=5&continue={}",
        token("a", 5)
    )));
    matched.assert_error_contains(
        422,
        "Invalid",
        "resourceVersionMatch is forbidden when continue is provided",
    );
}

#[test]
fn a_read_at_a_future_version_times_out_with_a_retry_delay() {
    let api = Api::shared();
    for path in [
        format!("{EXISTING}?resourceVersion=99999999"),
        format!("{CONFIG_MAPS}?resourceVersion=99999999"),
        format!("{CONFIG_MAPS}?resourceVersion=99999999&resourceVersionMatch=NotOlderThan"),
        format!("{CONFIG_MAPS}?resourceVersion=99999999&resourceVersionMatch=Exact"),
        format!("{CONFIG_MAPS}?resourceVersion=99999999&limit=1"),
    ] {
        let response = api.send(&get(path));
        let details = response.assert_error_contains(
            504,
            "Timeout",
            "Timeout: Too large resource version: 99999999, current: ",
        );
        let cause =
            json!({ "reason": "ResourceVersionTooLarge", "message": "Too large resource version" });
        assert_eq!(
            details,
            json!({ "causes": [cause], "retryAfterSeconds": 1 })
        );
        assert_eq!(response.header("retry-after"), Some("1"));
    }
}

/// An object and the resource versions of its two writes.
struct History {
    path: String,
    first: String,
    second: String,
}

impl History {
    fn create(api: &Api, namespace: &str) -> Self {
        let path = api.namespace(namespace);
        let version = |object: &Value| {
            object["metadata"]["resourceVersion"]
                .as_str()
                .unwrap()
                .to_owned()
        };
        let first = version(&api.create(&path, &config_map("a")));
        let second = version(
            &api.send(&patch(
                MERGE,
                format!("{path}/a"),
                r#"{"data":{"key":"new"}}"#,
            ))
            .ok(200),
        );
        api.create(&path, &config_map("b"));
        Self {
            path,
            first,
            second,
        }
    }
}

#[test]
fn a_get_returns_the_newest_version_even_if_an_older_one_is_given() {
    let api = Api::shared();
    let History {
        path,
        first,
        second,
    } = History::create(&api, "get-versions");
    for query in [
        "".to_owned(),
        "?resourceVersion=0".to_owned(),
        format!("?resourceVersion={first}"),
        format!("?resourceVersion={second}"),
    ] {
        assert_eq!(
            api.read(&format!("{path}/a{query}"))["data"]["key"],
            "new",
            "{query}"
        );
    }
}

#[test]
fn list_options_select_the_resource_version() {
    let api = Api::shared();
    let History {
        path,
        first,
        second,
    } = History::create(&api, "list-versions");
    let read = |query: String| {
        let list = api.read(&format!("{path}?{query}"));
        let count = list["items"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|item| item["metadata"]["name"] != "kube-root-ca.crt")
            .count();
        let item = list["items"][0]["data"]["key"].as_str().unwrap().to_owned();
        (
            item,
            count,
            list["metadata"]["resourceVersion"]
                .as_str()
                .unwrap()
                .to_owned(),
        )
    };
    for query in [
        "",
        "resourceVersion=",
        "resourceVersion=0",
        "resourceVersionMatch=NotOlderThan&resourceVersion=0",
    ] {
        assert_eq!(read(query.to_owned()).0, "new", "{query}");
    }
    for version in [&first, &second] {
        let not_older = [
            format!("resourceVersion={version}"),
            format!("resourceVersion={version}&resourceVersionMatch=NotOlderThan"),
        ];
        for query in not_older {
            let (item, count, at) = read(query);
            assert_eq!((item.as_str(), count), ("new", 2));
            assert!(at.parse::<i64>().unwrap() > second.parse::<i64>().unwrap());
        }
    }
    let exactly = |version: &str| format!("resourceVersion={version}&resourceVersionMatch=Exact");
    assert_eq!(
        read(exactly(&first)),
        ("value".to_owned(), 1, first.clone())
    );
    assert_eq!(
        read(exactly(&second)),
        ("new".to_owned(), 1, second.clone())
    );
    // With a limit, a resourceVersion implies an exact match.
    assert_eq!(
        read(format!("resourceVersion={first}&limit=5")),
        ("value".to_owned(), 1, first.clone())
    );
    let not_older = format!("resourceVersion={first}&limit=5&resourceVersionMatch=NotOlderThan");
    assert_eq!(read(not_older).0, "new");
}

#[test]
fn all_pages_show_one_revision_and_the_number_of_remaining_items() {
    let api = Api::shared();
    let path = api.namespace("pages").replace("configmaps", "secrets");
    let object = |name: &str| json!({ "metadata": { "name": name } });
    for number in 0..7 {
        api.create(&path, &object(&format!("s{number}")));
    }
    let first = api.read(&format!("{path}?limit=3"));
    assert_eq!(first["metadata"]["remainingItemCount"], 4);
    let version = &first["metadata"]["resourceVersion"];
    // Later pages must not reflect these changes.
    api.create(&path, &object("s99"));
    api.send(&delete(format!("{path}/s5"))).ok(200);
    let mut names = Vec::new();
    let mut page = first.clone();
    let mut pages = 0;
    loop {
        assert_eq!(&page["metadata"]["resourceVersion"], version);
        assert_eq!(page["kind"], "SecretList");
        names.extend(
            page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item["metadata"]["name"].as_str().unwrap().to_owned()),
        );
        pages += 1;
        let Some(token) = page["metadata"]["continue"].as_str() else {
            break;
        };
        page = api.read(&format!(
            "{path}?limit=3&continue={token}&resourceVersion={}",
            if pages == 1 { "0" } else { "" }
        ));
    }
    assert_eq!(pages, 3);
    assert_eq!(names, ["s0", "s1", "s2", "s3", "s4", "s5", "s6"]);
    assert_eq!(page["metadata"].get("remainingItemCount"), None);
    // Fetch the remainder in one page.
    let token = first["metadata"]["continue"].as_str().unwrap();
    assert_eq!(
        api.read(&format!("{path}?continue={token}"))["items"]
            .as_array()
            .unwrap()
            .len(),
        4
    );
}

#[test]
fn a_page_with_a_selector_does_not_show_the_number_of_remaining_items() {
    let api = Api::shared();
    let path = api
        .namespace("selected-pages")
        .replace("configmaps", "secrets");
    for number in 0..6 {
        let label = if number % 2 == 0 { "even" } else { "odd" };
        api.create(
            &path,
            &json!({ "metadata": { "name": format!("s{number}"), "labels": { "is": label } } }),
        );
    }
    let first = api.read(&format!("{path}?limit=2&labelSelector=is%3Deven"));
    assert_eq!(first["items"].as_array().unwrap().len(), 2);
    assert_eq!(first["metadata"].get("remainingItemCount"), None);
    let token = first["metadata"]["continue"].as_str().unwrap();
    let rest = api.read(&format!(
        "{path}?limit=2&labelSelector=is%3Deven&continue={token}"
    ));
    assert_eq!(rest["items"][0]["metadata"]["name"], "s4");
    assert_eq!(rest["items"].as_array().unwrap().len(), 1);
    assert_eq!(rest["metadata"].get("continue"), None);
}

#[test]
fn lists_are_selected_by_labels_and_fields() {
    let api = Api::shared();
    let path = api.namespace("selected");
    let secrets = path.replace("configmaps", "secrets");
    for (name, labels) in [
        ("a", json!({ "app": "web", "tier": "front" })),
        ("b", json!({ "app": "web" })),
        ("c", json!({})),
    ] {
        api.create(
            &secrets,
            &json!({ "metadata": { "name": name, "labels": labels } }),
        );
    }
    let names = |query: &str| {
        let list = api.read(&format!("{secrets}?{query}"));
        let items = list["items"].as_array().unwrap().iter();
        items
            .map(|item| item["metadata"]["name"].as_str().unwrap().to_owned())
            .collect::<String>()
    };
    for (query, found) in [
        ("labelSelector=app%3Dweb", "ab"),
        ("labelSelector=app%21%3Dweb", "c"),
        ("labelSelector=tier", "a"),
        ("labelSelector=%21tier", "bc"),
        (
            "labelSelector=app%20in%20(web,db),tier%20notin%20(front)",
            "b",
        ),
        ("labelSelector=", "abc"),
        ("fieldSelector=metadata.name%3Db", "b"),
        ("fieldSelector=metadata.name%21%3Db", "ac"),
        ("fieldSelector=metadata.namespace%3Dselected", "abc"),
        ("fieldSelector=metadata.namespace%3Dother", ""),
        ("fieldSelector=metadata.name%3Da&labelSelector=app%3Ddb", ""),
        ("fieldSelector=type%3DOpaque", "abc"),
    ] {
        assert_eq!(names(query), found, "{query}");
    }
    let everywhere = api.read("/api/v1/secrets?fieldSelector=metadata.namespace%3Dselected");
    assert_eq!(everywhere["items"].as_array().unwrap().len(), 3);
    let pods = api.namespace("selected-pods").replace("configmaps", "pods");
    api.create(&pods, &pod("a"));
    assert_eq!(
        api.read(&format!(
            "{pods}?fieldSelector=status.phase%3DPending,spec.nodeName%3D"
        ))["items"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert_eq!(
        api.read(&format!("{pods}?fieldSelector=status.phase%3DRunning"))["items"]
            .as_array()
            .unwrap()
            .len(),
        0
    );
    assert!(api.read(PODS)["items"].is_array());
}

#[test]
fn list_by_node_name_reflects_the_current_pods() {
    let api = Api::shared();
    let pods = api.namespace("on-nodes").replace("configmaps", "pods");
    let create_on_node = |name: &str, node: &str| {
        let mut one = pod(name);
        one["spec"]["nodeName"] = json!(node);
        api.create(&pods, &one);
    };
    let remove = |name: &str| {
        let now = format!("{pods}/{name}?gracePeriodSeconds=0");
        api.send(&delete(now)).ok(200);
    };
    let list = |query: &str| {
        api.read(&format!(
            "/api/v1/pods?fieldSelector=spec.nodeName%3D{query}"
        ))
    };
    let names = |list: &Value| -> Vec<String> {
        let items = list["items"].as_array().unwrap().iter();
        let names = items.map(|item| item["metadata"]["name"].as_str().unwrap().to_owned());
        names.collect()
    };
    // The first list may scan all pods. Later ones use the index.
    for _ in 0..5 {
        create_on_node("a", "on-1");
        create_on_node("b", "on-1");
        create_on_node("c", "on-2");
        assert_eq!(names(&list("on-1")), ["a", "b"]);
        assert_eq!(names(&list("on-1,metadata.name%21%3Da")), ["b"]);
        assert_eq!(names(&list("on-2")), ["c"]);
        let first = list("on-1&limit=1");
        assert_eq!(names(&first), ["a"]);
        let token = first["metadata"]["continue"].as_str().unwrap();
        remove("b");
        // A paginated list continues at the revision of its first page.
        assert_eq!(
            names(&list(&format!("on-1&limit=1&continue={token}"))),
            ["b"]
        );
        remove("a");
        create_on_node("a", "on-2");
        assert!(names(&list("on-1")).is_empty());
        assert_eq!(names(&list("on-2")), ["a", "c"]);
        remove("a");
        remove("c");
    }
}

#[test]
fn list_by_node_name_paginates_without_gaps() {
    // This server has no other writers, so both pages show the latest state.
    let api = Api::start();
    for name in ["a", "b"] {
        let mut one = pod(name);
        one["spec"]["nodeName"] = json!("n");
        api.create(PODS, &one);
    }
    // The first list may scan all pods. Later ones use the index.
    for _ in 0..5 {
        let (mut names, mut token) = (Vec::new(), String::new());
        while names.len() < 5 {
            let query = format!("fieldSelector=spec.nodeName%3Dn&limit=1&continue={token}");
            let page = api.read(&format!("{PODS}?{query}"));
            names.push(page["items"][0]["metadata"]["name"].clone());
            match page["metadata"]["continue"].as_str() {
                Some(next) if !next.is_empty() => token = next.to_owned(),
                _ => break,
            }
        }
        assert_eq!(names, ["a", "b"]);
    }
}

#[test]
fn percent_encoded_names_are_decoded() {
    let api = Api::shared();
    assert_eq!(
        api.read(&format!("{CONFIG_MAPS}/%74here"))["metadata"]["name"],
        "there"
    );
    api.send(&get(format!("{CONFIG_MAPS}/a%2Fb"))).assert_error(
        404,
        "NotFound",
        "configmaps \"a/b\" not found",
    );
    let odd = api.send(&get(format!(
        "{CONFIG_MAPS}/..%2F..%2Fsecrets%2Fdefault%2Fx"
    )));
    assert!(odd.status == 404 || odd.status == 400, "{}", odd.text());
    api.send(&get(format!("{CONFIG_MAPS}/%ff")))
        .assert_error_contains(404, "NotFound", "");
    let strange = put(format!("{CONFIG_MAPS}/a%2Fb"), &config_map("a/b"));
    assert!(matches!(api.send(&strange).status, 404 | 422));
}

/// Uses a dedicated node, because other tests need the history of the shared one.
#[test]
fn requests_for_a_compacted_version_are_rejected_as_expired() {
    let api = Api::start();
    let History { path, first, .. } = History::create(&api, "compacted");
    let page = api.read(&format!("{path}?limit=1"));
    let token = page["metadata"]["continue"].as_str().unwrap();
    let current: i64 = api.create(&path, &config_map("later"))["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let admin = crate::api::tls_proxy::open_for_grpc(&api.etcd, &api.pki());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let client = holdfast_testkit::raw::connect(admin).await.unwrap();
        client.compact(current).await.unwrap();
    });
    let exactly = get(format!(
        "{path}?resourceVersion={first}&resourceVersionMatch=Exact"
    ));
    api.send(&exactly).assert_error(
        410,
        "Expired",
        "The resourceVersion for the provided list is too old.",
    );
    let watch = api.send(&get(format!(
        "{path}?watch=true&resourceVersion={first}&timeoutSeconds=5"
    )));
    watch.assert_error(
        410,
        "Expired",
        &format!("too old resource version: {first} ({current})"),
    );
    // A resourceVersion without a match means NotOlderThan, so the current state is returned.
    assert!(
        api.read(&format!("{path}?resourceVersion={first}"))["items"]
            .as_array()
            .unwrap()
            .len()
            >= 3
    );
    assert_eq!(
        api.read(&format!("{path}/a?resourceVersion={first}"))["data"]["key"],
        "new"
    );

    let expired = api.send(&get(format!("{path}?limit=1&continue={token}")));
    expired.assert_error(
        410,
        "Expired",
        "The provided continue parameter is too old to display a consistent list result. You can start a new list without the \
         continue parameter, or use the continue token in this response to retrieve the remainder of the results. Continuing \
         with the provided token results in an inconsistent list - objects that were created, modified, or deleted between \
         the time the first chunk was returned and now may show up in the list.",
    );
    let token = expired.json()["metadata"]["continue"]
        .as_str()
        .unwrap()
        .to_owned();
    let rest = api.read(&format!("{path}?continue={token}"));
    let names: Vec<&str> = rest["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["metadata"]["name"].as_str().unwrap())
        .collect();
    assert_eq!(names[0], "b");
    assert!(names.contains(&"later"));
}
