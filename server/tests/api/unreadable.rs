//! The server stores only what it can read again, and an administrator can delete what it cannot read.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use crate::api::auth::{RBAC, binding};
use crate::api::custom_resources::crd;
use crate::api::harness::{Api, CONFIG_MAPS, config_map};
use crate::api::http_client::{
    Connection, JSON, MERGE, PROTOBUF, YAML, delete, get, patch, post, put,
};

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const OPTION: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

/// Checks that the object `a` can be listed in these formats, and is valid as a request.
fn assert_readable(api: &Api, collection: &str, formats: &[&str]) -> Value {
    for format in formats {
        let list = api.send(&get(format!("{collection}?includeObject=Object")).accept(format));
        assert_eq!(list.status, 200, "{format}: {}", list.text());
    }
    let path = format!("{collection}/a?fieldValidation=Strict");
    let object = api.read(&path);
    api.send(&put(&path, &object)).ok(200);
    object
}

#[test]
fn annotations_of_an_autoscaler_are_decoded_like_the_fields_that_they_become() {
    let api = Api::shared();
    api.namespace("annotated");
    let [v1, v2] = ["v1", "v2"].map(|version| {
        format!("/apis/autoscaling/{version}/namespaces/annotated/horizontalpodautoscalers")
    });
    let convert = |name: &str, text: &str| {
        let annotations = json!({ format!("autoscaling.alpha.kubernetes.io/{name}"): text });
        let target = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": "web" });
        let created = api.send(&post(
            &v1,
            &json!({
                "metadata": { "name": "a", "annotations": annotations },
                "spec": { "maxReplicas": 2, "scaleTargetRef": target },
            }),
        ));
        if created.status == 422 {
            return Value::Null;
        }
        created.ok(201);
        let [converted, _] =
            [&v2, &v1].map(|path| assert_readable(&api, path, &[JSON, YAML, PROTOBUF, TABLE]));
        api.send(&delete(format!("{v1}/a"))).ok(200);
        converted
    };
    let deep = |levels| format!(r#"{{"x":{}{}}}"#, "[".repeat(levels), "]".repeat(levels));
    for name in ["behavior", "metrics", "current-metrics", "conditions"] {
        for text in [
            &deep(126),
            &format!("[{}]", deep(125)),
            "7",
            r#"{"ScaleUp":"fast"}"#,
            r#"[{"type":1,"lastTransitionTime":"never"}]"#,
            r#"[{"type":"Pods","pods":{"metricName":"m","targetAverageValue":"1","selector":3}}]"#,
        ] {
            convert(name, text);
        }
    }
    let rules = r#"{"ScaleUp":{"Policies":[{"Type":"Pods","Value":7,"PeriodSeconds":15}]}}"#;
    let rules = &convert("behavior", rules)["spec"]["behavior"]["scaleUp"];
    assert_eq!(rules["policies"][0]["value"], 7);
    assert_eq!(rules["stabilizationWindowSeconds"], 0);
}

#[test]
fn the_depth_limit_includes_managed_fields() {
    let api = Api::shared();
    let any = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    api.create(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        &crd("deep.example.com", &[("v1", any.clone()), ("v2", any)]),
    );
    let [v1, v2] = ["v1", "v2"]
        .map(|version| format!("/apis/deep.example.com/{version}/namespaces/default/tasks"));
    let task = |levels| {
        let spec = (0..levels).fold(json!(1), |inner, _| json!({ "\"{": inner }));
        json!({ "apiVersion": "deep.example.com/v1", "kind": "Task", "metadata": { "name": "a" }, "spec": spec })
    };
    let assert_rejected = |request| {
        api.send(&request)
            .assert_error_contains(400, "BadRequest", "max depth")
    };
    assert_rejected(post(&v1, &task(95)));
    assert_rejected(post(format!("{v1}?dryRun=All"), &task(95)));
    api.create(&v1, &task(94));
    assert_rejected(patch(MERGE, format!("{v1}/a"), task(95).to_string()));
    let forced = format!("{v1}/a?fieldManager=test&force=true");
    assert_rejected(patch(
        "application/apply-patch+yaml",
        forced,
        task(95).to_string(),
    ));
    for path in [v1, v2] {
        assert_readable(&api, &path, &[JSON, YAML, TABLE]);
    }
}

#[test]
fn yaml_responses_have_no_characters_that_yaml_forbids() {
    let api = Api::shared();
    let path = api.namespace("unprintable");
    for padding in [0, 200_000] {
        let text = ['\u{7f}', '\u{85}', '\u{9f}', '\u{2028}', '\u{ffff}'];
        let mut object = config_map(&format!("a{padding}"));
        object["data"]["padding"] = "a".repeat(padding).into();
        for (index, character) in text.iter().enumerate() {
            object["data"][index.to_string()] = format!("a{character}b").into();
        }
        api.create(&path, &object);
        let list = api.send(&get(&path).accept(YAML));
        assert_eq!(list.status, 200);
        assert_eq!(list.text().matches(text).next(), None, "{padding}");
    }
}

#[test]
fn a_corrupt_object_is_deleted_only_with_the_option_and_its_verb() {
    let api = Api::start_with(&["--guard-registry=false".to_owned()]);
    let token = api.account("tenant");
    api.create(
        &format!("{RBAC}/namespaces/default/rolebindings"),
        &binding("tenant", "admin"),
    );
    let (key, path) = ("/registry/configmaps/default/a", format!("{CONFIG_MAPS}/a"));
    let unsafe_delete = |query: &str| delete(format!("{path}?{OPTION}=true{query}"));
    api.create(CONFIG_MAPS, &config_map("a"));
    api.send(&unsafe_delete("")).assert_error_contains(
        422,
        "Invalid",
        "exclusively used to delete corrupt",
    );
    api.send(&delete(format!("{CONFIG_MAPS}?{OPTION}=true")))
        .ok(422);
    for value in [
        r#"{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"#,
        "k8s:enc:aesgcm:v1:lost:0",
    ] {
        let record =
            json!({ "key": BASE64_STANDARD.encode(key), "value": BASE64_STANDARD.encode(value) });
        let mut etcd = Connection::open(&api.etcd).unwrap();
        etcd.call(&post("/v3/kv/put", &record)).unwrap().ok(200);
        api.send(&delete(&path)).ok(500);
        api.send(&unsafe_delete("").bearer(&token))
            .assert_error_contains(403, "Forbidden", "unsafe-delete-ignore-read-errors");
        api.send(&unsafe_delete("&gracePeriodSeconds=0")).ok(422);
        api.send(&unsafe_delete("&dryRun=All")).ok(200);
        api.send(&get(CONFIG_MAPS).accept(TABLE))
            .assert_error_contains(500, "InternalError", key);
        api.send(&delete(&path).with(JSON, json!({ OPTION: true }).to_string()))
            .ok(200);
        api.send(&get(CONFIG_MAPS).accept(TABLE)).ok(200);
        api.send(&unsafe_delete("")).ok(404);
    }
}
