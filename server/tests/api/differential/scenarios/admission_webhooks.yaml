# Admission webhooks. `admission.rs` has the webhook. The label `case` selects the webhooks.
variables:
  $MAPS: /api/v1/namespaces/default/configmaps
  $MUTATING: /apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations
  $VALIDATING: /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
  $PODS: /api/v1/namespaces/default/pods
  $DEPLOYMENTS: /apis/apps/v1/namespaces/default/deployments
  $GADGETS: /apis/example.com/v1/namespaces/default/gadgets
anchors:
  - &hook {sideEffects: None, admissionReviewVersions: [v1], rules: [{operations: ["*"], apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"]}]}
  - &bare {sideEffects: None, admissionReviewVersions: [v1]}
  - &describe {url: $URL/describe/all, caBundle: $CA}
  - &pod {automountServiceAccountToken: false, containers: [{name: main, image: app}]}
  - &deployment {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: main, image: app}]}}}
  - &schema {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer, default: 1}, color: {type: string}}}}}}
compare: [/reason, warnings, /message]
scenarios:
- - {method: POST, path: /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {metadata: {name: gadgets.example.com}, spec: {group: example.com, scope: Namespaced, names: {plural: gadgets, kind: Gadget}, versions: [{name: v1, served: true, storage: true, schema: *schema}, {name: v2, served: true, storage: false, schema: *schema}]}}}
  - {method: POST, path: /api/v1/namespaces, body: {metadata: {name: watched, labels: {watched: "yes"}}}}
  - {method: POST, path: /api/v1/namespaces/watched/serviceaccounts, body: {metadata: {name: app}}}
  - {method: POST, path: /api/v1/namespaces/watched/pods, body: {metadata: {name: old}, spec: {<<: *pod, serviceAccountName: app}}}
  - {method: POST, path: /apis/apps/v1/namespaces/watched/deployments, body: {metadata: {name: old}, spec: *deployment}}
  - {method: POST, path: $MAPS, body: {metadata: {name: old, labels: {case: describe}}, data: {a: b}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: undeletable, labels: {case: replicas}}}}
  - {method: POST, path: $DEPLOYMENTS, body: {metadata: {name: scaled}, spec: *deployment}}
  - method: POST
    path: $MUTATING
    body:
      metadata: {name: first}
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
  - {method: POST, path: $MUTATING, body: {metadata: {name: second}, webhooks: [{<<: *hook, name: c.a.io, clientConfig: {url: $URL/append/c, caBundle: $CA}, objectSelector: {matchLabels: {c: "yes"}}, reinvocationPolicy: IfNeeded}]}}
  - method: POST
    path: $VALIDATING
    body:
      metadata: {name: first}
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

