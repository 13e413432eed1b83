//! Tests defaulting and create/update preparation against upstream's results and with property tests.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;
use crate::json::json;
use crate::scheme::schema;

#[derive(Deserialize)]
struct Case {
    name: String,
    given: Value,
    changes: BTreeMap<String, Value>,
}

fn cases() -> Vec<Case> {
    serde_saphyr::from_str(include_str!("cases.yaml")).unwrap()
}

fn kind(group: &str, version: &str, name: &str) -> ApiResource {
    let row =
        json!({ "group": group, "version": version, "kind": name, "plural": name.to_lowercase() });
    let mut resource = ApiResource::deserialize(&row).unwrap();
    resource.schema = Models::builtin().by_gvk(group, version, name);
    resource
}

fn resource_of(object: &Value) -> ApiResource {
    let api_version = object["apiVersion"].as_str().unwrap();
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    kind(group, version, object["kind"].as_str().unwrap())
}

fn defaulted(mut object: Value) -> Value {
    set_defaults(&resource_of(&object), &mut object);
    object
}

fn created(object: Value) -> Value {
    let mut object = defaulted(object);
    prepare_for_create(&resource_of(&object), &mut object);
    object
}

/// Collects the leaves by JSON pointer. Empty maps and lists count as leaves.
fn leaves(value: &Value, pointer: &str, found: &mut BTreeMap<String, Value>) {
    let below = |name: &str| match pointer {
        "" => name.to_owned(),
        _ => format!("{pointer}/{name}"),
    };
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, value) in fields {
                let name = name.replace('~', "~0").replace('/', "~1");
                leaves(value, &below(&name), found);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, value) in items.iter().enumerate() {
                leaves(value, &below(&index.to_string()), found);
            }
        }
        _ => {
            found.insert(pointer.to_owned(), value.clone());
        }
    }
}

fn changes(before: &Value, after: &Value) -> BTreeMap<String, Value> {
    let (mut old, mut new) = (BTreeMap::new(), BTreeMap::new());
    leaves(before, "", &mut old);
    leaves(after, "", &mut new);
    let removed = old.keys().filter(|pointer| !new.contains_key(*pointer));
    let removed: Vec<_> = removed
        .map(|pointer| (pointer.clone(), Value::Null))
        .collect();
    new.retain(|pointer, value| old.get(pointer) != Some(value));
    new.extend(removed);
    new
}

#[test]
fn objects_get_the_same_defaults_as_upstream() {
    for case in cases() {
        let defaulted = defaulted(case.given.clone());
        assert_eq!(
            changes(&case.given, &defaulted),
            case.changes,
            "{}",
            case.name
        );
    }
}

#[test]
fn defaulting_is_idempotent() {
    for case in cases() {
        let once = defaulted(case.given);
        assert_eq!(defaulted(once.clone()), once, "{}", case.name);
    }
}

/// Generates random objects for a schema, some of them malformed.
struct Generator(u64);

impl Generator {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    fn one_of(&mut self, values: &[Value]) -> Value {
        let index = self.below(values.len() as u64);
        values[usize::try_from(index).unwrap()].clone()
    }

    fn value(&mut self, schema: &Schema, depth: usize) -> Value {
        if self.below(60) == 0 || depth > 12 {
            return self.one_of(&[
                json!(null),
                json!(7),
                json!("x"),
                json!([]),
                json!([{}]),
                json!({}),
                json!({"a": []}),
            ]);
        }
        match Models::builtin().shape(schema) {
            Shape::Any => json!({ "any": 1 }),
            Shape::Boolean => self.one_of(&[json!(true), json!(false)]),
            Shape::Integer { .. } | Shape::Number => self.one_of(&[json!(0), json!(1), json!(-5)]),
            Shape::String(Format::DateTime) => {
                self.one_of(&[json!("2026-01-01T10:00:00.5+02:00"), json!("soon")])
            }
            Shape::String(_) => {
                let strings = [
                    "",
                    "a",
                    "RollingUpdate",
                    "ClientIP",
                    "LoadBalancer",
                    "Container",
                    "ExactCount",
                    "User",
                ];
                self.one_of(&strings.map(Value::from))
            }
            Shape::IntOrString => self.one_of(&[json!(0), json!("25%"), json!("")]),
            Shape::Quantity => {
                self.one_of(&[json!("1000m"), json!(1.5), json!("0.0001Gi"), json!("many")])
            }
            Shape::List(items) => (0..self.below(3))
                .map(|_| self.value(items, depth + 1))
                .collect(),
            Shape::Map(values) => {
                let names = ["cpu", "memory", "a"];
                let count = usize::try_from(self.below(4)).unwrap();
                names[..count]
                    .iter()
                    .map(|name| ((*name).to_owned(), self.value(values, depth + 1)))
                    .collect()
            }
            Shape::Object(fields) => {
                let mut object = Map::new();
                for (name, field) in fields.fields.iter() {
                    if self.below(3) != 0 {
                        object.insert(name.to_string(), self.value(field, depth + 1));
                    }
                }
                Value::Object(object)
            }
            Shape::Ref(_) => unreachable!("references are resolved"),
        }
    }
}

