# The built-in admission plugins. `admission.rs` describes the format.
paths:
  $CLAIMS: /api/v1/namespaces/default/persistentvolumeclaims
  $CLASSES: /apis/storage.k8s.io/v1/storageclasses
  $INGRESSES: /apis/networking.k8s.io/v1/namespaces/default/ingresses
  $PODS: /api/v1/namespaces/default/pods
  $PRIORITIES: /apis/scheduling.k8s.io/v1/priorityclasses
  $STRICT: /api/v1/namespaces/strict
shared:
  - &pod {automountServiceAccountToken: false, containers: [{name: main, image: app}]}
  - &app {serviceAccountName: app, automountServiceAccountToken: false, containers: [{name: main, image: app}]}
  - &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - &backend {defaultBackend: {service: {name: web, port: {number: 80}}}}
  - &larger {spec: {resources: {requests: {storage: 2Gi}}}}
steps:
- [POST, $CLASSES, {metadata: {name: fixed, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}, provisioner: a.io/b}]
- [POST, $CLASSES, {metadata: {name: growing}, provisioner: a.io/b, allowVolumeExpansion: true}]
- [POST, /apis/networking.k8s.io/v1/ingressclasses, {metadata: {name: main, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}, spec: {controller: a.io/b}}]
- [POST, /apis/node.k8s.io/v1/runtimeclasses, {metadata: {name: plain}, handler: runc}]
- [POST, /apis/node.k8s.io/v1/runtimeclasses, {metadata: {name: sandbox}, handler: kata, overhead: {podFixed: {cpu: 250m}}, scheduling: {nodeSelector: {kata: "yes"}, tolerations: [{key: kata, operator: Exists}]}}]
- [POST, $PRIORITIES, {metadata: {name: high}, value: 1000, preemptionPolicy: Never}]
- [POST, /api/v1/namespaces/default/serviceaccounts, {metadata: {name: limited, annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}, secrets: [{name: listed}], imagePullSecrets: [{name: pull}]}]
- [POST, /api/v1/namespaces, {metadata: {name: strict}}]
- [POST, $STRICT/serviceaccounts, {metadata: {name: app}}]
- [POST, /api/v1/namespaces, {metadata: {name: leaving}}]
- [POST, /api/v1/namespaces/leaving/serviceaccounts, {metadata: {name: app, finalizers: [a.io/b]}}]
- [POST, /api/v1/namespaces/leaving/pods, {metadata: {name: stays, finalizers: [a.io/b]}, spec: *app}]
- [DELETE, /api/v1/namespaces/leaving]
# TaintNodesByCondition
- [POST, /api/v1/nodes, {metadata: {name: small, labels: {topology.kubernetes.io/zone: z1, topology.kubernetes.io/region: r1, other: x}}, status: {allocatable: {cpu: 1, memory: 1Gi}}}, [/spec/taints]]
- [POST, /api/v1/nodes, {metadata: {name: windows, labels: {kubernetes.io/os: windows}}, spec: {taints: [{key: a, effect: NoExecute}]}}, [/spec/taints]]
- [POST, /api/v1/nodes, {metadata: {name: tainted}, spec: {taints: [{key: node.kubernetes.io/not-ready, effect: NoSchedule}]}}, [/spec/taints]]
- [WAIT]
# NamespaceLifecycle
- [POST, /api/v1/namespaces/missing/configmaps, {metadata: {name: a}}]
- [POST, /api/v1/namespaces/leaving/configmaps, {metadata: {generateName: a-}}, [/details]]
- [POST, /api/v1/namespaces/leaving/pods/stays/eviction, {apiVersion: policy/v1, kind: Eviction, metadata: {name: stays}}]
- [POST, /api/v1/namespaces/leaving/pods/stays/binding, {metadata: {name: stays}, target: {name: small}}]
- [POST, /api/v1/namespaces/leaving/serviceaccounts/app/token, {spec: {}}]
# DefaultStorageClass, StorageObjectInUseProtection, PersistentVolumeClaimResize
- [POST, $CLAIMS, {metadata: {name: defaulted}, spec: *claim}, [/spec, /metadata/finalizers]]
- [POST, $CLAIMS, {metadata: {name: none}, spec: {<<: *claim, storageClassName: ""}}, [/spec]]
- [POST, $CLAIMS, {metadata: {name: annotated, annotations: {volume.beta.kubernetes.io/storage-class: growing}}, spec: *claim}, [/spec]]
- [POST, $CLAIMS, {metadata: {name: growing}, spec: {<<: *claim, storageClassName: growing}}, [/spec]]
- [POST, /apis/storage.k8s.io/v1/volumeattributesclasses, {metadata: {name: fast}, driverName: a.io, parameters: {a: b}}, [/metadata/finalizers]]
- [MERGE, $CLAIMS/defaulted/status, {status: {phase: Bound}}]
- [MERGE, $CLAIMS/none/status, {status: {phase: Bound}}]
- [MERGE, $CLAIMS/annotated/status, {status: {phase: Bound}}]
- [MERGE, $CLAIMS/growing/status, {status: {phase: Bound}}]
- [MERGE, $CLAIMS/defaulted, *larger]
- [MERGE, $CLAIMS/none, *larger]
- [MERGE, $CLAIMS/annotated, *larger]
- [MERGE, $CLAIMS/growing, *larger]
# DefaultIngressClass
- [POST, $INGRESSES, {metadata: {name: defaulted}, spec: *backend}, [/spec]]
- [POST, $INGRESSES, {metadata: {name: named}, spec: {<<: *backend, ingressClassName: other}}, [/spec]]
- [POST, $INGRESSES, {metadata: {name: annotated, annotations: {kubernetes.io/ingress.class: other}}, spec: *backend}, [/spec]]
# RuntimeClass
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: missing}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: plain}}, [/spec]]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: plain, overhead: {cpu: 1}}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, overhead: {cpu: 1}}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, tolerations: [{key: kata, operator: Equal, value: a}, {key: other, operator: Exists}]}}, [/spec]]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, overhead: {cpu: "0.25"}, nodeSelector: {a: b}}}, [/spec]]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, overhead: {cpu: 1}}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, runtimeClassName: sandbox, nodeSelector: {kata: "no"}}}]
# Priority
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, priorityClassName: high}}, [/spec]]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, priorityClassName: high, priority: 1}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, priority: 1}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, preemptionPolicy: Never}}]
- [POST, "$PODS?dryRun=All", {metadata: {generateName: a-}, spec: {<<: *pod, priorityClassName: missing}}]
# ServiceAccount
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, volumes: [{name: a, secret: {secretName: listed}}]}}, [/spec]]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, volumes: [{name: a, secret: {secretName: other}}]}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, imagePullSecrets: [{name: pull}, {name: other}]}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {<<: *pod, serviceAccountName: limited, initContainers: [{name: init, image: app, envFrom: [{secretRef: {name: other}}]}]}}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: {serviceAccountName: limited, containers: [{name: main, image: app, env: [{name: A, valueFrom: {secretKeyRef: {name: other, key: a}}}]}]}}]
- [POST, $PODS, {metadata: {name: limited}, spec: {<<: *pod, serviceAccountName: limited}}]
# PodTopologyLabels
- [POST, $PODS, {metadata: {name: placed, labels: {topology.kubernetes.io/zone: wrong}}, spec: {automountServiceAccountToken: false, nodeName: small, containers: [{name: main, image: app, resources: {requests: {cpu: 100m}}}], initContainers: [{name: init, image: app, resources: {requests: {cpu: 100m}}}]}}, [/metadata/labels]]
- [POST, $PODS/limited/binding, {metadata: {name: limited}, target: {kind: Node, name: small}}]
- [GET, $PODS/limited, null, [/metadata/labels]]
# PodResizeValidator, NodeDeclaredFeatureValidator
- [STRATEGIC, $PODS/placed/resize, {spec: {containers: [{name: main, resources: {requests: {cpu: 200m}}}]}}]
- [STRATEGIC, $PODS/placed/resize, {spec: {containers: [{name: main, resources: {requests: {cpu: 2, memory: 2Gi}}}]}}, [/details]]
- [STRATEGIC, $PODS/placed/resize, {spec: {initContainers: [{name: init, resources: {requests: {cpu: 200m}}}]}}]
- [POST, $PODS, {metadata: {name: windows}, spec: {automountServiceAccountToken: false, nodeName: windows, containers: [{name: main, image: app, resources: {requests: {cpu: 100m}}}]}}]
- [STRATEGIC, $PODS/windows/resize, {spec: {containers: [{name: main, resources: {requests: {cpu: 200m}}}]}}, [/details]]
- [POST, $PODS, {metadata: {name: lost}, spec: {automountServiceAccountToken: false, nodeName: missing, containers: [{name: main, image: app, resources: {requests: {cpu: 100m}}}]}}]
- [STRATEGIC, $PODS/lost/resize, {spec: {containers: [{name: main, resources: {requests: {cpu: 200m}}}]}}]
# PodSecurity
- [POST, /api/v1/namespaces, {metadata: {name: wrong, labels: {pod-security.kubernetes.io/enforce: strict, pod-security.kubernetes.io/warn-version: "1.30"}}}]
- [POST, $STRICT/pods, {metadata: {name: a}, spec: *app}]
- [POST, $STRICT/pods, {metadata: {name: b}, spec: *app}]
- [POST, $STRICT/pods, {metadata: {name: host}, spec: {<<: *app, hostPID: true}}]
- [POST, $PRIORITIES, {metadata: {name: usual}, value: 10, globalDefault: true}]
- [WAIT]
- [MERGE, "$STRICT?dryRun=All", {metadata: {labels: {pod-security.kubernetes.io/enforce: restricted}}}]
- [MERGE, $STRICT, {metadata: {labels: {pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/warn: restricted}}}]
- [WAIT]
- [POST, $STRICT/pods, {metadata: {name: c}, spec: *app}]
- [POST, $STRICT/pods, {metadata: {name: d}, spec: {<<: *app, hostIPC: true}}, [/details]]
- [MERGE, $STRICT/pods/host, {metadata: {labels: {a: b}}}]
- [STRATEGIC, $STRICT/pods/host, {spec: {containers: [{name: main, image: other}]}}]
- [MERGE, $STRICT/pods/a/ephemeralcontainers, {spec: {ephemeralContainers: [{name: debug, image: app, securityContext: {privileged: true}}]}}]
- [POST, /apis/apps/v1/namespaces/strict/deployments, {metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {<<: *app, hostPID: true}}}}]
- [POST, /apis/batch/v1/namespaces/strict/cronjobs, {metadata: {name: a}, spec: {schedule: "@daily", jobTemplate: {spec: {template: {spec: {<<: *app, restartPolicy: Never}}}}}}]
- [POST, $PRIORITIES, {metadata: {name: second}, value: 20, globalDefault: true}]
- [MERGE, $PRIORITIES/usual, {description: changed}]
- [POST, "$PODS?dryRun=All", {metadata: {name: a}, spec: *pod}, [/spec]]
