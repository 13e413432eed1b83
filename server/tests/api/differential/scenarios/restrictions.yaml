# Restrictions on creates, updates and subresources. Used by `restrictions.rs`.
variables:
  $CRDS: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  $PODS: /api/v1/namespaces/default/pods
  $SERVICES: /api/v1/namespaces/default/services
  $CLAIMS: /apis/resource.k8s.io/v1/namespaces/default/resourceclaims
  $BUNDLES: /apis/certificates.k8s.io/v1/clustertrustbundles
  $CERTIFICATE: "-----BEGIN CERTIFICATE-----\nMIIBeDCCAR6gAwIBAgIUWR4mGElK2FwQzlDdjKWAODuDEcIwCgYIKoZIzj0EAwIw\nITEfMB0GA1UEAwwWcmNnZW4gc2VsZiBzaWduZWQgY2VydDAgFw03NTAxMDEwMDAw\nMDBaGA80MDk2MDEwMTAwMDAwMFowITEfMB0GA1UEAwwWcmNnZW4gc2VsZiBzaWdu\nZWQgY2VydDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABPFcqHjgIWaZ86mjID5s\nBZmgXphrWIGnVCE2b0KhzbWqD04asR2DloF6ww8VFf1Cltrl5ZECTv36JpNfAy3p\ngDejMjAwMB0GA1UdDgQWBBTG48FOENTImx1Grs1bxJZDYf14FjAPBgNVHRMBAf8E\nBTADAQH/MAoGCCqGSM49BAMCA0gAMEUCIArLVaj9xm13nWmlwFXgwbrEaATiOu3w\n6+VGou+lOjBUAiEAsPOK56sqDnx8ndMHXyivruWXRJTLk+GJEYeH8Ccv6+4=\n-----END CERTIFICATE-----\n"
anchors:
  - &main {name: main, image: app, resources: {requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 2, memory: 1Gi}}}
  - &pod {automountServiceAccountToken: false, securityContext: {runAsNonRoot: true}, containers: [*main]}