#[test]
fn defaulting_is_idempotent_for_random_objects() {
    let documents = schema::documents();
    let listed = documents
        .values()
        .filter_map(|document| document["x-kubernetes-group-version-kind"].as_array());
    let mut generator = Generator(37);
    let mut count = 0;
    for gvk in listed.flatten() {
        let string = |name: &str| gvk[name].as_str().unwrap();
        let resource = kind(string("group"), string("version"), string("kind"));
        for _ in 0..20 {
            let mut object = generator.value(&model_ref(resource.schema.unwrap()), 0);
            set_defaults(&resource, &mut object);
            let once = object.clone();
            set_defaults(&resource, &mut object);
            assert_eq!(
                changes(&once, &object),
                BTreeMap::new(),
                "{} {}",
                resource.api_version(),
                resource.kind
            );
            prepare_for_create(&resource, &mut object);
            let created = object.clone();
            set_defaults(&resource, &mut object);
            assert_eq!(
                changes(&created, &object),
                BTreeMap::new(),
                "{} {}",
                resource.api_version(),
                resource.kind
            );
            prepare_for_update(&resource, &mut object, &once);
            count += 1;
        }
    }
    assert!(count > 1000, "{count}");
}

fn job(labels: Value) -> Value {
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": { "name": "pi", "uid": "u-1" },
        "spec": { "template": { "metadata": { "labels": labels } } },
    })
}

fn created_job(job: Value) -> Value {
    let mut job = defaulted(job);
    prepare_for_create(&resource_of(&job), &mut job);
    job
}

#[test]
fn a_job_selects_its_pods_by_its_uid() {
    let defaulted = created_job(job(json!({})));
    let labels = json!({
        "batch.kubernetes.io/controller-uid": "u-1",
        "batch.kubernetes.io/job-name": "pi",
        "controller-uid": "u-1",
        "job-name": "pi",
    });
    assert_eq!(defaulted["spec"]["template"]["metadata"]["labels"], labels);
    assert_eq!(defaulted["metadata"]["labels"], labels);
    let selected = json!({ "matchLabels": { "batch.kubernetes.io/controller-uid": "u-1" } });
    assert_eq!(defaulted["spec"]["selector"], selected);
}

#[test]
fn a_job_keeps_its_own_selector() {
    let mut job = job(json!({ "app": "pi" }));
    job["spec"]["manualSelector"] = json!(true);
    job["spec"]["selector"] = json!({ "matchLabels": { "app": "pi" } });
    let defaulted = created_job(job.clone());
    assert_eq!(defaulted["spec"]["selector"], job["spec"]["selector"]);
    assert_eq!(
        defaulted["spec"]["template"]["metadata"]["labels"],
        json!({ "app": "pi" })
    );
}

#[test]
fn the_template_of_a_cron_job_gets_no_job_defaults() {
    let template = json!({ "metadata": { "uid": "u-1" }, "spec": { "template": {} } });
    let cron_job = json!({
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": { "name": "c", "uid": "u-1" },
        "spec": { "schedule": "* * * * *", "jobTemplate": template },
    });
    let spec = defaulted(cron_job)["spec"]["jobTemplate"]["spec"].clone();
    assert_eq!(spec.get("backoffLimit"), None);
    assert_eq!(spec.get("selector"), None);
    assert_eq!(spec["template"]["spec"]["dnsPolicy"], "ClusterFirst");
}

