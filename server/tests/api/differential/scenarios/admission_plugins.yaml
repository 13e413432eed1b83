# The built-in admission plugins.
variables:
  $CLAIMS: /api/v1/namespaces/default/persistentvolumeclaims
  $CLASSES: /apis/storage.k8s.io/v1/storageclasses
  $INGRESSES: /apis/networking.k8s.io/v1/namespaces/default/ingresses
  $PODS: /api/v1/namespaces/default/pods
  $PRIORITIES: /apis/scheduling.k8s.io/v1/priorityclasses
  $STRICT: /api/v1/namespaces/strict
anchors:
  - &pod {automountServiceAccountToken: false, containers: [{name: main, image: app}]}
  - &app {serviceAccountName: app, automountServiceAccountToken: false, containers: [{name: main, image: app}]}
  - &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - &backend {defaultBackend: {service: {name: web, port: {number: 80}}}}
  - &larger {spec: {resources: {requests: {storage: 2Gi}}}}
compare: [/reason, warnings, /message]
scenarios:
- - {method: POST, path: $CLASSES, body: {metadata: {name: fixed, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}, provisioner: a.io/b}}
  - {method: POST, path: $CLASSES, body: {metadata: {name: growing}, provisioner: a.io/b, allowVolumeExpansion: true}}
  - {method: POST, path: /apis/networking.k8s.io/v1/ingressclasses, body: {metadata: {name: main, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}, spec: {controller: a.io/b}}}
  - {method: POST, path: /apis/node.k8s.io/v1/runtimeclasses, body: {metadata: {name: plain}, handler: runc}}
  - {method: POST, path: /apis/node.k8s.io/v1/runtimeclasses, body: {metadata: {name: sandbox}, handler: kata, overhead: {podFixed: {cpu: 250m}}, scheduling: {nodeSelector: {kata: "yes"}, tolerations: [{key: kata, operator: Exists}]}}}
  - {method: POST, path: $PRIORITIES, body: {metadata: {name: high}, value: 1000, preemptionPolicy: Never}}
  - {method: POST, path: /api/v1/namespaces/default/serviceaccounts, body: {metadata: {name: limited, annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}, secrets: [{name: listed}], imagePullSecrets: [{name: pull}]}}
  - {method: POST, path: /api/v1/namespaces, body: {metadata: {name: strict}}}
  - {method: POST, path: $STRICT/serviceaccounts, body: {metadata: {name: app}}}
  - {method: POST, path: /api/v1/namespaces, body: {metadata: {name: leaving}}}
  - {method: POST, path: /api/v1/namespaces/leaving/serviceaccounts, body: {metadata: {name: app, finalizers: [a.io/b]}}}
  - {method: POST, path: /api/v1/namespaces/leaving/pods, body: {metadata: {name: stays, finalizers: [a.io/b]}, spec: *app}}
  - {method: DELETE, path: /api/v1/namespaces/leaving}
  # TaintNodesByCondition
  - {method: POST, path: /api/v1/nodes, body: {metadata: {name: small, labels: {topology.kubernetes.io/zone: z1, topology.kubernetes.io/region: r1, other: x}}, status: {allocatable: {cpu: 1, memory: 1Gi}}}, compare: [/spec/taints]}
  - {method: POST, path: /api/v1/nodes, body: {metadata: {name: windows, labels: {kubernetes.io/os: windows}}, spec: {taints: [{key: a, effect: NoExecute}]}}, compare: [/spec/taints]}
  - {method: POST, path: /api/v1/nodes, body: {metadata: {name: tainted}, spec: {taints: [{key: node.kubernetes.io/not-ready, effect: NoSchedule}]}}, compare: [/spec/taints]}