# What a webhook receives.
- - {method: POST, path: "$MAPS?fieldManager=test", body: {metadata: {generateName: a-, labels: {case: describe-mutating}}, data: {a: b}}}
  - {method: POST, path: "$MAPS?fieldManager=test&dryRun=All&fieldValidation=Strict", body: {metadata: {name: a, labels: {case: describe}}}}
  - {method: POST, path: "$PODS?fieldManager=test", body: {metadata: {name: a, labels: {case: describe-mutating}}, spec: *pod}}
  - {method: POST, path: "$PODS?fieldManager=test", body: {metadata: {name: a, labels: {case: describe}}, spec: *pod}}
  - {method: APPLY, path: "$MAPS/applied?fieldManager=test", body: {apiVersion: v1, kind: ConfigMap, metadata: {name: applied, labels: {case: describe}}}}
  - {method: MERGE_PATCH, path: "$MAPS/old?fieldManager=test", body: {metadata: {labels: {case: null}}}}
  - {method: MERGE_PATCH, path: "$MAPS/old?fieldManager=test", body: {}}
  - {method: DELETE, path: "$MAPS/old?gracePeriodSeconds=5&propagationPolicy=Orphan"}
  - {method: POST, path: "/api/v1/namespaces?fieldManager=test", body: {metadata: {name: other, labels: {watched: "yes"}}}}
  - {method: DELETE, path: /api/v1/namespaces/watched}
  - {method: POST, path: "/api/v1/namespaces/watched/secrets?fieldManager=test", body: {metadata: {name: a}, stringData: {a: b}}}
  - {method: POST, path: /api/v1/namespaces/default/secrets, body: {metadata: {name: a}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/watched/pods/old/status?fieldManager=test", body: {status: {message: a}}}
  - {method: POST, path: /api/v1/namespaces/watched/pods/old/binding, body: {metadata: {name: old}, target: {name: a}}, ignore: [/message]}
  - {method: POST, path: /api/v1/namespaces/watched/pods/old/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: old}}, ignore: [/message]}
  - {method: POST, path: /api/v1/namespaces/watched/serviceaccounts/app/token, body: {spec: {}}, ignore: [/message]}
  - {method: MERGE_PATCH, path: "/apis/apps/v1/namespaces/watched/deployments/old/scale?fieldManager=test", body: {spec: {replicas: 3}}}
  # Matching.
  - {method: POST, path: "$GADGETS?fieldManager=test", body: {apiVersion: example.com/v1, kind: Gadget, metadata: {name: a, labels: {case: equivalent}}, spec: {}}}
  - {method: POST, path: "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers?fieldManager=test", body: {metadata: {name: a, labels: {case: equivalent}}, spec: {maxReplicas: 2, targetCPUUtilizationPercentage: 50, scaleTargetRef: {kind: Deployment, name: a, apiVersion: apps/v1}}}}
  - {method: POST, path: $GADGETS, body: {apiVersion: example.com/v1, kind: Gadget, metadata: {name: exact, labels: {case: exact}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: scope, labels: {case: scope}}}}
  - {method: POST, path: /api/v1/nodes, body: {metadata: {name: scope, labels: {case: scope}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: called, labels: {case: condition}}, data: {call: "yes"}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: not-called, labels: {case: condition}}, data: {call: "no"}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: fails, labels: {case: condition}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: skipped, labels: {case: condition}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: lenient, labels: {case: lenient}}}}
  - {method: POST, path: $VALIDATING, body: {metadata: {name: exempt, labels: {case: describe}}}}
  - {method: POST, path: /apis/authentication.k8s.io/v1/selfsubjectreviews, body: {metadata: {labels: {case: describe}}}}
  # Failures.
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: down}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: untrusted}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: service}}}, ignore: [/message]}
  - {method: DELETE, path: $MAPS/undeletable}
  # Responses.
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {validating: '{"allowed": false}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": false, "status": {"reason": "Because", "code": 200}, "warnings": ["a", "b \"c\""]}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {ignored: '{"allowed": false, "status": {"code": 409, "reason": "Conflict", "message": "in use", "details": {"name": "a", "causes": [{"field": "b", "message": "c"}]}}}'}}}, compare: [/details]}
  - {method: POST, path: $MAPS, body: {metadata: {name: warned, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "warnings": ["a"]}', validating: '{"allowed": true, "warnings": ["b", "a"]}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "uid": "other"}'}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patchType": "JSONPatch"}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {validating: '{"allowed": true, "patch": []}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": {"a": "b"}}'}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: undecodable, labels: {case: respond}, annotations: {ignored: '{"allowed": true, "patch": {"a": "b"}}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {ignored: '{"allowed": true, "patch": [{"op": "remove", "path": "/missing"}]}'}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/data", "value": 1}]}'}}}, ignore: [/message]}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/data", "value": {"a b": "c"}}]}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/metadata/namespace", "value": "watched"}]}'}}}}
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/metadata/name", "value": "renamed"}, {"op": "add", "path": "/unknown", "value": 1}]}'}}}, compare: [/metadata/name, /unknown]}
  - {method: POST, path: $MAPS, body: {metadata: {name: beta, labels: {case: respond}, annotations: {beta: '{"allowed": true, "uid": "", "patchType": null, "patch": [{"op": "add", "path": "/data", "value": {"a": "b"}}]}'}}}, compare: [/data]}
  - {method: POST, path: $MAPS, body: {metadata: {name: unmanaged, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "remove", "path": "/metadata/managedFields"}]}'}}}, compare: [/metadata/managedFields]}
  - {method: MERGE_PATCH, path: $MAPS/warned, body: {metadata: {annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/metadata/name", "value": "other"}]}'}}}, ignore: [/message]}
  # An injected container gets the defaults, and the token from the second round.
  - {method: POST, path: $PODS, body: {metadata: {name: injected, labels: {case: respond}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/spec/containers/-", "value": {"name": "proxy", "image": "proxy"}}]}'}}, spec: {containers: [{name: main, image: app}]}}, compare: [/spec/containers/1/imagePullPolicy, /spec/containers/1/volumeMounts/0/mountPath]}
  - {method: POST, path: $GADGETS, body: {apiVersion: example.com/v1, kind: Gadget, metadata: {name: patched, labels: {case: version}, annotations: {mutating: '{"allowed": true, "patch": [{"op": "add", "path": "/spec", "value": {"color": "red", "unknown": 1}}]}'}}}, compare: [/apiVersion, /spec]}
  - {method: MERGE_PATCH, path: $DEPLOYMENTS/scaled/scale, body: {spec: {replicas: 3}}, compare: [/spec]}
  # Reinvocation.
  - {method: POST, path: $MAPS, body: {metadata: {name: a, labels: {a: "yes"}, annotations: {trace: ""}}}, compare: [/metadata/annotations]}
  - {method: POST, path: $MAPS, body: {metadata: {name: ab, labels: {a: "yes", b: "yes"}, annotations: {trace: ""}}}, compare: [/metadata/annotations]}
  - {method: POST, path: $MAPS, body: {metadata: {name: bc, labels: {b: "yes", c: "yes"}, annotations: {trace: ""}}}, compare: [/metadata/annotations]}
  - {method: POST, path: $MAPS, body: {metadata: {name: abc, labels: {a: "yes", b: "yes", c: "yes"}, annotations: {trace: ""}}}, compare: [/metadata/annotations]}
  # Invalid configurations.
  - {method: POST, path: $VALIDATING, body: {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: {url: "https://user@a.io/b?c#d"}}]}}
  - {method: POST, path: $VALIDATING, body: {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: {service: {namespace: a, name: b, path: /a//B}}}]}}
  - {method: POST, path: $VALIDATING, body: {metadata: {name: a}, webhooks: [{<<: *bare, name: a.a.io, clientConfig: *describe, rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: ["pods/*", pods/log, "*", nodes]}]}]}}
  - {method: POST, path: $VALIDATING, body: {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: *describe, matchConditions: [{name: a, expression: "1"}, {name: b, expression: "params.a == 1"}]}]}}
  - {method: POST, path: $VALIDATING, body: {metadata: {name: a}, webhooks: [{<<: *hook, name: a.a.io, clientConfig: *describe, matchConditions: [{name: a, expression: " "}, {name: a, expression: "true"}, {expression: "true"}]}]}}
