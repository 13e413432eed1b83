# Objects as clients send them, and what upstream 1.37 makes of them: each leaf that changes, by its JSON pointer
# without the first slash, and null where one goes. Recorded from upstream's own decoder, defaults and encoder.

- name: a pod with one container
  given:
    apiVersion: v1
    kind: Pod
    metadata: {name: a, namespace: default, labels: {}, annotations: {}}
    spec: {containers: [{name: c, image: nginx}]}
  changes:
    metadata/annotations: null
    metadata/labels: null
    spec/containers/0/imagePullPolicy: Always
    spec/containers/0/resources: {}
    spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/containers/0/terminationMessagePolicy: File
    spec/dnsPolicy: ClusterFirst
    spec/enableServiceLinks: true
    spec/restartPolicy: Always
    spec/schedulerName: default-scheduler
    spec/securityContext: {}
    spec/terminationGracePeriodSeconds: 30
    status: {}
- name: a pod with much in it
  given:
    apiVersion: v1
    kind: Pod
    metadata: {name: b, creationTimestamp: "2026-01-01T10:00:00+02:00"}
    spec:
      hostNetwork: true
      serviceAccountName: sa
      nodeName: ""
      terminationGracePeriodSeconds: -3
      tolerations: []
      nodeSelector: {}
      initContainers:
        - {name: i, image: "busybox:1.0", restartPolicy: Always, resources: {limits: {cpu: "1000m"}}}
      containers:
        - name: c
          image: "r.io:5000/x@sha256:e4720093a3c1381245b53a5a51b417963b3c4472d3f47fc301930a4f3b17666a"
          env:
            - {name: A, value: ""}
            - {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
            - {name: D, valueFrom: {fileKeyRef: {volumeName: v, path: p, key: k}}}
          ports: [{containerPort: 80}, {containerPort: 53, protocol: UDP, hostPort: 5353}]
          resources: {limits: {cpu: 0.5, memory: "1024Mi", x.com/gpu: 1}, requests: {cpu: "0.1"}}
          livenessProbe: {httpGet: {port: 80}}
          readinessProbe: {grpc: {port: 5}, initialDelaySeconds: 0}
          startupProbe: {tcpSocket: {port: http}, periodSeconds: 3}
          lifecycle: {preStop: {httpGet: {port: http, path: "/x"}}, postStart: {exec: {command: [a]}}}
          securityContext: {}
          stdin: false
      ephemeralContainers: [{name: e, image: "b:latest"}]
      volumes:
        - {name: v0}
        - {name: v1, configMap: {name: x}}
        - {name: v2, secret: {secretName: x, optional: false, items: []}}
        - name: v3
          downwardAPI:
            items:
              - {path: a, fieldRef: {fieldPath: metadata.name}}
              - {path: b, resourceFieldRef: {resource: cpu, containerName: c, divisor: "1m"}}
        - name: v4
          projected:
            sources:
              - {serviceAccountToken: {path: t}}
              - {configMap: {name: x}}
              - {downwardAPI: {items: [{path: a, fieldRef: {fieldPath: metadata.name}}]}}
        - {name: v5, hostPath: {path: "/x"}}
        - {name: v6, iscsi: {targetPortal: a, iqn: b, lun: 0}}
        - {name: v7, rbd: {monitors: [a], image: b}}
        - {name: v8, azureDisk: {diskName: a, diskURI: b}}
        - {name: v9, scaleIO: {gateway: a, system: b, secretRef: {name: ""}}}
        - name: va
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                storageClassName: ""
                resources: {requests: {storage: "1024Mi"}}
        - {name: vb, emptyDir: {sizeLimit: "0.5Gi", medium: ""}}
        - {name: vc, image: {reference: nginx}}
        - {name: vd, csi: {driver: d}}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 1, podAffinityTerm: {topologyKey: a, labelSelector: {matchLabels: {}}}}
    status:
      podIP: "1.2.3.4"
      containerStatuses:
        - {name: c, image: a, imageID: b, state: {running: {startedAt: "2026-01-01T10:00:00.5Z"}}}
  changes:
    metadata/creationTimestamp: "2026-01-01T08:00:00Z"
    spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/0/podAffinityTerm/labelSelector: {}
    spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/0/podAffinityTerm/labelSelector/matchLabels: null
    spec/containers/0/env/0/value: null
    spec/containers/0/env/1/valueFrom/fieldRef/apiVersion: v1
    spec/containers/0/env/2/valueFrom/resourceFieldRef/divisor: "0"
    spec/containers/0/env/3/valueFrom/fileKeyRef/optional: false
    spec/containers/0/imagePullPolicy: IfNotPresent
    spec/containers/0/lifecycle/preStop/httpGet/scheme: HTTP
    spec/containers/0/livenessProbe/failureThreshold: 3
    spec/containers/0/livenessProbe/httpGet/path: "/"
    spec/containers/0/livenessProbe/httpGet/scheme: HTTP
    spec/containers/0/livenessProbe/periodSeconds: 10
    spec/containers/0/livenessProbe/successThreshold: 1
    spec/containers/0/livenessProbe/timeoutSeconds: 1
    spec/containers/0/ports/0/hostPort: 80
    spec/containers/0/ports/0/protocol: TCP
    spec/containers/0/readinessProbe/failureThreshold: 3
    spec/containers/0/readinessProbe/grpc/service: ""
    spec/containers/0/readinessProbe/initialDelaySeconds: null
    spec/containers/0/readinessProbe/periodSeconds: 10
    spec/containers/0/readinessProbe/successThreshold: 1
    spec/containers/0/readinessProbe/timeoutSeconds: 1
    spec/containers/0/resources/limits/cpu: "500m"
    spec/containers/0/resources/limits/memory: "1Gi"
    spec/containers/0/resources/limits/x.com~1gpu: "1"
    spec/containers/0/resources/requests/cpu: "100m"
    spec/containers/0/resources/requests/memory: "1Gi"
    spec/containers/0/resources/requests/x.com~1gpu: "1"
    spec/containers/0/startupProbe/failureThreshold: 3
    spec/containers/0/startupProbe/successThreshold: 1
    spec/containers/0/startupProbe/timeoutSeconds: 1
    spec/containers/0/stdin: null
    spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/containers/0/terminationMessagePolicy: File
    spec/dnsPolicy: ClusterFirst
    spec/enableServiceLinks: true
    spec/ephemeralContainers/0/imagePullPolicy: Always
    spec/ephemeralContainers/0/resources: {}
    spec/ephemeralContainers/0/terminationMessagePath: "/dev/termination-log"
    spec/ephemeralContainers/0/terminationMessagePolicy: File
    spec/initContainers/0/imagePullPolicy: IfNotPresent
    spec/initContainers/0/resources/limits/cpu: "1"
    spec/initContainers/0/resources/requests/cpu: "1"
    spec/initContainers/0/terminationMessagePath: "/dev/termination-log"
    spec/initContainers/0/terminationMessagePolicy: File
    spec/nodeName: null
    spec/nodeSelector: null
    spec/restartPolicy: Always
    spec/schedulerName: default-scheduler
    spec/securityContext: {}
    spec/serviceAccount: sa
    spec/terminationGracePeriodSeconds: 1
    spec/tolerations: null
    spec/volumes/0/emptyDir: {}
    spec/volumes/1/configMap/defaultMode: 420
    spec/volumes/10/ephemeral/volumeClaimTemplate/metadata: {}
    spec/volumes/10/ephemeral/volumeClaimTemplate/spec/resources/requests/storage: "1Gi"
    spec/volumes/10/ephemeral/volumeClaimTemplate/spec/volumeMode: Filesystem
    spec/volumes/11/emptyDir/medium: null
    spec/volumes/11/emptyDir/sizeLimit: "512Mi"
    spec/volumes/12/image/pullPolicy: Always
    spec/volumes/2/secret/defaultMode: 420
    spec/volumes/2/secret/items: null
    spec/volumes/3/downwardAPI/defaultMode: 420
    spec/volumes/3/downwardAPI/items/0/fieldRef/apiVersion: v1
    spec/volumes/4/projected/defaultMode: 420
    spec/volumes/4/projected/sources/0/serviceAccountToken/expirationSeconds: 3600
    spec/volumes/4/projected/sources/2/downwardAPI/items/0/fieldRef/apiVersion: v1
    spec/volumes/5/hostPath/type: ""
    spec/volumes/6/iscsi/iscsiInterface: default
    spec/volumes/7/rbd/keyring: "/etc/ceph/keyring"
    spec/volumes/7/rbd/pool: rbd
    spec/volumes/7/rbd/user: admin
    spec/volumes/8/azureDisk/cachingMode: ReadWrite
    spec/volumes/8/azureDisk/fsType: ext4
    spec/volumes/8/azureDisk/kind: Shared
    spec/volumes/8/azureDisk/readOnly: false
    spec/volumes/9/scaleIO/fsType: xfs
    spec/volumes/9/scaleIO/secretRef: {}
    spec/volumes/9/scaleIO/secretRef/name: null
    spec/volumes/9/scaleIO/storageMode: ThinProvisioned
    status/containerStatuses/0/lastState: {}
    status/containerStatuses/0/ready: false
    status/containerStatuses/0/restartCount: 0
    status/containerStatuses/0/state/running/startedAt: "2026-01-01T10:00:00Z"
    status/podIPs/0/ip: "1.2.3.4"