#[test]
fn crd_names_are_defaulted_from_the_kind() {
    let defaulted = defaulted(json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": "widgets.example.com" },
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": { "kind": "Widget", "plural": "widgets" },
            "versions": [{ "name": "v1alpha1", "served": true }, { "name": "v1", "served": true, "storage": true }],
        },
    }));
    let names = json!({ "kind": "Widget", "plural": "widgets", "singular": "widget", "listKind": "WidgetList" });
    assert_eq!(defaulted["spec"]["names"], names);
    assert_eq!(
        defaulted["spec"]["conversion"],
        json!({ "strategy": "None" })
    );
    assert_eq!(defaulted["spec"]["versions"][0]["storage"], false);
    assert_eq!(defaulted["status"]["storedVersions"], json!(["v1"]));
}

#[test]
fn only_the_metadata_of_custom_resources_is_normalized() {
    let resource = kind("example.com", "v1", "Widget");
    let mut object = json!({ "metadata": { "labels": {}, "name": "w" }, "spec": { "size": 0 } });
    set_defaults(&resource, &mut object);
    assert_eq!(
        object,
        json!({ "metadata": { "name": "w" }, "spec": { "size": 0 } })
    );
}

fn pod(spec: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "p", "labels": { "rev": "7" } }, "spec": spec })
}

fn container(resources: Value) -> Value {
    json!({ "name": "c", "image": "nginx", "resources": resources })
}

#[test]
fn a_new_pod_is_pending_and_gets_a_qos_class_from_its_resources() {
    let full = json!({ "limits": { "cpu": "1", "memory": "1Gi" } });
    for (containers, class) in [
        (vec![json!({})], "BestEffort"),
        (vec![json!({ "limits": { "x.com/gpu": 1 } })], "BestEffort"),
        (vec![full.clone(), full.clone()], "Guaranteed"),
        (
            vec![
                json!({ "limits": { "cpu": "1000m", "memory": "1024Mi" }, "requests": { "cpu": 1 } }),
            ],
            "Guaranteed",
        ),
        (vec![json!({ "requests": { "cpu": "1m" } })], "Burstable"),
        (vec![json!({ "limits": { "cpu": "1" } })], "Burstable"),
        (vec![full, json!({})], "Burstable"),
    ] {
        let containers: Vec<Value> = containers.into_iter().map(container).collect();
        let pod = created(pod(json!({ "containers": containers })));
        assert_eq!(
            pod["status"],
            json!({ "phase": "Pending", "qosClass": class }),
            "{containers:?}"
        );
    }
}

#[test]
fn pod_level_resources_are_computed_from_the_containers() {
    let limited = container(
        json!({ "limits": { "cpu": "1", "memory": "1Gi" }, "requests": { "cpu": "250m" } }),
    );
    let mut sidecar = container(json!({ "limits": { "cpu": "500m" } }));
    sidecar["restartPolicy"] = json!("Always");
    let spec = json!({
        "containers": [limited],
        "initContainers": [sidecar],
        "resources": { "requests": { "memory": "2Gi" } },
    });
    let pod = created(pod(spec));
    let resources = json!({
        "limits": { "cpu": "1500m" },
        "requests": { "cpu": "750m", "memory": "2Gi" },
    });
    assert_eq!(pod["spec"]["resources"], resources);
    assert_eq!(pod["status"]["qosClass"], "Burstable");
}

#[test]
fn match_label_keys_are_added_to_the_selectors() {
    let pod = created(pod(json!({
        "topologySpreadConstraints": [{ "labelSelector": {}, "matchLabelKeys": ["rev", "other"] }],
        "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [
            { "topologyKey": "zone", "labelSelector": {}, "mismatchLabelKeys": ["rev"] },
            { "topologyKey": "zone", "mismatchLabelKeys": ["rev"] },
        ] } },
    })));
    let spread = &pod["spec"]["topologySpreadConstraints"][0]["labelSelector"];
    let expression = json!({ "key": "rev", "operator": "In", "values": ["7"] });
    assert_eq!(*spread, json!({ "matchExpressions": [expression] }));
    let terms = &pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let expression = json!({ "key": "rev", "operator": "NotIn", "values": ["7"] });
    assert_eq!(
        terms[0]["labelSelector"],
        json!({ "matchExpressions": [expression] })
    );
    assert_eq!(terms[1].get("labelSelector"), None);
}

