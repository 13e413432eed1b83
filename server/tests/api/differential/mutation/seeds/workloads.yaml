- object:
    apiVersion: v1
    kind: PodTemplate
    metadata: {name: template}
    template: &template
      metadata: {labels: {app: web}, annotations: {controller.kubernetes.io/pod-deletion-cost: "5"}}
      spec: {restartPolicy: Always, containers: [{name: app, image: "app:1"}]}
- object: {apiVersion: v1, kind: ReplicationController, metadata: {name: web}, spec: {selector: {app: web}, template: *template}}
  subresources:
    scale: &scale {apiVersion: autoscaling/v1, kind: Scale, metadata: {name: web}, spec: {replicas: 2}}
    status: &replicas {status: {replicas: 1, readyReplicas: 1, availableReplicas: 1}}
- object: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web}, spec: {selector: &selector {matchLabels: {app: web}}, template: *template}}
  subresources: {scale: *scale, status: *replicas}
- object:
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec: {selector: *selector, template: *template, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}
  subresources:
    scale: *scale
    status: &collisions {status: {replicas: 1, readyReplicas: 1, availableReplicas: 1, collisionCount: 1}}
- object:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: web}
    spec:
      selector: *selector
      serviceName: web
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}
      template:
        metadata: {labels: {app: web}}
        spec: {restartPolicy: Always, hostname: host, containers: [{name: app, image: "app:1", volumeMounts: [{name: data, mountPath: /data}]}]}
      volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  subresources: {scale: *scale, status: *collisions}
- object:
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: web}
    spec: {selector: *selector, template: *template, updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}
  subresources:
    status: {status: {collisionCount: 1, numberReady: 1}}
- object: {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: web}, revision: 1, data: {a: b}}
- object:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: complete}
    spec:
      template: &job {spec: {restartPolicy: Never, containers: [{name: app, image: "app:1"}]}}
  subresources:
    status:
      status:
        succeeded: 1
        failed: 1
        startTime: "2021-01-01T00:00:00Z"
        completionTime: "2021-01-02T00:00:00Z"
        conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]
- siblings: true
  object:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: indexed}
    spec:
      template: *job
      completionMode: Indexed
      completions: 5
      parallelism: 2
      backoffLimitPerIndex: 1
      maxFailedIndexes: 2
      managedBy: example.com/manager
      successPolicy: {rules: [{succeededIndexes: "0,2-3", succeededCount: 3}]}
      podFailurePolicy:
        rules:
          - {action: FailIndex, onExitCodes: {containerName: app, operator: In, values: [1, 2]}}
          - {action: Ignore, onPodConditions: [{type: DisruptionTarget}]}
  subresources:
    status:
      status:
        active: 1
        ready: 1
        startTime: "2021-01-01T00:00:00Z"
        completedIndexes: "0-1"
        failedIndexes: "3"
        uncountedTerminatedPods: {succeeded: [other], failed: [failed]}
- object:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: suspended}
    spec:
      suspend: true
      manualSelector: true
      selector: *selector
      template:
        metadata: {labels: {app: web}}
        spec: {restartPolicy: OnFailure, nodeSelector: {zone: a}, containers: [{name: app, image: "app:2", resources: {requests: {cpu: "1"}}}]}
  subresources:
    status: {status: {startTime: "2021-01-03T00:00:00Z", conditions: [{type: Suspended, status: "True"}]}}
- object:
    apiVersion: batch/v1
    kind: CronJob
    metadata: {name: web}
    spec: {schedule: "0 * * * *", timeZone: Europe/Berlin, jobTemplate: {spec: {template: *job}}}
  subresources:
    status: {status: {}}
- object:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: web}
    spec:
      scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: web}
      minReplicas: 1
      maxReplicas: 2
      behavior: {scaleUp: {tolerance: 100m, policies: [{type: Pods, value: 1, periodSeconds: 10}]}}
      metrics:
        - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
        - {type: ContainerResource, containerResource: {name: cpu, container: app, target: {type: AverageValue, averageValue: "1"}}}
        - {type: Pods, pods: {metric: {name: load}, target: {type: AverageValue, averageValue: "1"}}}
        - {type: Object, object: {describedObject: *target, metric: {name: load}, target: {type: Value, value: "1"}}}
        - {type: External, external: {metric: {name: load}, target: {type: Value, value: "1"}}}
  subresources:
    status: {status: {currentReplicas: 1, desiredReplicas: 1}}
- object: {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: old}, spec: {scaleTargetRef: *target, maxReplicas: 2}}
  subresources:
    status: {status: {currentReplicas: 1, desiredReplicas: 1}}
- object: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {selector: *selector, minAvailable: 1}}
  subresources:
    status: {status: {conditions: [{type: Ready, status: "True", reason: Fine, message: fine, lastTransitionTime: "2021-01-01T00:00:00Z"}]}}