- name: a pod with resources of its own
  given:
    apiVersion: v1
    kind: Pod
    metadata: {name: c}
    spec: {containers: [], serviceAccount: old, overhead: {cpu: "250m"}, resources: {limits: {cpu: 2}}}
    status: {podIPs: [{ip: "1.1.1.1"}]}
  changes:
    spec/dnsPolicy: ClusterFirst
    spec/enableServiceLinks: true
    spec/resources/limits/cpu: "2"
    spec/restartPolicy: Always
    spec/schedulerName: default-scheduler
    spec/securityContext: {}
    spec/serviceAccountName: old
    spec/terminationGracePeriodSeconds: 30
    status/podIP: "1.1.1.1"
- name: a deployment
  given:
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, labels: {app: web}}
    spec:
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec: {containers: [{name: c, image: "nginx:1.25", resources: {limits: {cpu: "1"}}}]}
  changes:
    spec/progressDeadlineSeconds: 600
    spec/replicas: 1
    spec/revisionHistoryLimit: 10
    spec/strategy/rollingUpdate/maxSurge: "25%"
    spec/strategy/rollingUpdate/maxUnavailable: "25%"
    spec/strategy/type: RollingUpdate
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status: {}
- name: a deployment that recreates
  given:
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      replicas: 0
      paused: false
      minReadySeconds: 0
      strategy: {type: Recreate}
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec: {hostNetwork: true, containers: [{name: c, image: "nginx:1.25", ports: [{containerPort: 1}]}]}
  changes:
    spec/minReadySeconds: null
    spec/paused: null
    spec/progressDeadlineSeconds: 600
    spec/revisionHistoryLimit: 10
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/ports/0/protocol: TCP
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status: {}
- name: a deployment of nothing
  given:
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec: {strategy: {rollingUpdate: {maxSurge: 0}}}
  changes:
    spec/progressDeadlineSeconds: 600
    spec/replicas: 1
    spec/revisionHistoryLimit: 10
    spec/strategy/rollingUpdate/maxUnavailable: "25%"
    spec/strategy/type: RollingUpdate
    spec/template/metadata: {}
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status: {}
- name: a stateful set
  given:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      serviceName: db
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers:
            - {name: c, image: "nginx:1.25", volumeMounts: [{name: d, mountPath: "/d", readOnly: false}]}
      volumeClaimTemplates:
        - {metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: "1Gi"}}}}
  changes:
    spec/persistentVolumeClaimRetentionPolicy/whenDeleted: Retain
    spec/persistentVolumeClaimRetentionPolicy/whenScaled: Retain
    spec/podManagementPolicy: OrderedReady
    spec/replicas: 1
    spec/revisionHistoryLimit: 10
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/containers/0/volumeMounts/0/readOnly: null
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    spec/updateStrategy/rollingUpdate/maxUnavailable: 1
    spec/updateStrategy/rollingUpdate/partition: 0
    spec/updateStrategy/type: RollingUpdate
    spec/volumeClaimTemplates/0/apiVersion: v1
    spec/volumeClaimTemplates/0/kind: PersistentVolumeClaim
    spec/volumeClaimTemplates/0/spec/volumeMode: Filesystem
    spec/volumeClaimTemplates/0/status/phase: Pending
    status/availableReplicas: 0
    status/replicas: 0
