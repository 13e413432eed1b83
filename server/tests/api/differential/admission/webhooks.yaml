# Admission webhooks. `admission.rs` describes the format, and has the webhook. The label `case` selects the webhooks.
paths:
  $MAPS: /api/v1/namespaces/default/configmaps
  $MUTATING: /apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations
  $VALIDATING: /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
  $PODS: /api/v1/namespaces/default/pods
  $DEPLOYMENTS: /apis/apps/v1/namespaces/default/deployments
  $GADGETS: /apis/example.com/v1/namespaces/default/gadgets
shared:
  - &hook {sideEffects: None, admissionReviewVersions: [v1], rules: [{operations: ["*"], apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"]}]}
  - &bare {sideEffects: None, admissionReviewVersions: [v1]}
  - &describe {url: $URL/describe/all, caBundle: $CA}
  - &pod {automountServiceAccountToken: false, containers: [{name: main, image: app}]}
  - &deployment {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: main, image: app}]}}}
  - &schema {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer, default: 1}, color: {type: string}}}}}}
steps:
- [POST, /apis/apiextensions.k8s.io/v1/customresourcedefinitions, {metadata: {name: gadgets.example.com}, spec: {group: example.com, scope: Namespaced, names: {plural: gadgets, kind: Gadget}, versions: [{name: v1, served: true, storage: true, schema: *schema}, {name: v2, served: true, storage: false, schema: *schema}]}}]
- [POST, /api/v1/namespaces, {metadata: {name: watched, labels: {watched: "yes"}}}]
- [POST, /api/v1/namespaces/watched/serviceaccounts, {metadata: {name: app}}]
- [POST, /api/v1/namespaces/watched/pods, {metadata: {name: old}, spec: {<<: *pod, serviceAccountName: app}}]
- [POST, /apis/apps/v1/namespaces/watched/deployments, {metadata: {name: old}, spec: *deployment}]
- [POST, $MAPS, {metadata: {name: old, labels: {case: describe}}, data: {a: b}}]
- [POST, $MAPS, {metadata: {name: undeletable, labels: {case: replicas}}}]
- [POST, $DEPLOYMENTS, {metadata: {name: scaled}, spec: *deployment}]
- - POST
  - $MUTATING
  - metadata: {name: first}
    webhooks:
    - {<<: *hook, name: describe.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: describe-mutating}}}
    - {<<: *hook, name: respond.a.io, clientConfig: {url: $URL/respond/mutating, caBundle: $CA}, objectSelector: {matchLabels: {case: respond}}}
    - {<<: *hook, name: ignored.a.io, clientConfig: {url: $URL/respond/ignored, caBundle: $CA}, objectSelector: {matchLabels: {case: respond}}, failurePolicy: Ignore}
    - {<<: *hook, name: beta.a.io, clientConfig: {url: $URL/respond/beta, caBundle: $CA}, objectSelector: {matchLabels: {case: respond}}, admissionReviewVersions: [v2, v1beta1]}
    - {<<: *hook, name: a.a.io, clientConfig: {url: $URL/append/a, caBundle: $CA}, objectSelector: {matchLabels: {a: "yes"}}, reinvocationPolicy: IfNeeded}
    - {<<: *hook, name: b.a.io, clientConfig: {url: $URL/append/b, caBundle: $CA}, objectSelector: {matchLabels: {b: "yes"}}}
    - {<<: *hook, name: delete.a.io, clientConfig: {url: $URL/replicas/1, caBundle: $CA}, objectSelector: {matchLabels: {case: replicas}}}
    - {<<: *bare, name: scale.a.io, clientConfig: {url: $URL/replicas/7, caBundle: $CA}, rules: [{operations: [UPDATE], apiGroups: [apps], apiVersions: [v1], resources: [deployments/scale]}], namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}}
    - {<<: *bare, name: version.a.io, clientConfig: {url: $URL/respond/mutating, caBundle: $CA}, objectSelector: {matchLabels: {case: version}}, rules: [{operations: [CREATE], apiGroups: [example.com], apiVersions: [v2], resources: [gadgets]}]}