compare: []
scenarios:
# Pod subresources.
- - {method: POST, path: $PODS, body: {metadata: {name: sub}, spec: *pod}}
  - method: STRATEGIC_PATCH
    path: $PODS/sub/resize
    body:
      spec:
        serviceAccountName: other
        hostNetwork: true
        volumes: [{name: host, hostPath: {path: /}}]
        containers: [{name: main, image: other, securityContext: {privileged: true}, resources: {requests: {cpu: 2}, limits: {cpu: 3}}}]
    compare: [/spec, /metadata/generation]
  - {method: STRATEGIC_PATCH, path: $PODS/sub/resize, body: {spec: {containers: [{name: other, image: app}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/sub/resize, body: {spec: {containers: [{name: main, resources: {requests: {cpu: 3}}}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/sub/resize, body: {spec: {containers: [{name: main, resources: {limits: {ephemeral-storage: 1Gi}}}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/sub/resize, body: {spec: {containers: [{name: main, resources: {limits: {cpu: null}}}]}}}
  - method: STRATEGIC_PATCH
    path: $PODS/sub/ephemeralcontainers
    body:
      spec:
        serviceAccountName: other
        volumes: [{name: host, hostPath: {path: /}}]
        containers: [{name: main, image: other}]
        ephemeralContainers: [{name: debug, image: shell}]
    compare: [/spec]
  - {method: STRATEGIC_PATCH, path: $PODS/sub/ephemeralcontainers, body: {spec: {ephemeralContainers: [{name: debug, image: other}]}}}
  - {method: MERGE_PATCH, path: $PODS/sub/ephemeralcontainers, body: {spec: {ephemeralContainers: [{name: other, image: shell}]}}}
  - {method: STRATEGIC_PATCH, path: $PODS/sub, body: {spec: {ephemeralContainers: [{name: other, image: shell}]}}}

# Mirror pods.
- - {method: POST, path: $PODS, body: {metadata: {name: plain}, spec: {<<: *pod, nodeName: node}}}
  - {method: MERGE_PATCH, path: $PODS/plain, body: {metadata: &mirror {annotations: {kubernetes.io/config.mirror: x}}}}
  - {method: MERGE_PATCH, path: $PODS/plain/status, body: {metadata: *mirror}}
  - {method: POST, path: $PODS, body: {metadata: {<<: *mirror, name: mirror}, spec: *pod}}
  - {method: POST, path: $PODS, body: {metadata: {<<: *mirror, name: mirror}, spec: {<<: *pod, nodeName: node, serviceAccountName: default}}}
  - {method: POST, path: $PODS, body: {metadata: {<<: *mirror, name: mirror}, spec: {<<: *pod, nodeName: node, volumes: [{name: s, secret: {secretName: s}}]}}}
  - {method: POST, path: $PODS, body: {metadata: {<<: *mirror, name: mirror}, spec: {<<: *pod, nodeName: node}}}
  - {method: MERGE_PATCH, path: $PODS/mirror, body: {metadata: {annotations: {kubernetes.io/config.mirror: null}}}}

# Values that become paths on a node.
- - {method: POST, path: $PODS, body: {metadata: &p {name: p}, spec: {<<: *pod, securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../x}}}}}
  - {method: POST, path: $PODS, body: {metadata: *p, spec: {containers: [{<<: *main, securityContext: {seccompProfile: {type: Localhost, localhostProfile: /x}}}]}}}
  - {method: POST, path: $PODS, body: {metadata: {name: p, annotations: {seccomp.security.alpha.kubernetes.io/pod: localhost/../x}}, spec: *pod}}
  - {method: POST, path: $PODS, body: {metadata: *p, spec: {<<: *pod, securityContext: {sysctls: [{name: net/../kernel/x, value: "1"}]}}}}
  - {method: POST, path: $PODS, body: {metadata: *p, spec: {<<: *pod, volumes: [{name: v, gitRepo: {repository: r, directory: ../x}}]}}}
  - {method: POST, path: $PODS, body: {metadata: *p, spec: {<<: *pod, volumes: [{name: v, projected: {sources: [{clusterTrustBundle: {name: b, path: ../x}}]}}]}}}
  - {method: POST, path: $PODS, body: {metadata: *p, spec: {containers: [{<<: *main, volumeDevices: [{name: v, devicePath: /dev/../x}]}], volumes: [{name: v, persistentVolumeClaim: {claimName: c}}]}}}
  - {method: POST, path: $PODS, body: {metadata: *p, spec: {<<: *pod, securityContext: {sysctls: [{name: net/ipv4/ip_forward, value: "1"}], seccompProfile: {type: Localhost, localhostProfile: a/b}}}}}

# Admin access to devices.
- - {method: POST, path: $CLAIMS, body: &admin {metadata: {name: admin}, spec: &devices {devices: {requests: [{name: r, exactly: {deviceClassName: c, adminAccess: true}}]}}}}
  - {method: POST, path: /apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates, body: {metadata: {name: admin}, spec: {spec: *devices}}}
  - {method: POST, path: $CLAIMS, body: {metadata: {name: later}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c}}]}}}}
  - {method: MERGE_PATCH, path: $CLAIMS/later, body: {spec: *devices}}
  - {method: POST, path: /api/v1/namespaces, body: {metadata: {name: devices, labels: {resource.kubernetes.io/admin-access: "true"}}}}
  - {method: POST, path: /apis/resource.k8s.io/v1/namespaces/devices/resourceclaims, body: *admin}

# The signer of a ClusterTrustBundle.
- - {method: POST, path: $BUNDLES, body: {metadata: {name: "example.com:a:b"}, spec: {signerName: example.com/a, trustBundle: $CERTIFICATE}}}
  - {method: MERGE_PATCH, path: "$BUNDLES/example.com:a:b", body: {spec: {signerName: null}}}
  - {method: POST, path: $BUNDLES, body: {metadata: {name: "example.com:a:c"}, spec: {trustBundle: $CERTIFICATE}}}
  - {method: POST, path: $BUNDLES, body: {metadata: {name: "example.com:a:d"}, spec: {signerName: example.com/other, trustBundle: $CERTIFICATE}}}

# A Service changes back to an earlier type, as in a rollback.
- - {method: POST, path: $SERVICES, body: {metadata: {name: back}, spec: {type: LoadBalancer, loadBalancerClass: example.com/a, externalTrafficPolicy: Local, ports: [{port: 80}]}}}
  - {method: MERGE_PATCH, path: $SERVICES/back, body: {spec: {type: NodePort}}, compare: [/spec/loadBalancerClass, /spec/allocateLoadBalancerNodePorts, /spec/healthCheckNodePort, /spec/externalTrafficPolicy]}
  - {method: MERGE_PATCH, path: $SERVICES/back, body: {spec: {type: ClusterIP}}, compare: &dropped [/spec/ports, /spec/externalTrafficPolicy, /spec/allocateLoadBalancerNodePorts]}
  - {method: MERGE_PATCH, path: $SERVICES/back, body: {spec: {type: LoadBalancer}}}
  - {method: MERGE_PATCH, path: $SERVICES/back, body: {spec: {type: ClusterIP, ports: [{port: 80, nodePort: 32767}]}}}
  - {method: MERGE_PATCH, path: $SERVICES/back, body: {spec: {type: ClusterIP}}, compare: *dropped}
  - {method: MERGE_PATCH, path: $SERVICES/back, body: {spec: {type: ExternalName, externalName: example.com}}, compare: [/spec]}

# Requests that kubeadm, the scheduler and Crossplane send.
- - {method: POST, path: /api/v1/namespaces/default/configmaps, body: {metadata: {name: zero, resourceVersion: "0"}}}
- - {method: POST, path: $PODS, body: {metadata: {name: bound}, spec: *pod}}
  - {method: POST, path: $PODS/bound/binding, body: {metadata: {name: bound}, target: {kind: Node, name: node}}}
  - {method: GET, path: $PODS/bound, compare: [/metadata/generation, /spec/nodeName]}
- - method: POST
    path: $CRDS
    body:
      metadata: {name: claims.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {plural: claims, kind: Claim}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
- - {method: DELETE, path: /apis/example.com/v1/claims}
  - {method: POST, path: /apis/example.com/v1/claims, body: {apiVersion: example.com/v1, kind: Claim, metadata: {name: a}}}