- name: a stateful set that names its strategy
  given:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      updateStrategy: {type: RollingUpdate}
      persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
      ordinals: {}
  changes:
    spec/ordinals: null
    spec/ordinals/start: 0
    spec/persistentVolumeClaimRetentionPolicy/whenScaled: Retain
    spec/podManagementPolicy: OrderedReady
    spec/replicas: 1
    spec/revisionHistoryLimit: 10
    spec/serviceName: ""
    spec/template/metadata: {}
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status/availableReplicas: 0
    status/replicas: 0
- name: a stateful set that updates on delete
  given:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec: {updateStrategy: {type: OnDelete}}
  changes:
    spec/persistentVolumeClaimRetentionPolicy/whenDeleted: Retain
    spec/persistentVolumeClaimRetentionPolicy/whenScaled: Retain
    spec/podManagementPolicy: OrderedReady
    spec/replicas: 1
    spec/revisionHistoryLimit: 10
    spec/serviceName: ""
    spec/template/metadata: {}
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status/availableReplicas: 0
    status/replicas: 0
- name: a stateful set with a partition
  given:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec: {updateStrategy: {type: "", rollingUpdate: {partition: 3}}}
  changes:
    spec/persistentVolumeClaimRetentionPolicy/whenDeleted: Retain
    spec/persistentVolumeClaimRetentionPolicy/whenScaled: Retain
    spec/podManagementPolicy: OrderedReady
    spec/replicas: 1
    spec/revisionHistoryLimit: 10
    spec/serviceName: ""
    spec/template/metadata: {}
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    spec/updateStrategy/rollingUpdate/maxUnavailable: 1
    spec/updateStrategy/type: RollingUpdate
    status/availableReplicas: 0
    status/replicas: 0
- name: a daemon set
  given:
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: d}
    spec:
      selector: {matchLabels: {app: web}}
      template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "nginx:1.25"}]}}
  changes:
    spec/revisionHistoryLimit: 10
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    spec/updateStrategy/rollingUpdate/maxSurge: 0
    spec/updateStrategy/rollingUpdate/maxUnavailable: 1
    spec/updateStrategy/type: RollingUpdate
    status/currentNumberScheduled: 0
    status/desiredNumberScheduled: 0
    status/numberMisscheduled: 0
    status/numberReady: 0
- name: a daemon set that updates on delete
  given:
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: d}
    spec: {updateStrategy: {type: OnDelete}}
  changes:
    spec/revisionHistoryLimit: 10
    spec/template/metadata: {}
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status/currentNumberScheduled: 0
    status/desiredNumberScheduled: 0
    status/numberMisscheduled: 0
    status/numberReady: 0
- name: a replica set
  given:
    apiVersion: apps/v1
    kind: ReplicaSet
    metadata: {name: d}
    spec:
      selector: {matchLabels: {app: web}}
      template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "nginx:1.25"}]}}
  changes:
    spec/replicas: 1
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status/replicas: 0
- name: a controller revision
  given:
    apiVersion: apps/v1
    kind: ControllerRevision
    metadata: {name: d}
    data: {spec: {x: ""}}
    revision: 0
  changes: {}
