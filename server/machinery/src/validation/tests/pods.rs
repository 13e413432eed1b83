//! Validation of pods and containers.

use super::*;
use crate::json::json;

#[test]
fn a_pod_needs_containers_with_a_name_and_an_image() {
    assert_create_errors(
        "Pod",
        &[("/spec/containers", json!([]))],
        &["spec.containers: Required value"],
    );
    assert_create_errors(
        "Pod",
        &[
            ("/spec/containers/0/name", json!("Web")),
            ("/spec/containers/0/image", Value::Null),
        ],
        &[
            "spec.containers[0].name: Invalid value: \"Web\": a lowercase RFC 1123 label must consist of lower case \
             alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or \
             '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')",
            "spec.containers[0].image: Required value",
        ],
    );
    assert_create_errors(
        "Pod",
        &[("/spec/initContainers/0/name", json!("web"))],
        &["spec.initContainers[0].name: Duplicate value: \"web\""],
    );
    assert_create_errors(
        "Pod",
        &[("/spec/containers/0/image", json!(" a"))],
        &[
            "spec.containers[0].image: Invalid value: \" a\": must not have leading or trailing whitespace",
        ],
    );
}

#[test]
fn containers_may_use_only_volumes_and_claims_of_the_pod() {
    assert_create_errors(
        "Pod",
        &[("/spec/containers/0/volumeMounts/0/name", json!("none"))],
        &["spec.containers[0].volumeMounts[0].name: Not found: \"none\""],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/containers/0/volumeMounts/-",
            json!({ "name": "data", "mountPath": "/etc" }),
        )],
        &["spec.containers[0].volumeMounts[1].mountPath: Invalid value: \"/etc\": must be unique"],
    );
    assert_create_errors(
        "Pod",
        &[("/spec/volumes/1/name", json!("config"))],
        &["spec.volumes[1].name: Duplicate value: \"config\""],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/containers/0/volumeDevices",
            json!([{ "name": "config", "devicePath": "/dev/a" }]),
        )],
        &[
            "spec.containers[0].volumeDevices[0].name: Invalid value: \"config\": can only use volume source type of \
           PersistentVolumeClaim or Ephemeral for block mode",
            "spec.containers[0].volumeMounts[0].name: Invalid value: \"config\": must not already exist in volumeDevices",
            "spec.containers[0].volumeDevices[0].name: Invalid value: \"config\": must not already exist in volumeMounts",
        ],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/containers/0/resources/claims",
            json!([{ "name": "gpu" }]),
        )],
        &[
            "spec.containers[0].resources.claims[0]: Not found: \"gpu\": must be one of the names in \
           pod.spec.resourceClaims which is empty",
        ],
    );
}