#[test]
fn match_label_keys_cannot_inflate_a_selector() {
    let keys: Vec<&str> = ["rev", "long"].repeat(20_000);
    let mut pod = pod(json!({
        "topologySpreadConstraints": [{ "labelSelector": {}, "matchLabelKeys": keys }],
    }));
    pod["metadata"]["labels"]["long"] = json!("x".repeat(1 << 20));
    let pod = created(pod);
    let selector = &pod["spec"]["topologySpreadConstraints"][0]["labelSelector"];
    let expression = json!({ "key": "rev", "operator": "In", "values": ["7"] });
    assert_eq!(
        *selector,
        json!({ "matchExpressions": [&expression, &expression] })
    );
}

#[test]
fn a_gated_pod_has_the_reason_scheduling_gated() {
    let pod = created(pod(json!({ "schedulingGates": [{ "name": "g" }] })));
    assert_eq!(pod["status"]["conditions"][0]["reason"], "SchedulingGated");
}

#[test]
fn a_status_in_a_create_request_is_ignored() {
    for (api_version, kind, status) in [
        ("apps/v1", "Deployment", json!({})),
        ("apps/v1", "ReplicaSet", json!({ "replicas": 0 })),
        (
            "apps/v1",
            "StatefulSet",
            json!({ "replicas": 0, "availableReplicas": 0 }),
        ),
        ("batch/v1", "Job", json!({})),
        ("v1", "Service", json!({ "loadBalancer": {} })),
        ("v1", "PersistentVolumeClaim", json!({ "phase": "Pending" })),
        ("v1", "Namespace", json!({ "phase": "Active" })),
        (
            "networking.k8s.io/v1",
            "Ingress",
            json!({ "loadBalancer": {} }),
        ),
    ] {
        let sent = json!({ "replicas": 3, "readyReplicas": 3, "phase": "Bound", "succeeded": 1 });
        let object = json!({ "apiVersion": api_version, "kind": kind, "metadata": { "name": "a" }, "status": sent });
        assert_eq!(created(object)["status"], status, "{kind}");
    }
}

#[test]
fn a_new_node_keeps_the_status_that_it_sends() {
    let status = json!({ "capacity": { "cpu": "4000m" } });
    let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "n" }, "status": status });
    assert_eq!(
        created(node)["status"]["allocatable"],
        json!({ "cpu": "4" })
    );
}

#[test]
fn a_new_volume_records_when_it_became_pending() {
    let volume = created(json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": { "name": "v", "creationTimestamp": "2026-08-01T10:00:00Z" },
    }));
    let status = json!({ "phase": "Pending", "lastPhaseTransitionTime": "2026-08-01T10:00:00Z" });
    assert_eq!(volume["status"], status);
}

#[test]
fn a_device_taint_records_when_it_was_added() {
    let rule = created(json!({
        "apiVersion": "resource.k8s.io/v1",
        "kind": "DeviceTaintRule",
        "metadata": { "name": "t", "creationTimestamp": "2026-08-01T10:00:00Z" },
        "spec": { "taint": { "key": "k", "effect": "NoExecute" } },
    }));
    assert_eq!(rule["spec"]["taint"]["timeAdded"], "2026-08-01T10:00:00Z");
}