- name: a replication controller
  given:
    apiVersion: v1
    kind: ReplicationController
    metadata: {name: d}
    spec: {template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "nginx:1.25"}]}}}
  changes:
    metadata/labels/app: web
    spec/replicas: 1
    spec/selector/app: web
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/restartPolicy: Always
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status/replicas: 0
- name: a pod template
  given:
    apiVersion: v1
    kind: PodTemplate
    metadata: {name: d}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "nginx:1.25"}]}}
  changes:
    template/spec/containers/0/imagePullPolicy: IfNotPresent
    template/spec/containers/0/resources: {}
    template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    template/spec/containers/0/terminationMessagePolicy: File
    template/spec/dnsPolicy: ClusterFirst
    template/spec/restartPolicy: Always
    template/spec/schedulerName: default-scheduler
    template/spec/securityContext: {}
    template/spec/terminationGracePeriodSeconds: 30
- name: a job
  given:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: pi, labels: {x: "y"}}
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: pi, image: "perl:5"}]}}}
  changes:
    spec/backoffLimit: 6
    spec/completionMode: NonIndexed
    spec/completions: 1
    spec/manualSelector: false
    spec/parallelism: 1
    spec/podReplacementPolicy: TerminatingOrFailed
    spec/suspend: false
    spec/template/metadata: {}
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status: {}
- name: an indexed job
  given:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: pi}
    spec:
      parallelism: 2
      backoffLimitPerIndex: 1
      completionMode: Indexed
      podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget}]}]}
      template:
        metadata: {labels: {a: b}}
        spec: {restartPolicy: Never, containers: [{name: pi, image: "perl:5"}]}
  changes:
    metadata/labels/a: b
    spec/backoffLimit: 2147483647
    spec/manualSelector: false
    spec/podFailurePolicy/rules/0/onPodConditions/0/status: "True"
    spec/podReplacementPolicy: Failed
    spec/suspend: false
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status: {}
- name: a job with a selector of its own
  given:
    apiVersion: batch/v1
    kind: Job
    metadata: {name: pi}
    spec:
      completions: 3
      suspend: true
      manualSelector: true
      selector: {matchLabels: {a: b}}
      template:
        metadata: {labels: {a: b}}
        spec: {restartPolicy: Never, containers: [{name: pi, image: "perl:5"}]}
  changes:
    metadata/labels/a: b
    spec/backoffLimit: 6
    spec/completionMode: NonIndexed
    spec/parallelism: 1
    spec/podReplacementPolicy: TerminatingOrFailed
    spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/template/spec/containers/0/resources: {}
    spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/template/spec/dnsPolicy: ClusterFirst
    spec/template/spec/schedulerName: default-scheduler
    spec/template/spec/securityContext: {}
    spec/template/spec/terminationGracePeriodSeconds: 30
    status: {}
- name: a cron job
  given:
    apiVersion: batch/v1
    kind: CronJob
    metadata: {name: c}
    spec:
      schedule: "* * * * *"
      jobTemplate:
        spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: pi, image: "perl:5"}]}}}
  changes:
    spec/concurrencyPolicy: Allow
    spec/failedJobsHistoryLimit: 1
    spec/jobTemplate/metadata: {}
    spec/jobTemplate/spec/template/metadata: {}
    spec/jobTemplate/spec/template/spec/containers/0/imagePullPolicy: IfNotPresent
    spec/jobTemplate/spec/template/spec/containers/0/resources: {}
    spec/jobTemplate/spec/template/spec/containers/0/terminationMessagePath: "/dev/termination-log"
    spec/jobTemplate/spec/template/spec/containers/0/terminationMessagePolicy: File
    spec/jobTemplate/spec/template/spec/dnsPolicy: ClusterFirst
    spec/jobTemplate/spec/template/spec/schedulerName: default-scheduler
    spec/jobTemplate/spec/template/spec/securityContext: {}
    spec/jobTemplate/spec/template/spec/terminationGracePeriodSeconds: 30
    spec/successfulJobsHistoryLimit: 3
    spec/suspend: false
    status: {}
- name: a service
  given:
    apiVersion: v1
    kind: Service
    metadata: {name: s}
    spec:
      selector: {app: web}
      ports: [{port: 80}, {port: 81, targetPort: http, name: x}, {port: 82, targetPort: 0}]
  changes:
    spec/internalTrafficPolicy: Cluster
    spec/ports/0/protocol: TCP
    spec/ports/0/targetPort: 80
    spec/ports/1/protocol: TCP
    spec/ports/2/protocol: TCP
    spec/ports/2/targetPort: 82
    spec/sessionAffinity: None
    spec/type: ClusterIP
    status/loadBalancer: {}
- name: a service behind a balancer
  given:
    apiVersion: v1
    kind: Service
    metadata: {name: s}
    spec: {type: LoadBalancer, sessionAffinity: ClientIP, ports: [{port: 80, protocol: UDP}]}
    status: {loadBalancer: {ingress: [{ip: "1.2.3.4"}, {hostname: a}]}}
  changes:
    spec/allocateLoadBalancerNodePorts: true
    spec/externalTrafficPolicy: Cluster
    spec/internalTrafficPolicy: Cluster
    spec/ports/0/targetPort: 80
    spec/sessionAffinityConfig/clientIP/timeoutSeconds: 10800
    status/loadBalancer/ingress/0/ipMode: VIP
