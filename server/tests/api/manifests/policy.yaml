apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pod-reader}
rules:
  - {apiGroups: [""], resources: [pods, pods/log], verbs: [get, watch, list]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [my-configmap], verbs: [update, get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: read-pods}
subjects:
  - {kind: User, name: jane, apiGroup: rbac.authorization.k8s.io}
  - {kind: ServiceAccount, name: web, namespace: default}
roleRef: {kind: Role, name: pod-reader, apiGroup: rbac.authorization.k8s.io}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "example:monitoring", labels: {rbac.example.com/aggregate-to-monitoring: "true"}}
rules:
  - {apiGroups: [""], resources: [services, endpoints], verbs: ["*"]}
  - {nonResourceURLs: [/metrics, "/healthz/*"], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "example:aggregated"}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {rbac.example.com/aggregate-to-nothing: "true"}}]}
rules: []
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "example:monitoring"}
subjects: [{kind: Group, name: managers, apiGroup: rbac.authorization.k8s.io}]
roleRef: {kind: ClusterRole, name: "example:monitoring", apiGroup: rbac.authorization.k8s.io}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}
    - type: Pods
      pods: {metric: {name: packets-per-second}, target: {type: AverageValue, averageValue: 1k}}
    - type: Object
      object:
        metric: {name: requests-per-second, selector: {matchLabels: {verb: GET}}}
        describedObject: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: main-route}
        target: {type: Value, value: 10k}
  behavior:
    scaleDown: {stabilizationWindowSeconds: 300, policies: [{type: Percent, value: 100, periodSeconds: 15}]}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: old}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: smallest}
  maxReplicas: 5
  targetCPUUtilizationPercentage: 80
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {minAvailable: 50%, selector: {matchLabels: {app: web}}, unhealthyPodEvictionPolicy: AlwaysAllow}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: high-of-tests}
value: 1000000
globalDefault: false
preemptionPolicy: Never
description: "For what must run."
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: webhook.example.com}
webhooks:
  - name: pods.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig: {service: {namespace: default, name: webhook, path: /validate}, caBundle: Cg==}
    namespaceSelector: {matchExpressions: [{key: runlevel, operator: NotIn, values: ["0", "1"]}]}
    rules: [{operations: [CREATE, UPDATE], apiGroups: [""], apiVersions: [v1], resources: [pods], scope: Namespaced}]
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: gvisor-of-tests}
handler: runsc
overhead: {podFixed: {memory: 120Mi, cpu: 250m}}
scheduling: {nodeSelector: {runtime: gvisor}}
