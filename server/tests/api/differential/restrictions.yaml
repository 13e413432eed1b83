# Restrictions on creates, updates and subresources. Used by `restrictions.rs`.
# A step is [verb, path, body, JSON pointers into the response that are compared].

# These objects have immutable specs. Each field in their schemas is set to its zero value in turn.
# kube-apiserver silently drops the fields in `dropped` (feature-gated or incomplete), whereas Holdfast rejects the update.
dropped: [.lifecycle.stopSignal, .schedulingGroup, .dataSource.]
immutable:
- path: /api/v1/namespaces/default/pods
  schema: io.k8s.api.core.v1.PodSpec
  object:
    metadata: {name: immutable}
    spec: &pod
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true}
      containers: [&main {name: main, image: app, resources: {requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 2, memory: 1Gi}}}]
- path: /apis/batch/v1/namespaces/default/jobs
  schema: io.k8s.api.batch.v1.JobSpec
  object:
    metadata: {name: immutable}
    spec:
      manualSelector: true
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {restartPolicy: Never, containers: [*main]}}
- path: /apis/apps/v1/namespaces/default/statefulsets
  schema: io.k8s.api.apps.v1.StatefulSetSpec
  mutable: [template, updateStrategy, persistentVolumeClaimRetentionPolicy]
  object:
    metadata: {name: immutable}
    spec:
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {containers: [*main]}}
      volumeClaimTemplates: [{metadata: {name: data}, spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
- path: /api/v1/namespaces/default/persistentvolumeclaims
  schema: io.k8s.api.core.v1.PersistentVolumeClaimSpec
  object: {metadata: {name: immutable}, spec: *claim}

stories:
# Pod subresources.
- - [POST, $PODS, {metadata: {name: sub}, spec: *pod}]
  - - STRATEGIC
    - $PODS/sub/resize
    - spec:
        serviceAccountName: other
        hostNetwork: true
        volumes: [{name: host, hostPath: {path: /}}]
        containers: [{name: main, image: other, securityContext: {privileged: true}, resources: {requests: {cpu: 2}, limits: {cpu: 3}}}]
    - [/spec, /metadata/generation]
  - [STRATEGIC, $PODS/sub/resize, {spec: {containers: [{name: other, image: app}]}}]
  - [STRATEGIC, $PODS/sub/resize, {spec: {containers: [{name: main, resources: {requests: {cpu: 3}}}]}}]
  - [STRATEGIC, $PODS/sub/resize, {spec: {containers: [{name: main, resources: {limits: {ephemeral-storage: 1Gi}}}]}}]
  - [STRATEGIC, $PODS/sub/resize, {spec: {containers: [{name: main, resources: {limits: {cpu: null}}}]}}]
  - - STRATEGIC
    - $PODS/sub/ephemeralcontainers
    - spec:
        serviceAccountName: other
        volumes: [{name: host, hostPath: {path: /}}]
        containers: [{name: main, image: other}]
        ephemeralContainers: [{name: debug, image: shell}]
    - [/spec]
  - [STRATEGIC, $PODS/sub/ephemeralcontainers, {spec: {ephemeralContainers: [{name: debug, image: other}]}}]
  - [MERGE, $PODS/sub/ephemeralcontainers, {spec: {ephemeralContainers: [{name: other, image: shell}]}}]
  - [STRATEGIC, $PODS/sub, {spec: {ephemeralContainers: [{name: other, image: shell}]}}]

# Mirror pods.
- - [POST, $PODS, {metadata: {name: plain}, spec: {<<: *pod, nodeName: node}}]
  - [MERGE, $PODS/plain, {metadata: &mirror {annotations: {kubernetes.io/config.mirror: x}}}]
  - [MERGE, $PODS/plain/status, {metadata: *mirror}]
  - [POST, $PODS, {metadata: {<<: *mirror, name: mirror}, spec: *pod}]
  - [POST, $PODS, {metadata: {<<: *mirror, name: mirror}, spec: {<<: *pod, nodeName: node, serviceAccountName: default}}]
  - [POST, $PODS, {metadata: {<<: *mirror, name: mirror}, spec: {<<: *pod, nodeName: node, volumes: [{name: s, secret: {secretName: s}}]}}]
  - [POST, $PODS, {metadata: {<<: *mirror, name: mirror}, spec: {<<: *pod, nodeName: node}}]
  - [MERGE, $PODS/mirror, {metadata: {annotations: {kubernetes.io/config.mirror: null}}}]

# Values that become paths on a node.
- - [POST, $PODS, {metadata: &p {name: p}, spec: {<<: *pod, securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../x}}}}]
  - [POST, $PODS, {metadata: *p, spec: {containers: [{<<: *main, securityContext: {seccompProfile: {type: Localhost, localhostProfile: /x}}}]}}]
  - [POST, $PODS, {metadata: {name: p, annotations: {seccomp.security.alpha.kubernetes.io/pod: localhost/../x}}, spec: *pod}]
  - [POST, $PODS, {metadata: *p, spec: {<<: *pod, securityContext: {sysctls: [{name: net/../kernel/x, value: "1"}]}}}]
  - [POST, $PODS, {metadata: *p, spec: {<<: *pod, volumes: [{name: v, gitRepo: {repository: r, directory: ../x}}]}}]
  - [POST, $PODS, {metadata: *p, spec: {<<: *pod, volumes: [{name: v, projected: {sources: [{clusterTrustBundle: {name: b, path: ../x}}]}}]}}]
  - [POST, $PODS, {metadata: *p, spec: {containers: [{<<: *main, volumeDevices: [{name: v, devicePath: /dev/../x}]}], volumes: [{name: v, persistentVolumeClaim: {claimName: c}}]}}]
  - [POST, $PODS, {metadata: *p, spec: {<<: *pod, securityContext: {sysctls: [{name: net/ipv4/ip_forward, value: "1"}], seccompProfile: {type: Localhost, localhostProfile: a/b}}}}]

