//! Random objects with every list and map type, and for the CRDs in `managed_fields.yaml` and `cel.yaml`.

use std::cell::RefCell;

use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use serde::Serialize;
use serde_json::{Value, json};

/// The value of a field that is left out.
const ABSENT: &str = "<absent>";

/// Makes the random choices for one object.
pub(super) struct Random<'a> {
    rng: RefCell<&'a mut StdRng>,
    /// The probability of each optional field.
    density: f64,
}

pub(super) type Generator = fn(&Random<'_>) -> Value;

pub(super) fn generate(generator: Generator, density: f64, rng: &mut StdRng) -> Value {
    fn prune(value: Value) -> Value {
        match value {
            Value::Array(items) => items.into_iter().map(prune).collect(),
            Value::Object(fields) => fields
                .into_iter()
                .filter(|(_, value)| value != ABSENT)
                .map(|(name, value)| (name, prune(value)))
                .collect(),
            other => other,
        }
    }
    prune(generator(&Random {
        rng: RefCell::new(rng),
        density,
    }))
}

impl Random<'_> {
    fn maybe(&self, value: impl Serialize) -> Value {
        if self.rng.borrow_mut().random_bool(self.density) {
            json!(value)
        } else {
            json!(ABSENT)
        }
    }

    fn one_of(&self, choices: impl Serialize) -> Value {
        json!(choices)
            .as_array()
            .unwrap()
            .choose(*self.rng.borrow_mut())
            .unwrap()
            .clone()
    }

    /// Returns at least one of the choices, in random order.
    fn some_of(&self, choices: impl Serialize) -> Value {
        let (mut items, mut rng) = (
            json!(choices).as_array().unwrap().clone(),
            self.rng.borrow_mut(),
        );
        items.shuffle(*rng);
        json!(items[..rng.random_range(1..=items.len())])
    }
}

fn letter(r: &Random<'_>) -> Value {
    r.one_of(["a", "b"])
}

fn labels(r: &Random<'_>) -> Value {
    json!({ "a": r.maybe(letter(r)), "b": r.maybe(letter(r)) })
}

fn metadata(r: &Random<'_>) -> Value {
    json!({
        "labels": r.maybe(labels(r)),
        "annotations": r.maybe(labels(r)),
        "finalizers": r.maybe(r.some_of(["example.com/a", "example.com/b", "example.com/c"])),
    })
}

fn number(r: &Random<'_>) -> Value {
    r.one_of([1, 2, 3])
}

fn conditions(r: &Random<'_>) -> Value {
    r.some_of(json!([
        { "type": "A", "status": "True", "reason": r.maybe(letter(r)) },
        { "type": "B", "status": "False", "lastTransitionTime": r.maybe("2026-01-02T03:04:05Z") },
    ]))
}

fn containers(r: &Random<'_>) -> Value {
    r.some_of(json!([
        {
            "name": "a",
            "image": letter(r),
            "args": r.maybe(r.some_of(["a", "b"])),
            "env": r.maybe(r.some_of(json!([
                { "name": "A", "value": r.maybe(letter(r)) },
                { "name": "B", "value": r.maybe(letter(r)) },
                { "name": r.one_of(["C", "C", "C", "A"]), "value": "c" },
            ]))),
            "resources": r.maybe(json!({ "limits": r.maybe(json!({ "cpu": r.maybe(r.one_of(json!([1, "1000m", "2"]))), "memory": r.maybe("1Gi") })) })),
        },
        {
            "name": "b",
            "image": "b",
            "ports": r.maybe(r.some_of(json!([
                { "containerPort": 80, "protocol": r.maybe("TCP"), "name": r.maybe(letter(r)) },
                { "containerPort": 443 },
                { "containerPort": 80, "protocol": "UDP" },
            ]))),
        },
        { "name": "c", "image": "c", "securityContext": r.maybe(json!({ "runAsUser": r.maybe(number(r)) })) },
    ]))
}

fn gate_number(r: &Random<'_>) -> Value {
    r.one_of([1, 1, 2, 2, 2, 3])
}

fn gate_text(r: &Random<'_>) -> Value {
    r.one_of(["a", "a", "a", "a", "a", "a", "b", "b", "bad"])
}

