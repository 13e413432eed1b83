//! Authorization: seven users request every path in kube-apiserver's OpenAPI document, and the cases in
//! `authorization.yaml`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use holdfast_testkit::eventually;
use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::scenario::{Method, Scenario, Step, load};
use super::upstream::{Component, Upstream};
use super::{assert_no_differences, difference, recorded, save_recording};
use crate::api::auth::RBAC;
use crate::api::harness::Api;
use crate::api::http_client::{self, Connection, Watch};
use crate::api::tls_proxy;

/// Each token is also the name by which steps refer to its user.
const TOKENS: &str = r#"nobody,system:serviceaccount:default:nobody,1,"system:serviceaccounts,system:serviceaccounts:default"
view,view,2
edit,edit,3
admin,admin,4,"team"
node,system:node:n1,5,system:nodes
master,master,6,system:masters
"#;
const USERS: [&str; 7] = [
    "anonymous",
    "nobody",
    "view",
    "edit",
    "admin",
    "node",
    "master",
];

struct Runner {
    /// An address whose connections present no client certificate.
    port: String,
    connection: Option<Connection>,
    /// Placeholders and their server-specific values.
    placeholders: Vec<(String, String)>,
}

impl Runner {
    fn new(port: String) -> Self {
        Self {
            port,
            connection: None,
            placeholders: Vec::new(),
        }
    }

    fn send(&mut self, step: &Step) -> Value {
        let (path, request) = (
            &step.path,
            step.expand(self.placeholders.iter().rev().cloned())
                .request(),
        );
        if (path.contains("/watch/") || path.contains("watch=1"))
            && Watch::open(&self.port, &request).unwrap().status == 200
        {
            return json!({ "code": 200 });
        }
        let connection = self
            .connection
            .get_or_insert_with(|| Connection::open(&self.port).unwrap());
        let response = connection.call(&request).unwrap();
        // A server may close the connection if it has not read the body.
        if response.status >= 400 && !request.body.is_empty() {
            self.connection = None;
        }
        // Upstream's message for a denied impersonation depends on which impersonation mode last succeeded for the
        // user.
        if response.status == 403 && response.text().contains("cannot impersonate") {
            return json!({ "code": 403 });
        }
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if let (Some(name), Some(uid), false) = (
            body["metadata"]["name"].as_str(),
            body["metadata"]["uid"].as_str(),
            path.contains("dryRun") || path.ends_with("leases"),
        ) {
            self.placeholders
                .push((format!("$uid:{name};"), uid.to_owned()));
        }
        self.placeholders.extend(
            body["status"]["token"]
                .as_str()
                .map(|token| ("$token".to_owned(), token.to_owned())),
        );
        let text =
            json!({ "code": response.status, "body": normalize(response.status, path, body) })
                .to_string();
        let text = self
            .placeholders
            .iter()
            .fold(text, |text, (name, value)| text.replace(value, name));
        static ID: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"JTI=[\w-]+").unwrap());
        serde_json::from_str(&ID.replace_all(&text, "JTI")).unwrap()
    }
}

/// Returns the parts of a response body that must match.
fn normalize(code: u16, path: &str, mut body: Value) -> Value {
    let sorted = |list: &Value| {
        json!(
            list.as_array()
                .into_iter()
                .flatten()
                .map(Value::to_string)
                .collect::<BTreeSet<_>>()
        )
    };
    match body["kind"].as_str().unwrap_or_default() {
        "Status" if matches!(code, 401 | 403) || path.ends_with("/token") => {
            json!([body["message"], body["details"]["name"]])
        }
        "TokenRequest" => body["spec"].take(),
        "SelfSubjectRulesReview" => json!([
            sorted(&body["status"]["resourceRules"]),
            sorted(&body["status"]["nonResourceRules"]),
            body["status"]["incomplete"]
        ]),
        "CertificateSigningRequest" => {
            let conditions = body["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            json!([
                body["spec"],
                body["status"]["certificate"],
                conditions.map(|one| &one["type"]).collect::<Vec<_>>()
            ])
        }
        kind if kind.ends_with("Review") => body["status"].take(),
        kind if kind.ends_with("List")
            && path.ends_with("?labelSelector=kubernetes.io/bootstrapping") =>
        {
            let summarize = |item: &Value| {
                json!([
                    item["metadata"]["name"],
                    sorted(&item["rules"]),
                    item["roleRef"],
                    item["subjects"]
                ])
            };
            body["items"]
                .as_array()
                .into_iter()
                .flatten()
                .map(summarize)
                .collect()
        }
        _ if path.contains("openid-configuration") => json!([
            body["issuer"],
            body["response_types_supported"],
            body["id_token_signing_alg_values_supported"]
        ]),
        _ => Value::Null,
    }
}