#[test]
fn container_fields_accept_only_valid_values() {
    assert_create_errors(
        "Pod",
        &[
            (
                "/spec/containers/0/ports",
                json!([
                    { "name": "80", "containerPort": 0, "protocol": "TCP" },
                    { "containerPort": 70000, "protocol": "ICMP", "hostPort": 5 },
                    { "containerPort": 1, "protocol": "ICMP", "hostPort": 5 },
                ]),
            ),
            ("/spec/containers/0/livenessProbe", Value::Null),
        ],
        &[
            "spec.containers[0].ports[0].name: Invalid value: \"80\": must contain at least one letter (a-z)",
            "spec.containers[0].ports[0].containerPort: Required value",
            "spec.containers[0].ports[1].containerPort: Invalid value: 70000: must be between 1 and 65535, inclusive",
            "spec.containers[0].ports[1].protocol: Unsupported value: \"ICMP\": supported values: \"SCTP\", \"TCP\", \
             \"UDP\"",
            "spec.containers[0].ports[2].protocol: Unsupported value: \"ICMP\": supported values: \"SCTP\", \"TCP\", \
             \"UDP\"",
            "spec.containers[0].ports[2].hostPort: Duplicate value: \"ICMP//5\"",
        ],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/containers/0/env",
            json!([
                { "name": "A=B" },
                { "value": "x" },
                { "name": "C", "value": "x", "valueFrom": { "fieldRef": { "fieldPath": "spec.x" } } },
                { "name": "D", "valueFrom": {} },
            ]),
        )],
        &[
            "spec.containers[0].env[0].name: Invalid value: \"A=B\": a valid environment variable name must consist only \
             of printable ASCII characters other than '='",
            "spec.containers[0].env[1].name: Required value",
            "spec.containers[0].env[2].valueFrom.fieldRef.fieldPath: Unsupported value: \"spec.x\": supported values: \
             \"metadata.name\", \"metadata.namespace\", \"metadata.uid\", \"spec.nodeName\", \
             \"spec.serviceAccountName\", \"status.hostIP\", \"status.hostIPs\", \"status.podIP\", \"status.podIPs\"",
            "spec.containers[0].env[2].valueFrom: Invalid value: \"\": may not be specified when `value` is not empty",
            "spec.containers[0].env[3].valueFrom: Invalid value: \"\": must specify one of: `fieldRef`, \
             `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`",
        ],
    );
    assert_create_errors(
        "Pod",
        &[
            ("/spec/containers/0/imagePullPolicy", json!("Sometimes")),
            (
                "/spec/containers/0/livenessProbe",
                json!({ "periodSeconds": -1, "successThreshold": 2 }),
            ),
            (
                "/spec/containers/0/lifecycle/preStop/sleep/seconds",
                json!(31),
            ),
        ],
        &[
            "spec.containers[0].imagePullPolicy: Unsupported value: \"Sometimes\": supported values: \"Always\", \
             \"IfNotPresent\", \"Never\"",
            "spec.containers[0].lifecycle.preStop.sleep: Invalid value: 31: must be non-negative and less than \
             terminationGracePeriodSeconds (30)",
            "spec.containers[0].livenessProbe: Required value: must specify a handler type",
            "spec.containers[0].livenessProbe.periodSeconds: Invalid value: -1: must be greater than or equal to 0",
            "spec.containers[0].livenessProbe.successThreshold: Invalid value: 2: must be 1",
        ],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/initContainers/0/livenessProbe",
            json!({ "exec": { "command": ["a"] } }),
        )],
        &[
            "spec.initContainers[0].livenessProbe: Forbidden: may not be set for init containers without \
           restartPolicy=Always",
        ],
    );
}

#[test]
fn pod_fields_accept_only_valid_values() {
    assert_create_errors(
        "Pod",
        &[
            ("/spec/restartPolicy", json!("Often")),
            ("/spec/dnsPolicy", json!("None")),
            ("/spec/nodeSelector", json!({ "a b": "c" })),
            ("/spec/activeDeadlineSeconds", json!(0)),
            ("/spec/hostname", json!("a.b")),
        ],
        &[
            "spec.restartPolicy: Unsupported value: \"Often\": supported values: \"Always\", \"OnFailure\", \"Never\"",
            "spec.nodeSelector: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or \
             '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', \
             regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')",
            "spec.dnsConfig: Required value: must provide `dnsConfig` when `dnsPolicy` is None",
            "spec.activeDeadlineSeconds: Invalid value: 0: must be between 1 and 2147483647, inclusive",
            "spec.hostname: Invalid value: \"a.b\": must not contain dots",
        ],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/tolerations",
            json!([{ "operator": "Equal" }, { "key": "a", "operator": "Exists", "value": "b" }, { "key": "a", "effect": "No", "tolerationSeconds": 1 }]),
        )],
        &[
            "spec.tolerations[0].operator: Invalid value: \"Equal\": operator must be Exists when `key` is empty, which \
             means \"match all values and all keys\"",
            "spec.tolerations[1].operator: Invalid value: \"b\": value must be empty when `operator` is 'Exists'",
            "spec.tolerations[2].effect: Invalid value: \"No\": effect must be 'NoExecute' when `tolerationSeconds` is set",
            "spec.tolerations[2].effect: Unsupported value: \"No\": supported values: \"NoSchedule\", \
             \"PreferNoSchedule\", \"NoExecute\"",
        ],
    );
    assert_create_errors(
        "Pod",
        &[
            (
                "/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms",
                json!([]),
            ),
            (
                "/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/0/weight",
                json!(101),
            ),
            ("/spec/topologySpreadConstraints/0/maxSkew", json!(0)),
            (
                "/spec/topologySpreadConstraints/0/whenUnsatisfiable",
                json!("Cry"),
            ),
        ],
        &[
            "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: Required value: \
             must have at least one node selector term",
            "spec.affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight: Invalid value: 101: \
             must be in the range 1-100",
            "spec.topologySpreadConstraints[0].maxSkew: Invalid value: 0: must be greater than zero",
            "spec.topologySpreadConstraints[0].whenUnsatisfiable: Unsupported value: \"Cry\": supported values: \
             \"DoNotSchedule\", \"ScheduleAnyway\"",
        ],
    );
    assert_create_errors(
        "Pod",
        &[(
            "/spec/ephemeralContainers",
            json!([{ "name": "e", "image": "e" }]),
        )],
        &["spec.ephemeralContainers: Forbidden: cannot be set on create"],
    );
}