- [POST, $MUTATING, {metadata: {name: second}, webhooks: [{<<: *hook, name: c.a.io, clientConfig: {url: $URL/append/c, caBundle: $CA}, objectSelector: {matchLabels: {c: "yes"}}, reinvocationPolicy: IfNeeded}]}]
- - POST
  - $VALIDATING
  - metadata: {name: first}
    webhooks:
    - {<<: *hook, name: describe.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: describe}}}
    - {<<: *hook, name: namespace.a.io, clientConfig: *describe, namespaceSelector: {matchLabels: {watched: "yes"}}, rules: [{operations: ["*"], apiGroups: ["", apps], apiVersions: [v1], resources: [namespaces, secrets, "pods/*", "*/scale", serviceaccounts/token]}]}
    - {<<: *hook, name: respond.a.io, clientConfig: {url: $URL/respond/validating, caBundle: $CA}, objectSelector: {matchLabels: {case: respond}}}
    - {<<: *bare, name: equivalent.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: equivalent}}, rules: [{operations: [CREATE], apiGroups: [example.com, autoscaling], apiVersions: [v2], resources: ["*"]}]}
    - {<<: *bare, name: exact.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: exact}}, matchPolicy: Exact, rules: [{operations: [CREATE], apiGroups: [example.com], apiVersions: [v2], resources: [gadgets]}]}
    - {<<: *bare, name: scope.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: scope}}, rules: [{operations: [CREATE], apiGroups: ["*"], apiVersions: ["*"], resources: ["*"], scope: Cluster}]}
    - {<<: *hook, name: condition.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: condition}}, matchConditions: [{name: data, expression: "object.data.call == 'yes'"}, {name: name, expression: "request.name != 'skipped' && authorizer.requestResource.check('create').allowed()"}]}
    - {<<: *hook, name: lenient.a.io, clientConfig: *describe, objectSelector: {matchLabels: {case: lenient}}, failurePolicy: Ignore, matchConditions: [{name: data, expression: "object.data.call == 'yes'"}]}
    - {<<: *hook, name: down.a.io, clientConfig: {url: "https://127.0.0.1:1/"}, objectSelector: {matchLabels: {case: down}}}
    - {<<: *hook, name: untrusted.a.io, clientConfig: {url: $URL/respond/a}, objectSelector: {matchLabels: {case: untrusted}}}
    - {<<: *hook, name: service.a.io, clientConfig: {service: {namespace: default, name: missing}}, objectSelector: {matchLabels: {case: service}}}