# Admin access to devices.
- - [POST, $CLAIMS, &admin {metadata: {name: admin}, spec: &devices {devices: {requests: [{name: r, exactly: {deviceClassName: c, adminAccess: true}}]}}}]
  - [POST, /apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates, {metadata: {name: admin}, spec: {spec: *devices}}]
  - [POST, $CLAIMS, {metadata: {name: later}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c}}]}}}]
  - [MERGE, $CLAIMS/later, {spec: *devices}]
  - [POST, /api/v1/namespaces, {metadata: {name: devices, labels: {resource.kubernetes.io/admin-access: "true"}}}]
  - [POST, /apis/resource.k8s.io/v1/namespaces/devices/resourceclaims, *admin]

# The signer of a ClusterTrustBundle.
- - [POST, $BUNDLES, {metadata: {name: "example.com:a:b"}, spec: {signerName: example.com/a, trustBundle: $CERTIFICATE}}]
  - [MERGE, "$BUNDLES/example.com:a:b", {spec: {signerName: null}}]
  - [POST, $BUNDLES, {metadata: {name: "example.com:a:c"}, spec: {trustBundle: $CERTIFICATE}}]
  - [POST, $BUNDLES, {metadata: {name: "example.com:a:d"}, spec: {signerName: example.com/other, trustBundle: $CERTIFICATE}}]

# A Service changes back to an earlier type, as in a rollback.
- - [POST, $SERVICES, {metadata: {name: back}, spec: {type: LoadBalancer, loadBalancerClass: example.com/a, externalTrafficPolicy: Local, ports: [{port: 80}]}}]
  - [MERGE, $SERVICES/back, {spec: {type: NodePort}}, [/spec/loadBalancerClass, /spec/allocateLoadBalancerNodePorts, /spec/healthCheckNodePort, /spec/externalTrafficPolicy]]
  - [MERGE, $SERVICES/back, {spec: {type: ClusterIP}}, &dropped [/spec/ports, /spec/externalTrafficPolicy, /spec/allocateLoadBalancerNodePorts]]
  - [MERGE, $SERVICES/back, {spec: {type: LoadBalancer}}]
  - [MERGE, $SERVICES/back, {spec: {type: ClusterIP, ports: [{port: 80, nodePort: 32767}]}}]
  - [MERGE, $SERVICES/back, {spec: {type: ClusterIP}}, *dropped]
  - [MERGE, $SERVICES/back, {spec: {type: ExternalName, externalName: example.com}}, [/spec]]

# Requests that kubeadm, the scheduler and Crossplane send.
- - [POST, /api/v1/namespaces/default/configmaps, {metadata: {name: zero, resourceVersion: "0"}}]
- - [POST, $PODS, {metadata: {name: bound}, spec: *pod}]
  - [POST, $PODS/bound/binding, {metadata: {name: bound}, target: {kind: Node, name: node}}]
  - [GET, $PODS/bound, null, [/metadata/generation, /spec/nodeName]]
- - - POST
    - $DEFINITIONS
    - metadata: {name: claims.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {plural: claims, kind: Claim}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
- - [DELETE, /apis/example.com/v1/claims]
  - [POST, /apis/example.com/v1/claims, {apiVersion: example.com/v1, kind: Claim, metadata: {name: a}}]