- name: a service on ports of nodes
  given:
    apiVersion: v1
    kind: Service
    metadata: {name: s}
    spec:
      type: NodePort
      sessionAffinity: None
      sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}
      ports: [{port: 80}]
      externalIPs: []
  changes:
    spec/externalIPs: null
    spec/externalTrafficPolicy: Cluster
    spec/internalTrafficPolicy: Cluster
    spec/ports/0/protocol: TCP
    spec/ports/0/targetPort: 80
    spec/sessionAffinityConfig/clientIP/timeoutSeconds: null
    status/loadBalancer: {}
- name: a service elsewhere
  given:
    apiVersion: v1
    kind: Service
    metadata: {name: s}
    spec: {type: ExternalName, externalName: a.b}
  changes:
    spec/sessionAffinity: None
    status/loadBalancer: {}
- name: a headless service
  given:
    apiVersion: v1
    kind: Service
    metadata: {name: s}
    spec:
      type: ""
      clusterIP: None
      clusterIPs: []
      externalIPs: ["1.1.1.1"]
      sessionAffinity: ClientIP
      sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}
      publishNotReadyAddresses: false
  changes:
    spec/clusterIPs: null
    spec/externalTrafficPolicy: Cluster
    spec/internalTrafficPolicy: Cluster
    spec/publishNotReadyAddresses: null
    spec/type: ClusterIP
    status/loadBalancer: {}
- name: a claim
  given:
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: p}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1000000}}}
  changes:
    spec/resources/requests/storage: "1M"
    spec/volumeMode: Filesystem
    status/phase: Pending
- name: a volume
  given:
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: p}
    spec: {accessModes: [ReadWriteOnce], capacity: {storage: "1.5Gi"}, hostPath: {path: "/a"}}
  changes:
    spec/capacity/storage: "1536Mi"
    spec/hostPath/type: ""
    spec/persistentVolumeReclaimPolicy: Retain
    spec/volumeMode: Filesystem
    status/phase: Pending
- name: a volume of blocks far away
  given:
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: p}
    spec:
      accessModes: [ReadWriteOnce]
      capacity: {storage: "0.0001Gi"}
      rbd: {monitors: [a], image: b}
      claimRef: {name: "", namespace: a}
      storageClassName: ""
  changes:
    spec/capacity/storage: "107374183m"
    spec/claimRef/name: null
    spec/persistentVolumeReclaimPolicy: Retain
    spec/rbd/keyring: "/etc/ceph/keyring"
    spec/rbd/pool: rbd
    spec/rbd/user: admin
    spec/storageClassName: null
    spec/volumeMode: Filesystem
    status/phase: Pending
- name: a namespace
  given:
    apiVersion: v1
    kind: Namespace
    metadata: {name: "n"}
  changes:
    metadata/labels/kubernetes.io~1metadata.name: "n"
    spec: {}
    status/phase: Active
- name: a namespace without a name
  given:
    apiVersion: v1
    kind: Namespace
    metadata: {generateName: "n"}
  changes:
    spec: {}
    status/phase: Active
- name: a node
  given:
    apiVersion: v1
    kind: Node
    metadata: {name: "n"}
    spec: {podCIDR: "", unschedulable: false}
    status: {capacity: {cpu: "4000m", memory: "16Gi"}}
  changes:
    spec: {}
    spec/podCIDR: null
    spec/unschedulable: null
    status/allocatable/cpu: "4"
    status/allocatable/memory: "16Gi"
    status/capacity/cpu: "4"
    status/daemonEndpoints/kubeletEndpoint/Port: 0
    status/nodeInfo/architecture: ""
    status/nodeInfo/bootID: ""
    status/nodeInfo/containerRuntimeVersion: ""
    status/nodeInfo/kernelVersion: ""
    status/nodeInfo/kubeProxyVersion: ""
    status/nodeInfo/kubeletVersion: ""
    status/nodeInfo/machineID: ""
    status/nodeInfo/operatingSystem: ""
    status/nodeInfo/osImage: ""
    status/nodeInfo/systemUUID: ""
- name: a secret
  given:
    apiVersion: v1
    kind: Secret
    metadata: {name: "n"}
    stringData: {a: b}
    data: {a: "", c: ""}
  changes:
    data/a: "Yg=="
    stringData/a: null
    type: Opaque
- name: a config map
  given:
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: "n"}
    data: {}
  changes:
    data: null
- name: a service account
  given:
    apiVersion: v1
    kind: ServiceAccount
    metadata: {name: "n"}
    automountServiceAccountToken: false
  changes: {}
- name: limits
  given:
    apiVersion: v1
    kind: LimitRange
    metadata: {name: "n"}
    spec:
      limits:
        - type: Container
          max: {cpu: "1000m", memory: "1Gi"}
          default: {memory: "512Mi"}
          min: {cpu: "100m", storage: 1}
        - {type: Pod, max: {cpu: 2}}
  changes:
    spec/limits/0/default/cpu: "1"
    spec/limits/0/defaultRequest/cpu: "1"
    spec/limits/0/defaultRequest/memory: "512Mi"
    spec/limits/0/defaultRequest/storage: "1"
    spec/limits/0/max/cpu: "1"
    spec/limits/0/min/storage: "1"
    spec/limits/1/max/cpu: "2"
