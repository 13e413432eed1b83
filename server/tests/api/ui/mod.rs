//! The web UI at `/` in a real browser, and what other clients get from that path.

mod browser;

use std::path::Path;

use browser::Browser;
use holdfast_testkit::http::{self, Response};
use holdfast_testkit::{Node, eventually, free_port};
use serde_json::{Value, json};

/// The address of a node's Kubernetes API.
struct Api(String);

impl Api {
    fn on_free_port() -> Self {
        Self(format!("127.0.0.1:{}", free_port()))
    }

    fn url(&self) -> String {
        format!("http://{}", self.0)
    }

    fn start(&self, dir: &Path) -> Node {
        let url = self.url();
        let node = Node::start_with(dir, &["--listen-api-urls", &url]);
        self.wait_for_namespace();
        node
    }

    /// Waits for the last of the objects that the server bootstraps at startup.
    fn wait_for_namespace(&self) {
        let path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";
        eventually(path, || http::get(&self.0, path).status == 200);
    }

    fn get(&self, path: &str) -> Value {
        let response = http::get(&self.0, path);
        assert_eq!(response.status, 200, "{path}: {}", response.body);
        serde_json::from_str(&response.body).unwrap()
    }

    fn send(&self, method: &str, path: &str, object: &Value) -> Value {
        let json = [("content-type", "application/json")];
        // 503 means that nothing was written. On a loaded machine the cluster may briefly lose its leader.
        let response = eventually("a leader", || {
            let response = http::call(&self.0, method, path, &json, &object.to_string());
            (response.status != 503).then_some(response)
        });
        assert!(response.status < 300, "{method} {path}: {}", response.body);
        serde_json::from_str(&response.body).unwrap()
    }

    fn get_with_accept(&self, path: &str, media: &str) -> Response {
        http::call(&self.0, "GET", path, &[("accept", media)], "")
    }
}

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn config_map(name: &str, value: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": name },
        "data": { "colour": value, "kept": "<img src=x onerror=\"document.title='taken'\">" },
    })
}

/// Returns a JavaScript expression for the text of each row of a table.
fn rows(section: &str) -> String {
    format!("[...document.querySelectorAll('#{section} tbody tr')].map((row) => row.innerText)")
}

/// Returns a JavaScript expression that is true if some row contains all of `words`.
fn has_row(section: &str, words: &[&str]) -> String {
    let words = json!(words);
    format!(
        "{}.some((row) => {words}.every((word) => row.includes(word)))",
        rows(section)
    )
}