#[test]
fn quantities_outside_the_core_group_are_not_rounded() {
    let overhead = json!({ "podFixed": { "cpu": "3u" } });
    let class = json!({ "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {}, "overhead": overhead });
    assert_eq!(defaulted(class)["overhead"], overhead);
    let pod = defaulted(pod(json!({ "overhead": { "cpu": "3u" } })));
    assert_eq!(pod["spec"]["overhead"], json!({ "cpu": "1m" }));
}

#[test]
fn pod_cidr_and_pod_cidrs_are_synced() {
    let node = |spec| {
        defaulted(json!({ "apiVersion": "v1", "kind": "Node", "metadata": {}, "spec": spec }))["spec"]
            .clone()
    };
    let both = json!({ "podCIDR": "10.0.0.0/24", "podCIDRs": ["10.0.0.0/24"] });
    assert_eq!(node(json!({ "podCIDR": "10.0.0.0/24" })), both);
    assert_eq!(node(json!({ "podCIDRs": ["10.0.0.0/24"] })), both);
    assert_eq!(
        node(json!({ "podCIDR": "10.0.0.0/24", "podCIDRs": ["10.1.0.0/24"] })),
        both
    );
}

#[test]
fn a_namespace_gets_its_finalizer_only_on_creation() {
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "n" } });
    assert_eq!(defaulted(namespace.clone())["spec"], json!({}));
    assert_eq!(
        created(namespace)["spec"],
        json!({ "finalizers": ["kubernetes"] })
    );
}

#[test]
fn a_claim_has_its_data_source_in_both_fields() {
    let claim = |spec| json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {}, "spec": spec });
    let source =
        json!({ "kind": "VolumeSnapshot", "name": "s", "apiGroup": "snapshot.storage.k8s.io" });
    for field in ["dataSource", "dataSourceRef"] {
        let claim = created(claim(json!({ field: source })));
        assert_eq!(claim["spec"]["dataSource"], source);
        assert_eq!(claim["spec"]["dataSourceRef"], source);
    }
    let mut elsewhere = source;
    elsewhere["namespace"] = json!("other");
    let claim = created(claim(json!({ "dataSourceRef": elsewhere })));
    assert_eq!(claim["spec"].get("dataSource"), None);
}

#[test]
fn a_daemon_set_counts_the_changes_of_its_template() {
    let annotation = "deprecated.daemonset.template.generation";
    let old = created(
        json!({ "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": { "name": "d" } }),
    );
    assert_eq!(old["metadata"]["annotations"][annotation], "1");
    let resource = resource_of(&old);
    let mut new = old.clone();
    new["metadata"]
        .as_object_mut()
        .unwrap()
        .remove("annotations");
    prepare_for_update(&resource, &mut new, &old);
    assert_eq!(new["metadata"]["annotations"][annotation], "1");
    new["spec"]["template"]["spec"]["priority"] = json!(1);
    prepare_for_update(&resource, &mut new, &old);
    assert_eq!(new["metadata"]["annotations"][annotation], "2");
}

#[test]
fn pod_level_resources_survive_updates_by_old_clients() {
    let old = created(pod(json!({ "resources": { "limits": { "cpu": "1" } } })));
    let mut new = old.clone();
    new["spec"].as_object_mut().unwrap().remove("resources");
    prepare_for_update(&resource_of(&old), &mut new, &old);
    assert_eq!(new["spec"]["resources"], old["spec"]["resources"]);
}

#[test]
fn changing_cluster_ip_updates_cluster_ips() {
    let service = |address: &str, list: Value| {
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "spec": { "clusterIP": address, "clusterIPs": list },
        })
    };
    let old = service("10.0.0.1", json!(["10.0.0.1"]));
    for (address, list, expected) in [
        ("10.0.0.1", json!(["10.0.0.1"]), json!(["10.0.0.1"])),
        ("10.0.0.2", json!(["10.0.0.1"]), json!(["10.0.0.2"])),
        ("10.0.0.2", json!(["10.0.0.3"]), json!(["10.0.0.3"])),
        ("", json!(["10.0.0.1"]), Value::Null),
    ] {
        let mut new = service(address, list);
        prepare_for_update(&resource_of(&old), &mut new, &old);
        assert_eq!(new["spec"]["clusterIPs"], expected);
    }
}

#[test]
fn the_requests_of_many_init_containers_are_summed() {
    let sidecar = |number: u32| {
        let requests = json!({ "cpu": "1", (format!("example.com/{number}")): "1" });
        json!({ "restartPolicy": "Always", "resources": { "requests": requests } })
    };
    let sidecars: Vec<Value> = (0..10_000).map(sidecar).collect();
    let mut pod = pod(json!({
        "initContainers": sidecars,
        "resources": { "requests": { "memory": "1Gi" } },
    }));
    prepare_for_create(&resource_of(&pod), &mut pod);
    assert_eq!(pod["spec"]["resources"]["requests"]["cpu"], "10k");
}