- name: a quota
  given:
    apiVersion: v1
    kind: ResourceQuota
    metadata: {name: "n"}
    spec: {hard: {pods: "10", requests.cpu: 1.5, limits.memory: "2048Mi"}}
  changes:
    spec/hard/limits.memory: "2Gi"
    spec/hard/requests.cpu: "1500m"
    status: {}
- name: endpoints
  given:
    apiVersion: v1
    kind: Endpoints
    metadata: {name: "n"}
    subsets: [{addresses: [{ip: "1.1.1.1"}], ports: [{port: 80}]}]
  changes:
    subsets/0/ports/0/protocol: TCP
- name: an event
  given:
    apiVersion: v1
    kind: Event
    metadata: {name: "n"}
    involvedObject: {kind: Pod, name: a}
    count: 1
    eventTime: "2026-01-01T10:00:00.000001Z"
  changes:
    reportingComponent: ""
    reportingInstance: ""
    source: {}
- name: an event of the newer group
  given:
    apiVersion: events.k8s.io/v1
    kind: Event
    metadata: {name: "n"}
    eventTime: "2026-01-01T10:00:00.123456+01:00"
  changes:
    deprecatedSource: {}
    eventTime: "2026-01-01T09:00:00.123456Z"
    regarding: {}
- name: an autoscaler
  given:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: h}
    spec: {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: web}}
  changes:
    spec/metrics/0/resource/name: cpu
    spec/metrics/0/resource/target/averageUtilization: 80
    spec/metrics/0/resource/target/type: Utilization
    spec/metrics/0/type: Resource
    spec/minReplicas: 1
    status/desiredReplicas: 0
- name: an autoscaler with metrics
  given:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: h}
    spec:
      maxReplicas: 3
      minReplicas: 0
      scaleTargetRef: {kind: Deployment, name: web, apiVersion: apps/v1}
      behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
      metrics:
        - {type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: "1000Mi"}}}
  changes:
    spec/behavior/scaleDown/policies/0/periodSeconds: 15
    spec/behavior/scaleDown/policies/0/type: Percent
    spec/behavior/scaleDown/policies/0/value: 100
    spec/behavior/scaleDown/selectPolicy: Max
    spec/behavior/scaleUp/policies/0/periodSeconds: 15
    spec/behavior/scaleUp/policies/0/type: Pods
    spec/behavior/scaleUp/policies/0/value: 4
    spec/behavior/scaleUp/policies/1/periodSeconds: 15
    spec/behavior/scaleUp/policies/1/type: Percent
    spec/behavior/scaleUp/policies/1/value: 100
    spec/behavior/scaleUp/selectPolicy: Max
    spec/behavior/scaleUp/stabilizationWindowSeconds: 0
    status/desiredReplicas: 0
- name: an autoscaler that only grows
  given:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: h}
    spec:
      maxReplicas: 3
      scaleTargetRef: {kind: Deployment, name: web}
      behavior: {scaleUp: {selectPolicy: Disabled, policies: [{type: Pods, value: 1, periodSeconds: 2}]}}
  changes:
    spec/behavior/scaleDown/policies/0/periodSeconds: 15
    spec/behavior/scaleDown/policies/0/type: Percent
    spec/behavior/scaleDown/policies/0/value: 100
    spec/behavior/scaleDown/selectPolicy: Max
    spec/behavior/scaleUp/stabilizationWindowSeconds: 0
    spec/metrics/0/resource/name: cpu
    spec/metrics/0/resource/target/averageUtilization: 80
    spec/metrics/0/resource/target/type: Utilization
    spec/metrics/0/type: Resource
    spec/minReplicas: 1
    status/desiredReplicas: 0
- name: an autoscaler of the older version
  given:
    apiVersion: autoscaling/v1
    kind: HorizontalPodAutoscaler
    metadata: {name: h}
    spec: {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: web}}
  changes:
    spec/minReplicas: 1
    spec/targetCPUUtilizationPercentage: 80
    status/currentReplicas: 0
    status/desiredReplicas: 0
- name: an autoscaler of the older version that looks at something else
  given:
    apiVersion: autoscaling/v1
    kind: HorizontalPodAutoscaler
    metadata:
      name: h
      annotations: {autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Resource","resource":{"name":"memory"}}]'}
    spec: {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: web}}
  changes:
    spec/minReplicas: 1
    status/currentReplicas: 0
    status/desiredReplicas: 0
- name: an ingress
  given:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: i}
    spec:
      rules:
        - host: a
          http: {paths: [{path: "/", pathType: Prefix, backend: {service: {name: s, port: {number: 80}}}}]}
      tls: []
  changes:
    spec/tls: null
    status/loadBalancer: {}
- name: an ingress with a default
  given:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: i}
    spec: {defaultBackend: {service: {name: s, port: {name: http}}}}
  changes:
    status/loadBalancer: {}
- name: an ingress class
  given:
    apiVersion: networking.k8s.io/v1
    kind: IngressClass
    metadata: {name: i}
    spec: {controller: a/b, parameters: {kind: K, name: "n"}}
  changes:
    spec/parameters/scope: Cluster