#[test]
#[ignore = "make test-long PARTS=browser"]
fn ui_shows_members_resources_changes_and_object_history() {
    let dir = tempfile::tempdir().unwrap();
    let api = Api::on_free_port();
    let _node = api.start(dir.path());
    api.send("POST", CONFIG_MAPS, &config_map("paint", "red"));
    let mut browser = Browser::start();

    browser.open(&api.url());
    browser.wait_for(&has_row("members", &["default", "leader", "iB"]));
    browser.wait_for("document.querySelector('#state').innerText === 'live'");
    let resources = "[...document.querySelectorAll('#resources .resources button')].map((button) => button.innerText.replace(/\\s+/g, ' ').trim())";
    browser.wait_for(&format!("{resources}.includes('ConfigMap 2')"));
    browser.wait_for(&has_row(
        "changes",
        &["added", "ConfigMap", "default/paint"],
    ));

    // Changes appear while the page is open.
    let path = format!("{CONFIG_MAPS}/paint");
    let changed = api.send("PUT", &path, &config_map("paint", "blue"));
    api.send("POST", CONFIG_MAPS, &config_map("brush", "grey"));
    let revision = changed["metadata"]["resourceVersion"].as_str().unwrap();
    let modified = ["modified", "ConfigMap", "default/paint", revision];
    browser.wait_for(&has_row("changes", &modified));
    browser.wait_for(&format!("{resources}.includes('ConfigMap 3')"));
    let latest = browser.evaluate(&format!("{}[0]", rows("changes")));
    assert!(
        latest.as_str().unwrap().contains("default/brush"),
        "{latest}"
    );

    // Clicking a change shows the diff to the previous version. Match whole cells, since timestamps contain digits too.
    browser.evaluate(&format!(
        "[...document.querySelectorAll('#changes tbody tr')].find((row) => [...row.cells].some((cell) => cell.innerText.trim() === {revision:?})).click()"
    ));
    browser.wait_for("document.querySelectorAll('#object .versions > li').length === 2");
    let lines = |kind: &str| {
        format!("[...document.querySelectorAll('#object .{kind}')].map((line) => line.innerText)")
    };
    browser.wait_for(&format!("{}.length > 0", lines("added")));
    assert_eq!(
        browser.evaluate(&lines("added")),
        json!(["+   colour: blue"])
    );
    assert_eq!(
        browser.evaluate(&lines("removed")),
        json!(["\u{2212}   colour: red"])
    );

    // Clicking an older change opens that version, with its timestamp.
    browser.evaluate("[...document.querySelectorAll('#changes tbody tr')].find((row) => row.innerText.includes('added') && row.innerText.includes('default/paint')).click()");
    let open = "[...document.querySelectorAll('#object details[open] summary')].map((summary) => summary.innerText)";
    browser.wait_for(&format!(
        "{open}.length === 1 && {open}[0].includes('added') && /\\d\\d:\\d\\d/.test({open}[0])"
    ));

    // The object view updates live. Values are escaped, even if they look like HTML.
    http::call(&api.0, "DELETE", &path, &[], "");
    browser.wait_for("document.querySelectorAll('#object .versions > li').length === 3");
    browser.wait_for(&has_row("changes", &["deleted", "default/paint"]));
    browser.evaluate(
        "document.querySelectorAll('#object details').forEach((details) => { details.open = true; })",
    );
    browser.wait_for("document.querySelector('#object').innerText.includes('<img src=x onerror')");
    assert_eq!(
        browser.evaluate("document.querySelectorAll('img').length"),
        0
    );
    assert_eq!(browser.evaluate("document.title"), "Holdfast");

    // Clicking a kind lists its objects.
    browser.evaluate("[...document.querySelectorAll('#resources button')].find((button) => button.innerText.includes('ConfigMap')).click()");
    browser.wait_for(&has_row("objects", &["default/brush"]));
    browser.wait_for(&has_row("objects", &["kube-system/"]));
    browser.wait_for("document.querySelector('#objects thead').innerText.trim().split(/\\s+/).join() === 'Name,Data,Age'");

    // The namespace narrows all lists. Without a kind, the search covers all of them.
    browser.evaluate("document.querySelector('#namespace').value = 'default'; document.querySelector('#namespace').dispatchEvent(new Event('change'))");
    browser.wait_for(&format!(
        "{}.length === 1 && {resources}.includes('ConfigMap 1')",
        rows("objects")
    ));
    browser.evaluate("document.querySelector('#resources [aria-pressed=true]').click()");
    browser.evaluate("document.querySelector('#search').value = 'KUBER'; document.querySelector('#search').dispatchEvent(new Event('input'))");
    browser.wait_for(&has_row("objects", &["Service", "default/kubernetes"]));
    browser.wait_for("document.querySelector('#write-rate b').innerText.endsWith('per second')");
    browser.evaluate("document.querySelector('#filter').value = 'brush'; document.querySelector('#filter').dispatchEvent(new Event('input'))");
    assert_eq!(browser.evaluate(&format!("{}.length", rows("changes"))), 1);

    // The page fits the width of a phone screen.
    browser.resize(360, 740);
    assert_eq!(
        browser.evaluate("document.documentElement.scrollWidth"),
        360
    );
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
#[ignore = "make test-long PARTS=browser"]
fn ui_shows_all_members_and_marks_unreachable_ones() {
    let mut cluster = crate::api::cluster::start();
    let names = holdfast_testkit::NAMES;
    let apis: Vec<_> = cluster.apis.iter().cloned().map(Api).collect();
    // Leadership may change during the test, so it does not assume which member leads.
    let (serving, other) = (1, 2);
    for value in ["red", "green", "blue"] {
        let api = &apis[other];
        match value {
            "red" => api.send("POST", CONFIG_MAPS, &config_map("paint", value)),
            _ => api.send(
                "PUT",
                &format!("{CONFIG_MAPS}/paint"),
                &config_map("paint", value),
            ),
        };
    }

    let mut browser = Browser::start();
    browser.open(&format!(
        "{}/#/registry/configmaps/default/paint",
        apis[serving].url()
    ));
    browser.wait_for(&has_row("members", &["leader"]));
    browser.wait_for(&has_row("members", &[names[serving], "this member", "iB"]));
    browser.wait_for(&has_row("members", &[names[other], "iB"]));
    browser.wait_for("document.querySelectorAll('#object .versions > li').length === 3");

    cluster.kill(other);
    browser.wait_for(&has_row(
        "members",
        &[names[other], "down", "connection refused"],
    ));
    cluster.kill(0);
    browser.wait_for("document.querySelector('#state.leaderless')?.innerText === 'no leader'");
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
#[ignore = "make test-long PARTS=browser"]
fn ui_explains_pending_objects_and_hides_secret_values() {
    let dir = tempfile::tempdir().unwrap();
    let api = Api::on_free_port();
    let _node = api.start(dir.path());
    api.send(
        "POST",
        "/apis/apps/v1/namespaces/default/deployments",
        &json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": { "name": "web" },
            "spec": {
                "replicas": 2,
                "selector": { "matchLabels": { "app": "web" } },
                "template": {
                    "metadata": { "labels": { "app": "web" } },
                    "spec": { "containers": [{ "name": "web", "image": "web" }] },
                },
            },
        }),
    );
    api.send(
        "POST",
        "/api/v1/namespaces/default/secrets",
        &json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": "credentials", "annotations": { "copy": "password:\nc2VzYW1l" } },
            "stringData": { "password": "sesame" },
        }),
    );
    api.send(
        "POST",
        "/api/v1/namespaces/default/events",
        &json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": { "name": "web.1" },
            "involvedObject": { "kind": "ReplicaSet", "name": "web-1", "namespace": "default" },
            "type": "Warning",
            "reason": "FailedCreate",
            "message": "exceeded quota",
        }),
    );
    let mut browser = Browser::start();
    browser.open(&format!("{}/#/registry/deployments/default/web", api.url()));
    let reasons = "document.querySelector('#object .reasons').innerText";
    for reason in [
        "0 of 2 replicas are available.",
        "FailedCreate: exceeded quota",
    ] {
        browser.wait_for(&format!("{reasons}.includes('{reason}')"));
    }
    let scale = json!({ "metadata": { "name": "web" }, "spec": { "replicas": 7 } });
    api.send(
        "PUT",
        "/apis/apps/v1/namespaces/default/deployments/web/scale?fieldManager=scaler",
        &scale,
    );
    browser.wait_for(
        "document.querySelector('#object .by')?.innerText === 'by kubernetes-admin with scaler'",
    );
    browser.evaluate("document.querySelector('#object details').open = true");
    browser.wait_for("document.querySelector('#object .added[data-managers=scaler]')?.innerText.includes('replicas: 7')");
    browser.evaluate("location.hash = '#/registry/secrets/default/credentials'");
    let object_text = "document.querySelector('#object').innerText";
    browser.wait_for(&format!("{object_text}.includes('password: (hidden)')"));
    assert_eq!(
        browser.evaluate(&format!("{object_text}.includes('c2VzYW1l')")),
        false
    );
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn clients_that_do_not_prefer_html_get_the_list_of_paths() {
    let dir = tempfile::tempdir().unwrap();
    let api = Api::on_free_port();
    let _node = api.start(dir.path());
    for media in ["*/*", "application/json", "application/json, text/html"] {
        let paths: Value = serde_json::from_str(&api.get_with_accept("/", media).body).unwrap();
        let paths = paths["paths"].as_array().unwrap();
        assert!(paths.contains(&json!("/apis/apps/v1")), "{media}");
    }
    let page = api.get_with_accept("/", "text/html,*/*;q=0.8");
    assert_eq!(
        page.header("content-type"),
        Some("text/html; charset=utf-8")
    );
    let policy = page.header("content-security-policy").unwrap();
    assert!(policy.starts_with("default-src 'none'"), "{policy}");
    assert!(page.body.contains("<title>Holdfast</title>"));
}