# NamespaceLifecycle
- - {method: POST, path: /api/v1/namespaces/missing/configmaps, body: {metadata: {name: a}}}
  - {method: POST, path: /api/v1/namespaces/leaving/configmaps, body: {metadata: {generateName: a-}}, compare: [/details]}
  - {method: POST, path: /api/v1/namespaces/leaving/pods/stays/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: stays}}}
  - {method: POST, path: /api/v1/namespaces/leaving/pods/stays/binding, body: {metadata: {name: stays}, target: {name: small}}}
  - {method: POST, path: /api/v1/namespaces/leaving/serviceaccounts/app/token, body: {spec: {}}}
  # DefaultStorageClass, StorageObjectInUseProtection, PersistentVolumeClaimResize
  - {method: POST, path: $CLAIMS, body: {metadata: {name: defaulted}, spec: *claim}, compare: [/spec, /metadata/finalizers]}
  - {method: POST, path: $CLAIMS, body: {metadata: {name: none}, spec: {<<: *claim, storageClassName: ""}}, compare: [/spec]}
  - {method: POST, path: $CLAIMS, body: {metadata: {name: annotated, annotations: {volume.beta.kubernetes.io/storage-class: growing}}, spec: *claim}, compare: [/spec]}
  - {method: POST, path: $CLAIMS, body: {metadata: {name: growing}, spec: {<<: *claim, storageClassName: growing}}, compare: [/spec]}
  - {method: POST, path: /apis/storage.k8s.io/v1/volumeattributesclasses, body: {metadata: {name: fast}, driverName: a.io, parameters: {a: b}}, compare: [/metadata/finalizers]}
  - {method: MERGE_PATCH, path: $CLAIMS/defaulted/status, body: {status: {phase: Bound}}}
  - {method: MERGE_PATCH, path: $CLAIMS/none/status, body: {status: {phase: Bound}}}
  - {method: MERGE_PATCH, path: $CLAIMS/annotated/status, body: {status: {phase: Bound}}}
  - {method: MERGE_PATCH, path: $CLAIMS/growing/status, body: {status: {phase: Bound}}}
  - {method: MERGE_PATCH, path: $CLAIMS/defaulted, body: *larger}
  - {method: MERGE_PATCH, path: $CLAIMS/none, body: *larger}
  - {method: MERGE_PATCH, path: $CLAIMS/annotated, body: *larger}
  - {method: MERGE_PATCH, path: $CLAIMS/growing, body: *larger}
  # DefaultIngressClass
  - {method: POST, path: $INGRESSES, body: {metadata: {name: defaulted}, spec: *backend}, compare: [/spec]}
  - {method: POST, path: $INGRESSES, body: {metadata: {name: named}, spec: {<<: *backend, ingressClassName: other}}, compare: [/spec]}
  - {method: POST, path: $INGRESSES, body: {metadata: {name: annotated, annotations: {kubernetes.io/ingress.class: other}}, spec: *backend}, compare: [/spec]}
  # RuntimeClass
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: missing}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: plain}}, compare: [/spec]}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: plain, overhead: {cpu: 1}}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, overhead: {cpu: 1}}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, tolerations: [{key: kata, operator: Equal, value: a}, {key: other, operator: Exists}]}}, compare: [/spec]}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, overhead: {cpu: "0.25"}, nodeSelector: {a: b}}}, compare: [/spec]}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, overhead: {cpu: 1}}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, nodeSelector: {kata: "no"}}}}
  # Priority
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, priorityClassName: high}}, compare: [/spec]}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, priorityClassName: high, priority: 1}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, priority: 1}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, preemptionPolicy: Never}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {generateName: a-}, spec: {<<: *pod, priorityClassName: missing}}}
  # ServiceAccount
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, volumes: [{name: a, secret: {secretName: listed}}]}}, compare: [/spec]}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, volumes: [{name: a, secret: {secretName: other}}]}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, imagePullSecrets: [{name: pull}, {name: other}]}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, initContainers: [{name: init, image: app, envFrom: [{secretRef: {name: other}}]}]}}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: {serviceAccountName: limited, containers: [{name: main, image: app, env: [{name: A, valueFrom: {secretKeyRef: {name: other, key: a}}}]}]}}}
  - {method: POST, path: $PODS, body: {metadata: {name: limited}, spec: {<<: *pod, serviceAccountName: limited}}}
  # PodTopologyLabels
  - {method: POST, path: $PODS, body: {metadata: {name: placed, labels: {topology.kubernetes.io/zone: wrong}}, spec: {automountServiceAccountToken: false, nodeName: small, containers: [{name: main, image: app, resources: {requests: {cpu: 100m}}}], initContainers: [{name: init, image: app, resources: {requests: {cpu: 100m}}}]}}, compare: [/metadata/labels]}
  - {method: POST, path: $PODS/limited/binding, body: {metadata: {name: limited}, target: {kind: Node, name: small}}}
  - {method: GET, path: $PODS/limited, compare: [/metadata/labels]}
  # PodResizeValidator, NodeDeclaredFeatureValidator
  - {method: STRATEGIC_PATCH, path: $PODS/placed/resize, body: {spec: {containers: [{name: main, resources: {requests: {cpu: 200m}}}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/placed/resize, body: {spec: {containers: [{name: main, resources: {requests: {cpu: 2, memory: 2Gi}}}]}}, compare: [/details]}
  - {method: STRATEGIC_PATCH, path: $PODS/placed/resize, body: {spec: {initContainers: [{name: init, resources: {requests: {cpu: 200m}}}]}}}
  - {method: POST, path: $PODS, body: {metadata: {name: windows}, spec: {automountServiceAccountToken: false, nodeName: windows, containers: [{name: main, image: app, resources: {requests: {cpu: 100m}}}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/windows/resize, body: {spec: {containers: [{name: main, resources: {requests: {cpu: 200m}}}]}}, compare: [/details]}
  - {method: POST, path: $PODS, body: {metadata: {name: lost}, spec: {automountServiceAccountToken: false, nodeName: missing, containers: [{name: main, image: app, resources: {requests: {cpu: 100m}}}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/lost/resize, body: {spec: {containers: [{name: main, resources: {requests: {cpu: 200m}}}]}}}
  # PodSecurity
  - {method: POST, path: /api/v1/namespaces, body: {metadata: {name: wrong, labels: {pod-security.kubernetes.io/enforce: strict, pod-security.kubernetes.io/warn-version: "1.30"}}}}
  - {method: POST, path: $STRICT/pods, body: {metadata: {name: a}, spec: *app}}
  - {method: POST, path: $STRICT/pods, body: {metadata: {name: b}, spec: *app}}
  - {method: POST, path: $STRICT/pods, body: {metadata: {name: host}, spec: {<<: *app, hostPID: true}}}
  - {method: POST, path: $PRIORITIES, body: {metadata: {name: usual}, value: 10, globalDefault: true}}

- - {method: MERGE_PATCH, path: "$STRICT?dryRun=All", body: {metadata: {labels: {pod-security.kubernetes.io/enforce: restricted}}}}
  - {method: MERGE_PATCH, path: $STRICT, body: {metadata: {labels: {pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/warn: restricted}}}}

- - {method: POST, path: $STRICT/pods, body: {metadata: {name: c}, spec: *app}}
  - {method: POST, path: $STRICT/pods, body: {metadata: {name: d}, spec: {<<: *app, hostIPC: true}}, compare: [/details]}
  - {method: MERGE_PATCH, path: $STRICT/pods/host, body: {metadata: {labels: {a: b}}}}
  - {method: STRATEGIC_PATCH, path: $STRICT/pods/host, body: {spec: {containers: [{name: main, image: other}]}}}
  - {method: MERGE_PATCH, path: $STRICT/pods/a/ephemeralcontainers, body: {spec: {ephemeralContainers: [{name: debug, image: app, securityContext: {privileged: true}}]}}}
  - {method: POST, path: /apis/apps/v1/namespaces/strict/deployments, body: {metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {<<: *app, hostPID: true}}}}}
  - {method: POST, path: /apis/batch/v1/namespaces/strict/cronjobs, body: {metadata: {name: a}, spec: {schedule: "@daily", jobTemplate: {spec: {template: {spec: {<<: *app, restartPolicy: Never}}}}}}}
  - {method: POST, path: $PRIORITIES, body: {metadata: {name: second}, value: 20, globalDefault: true}}
  - {method: MERGE_PATCH, path: $PRIORITIES/usual, body: {description: changed}}
  - {method: POST, path: "$PODS?dryRun=All", body: {metadata: {name: a}, spec: *pod}, compare: [/spec]}