fn flags(dir: &TempDir) -> Vec<String> {
    let file = dir.path().join("tokens.csv");
    std::fs::write(&file, TOKENS).unwrap();
    vec![
        format!("--token-auth-file={}", file.display()),
        "--enable-bootstrap-token-auth".to_owned(),
    ]
}

fn check(steps: &[Step]) {
    let dir = TempDir::new().unwrap();
    let api = Api::start_with(&flags(&dir));
    let mut actual = Runner::new(tls_proxy::open(&api.secure, &api.pki(), None));
    let differs = |step: &Step| {
        let difference = difference("", &step.response, &actual.send(step))?;
        Some(format!("{step}: {difference}"))
    };
    // Holdfast deliberately refuses to delete the IPAddress of a Service, which upstream deletes and recreates.
    let is_deliberate = |difference: &String| {
        difference.contains("is the cluster IP of the Service default/kubernetes")
    };
    let differences = steps.iter().filter_map(differs);
    assert_no_differences(&Vec::from_iter(
        differences.filter(|one| !is_deliberate(one)),
    ));
}

/// Returns one step per user, path and method. None of them changes any state.
fn every_path(document: &Value) -> Vec<Step> {
    let mut steps = Vec::new();
    let others = [
        "/",
        "/healthz",
        "/livez",
        "/readyz",
        "/readyz/ping",
        "/metrics",
        "/openapi/v3",
        "/version",
        "/absent",
        "/apis/a/v1/b",
    ];
    let others = others.map(|path| (path.to_owned(), json!({ "get": {} })));
    for (pattern, methods) in document["paths"]
        .as_object()
        .unwrap()
        .clone()
        .into_iter()
        .chain(others)
    {
        let path = pattern
            .replace("{namespace}", "default")
            .replace("{name}", "absent")
            .replace("{path}", "a/b")
            .replace("{logpath}", "a");
        let all = [
            ("get", Method::Get),
            ("post", Method::Post),
            ("put", Method::Put),
            ("patch", Method::MergePatch),
            ("delete", Method::Delete),
        ];
        for (name, method) in all
            .into_iter()
            .filter(|(name, _)| methods[name].is_object())
        {
            let path = if name == "get" {
                path.clone()
            } else {
                format!("{path}?dryRun=All")
            };
            let body = if name == "put" || name == "post" && path.contains("/absent/") {
                json!({ "metadata": { "name": "absent" } })
            } else {
                json!({})
            };
            steps.extend(USERS.map(|user| {
                let mut step = Step::new(method, &path, body.clone());
                step.user = Some(user.to_owned());
                step
            }));
        }
    }
    steps
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn authorization_matches_kube_apiserver() {
    let dir = TempDir::new().unwrap();
    let upstream = Upstream::start_with(&flags(&dir).join(" "));
    // Without this controller, the roles `view`, `edit` and `admin` are empty.
    let flags = format!(
        "--master=http://{} --controllers=clusterrole-aggregation --leader-elect=false --secure-port=0",
        upstream.endpoint
    );
    let _manager = Component::start("kube-controller-manager", &flags, dir.path());
    let get = |path: &str| {
        Connection::open(&upstream.endpoint)
            .unwrap()
            .call(&http_client::get(path))
            .unwrap()
    };
    eventually("the role admin", || {
        get(&format!("{RBAC}/clusterroles/admin"))
            .text()
            .contains("pods/log")
    });
    let [mut steps, later] = <[_; 2]>::try_from(load("authorization")).unwrap();
    steps.extend(every_path(&get("/openapi/v2").json()));
    steps.extend(later);
    let mut expected = Runner::new(upstream.anonymous_proxy());
    for step in &mut steps {
        step.response = expected.send(step);
        // Give kube-apiserver's caches time to catch up. It caches a valid token for ten seconds.
        if step.method != Method::Get && !step.path.contains("dryRun") {
            std::thread::sleep(std::time::Duration::from_millis(
                if step.method == Method::Delete && step.user.as_deref() == Some("master") {
                    11_000
                } else {
                    100
                },
            ));
        }
    }
    eprintln!("authorization: {} requests", steps.len());
    save_recording("authorization", &[&steps]);
    check(&steps);
}

#[test]
fn authorization_matches_the_recording() {
    check(&recorded::<Vec<Scenario>>("authorization").concat());
}