#[test]
fn key_history_is_complete_and_paginated() {
    let dir = tempfile::tempdir().unwrap();
    let api = Api::on_free_port();
    let node = api.start(dir.path());
    let path = format!("{CONFIG_MAPS}/paint");
    api.send("POST", CONFIG_MAPS, &config_map("paint", "1"));
    api.send("PUT", &path, &config_map("paint", "2"));
    http::call(&api.0, "DELETE", &path, &[], "");
    api.send("POST", CONFIG_MAPS, &config_map("paint", "3"));

    let key = "/holdfast/history?key=/registry/configmaps/default/paint";
    let history = api.get(key);
    let types: Vec<&str> = history["versions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|version| version["type"].as_str().unwrap())
        .collect();
    assert_eq!(types, ["ADDED", "DELETED", "MODIFIED", "ADDED"]);
    assert_eq!(history["versions"][2]["object"]["data"]["colour"], "2");
    assert_eq!(
        (&history["kind"], &history["hasMore"]),
        (&json!("ConfigMap"), &json!(false))
    );

    let first = api.get(&format!("{key}&limit=3"));
    assert_eq!(first["hasMore"], true);
    let before = first["versions"][2]["revision"].as_i64().unwrap();
    let second = api.get(&format!("{key}&limit=3&before={before}"));
    assert_eq!(second["versions"].as_array().unwrap().len(), 1);
    assert_eq!(second["versions"][0]["type"], "ADDED");

    // Keys written by etcd clients have a history too.
    let hello = r#"{"key": "Z3JlZXRpbmc=", "value": "aGVsbG8="}"#;
    assert_eq!(http::post(&node.endpoint, "/v3/kv/put", hello).status, 200);
    let history = api.get("/holdfast/history?key=greeting");
    assert_eq!(history["versions"][0]["text"], "hello");
    assert!(history["versions"][0]["time"].is_string(), "{history}");
    assert_eq!(api.get("/holdfast/counts")["plain"], 1);
    assert_eq!(api.get("/holdfast/keys")["keys"], json!(["greeting"]));

    // A page that ends among the keys that sort before `/registry/`.
    for key in ["IWE=", "IWI="] {
        let put = json!({ "key": key }).to_string();
        assert_eq!(http::post(&node.endpoint, "/v3/kv/put", &put).status, 200);
    }
    let first = api.get("/holdfast/keys?limit=1");
    assert_eq!(first, json!({ "keys": ["!a"], "hasMore": true }));

    // A tab that was in the background for a long time gets only the most recent changes.
    for _ in 0..310 {
        assert_eq!(http::post(&node.endpoint, "/v3/kv/put", hello).status, 200);
    }
    let revision = api.get("/holdfast/counts")["revision"].as_i64().unwrap();
    let mut changes = http::open(&api.0, "GET", "/holdfast/changes?since=1", &[], "");
    http::head(&mut changes);
    let lines = http::chunk(&mut changes).unwrap();
    let begin: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert!(
        begin["revision"].as_i64() >= Some(revision - 300),
        "{begin}"
    );

    let without_key = http::get(&api.0, "/holdfast/history");
    assert_eq!(without_key.status, 400);
    assert_eq!(http::get(&api.0, "/holdfast/else").status, 404);
    assert_eq!(http::post(&api.0, "/holdfast/counts", "").status, 404);
}

#[test]
#[ignore = "make test-long PARTS=browser"]
fn unauthorized_browser_gets_instructions_but_no_data() {
    let dir = tempfile::tempdir().unwrap();
    let api = Api::on_free_port();
    let url = format!("https://{}", api.0);
    let _node = Node::start_with(dir.path(), &["--listen-api-urls", &url]);
    let mut browser = Browser::start();
    browser.open(&url);
    browser.wait_for(
        "document.body.innerText.includes('kubectl --kubeconfig admin.kubeconfig proxy')",
    );
    for path in [
        "members",
        "counts",
        "changes",
        "page.js",
        "history?key=/registry/secrets/",
    ] {
        let fetched = format!("fetch('/holdfast/{path}').then((response) => response.status)");
        assert_eq!(browser.evaluate(&fetched), 403, "{path}");
    }
}
