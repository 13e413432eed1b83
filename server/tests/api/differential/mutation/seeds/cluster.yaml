- object: {apiVersion: v1, kind: Namespace, metadata: {name: team}, spec: {finalizers: [example.com/keep]}}
  subresources:
    finalize: {spec: {finalizers: [kubernetes]}}
    status: {status: {phase: Active}}
- object:
    apiVersion: v1
    kind: Node
    metadata: {name: node}
    spec: {podCIDR: 10.1.0.0/24, podCIDRs: [10.1.0.0/24, "fd01::/64"], providerID: provider, taints: [{key: key, value: value, effect: NoSchedule}]}
  subresources:
    status: {status: {capacity: {pods: "10"}, addresses: [{type: InternalIP, address: 10.0.0.1}], declaredFeatures: [First, Second]}}
- object: {apiVersion: v1, kind: ConfigMap, metadata: {name: map}, immutable: true, data: {key: value}, binaryData: {bytes: AA==}}
- object: {apiVersion: v1, kind: Secret, metadata: {name: registry}, type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
- object: {apiVersion: v1, kind: Secret, metadata: {name: tls}, type: kubernetes.io/tls, immutable: true, data: {tls.crt: AA==, tls.key: AA==}}
- object: {apiVersion: v1, kind: Event, metadata: {name: old}, involvedObject: &pod {kind: Pod, namespace: default, name: pod}, reason: Started}
- object:
    apiVersion: events.k8s.io/v1
    kind: Event
    metadata: {name: new}
    regarding: *pod
    eventTime: "2021-01-01T00:00:00.000001Z"
    reportingController: example.com/controller
    reportingInstance: instance
    action: Start
    reason: Started
    type: Normal
    series: {count: 2, lastObservedTime: "2021-01-01T00:00:00.000002Z"}
- object: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lease}, spec: {leaseDurationSeconds: 10}}
- object: {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 10}
- object:
    apiVersion: node.k8s.io/v1
    kind: RuntimeClass
    metadata: {name: sandbox}
    handler: sandbox
    overhead: {podFixed: {cpu: "1"}}
    scheduling: {tolerations: [{key: key, operator: Exists}]}
- object:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: PriorityLevelConfiguration
    metadata: {name: level}
    spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {queues: 8, handSize: 2, queueLengthLimit: 10}}}}
  subresources:
    status: &conditions {status: {conditions: [{type: Custom, status: "True"}]}}
- object:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: FlowSchema
    metadata: {name: schema}
    spec:
      priorityLevelConfiguration: {name: level}
      rules:
        - subjects: [{kind: User, user: {name: user}}, {kind: Group, group: {name: group}}, {kind: ServiceAccount, serviceAccount: {name: app, namespace: default}}]
          resourceRules: [{verbs: [get], apiGroups: ["*"], resources: [pods], namespaces: [default]}]
          nonResourceRules: [{verbs: ["*"], nonResourceURLs: [/healthz/*]}]
  subresources: {status: *conditions}
- object: {apiVersion: storagemigration.k8s.io/v1, kind: StorageVersionMigration, metadata: {name: pods}, spec: {resource: {group: apps, resource: deployments}}}
  subresources:
    status:
      status:
        resourceVersion: "5"
        conditions: [{type: Succeeded, status: "True", reason: Done, message: done, lastTransitionTime: "2021-01-01T00:00:00Z"}]
- object:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: gadgets.example.org}
    spec:
      group: example.org
      scope: Namespaced
      names: {kind: Gadget, plural: gadgets}
      versions:
        - name: v1
          served: true
          storage: true
          schema: {openAPIV3Schema: {type: object, properties: {spec: {type: string}}}}
          additionalPrinterColumns: [{name: Spec, type: string, jsonPath: .spec}]
          selectableFields: [{jsonPath: .spec}]
          subresources: {scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
  subresources:
    status: {status: {storedVersions: [v1]}}
- object:
    apiVersion: apiregistration.k8s.io/v1
    kind: APIService
    metadata: {name: v1.example.net}
    spec: {group: example.net, version: v1, groupPriorityMinimum: 100, versionPriority: 10, insecureSkipTLSVerify: true, service: {namespace: default, name: api}}
  subresources: {status: *conditions}
- object:
    apiVersion: v1
    kind: LimitRange
    metadata: {name: limits}
    spec:
      limits:
        - {type: Container, min: {cpu: "1"}, max: {cpu: "4"}, default: {cpu: "2"}, defaultRequest: {cpu: "2"}, maxLimitRequestRatio: {cpu: "2"}}
        - {type: PersistentVolumeClaim, max: {storage: 1Gi}}
- object:
    apiVersion: v1
    kind: ResourceQuota
    metadata: {name: quota}
    spec:
      hard: {pods: "100"}
      scopes: [BestEffort]
      scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [high]}]}
  subresources:
    status: {status: {hard: {pods: "100"}, used: {pods: "0"}}}