- name: a network policy
  given:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: i}
    spec: {podSelector: {}, ingress: [{from: [{podSelector: {}}], ports: [{port: 80}]}, {}]}
  changes:
    spec/ingress/0/ports/0/protocol: TCP
    spec/policyTypes/0: Ingress
- name: a network policy for what leaves
  given:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: i}
    spec: {egress: [{to: [{ipBlock: {cidr: "1.0.0.0/8", except: []}}], ports: []}]}
  changes:
    spec/egress/0/ports: null
    spec/egress/0/to/0/ipBlock/except: null
    spec/podSelector: {}
    spec/policyTypes/0: Ingress
    spec/policyTypes/1: Egress
- name: a network policy of nothing
  given:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: i}
    spec: {egress: [], ingress: []}
  changes:
    spec/egress: null
    spec/ingress: null
    spec/podSelector: {}
    spec/policyTypes/0: Ingress
- name: a disruption budget
  given:
    apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: i}
    spec: {minAvailable: 0, selector: {matchLabels: {a: b}}}
  changes:
    status/currentHealthy: 0
    status/desiredHealthy: 0
    status/disruptionsAllowed: 0
    status/expectedPods: 0
- name: a role binding
  given:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: i}
    roleRef: {kind: Role, name: r, apiGroup: ""}
    subjects:
      - {kind: User, name: u}
      - {kind: ServiceAccount, name: s, namespace: "n"}
      - {kind: Group, name: g, apiGroup: ""}
  changes:
    roleRef/apiGroup: rbac.authorization.k8s.io
    subjects/0/apiGroup: rbac.authorization.k8s.io
    subjects/2/apiGroup: rbac.authorization.k8s.io
- name: a cluster role binding
  given:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: i}
    roleRef: {kind: ClusterRole, name: r}
  changes:
    roleRef/apiGroup: rbac.authorization.k8s.io
- name: a role
  given:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {name: i}
    rules: [{apiGroups: [""], resources: [pods], verbs: [get], resourceNames: []}]
  changes:
    rules/0/resourceNames: null
- name: an aggregated role
  given:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: i}
    aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}
    rules: []
  changes: {}
- name: a mutating webhook
  given:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingWebhookConfiguration
    metadata: {name: i}
    webhooks:
      - name: a.b.c
        sideEffects: None
        admissionReviewVersions: [v1]
        clientConfig: {service: {name: a, namespace: b}}
        rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [pods]}]
  changes:
    webhooks/0/clientConfig/service/port: 443
    webhooks/0/failurePolicy: Fail
    webhooks/0/matchPolicy: Equivalent
    webhooks/0/namespaceSelector: {}
    webhooks/0/objectSelector: {}
    webhooks/0/reinvocationPolicy: Never
    webhooks/0/rules/0/scope: "*"
    webhooks/0/timeoutSeconds: 10
- name: a validating webhook
  given:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingWebhookConfiguration
    metadata: {name: i}
    webhooks:
      - name: a.b.c
        sideEffects: None
        admissionReviewVersions: [v1]
        clientConfig: {url: "https://a", caBundle: ""}
  changes:
    webhooks/0/clientConfig/caBundle: null
    webhooks/0/failurePolicy: Fail
    webhooks/0/matchPolicy: Equivalent
    webhooks/0/namespaceSelector: {}
    webhooks/0/objectSelector: {}
    webhooks/0/timeoutSeconds: 10
- name: an admission policy
  given:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: i}
    spec:
      matchConstraints:
        resourceRules: [{operations: [CREATE], apiGroups: [apps], apiVersions: [v1], resources: [deployments]}]
      validations: [{expression: "true"}]
  changes:
    spec/failurePolicy: Fail
    spec/matchConstraints/matchPolicy: Equivalent
    spec/matchConstraints/namespaceSelector: {}
    spec/matchConstraints/objectSelector: {}
    spec/matchConstraints/resourceRules/0/scope: "*"
    status: {}
- name: a binding of an admission policy
  given:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: i}
    spec: {policyName: a, validationActions: [Deny], matchResources: {namespaceSelector: {matchLabels: {a: b}}}}
  changes:
    spec/matchResources/matchPolicy: Equivalent
    spec/matchResources/objectSelector: {}
- name: a mutating admission policy
  given:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: i}
    spec:
      matchConstraints: {resourceRules: []}
      reinvocationPolicy: Never
      mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: a}}]
  changes:
    spec/failurePolicy: Fail
    spec/matchConstraints/matchPolicy: Equivalent
    spec/matchConstraints/namespaceSelector: {}
    spec/matchConstraints/objectSelector: {}
    spec/matchConstraints/resourceRules: null
- name: a storage class
  given:
    apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata: {name: i}
    provisioner: a
  changes:
    reclaimPolicy: Delete
    volumeBindingMode: Immediate
- name: a storage driver
  given:
    apiVersion: storage.k8s.io/v1
    kind: CSIDriver
    metadata: {name: i}
  changes:
    spec/attachRequired: true
    spec/fsGroupPolicy: ReadWriteOnceWithFSType
    spec/podInfoOnMount: false
    spec/preventPodSchedulingIfMissing: false
    spec/requiresRepublish: false
    spec/seLinuxMount: false
    spec/storageCapacity: false
    spec/volumeLifecycleModes/0: Persistent