- [WAIT]
# What a webhook receives.
- [POST, "$MAPS?fieldManager=test", {metadata: {generateName: a-, labels: {case: describe-mutating}}, data: {a: b}}]
- [POST, "$MAPS?fieldManager=test&dryRun=All&fieldValidation=Strict", {metadata: {name: a, labels: {case: describe}}}]
- [POST, "$PODS?fieldManager=test", {metadata: {name: a, labels: {case: describe-mutating}}, spec: *pod}]
- [POST, "$PODS?fieldManager=test", {metadata: {name: a, labels: {case: describe}}, spec: *pod}]
- [APPLY, "$MAPS/applied?fieldManager=test", {apiVersion: v1, kind: ConfigMap, metadata: {name: applied, labels: {case: describe}}}]
- [MERGE, "$MAPS/old?fieldManager=test", {metadata: {labels: {case: null}}}]
- [MERGE, "$MAPS/old?fieldManager=test", {}]
- [DELETE, "$MAPS/old?gracePeriodSeconds=5&propagationPolicy=Orphan"]
- [POST, "/api/v1/namespaces?fieldManager=test", {metadata: {name: other, labels: {watched: "yes"}}}]
- [DELETE, /api/v1/namespaces/watched]
- [POST, "/api/v1/namespaces/watched/secrets?fieldManager=test", {metadata: {name: a}, stringData: {a: b}}]
- [POST, /api/v1/namespaces/default/secrets, {metadata: {name: a}}]
- [MERGE, "/api/v1/namespaces/watched/pods/old/status?fieldManager=test", {status: {message: a}}]
- [POST, /api/v1/namespaces/watched/pods/old/binding, {metadata: {name: old}, target: {name: a}}, ["~"]]
- [POST, /api/v1/namespaces/watched/pods/old/eviction, {apiVersion: policy/v1, kind: Eviction, metadata: {name: old}}, ["~"]]
- [POST, /api/v1/namespaces/watched/serviceaccounts/app/token, {spec: {}}, ["~"]]
- [MERGE, "/apis/apps/v1/namespaces/watched/deployments/old/scale?fieldManager=test", {spec: {replicas: 3}}]
# Matching.
- [POST, "$GADGETS?fieldManager=test", {apiVersion: example.com/v1, kind: Gadget, metadata: {name: a, labels: {case: equivalent}}, spec: {}}]
- [POST, "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers?fieldManager=test", {metadata: {name: a, labels: {case: equivalent}}, spec: {maxReplicas: 2, targetCPUUtilizationPercentage: 50, scaleTargetRef: {kind: Deployment, name: a, apiVersion: apps/v1}}}]
- [POST, $GADGETS, {apiVersion: example.com/v1, kind: Gadget, metadata: {name: exact, labels: {case: exact}}}]
- [POST, $MAPS, {metadata: {name: scope, labels: {case: scope}}}]
- [POST, /api/v1/nodes, {metadata: {name: scope, labels: {case: scope}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: called, labels: {case: condition}}, data: {call: "yes"}}, ["~"]]
- [POST, $MAPS, {metadata: {name: not-called, labels: {case: condition}}, data: {call: "no"}}]
- [POST, $MAPS, {metadata: {name: fails, labels: {case: condition}}}]
- [POST, $MAPS, {metadata: {name: skipped, labels: {case: condition}}}]
- [POST, $MAPS, {metadata: {name: lenient, labels: {case: lenient}}}]
- [POST, $VALIDATING, {metadata: {name: exempt, labels: {case: describe}}}]
- [POST, /apis/authentication.k8s.io/v1/selfsubjectreviews, {metadata: {labels: {case: describe}}}]
# Failures.
- [POST, $MAPS, {metadata: {name: a, labels: {case: down}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: a, labels: {case: untrusted}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: a, labels: {case: service}}}, ["~"]]
- [DELETE, $MAPS/undeletable]
# Responses.
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {validating: '{"allowed": false}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": false, "status": {"reason": "Because", "code": 200}, "warnings": ["a", "b \"c\""]}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {ignored: '{"allowed": false, "status": {"code": 409, "reason": "Conflict", "message": "in use", "details": {"name": "a", "causes": [{"field": "b", "message": "c"}]}}}'}}}, [/details]]
- [POST, $MAPS, {metadata: {name: warned, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "warnings": ["a"]}', validating: '{"allowed": true, "warnings": ["b", "a"]}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "uid": "other"}'}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patchType": "JSONPatch"}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {validating: '{"allowed": true, "patch": []}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": {"a": "b"}}'}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: undecodable, labels: {case: respond}, annotations: {ignored: '{"allowed": true, "patch": {"a": "b"}}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {ignored: '{"allowed": true, "patch": [{"op": "remove", "path": "/missing"}]}'}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/data", "value": 1}]}'}}}, ["~"]]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/data", "value": {"a b": "c"}}]}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/metadata/namespace", "value": "watched"}]}'}}}]
- [POST, $MAPS, {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/metadata/name", "value": "renamed"}, {"op": "add", "path": "/unknown", "value": 1}]}'}}}, [/metadata/name, /unknown]]
- [POST, $MAPS, {metadata: {name: beta, labels: {case: respond}, annotations: {beta: '{"allowed": true, "uid": "", "patchType": null, "patch": [{"op": "add", "path": "/data", "value": {"a": "b"}}]}'}}}, [/data]]
- [POST, $MAPS, {metadata: {name: unmanaged, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "remove", "path": "/metadata/managedFields"}]}'}}}, [/metadata/managedFields]]
- [MERGE, $MAPS/warned, {metadata: {annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/metadata/name", "value": "other"}]}'}}}, ["~"]]
# An injected container gets the defaults, and the token from the second round.
- [POST, $PODS, {metadata: {name: injected, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/spec/containers/-", "value": {"name": "proxy", "image": "proxy"}}]}'}}, spec: {containers: [{name: main, image: app}]}}, [/spec/containers/1/imagePullPolicy, /spec/containers/1/volumeMounts/0/mountPath]]
- [POST, $GADGETS, {apiVersion: example.com/v1, kind: Gadget, metadata: {name: patched, labels: {case: version}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/spec", "value": {"color": "red", "unknown": 1}}]}'}}}, [/apiVersion, /spec]]
- [MERGE, $DEPLOYMENTS/scaled/scale, {spec: {replicas: 3}}, [/spec]]
# Reinvocation.
- [POST, $MAPS, {metadata: {name: a, labels: {a: "yes"}, annotations: {trace: ""}}}, [/metadata/annotations]]
- [POST, $MAPS, {metadata: {name: ab, labels: {a: "yes", b: "yes"}, annotations: {trace: ""}}}, [/metadata/annotations]]
- [POST, $MAPS, {metadata: {name: bc, labels: {b: "yes", c: "yes"}, annotations: {trace: ""}}}, [/metadata/annotations]]
- [POST, $MAPS, {metadata: {name: abc, labels: {a: "yes", b: "yes", c: "yes"}, annotations: {trace: ""}}}, [/metadata/annotations]]
# Invalid configurations.
- [POST, $VALIDATING, {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: {url: "https://user@a.io/b?c#d"}}]}]
- [POST, $VALIDATING, {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: {service: {namespace: a, name: b, path: /a//B}}}]}]
- [POST, $VALIDATING, {metadata: {name: a}, webhooks: [{<<: *bare, name: a.a.io, clientConfig: *describe, rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: ["pods/*", pods/log, "*", nodes]}]}]}]
- [POST, $VALIDATING, {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: *describe, matchConditions: [{name: a, expression: "1"}, {name: b, expression: "params.a == 1"}]}]}]
- [POST, $VALIDATING, {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: *describe, matchConditions: [{name: a, expression: " "}, {name: a, expression: "true"}, {expression: "true"}]}]}]