#[test]
fn only_a_few_fields_of_a_pod_can_be_changed() {
    assert_update_errors(
        "Pod",
        &[("/spec/containers/0/image", json!("nginx:2"))],
        &[],
    );
    assert_update_errors("Pod", &[("/spec/activeDeadlineSeconds", json!(10))], &[]);
    assert_update_errors(
        "Pod",
        &[(
            "/spec/tolerations/-",
            json!({ "key": "b", "operator": "Exists" }),
        )],
        &[],
    );
    assert_update_errors(
        "Pod",
        &[("/spec/tolerations/0/tolerationSeconds", json!(5))],
        &[],
    );
    assert_update_errors(
        "Pod",
        &[("/spec/nodeName", json!("node"))],
        &[
            "spec: Forbidden: pod updates may not change fields other than \
           `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` \
           (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it \
           was previously negative)\n- nodeName: null\n+ nodeName: \"node\"\n",
        ],
    );
    assert_update_errors(
        "Pod",
        &[("/spec/containers/-", json!({ "name": "b", "image": "b" }))],
        &["spec.containers: Forbidden: pod updates may not add or remove containers"],
    );
    assert_update_errors(
        "Pod",
        &[("/spec/tolerations", Value::Null)],
        &[
            "spec.tolerations: Forbidden: existing toleration can not be modified except its tolerationSeconds",
        ],
    );
    assert_update_errors(
        "Pod",
        &[("/spec/schedulingGates", json!([{ "name": "g" }]))],
        &[
            "spec.schedulingGates[0].name: Forbidden: only deletion is allowed, but found new scheduling gate 'g'",
        ],
    );
    let (new, old) = (
        edited("Pod", &[("/spec/nodeName", json!("node"))]),
        valid("Pod"),
    );
    assert!(validate_update(&resource_of(&old), &new, &old, "binding").is_empty());
    let misnamed = edited("Pod", &[("/spec/nodeName", json!("No Node"))]);
    assert_eq!(
        validate_update(&resource_of(&old), &misnamed, &old, "binding").len(),
        1
    );
    let held = edited(
        "Pod",
        &[("/spec/schedulingGates", json!([{ "name": "g" }]))],
    );
    assert!(validate_update(&resource_of(&old), &old, &held, "").is_empty());
}

#[test]
fn errors_do_not_repeat_very_long_claim_names() {
    let claim = |name: &str| json!({ "name": name, "resourceClaimName": "a" });
    let object = edited(
        "Pod",
        &[
            (
                "/spec/resourceClaims",
                json!([claim("good"), claim(&"x".repeat(1 << 20))]),
            ),
            (
                "/spec/containers/0/resources/claims",
                json!(vec![json!({ "name": "other" }); 20_000]),
            ),
        ],
    );
    let found = lines(&validate_create(&resource_of(&object), &object));
    assert_eq!(
        found.last().unwrap().split_once(": ").unwrap().1,
        "Not found: \"other\": must be one of the names in pod.spec.resourceClaims: good"
    );
}