fn string_with_rule(r: &Random<'_>) -> Value {
    json!({
        "type": "string",
        "maxLength": r.maybe(r.one_of([10, 3000, 20000])),
        "x-kubernetes-validations": [
            {
                "rule": r.one_of([
                    "self != ''",
                    "self == oldSelf",
                    "self.contains(self)",
                    "self.matches('^[a-z]+(-[a-z]+)*$')",
                    "self",
                    "self.nope > 1",
                    "self.find('(') == ''",
                    "int('a') < 1",
                    "self.includes('a')",
                ]),
                "messageExpression": r.maybe(r.one_of(["'no'", "self + string(1)", "1", "nope"])),
                "optionalOldSelf": r.maybe(r.one_of([true, false])),
            },
        ],
    })
}

fn schema_with_rule(r: &Random<'_>) -> Value {
    json!({
        "type": "object",
        "properties": r.one_of(json!([
            { "a": string_with_rule(r) },
            { "a": { "type": "array", "maxItems": r.maybe(r.one_of([10, 1000])), "items": string_with_rule(r) } },
            { "a": { "type": "object", "maxProperties": r.maybe(20), "additionalProperties": string_with_rule(r) } },
            { "a": { "type": "integer", "default": gate_number(r), "x-kubernetes-validations": [{ "rule": "self < 2" }] } },
        ])),
    })
}

pub(super) fn config_map(r: &Random<'_>) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata(r),
        "data": r.maybe(r.one_of(json!([labels(r), labels(r), null]))),
    })
}

pub(super) fn deployment(r: &Random<'_>) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata(r),
        "spec": {
            "replicas": r.maybe(number(r)),
            "paused": r.maybe(r.one_of([true, false])),
            "strategy": r.maybe(json!({ "rollingUpdate": r.maybe(json!({ "maxSurge": r.maybe(r.one_of(json!([1, "50%"]))) })) })),
            "selector": { "matchLabels": { "app": "a" } },
            "template": {
                "metadata": { "labels": { "app": "a", "b": r.maybe(letter(r)) } },
                "spec": {
                    "nodeSelector": r.maybe(labels(r)),
                    "tolerations": r.maybe(r.some_of(json!([{ "key": "a", "operator": "Exists" }, { "key": "b", "value": "b" }]))),
                    "volumes": r.maybe(r.some_of(json!([
                        { "name": "a", "emptyDir": { "medium": r.maybe("Memory") } },
                        { "name": "b", "configMap": { "name": letter(r) } },
                    ]))),
                    "containers": containers(r),
                },
            },
        },
        "status": r.maybe(json!({ "replicas": r.maybe(number(r)), "conditions": r.maybe(conditions(r)) })),
    })
}

pub(super) fn pod(r: &Random<'_>) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "labels": r.maybe(labels(r)) },
        "spec": {
            "automountServiceAccountToken": false,
            "serviceAccountName": "default",
            "containers": [{ "name": "a", "image": letter(r) }],
        },
        "status": r.maybe(json!({ "phase": r.maybe("Running"), "message": r.maybe(letter(r)), "conditions": r.maybe(conditions(r)) })),
    })
}

pub(super) fn service(r: &Random<'_>) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "labels": r.maybe(labels(r)) },
        "spec": {
            "clusterIP": "None",
            "selector": { "a": letter(r), "b": r.maybe("b") },
            "ports": r.some_of(json!([
                { "name": "a", "port": 80, "targetPort": r.maybe(r.one_of(json!([8080, "web"]))) },
                { "name": "b", "port": 53, "protocol": "UDP" },
                { "name": "c", "port": 53 },
            ])),
        },
    })
}

pub(super) fn autoscaler(r: &Random<'_>) -> Value {
    r.one_of(json!([
        {
            "apiVersion": "autoscaling/v1",
            "kind": "HorizontalPodAutoscaler",
            "metadata": { "labels": r.maybe(labels(r)) },
            "spec": {
                "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": letter(r) },
                "minReplicas": r.maybe(number(r)),
                "maxReplicas": 5,
                "targetCPUUtilizationPercentage": r.maybe(number(r)),
            },
            "status": r.maybe(json!({ "desiredReplicas": r.maybe(number(r)) })),
        },
        {
            "apiVersion": "autoscaling/v2",
            "kind": "HorizontalPodAutoscaler",
            "metadata": { "labels": r.maybe(labels(r)) },
            "spec": {
                "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": letter(r) },
                "minReplicas": r.maybe(number(r)),
                "maxReplicas": r.one_of([5, 6]),
                "metrics": r.maybe(json!([
                    {
                        "type": "Resource",
                        "resource": { "name": "cpu", "target": { "type": "Utilization", "averageUtilization": number(r) } },
                    },
                ])),
            },
            "status": r.maybe(json!({ "desiredReplicas": r.maybe(number(r)) })),
        },
    ]))
}