- name: storage of a node
  given:
    apiVersion: storage.k8s.io/v1
    kind: CSINode
    metadata: {name: i}
    spec: {drivers: []}
  changes:
    status: {}
- name: an attachment
  given:
    apiVersion: storage.k8s.io/v1
    kind: VolumeAttachment
    metadata: {name: i}
    spec: {attacher: a, nodeName: b, source: {inlineVolumeSpec: {hostPath: {path: "/a"}}}}
  changes:
    spec/source/inlineVolumeSpec/hostPath/type: ""
    status/attached: false
- name: a storage capacity
  given:
    apiVersion: storage.k8s.io/v1
    kind: CSIStorageCapacity
    metadata: {name: i}
    storageClassName: a
    capacity: "1024Gi"
  changes:
    capacity: "1Ti"
- name: a priority class
  given:
    apiVersion: scheduling.k8s.io/v1
    kind: PriorityClass
    metadata: {name: i}
    globalDefault: false
  changes:
    globalDefault: null
    preemptionPolicy: PreemptLowerPriority
    value: 0
- name: an endpoint slice
  given:
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: {name: i}
    addressType: IPv4
    endpoints: [{addresses: ["1.1.1.1"], conditions: {ready: true}}]
    ports: [{port: 80}, {name: a, port: 1, protocol: UDP}]
  changes:
    ports/0/name: ""
    ports/0/protocol: TCP
- name: a flow schema
  given:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: FlowSchema
    metadata: {name: i}
    spec: {priorityLevelConfiguration: {name: a}}
  changes:
    spec/matchingPrecedence: 1000
    status: {}
- name: a priority level
  given:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: PriorityLevelConfiguration
    metadata: {name: i}
    spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
  changes:
    spec/limited/lendablePercent: 0
    spec/limited/limitResponse/queuing: null
    spec/limited/limitResponse/queuing/handSize: 8
    spec/limited/limitResponse/queuing/queueLengthLimit: 50
    spec/limited/limitResponse/queuing/queues: 64
    spec/limited/nominalConcurrencyShares: 30
    status: {}
- name: an exempt priority level
  given:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: PriorityLevelConfiguration
    metadata: {name: i}
    spec: {type: Exempt, exempt: {}}
  changes:
    spec/exempt: null
    spec/exempt/lendablePercent: 0
    spec/exempt/nominalConcurrencyShares: 0
    status: {}
- name: a resource claim
  given:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: {name: i}
    spec:
      devices:
        requests:
          - {name: a, exactly: {deviceClassName: c, tolerations: [{key: a}]}}
          - name: b
            firstAvailable:
              - {name: x, deviceClassName: c}
              - {name: "y", deviceClassName: c, allocationMode: All}
  changes:
    spec/devices/requests/0/exactly/allocationMode: ExactCount
    spec/devices/requests/0/exactly/count: 1
    spec/devices/requests/0/exactly/tolerations/0/operator: Equal
    spec/devices/requests/1/firstAvailable/0/allocationMode: ExactCount
    spec/devices/requests/1/firstAvailable/0/count: 1
    status: {}
- name: a template of resource claims
  given:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaimTemplate
    metadata: {name: i}
    spec: {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: c}}]}}}
  changes:
    spec/metadata: {}
    spec/spec/devices/requests/0/exactly/allocationMode: ExactCount
    spec/spec/devices/requests/0/exactly/count: 1
- name: a device class
  given:
    apiVersion: resource.k8s.io/v1
    kind: DeviceClass
    metadata: {name: i}
    spec: {selectors: [{cel: {expression: "true"}}]}
  changes: {}
- name: a resource slice
  given:
    apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: i}
    spec:
      driver: a
      pool: {name: p, generation: 0, resourceSliceCount: 1}
      nodeName: "n"
      devices:
        - name: d
          attributes: {a: {int: 0}, b: {bool: false}, c: {string: ""}}
          capacity: {m: {value: "1024Mi"}}
  changes:
    spec/devices/0/capacity/m/value: "1Gi"
- name: a certificate request
  given:
    apiVersion: certificates.k8s.io/v1
    kind: CertificateSigningRequest
    metadata: {name: i}
    spec: {request: "YQ==", signerName: a/b, usages: ["client auth"]}
  changes:
    status: {}
- name: a lease
  given:
    apiVersion: coordination.k8s.io/v1
    kind: Lease
    metadata: {name: i}
    spec: {holderIdentity: "", leaseTransitions: 0, renewTime: "2026-01-01T10:00:00.000000Z"}
  changes: {}
- name: an empty lease
  given:
    apiVersion: coordination.k8s.io/v1
    kind: Lease
    metadata: {name: i}
  changes:
    spec: {}
- name: a runtime class
  given:
    apiVersion: node.k8s.io/v1
    kind: RuntimeClass
    metadata: {name: i}
    handler: a
    overhead: {podFixed: {cpu: "1000m"}}
  changes:
    overhead/podFixed/cpu: "1"
- name: a service address range
  given:
    apiVersion: networking.k8s.io/v1
    kind: ServiceCIDR
    metadata: {name: i}
    spec: {cidrs: ["10.0.0.0/24"]}
  changes:
    status: {}