pub(super) fn thing(r: &Random<'_>) -> Value {
    json!({
        "apiVersion": "example.com/v1",
        "kind": "Thing",
        "metadata": metadata(r),
        "status": r.maybe(json!({ "size": r.maybe(number(r)), "note": r.maybe(letter(r)) })),
        "spec": {
            "size": r.maybe(number(r)),
            "mode": r.maybe(letter(r)),
            "maybe": r.maybe(r.one_of(json!(["a", null]))),
            "either": r.maybe(r.one_of(json!(["a", 1]))),
            "list": r.maybe(r.some_of(["a", "b"])),
            "set": r.maybe(r.one_of(json!([[], r.some_of([1, 2, 3, 10]), r.some_of([1, 2, 3, 10])]))),
            "whole": r.maybe(labels(r)),
            "map": r.maybe(json!({ "a": r.maybe(labels(r)), "b": r.maybe(labels(r)) })),
            "any": r.maybe(r.one_of(json!([1, ["a"], { "a": r.maybe(r.one_of(json!(["a", null, labels(r)]))), "b": r.maybe(labels(r)) }]))),
            "inner": r.maybe(json!({
                "apiVersion": "v1",
                "kind": "A",
                "metadata": r.maybe(json!({ "labels": { "a": letter(r) } })),
                "data": r.maybe(labels(r)),
            })),
            "ports": r.maybe(r.some_of(json!([
                { "port": 80, "protocol": r.maybe("TCP"), "more": r.maybe(labels(r)) },
                { "port": 443 },
                { "port": 80, "protocol": "UDP" },
                { "port": 1 },
            ]))),
            "differs": r.maybe(labels(r)),
        },
    })
}

pub(super) fn gate(r: &Random<'_>) -> Value {
    json!({
        "apiVersion": "example.com/v1",
        "kind": "Gate",
        "status": r.maybe(json!({ "count": gate_number(r) })),
        "spec": {
            "least": r.maybe(gate_number(r)),
            "most": r.maybe(gate_number(r)),
            "by-zero": r.maybe(r.one_of([1, 1, 1, 1, 0, 2])),
            "name": r.maybe(gate_text(r)),
            "fixed": r.maybe(gate_text(r)),
            "either": r.maybe(r.one_of(json!([1, 1, 1, 1, 1, 0, "a"]))),
            "wait": r.maybe(r.one_of(["1h", "90m", "1 day", "2d"])),
            "words": r.maybe(r.some_of(json!(["a", r.one_of(["b", "b", "b", "b", "bad", "much too long"])]))),
            "labels": r.maybe(r.one_of(json!([{ "a": gate_text(r) }, { "a": "a" }, { "a": "a", "b": gate_text(r) }, { "b": "b" }]))),
            "set": r.maybe(r.some_of([1, 2])),
            "ports": r.maybe(r.some_of(json!([{ "name": "a", "port": gate_number(r) }, { "name": "b", "port": 1 }]))),
        },
    })
}

pub(super) fn crd(r: &Random<'_>) -> Value {
    json!({
        "metadata": { "name": "tries.example.com" },
        "spec": {
            "group": "example.com",
            "scope": "Cluster",
            "names": { "plural": "tries", "kind": "Try" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": schema_with_rule(r) } }],
        },
    })
}

pub(super) fn thing_in_any_version(r: &Random<'_>) -> Value {
    let mut v2 = thing(r);
    v2["apiVersion"] = json!("example.com/v2");
    v2["metadata"] = json!({ "labels": r.maybe(labels(r)) });
    v2["status"] = r.maybe(json!({ "size": r.maybe(number(r)) }));
    r.one_of([thing(r), v2])
}
