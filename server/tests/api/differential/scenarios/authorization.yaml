# The first scenario runs before the requests for all paths, the second after. `$token` expands to the last token issued, and
# `$uid:<name>;` to the UID of a created object.
variables:
  $RBAC: /apis/rbac.authorization.k8s.io/v1
  $NS: /api/v1/namespaces/default
  # Signing requests for system:node:n2 in system:nodes, for boss in system:masters, and for ann in team.
  $N2: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIc01JR1NBZ0VBTURBeEZ6QVZCZ05WQkFNTURuTjVjM1JsYlRwdWIyUmxPbTR5TVJVd0V3WURWUVFLREF4egplWE4wWlcwNmJtOWtaWE13V1RBVEJnY3Foa2pPUFFJQkJnZ3Foa2pPUFFNQkJ3TkNBQVRnME5vUElCdzQ4UTZsCncrT1A2RC9ZeTJLYnpBa2VJeW96b0JUNks1ZmFJd0hYTms0RzZQOSs4SzNoRkZCRXcxbzgzQURDL1RtTHBhYnEKSlh5cEJqM1NvQUF3Q2dZSUtvWkl6ajBFQXdJRFNRQXdSZ0loQUorMmIydlFCbjJRTEVjNTN0cWgyVXRIL3daZgpqaEY5Tlh1T2hJNDdBTTBOQWlFQXNEN094YWpKem5IV2ZKZURGcHIwRm9EbUE3N3ZZaVhWSEtuTStzWXZVRFk9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=
  $BOSS: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIak1JR0tBZ0VBTUNneERUQUxCZ05WQkFNTUJHSnZjM014RnpBVkJnTlZCQW9NRG5ONWMzUmxiVHB0WVhOMApaWEp6TUZrd0V3WUhLb1pJemowQ0FRWUlLb1pJemowREFRY0RRZ0FFQkJMdm9wZCtGQXhrRHdFcmxGUXFQNWkxCnNwLzlWZ0d0aGg0VGcwZ0gwMk9KMTk0bEd2MU5ZeFp3cW8yT01vNzk0UjRGaTAzRmpxaWhlOGpEcjExN2Q2QUEKTUFvR0NDcUdTTTQ5QkFNQ0EwZ0FNRVVDSVFELzUrMGQ0Wk5pKzQ3M0FYNnByQ3o1NFB5L1RCZlFlMkNIaDN5MQozODZEY1FJZ2ZSVUZvcG9yeForMnJGSFV3RGtiSW9tTFptUDRQSXR2d0lsak5QbXV4cDA9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=
  $ANN: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIWE1IOENBUUF3SFRFTU1Bb0dBMVVFQXd3RFlXNXVNUTB3Q3dZRFZRUUtEQVIwWldGdE1Ga3dFd1lIS29aSQp6ajBDQVFZSUtvWkl6ajBEQVFjRFFnQUVVUnhPaldkRG1IUjVIc3JJZHpvTjVVVGtYbGZvM2ZiWEtob3NwS1kyCjVkOUoyR1F2WU5qVHd3TzRvRGNHS1YrdXNSUlJuejdmNU41MDZZQWMxQWVFRktBQU1Bb0dDQ3FHU000OUJBTUMKQTBnQU1FVUNJUUQ5VG1NR1YwMGwveXRmK1dLb1d6TzVOZTF1VCtnRU1wRHY2ODNlbFNsS1RRSWdGYXQ0RTk2RAplbHVXNmo2bGhPclBCN00weXlqRlZVU2FadXZwUzVla1kzTT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
scenarios:
- - {user: master, method: GET, path: "$RBAC/clusterroles?labelSelector=kubernetes.io/bootstrapping"}
  - {user: master, method: GET, path: "$RBAC/clusterrolebindings?labelSelector=kubernetes.io/bootstrapping"}
  - {user: master, method: GET, path: "$RBAC/roles?labelSelector=kubernetes.io/bootstrapping"}
  - {user: master, method: GET, path: "$RBAC/rolebindings?labelSelector=kubernetes.io/bootstrapping"}
  - {user: master, method: POST, path: $RBAC/namespaces/default/rolebindings, body: {metadata: {name: view}, roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: User, name: view}]}}
  - {user: master, method: POST, path: $RBAC/namespaces/default/rolebindings, body: {metadata: {name: edit}, roleRef: {kind: ClusterRole, name: edit}, subjects: [{kind: User, name: edit}]}}
  - {user: master, method: POST, path: $RBAC/namespaces/default/rolebindings, body: {metadata: {name: admin}, roleRef: {kind: ClusterRole, name: admin}, subjects: [{kind: Group, name: team}]}}

  # Self-subject reviews.
- - {user: admin, method: POST, path: &whoami /apis/authentication.k8s.io/v1/selfsubjectreviews, body: {}}
  - {user: wrong, method: POST, path: *whoami, body: {}}
  - {user: view, method: POST, path: &rules /apis/authorization.k8s.io/v1/selfsubjectrulesreviews, body: {spec: {namespace: default}}}
  - {user: view, method: POST, path: *rules, body: {spec: {namespace: other}}}
  - {user: node, method: POST, path: *rules, body: {spec: {namespace: default}}}
  - {user: edit, method: POST, path: &can-i /apis/authorization.k8s.io/v1/selfsubjectaccessreviews, body: {spec: {resourceAttributes: {verb: get, resource: pods, subresource: log, namespace: default}}}}
  - {user: edit, method: POST, path: *can-i, body: {spec: {resourceAttributes: {verb: get, resource: pods}}}}
  - {user: edit, method: POST, path: *can-i, body: {spec: {nonResourceAttributes: {verb: get, path: /apis/a}}}}
  - {user: master, method: POST, path: *can-i, body: {spec: {resourceAttributes: {verb: a, resource: b}}}}
  - {user: node, method: POST, path: *can-i, body: {spec: {resourceAttributes: {verb: list, resource: pods, fieldSelector: {rawSelector: spec.nodeName=n1}}}}}
  - {user: node, method: POST, path: *can-i, body: {spec: {resourceAttributes: {verb: list, resource: pods, fieldSelector: {requirements: [{key: spec.nodeName, operator: In, values: [n1, n2]}]}}}}}
  - {user: master, method: POST, path: /apis/authorization.k8s.io/v1/subjectaccessreviews, body: {spec: {groups: [team], resourceAttributes: {verb: create, group: apps, resource: deployments, namespace: default}}}}
  - {user: admin, method: POST, path: &local /apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews, body: {spec: {user: view, resourceAttributes: {verb: get, resource: pods, namespace: default}}}}
  - {user: admin, method: POST, path: *local, body: {spec: {user: view, resourceAttributes: {verb: get, resource: pods, namespace: other}}}}
  - {user: view, method: GET, path: $NS}
  - {user: view, method: GET, path: /api/v1/namespaces/kube-system}
  - {user: view, method: GET, path: "$NS/pods?watch=1"}
  - {user: view, method: GET, path: "/api/v1/pods?watch=1"}
  - {user: view, method: GET, path: "/%3Cb%3E"}

  # Impersonation.
  - {user: master, impersonate: [ann], method: POST, path: *whoami, body: {}}
  - {user: master, impersonate: [ann, a, b], method: POST, path: *whoami, body: {}}
  - {user: master, impersonate: ["system:serviceaccount:default:a"], method: POST, path: *whoami, body: {}}
  - {user: master, impersonate: ["system:anonymous"], method: POST, path: *whoami, body: {}}
  - {user: master, impersonate: [view], method: GET, path: $NS/secrets}
  - {user: edit, impersonate: ["system:serviceaccount:default:a"], method: POST, path: *whoami, body: {}}
  - {user: edit, impersonate: ["system:serviceaccount:kube-system:a"], method: POST, path: *whoami, body: {}}
  - {user: edit, impersonate: ["system:serviceaccount:default:a", "system:masters"], method: POST, path: *whoami, body: {}}
  - {user: admin, impersonate: [master], method: POST, path: *whoami, body: {}}
  - {user: anonymous, impersonate: [master], method: POST, path: *whoami, body: {}}

  # Privilege escalation prevention.
  - {user: admin, method: POST, path: &roles $RBAC/namespaces/default/roles, body: {metadata: {name: one}, rules: [{verbs: [get, list, watch, patch, update], apiGroups: [""], resources: [configmaps], resourceNames: [one]}]}}
  - {user: admin, method: POST, path: *roles, body: {metadata: {name: all}, rules: [{verbs: ["*"], apiGroups: ["*"], resources: ["*"]}]}}
  - {user: admin, method: POST, path: *roles, body: {metadata: {name: some}, rules: [{verbs: [get, fly, swim], apiGroups: ["", apps], resources: [pods, nodes/proxy], resourceNames: [a, b]}]}}
  - {user: admin, method: MERGE_PATCH, path: $RBAC/namespaces/default/roles/one, body: {rules: [{verbs: [escalate], apiGroups: [rbac.authorization.k8s.io], resources: [roles]}]}}
  - {user: admin, method: APPLY, path: "$RBAC/namespaces/default/roles/applied?fieldManager=test", body: {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: applied}, rules: [{verbs: [get], apiGroups: [""], resources: [nodes]}]}}
  - {user: admin, method: POST, path: &bindings $RBAC/namespaces/default/rolebindings, body: {metadata: {name: one}, roleRef: {kind: Role, name: one}, subjects: [{kind: ServiceAccount, name: nobody}]}}
  - {user: admin, method: POST, path: *bindings, body: &boss {metadata: {name: boss}, roleRef: {kind: ClusterRole, name: cluster-admin}, subjects: [{kind: User, name: other}]}}
  - {user: admin, method: POST, path: *bindings, body: {metadata: {name: early}, roleRef: {kind: Role, name: later}, subjects: [{kind: User, name: other}]}}
  - {user: master, method: POST, path: *bindings, body: *boss}
  - {user: admin, method: MERGE_PATCH, path: $RBAC/namespaces/default/rolebindings/boss, body: {subjects: [{kind: User, name: admin}]}}
  - {user: admin, method: MERGE_PATCH, path: $RBAC/namespaces/default/rolebindings/boss, body: {metadata: {finalizers: [example.com/a]}}}
  - {user: master, method: POST, path: $RBAC/clusterroles, body: {metadata: {name: granter}, rules: [{verbs: [create], apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles, clusterrolebindings]}, {verbs: [bind], apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [view]}]}}
  - {user: master, method: POST, path: $RBAC/clusterrolebindings, body: {metadata: {name: granter}, roleRef: {kind: ClusterRole, name: granter}, subjects: [{kind: User, name: edit}]}}
  - {user: edit, method: POST, path: $RBAC/clusterrolebindings, body: {metadata: {name: viewer}, roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: User, name: other}]}}
  - {user: edit, method: POST, path: $RBAC/clusterrolebindings, body: *boss}
  - {user: edit, method: POST, path: $RBAC/clusterroles, body: {metadata: {name: sum}, aggregationRule: {clusterRoleSelectors: [{}]}}}
  - {user: edit, method: POST, path: $RBAC/clusterroles, body: {metadata: {name: paths}, rules: [{verbs: [get], nonResourceURLs: [/api/a, /metrics]}]}}
  - {user: master, method: POST, path: *bindings, body: {metadata: {name: lost}, roleRef: {kind: Role, name: lost}, subjects: [{kind: User, name: view}]}}
  - {user: view, method: GET, path: $NS/secrets}

  # Permissions restricted by resourceNames. A write that creates an object also needs the create verb.
  - {user: nobody, method: APPLY, path: "$NS/configmaps/one?fieldManager=test", body: {apiVersion: v1, kind: ConfigMap, metadata: {name: one}}}
  - {user: master, method: POST, path: $NS/configmaps, body: {metadata: {name: one}}}
  - {user: nobody, method: APPLY, path: "$NS/configmaps/one?fieldManager=test", body: {apiVersion: v1, kind: ConfigMap, metadata: {name: one}}}
  - {user: nobody, method: GET, path: $NS/configmaps}
  - {user: nobody, method: GET, path: "$NS/configmaps?fieldSelector=metadata.name=one"}
  - {user: nobody, method: GET, path: "$NS/configmaps?fieldSelector=metadata.name!=one"}
  - {user: nobody, method: GET, path: "$NS/configmaps?fieldSelector=metadata.name=two&fieldSelector=metadata.name=one"}
  - {user: nobody, method: GET, path: /api/v1/watch/namespaces/default/configmaps/one}
  - {user: nobody, method: GET, path: /api/v1/watch/namespaces/default/configmaps/two}

  # Service account tokens.
  - {user: edit, method: POST, path: $NS/serviceaccounts, body: {metadata: {name: robot}}}
  - {user: edit, method: POST, path: $NS/secrets, body: {metadata: {name: used}}}
  - {user: edit, method: POST, path: $NS/secrets, body: {metadata: {name: unused}}}
  - {user: node, method: POST, path: /api/v1/nodes, body: {metadata: {name: n1, labels: {kubernetes.io/os: linux, team: a}}}}
  - {user: edit, method: POST, path: $NS/pods, body: {metadata: {name: here}, spec: {nodeName: n1, serviceAccountName: robot, containers: [{name: a, image: a, envFrom: [{secretRef: {name: used}}]}], volumes: [{name: a, persistentVolumeClaim: {claimName: claim}}]}}}
  - {user: edit, method: POST, path: $NS/pods, body: {metadata: {name: there}, spec: {nodeName: n2, serviceAccountName: robot, containers: [{name: a, image: a, envFrom: [{secretRef: {name: unused}}]}]}}}
  - {user: edit, method: POST, path: &token $NS/serviceaccounts/robot/token, body: {spec: {expirationSeconds: 599}}}
  - {user: edit, method: POST, path: *token, body: {metadata: {name: other}}}
  - {user: edit, method: POST, path: *token, body: {spec: {boundObjectRef: {apiVersion: v1, kind: ConfigMap, name: one}}}}
  - {user: edit, method: POST, path: *token, body: {spec: {boundObjectRef: {apiVersion: v1, kind: Pod, name: absent}}}}
  - {user: edit, method: POST, path: *token, body: {spec: {boundObjectRef: {apiVersion: v1, kind: Pod, name: here, uid: other}}}}
  - {user: edit, method: POST, path: $NS/serviceaccounts/default/token, body: {spec: {boundObjectRef: {apiVersion: v1, kind: Pod, name: here}}}}
  - {user: edit, method: POST, path: *token, body: {spec: {audiences: [vault, db], expirationSeconds: 600}}}
  - {user: $token, method: POST, path: *whoami, body: {}}
  - {user: master, method: POST, path: &review /apis/authentication.k8s.io/v1/tokenreviews, body: {spec: {token: $token}}}
  - {user: master, method: POST, path: *review, body: {spec: {token: $token, audiences: [db, web]}}}
  - {user: master, method: POST, path: *review, body: {spec: {token: view}}}
  - {user: master, method: POST, path: *review, body: {spec: {token: wrong}}}
  - {user: edit, method: POST, path: *token, body: {spec: {boundObjectRef: {apiVersion: v1, kind: Secret, name: unused}}}}
  - {user: $token, method: POST, path: *whoami, body: {}}
  - {user: $token, method: GET, path: /.well-known/openid-configuration}
  - {user: master, method: DELETE, path: $NS/secrets/unused}
  - {user: master, method: POST, path: *review, body: {spec: {token: $token}}}
  - {user: master, method: POST, path: /api/v1/namespaces/kube-system/secrets, body: {metadata: {name: bootstrap-token-abcdef}, type: bootstrap.kubernetes.io/token, stringData: {token-id: abcdef, token-secret: 0123456789abcdef, usage-bootstrap-authentication: "true", auth-extra-groups: "system:bootstrappers:a"}}}
  - {user: abcdef.0123456789abcdef, method: POST, path: *whoami, body: {}}
  - {user: abcdef.0123456789abcdee, method: POST, path: *whoami, body: {}}
  - {user: master, method: MERGE_PATCH, path: /api/v1/namespaces/kube-system/secrets/bootstrap-token-abcdef, body: {stringData: {token-secret: aaaaaaaaaaaaaaaa, auth-extra-groups: "system:masters"}}}
  - {user: abcdef.aaaaaaaaaaaaaaaa, method: POST, path: *whoami, body: {}}
  - {user: master, method: MERGE_PATCH, path: /api/v1/namespaces/kube-system/secrets/bootstrap-token-abcdef, body: {stringData: {auth-extra-groups: "", expiration: "2020-01-01T00:00:00Z"}}}
  - {user: abcdef.aaaaaaaaaaaaaaaa, method: POST, path: *whoami, body: {}}

  # A kubelet can read the objects that its pods use.
  - {user: master, method: POST, path: /api/v1/persistentvolumes, body: {metadata: {name: volume}, spec: {capacity: {storage: 1}, accessModes: [ReadWriteOnce], claimRef: {namespace: default, name: claim}, csi: {driver: a.example, volumeHandle: a, nodeStageSecretRef: {namespace: kube-system, name: stage}, controllerPublishSecretRef: {namespace: kube-system, name: control}}}}}
  - {user: edit, method: POST, path: $NS/persistentvolumeclaims, body: {metadata: {name: claim}, spec: {volumeName: volume, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}}
  - {user: master, method: POST, path: /apis/storage.k8s.io/v1/csidrivers, body: {metadata: {name: a.example}, spec: {tokenRequests: [{audience: storage}]}}}
  - {user: node, method: GET, path: $NS/secrets/used}
  - {user: node, method: GET, path: $NS/secrets/unused}
  - {user: node, method: GET, path: "$NS/secrets?watch=1&fieldSelector=metadata.name=used"}
  - {user: node, method: GET, path: /api/v1/namespaces/kube-system/secrets/used}
  - {user: node, method: GET, path: /api/v1/namespaces/kube-system/secrets/stage}
  - {user: node, method: GET, path: /api/v1/namespaces/kube-system/secrets/control}
  - {user: node, method: GET, path: $NS/persistentvolumeclaims/claim}
  - {user: node, method: GET, path: /api/v1/persistentvolumes/volume}
  - {user: node, method: GET, path: $NS/serviceaccounts/robot}
  - {user: node, method: GET, path: $NS/pods/here}
  - {user: node, method: GET, path: $NS/pods/there}
  - {user: node, method: GET, path: "/api/v1/pods?fieldSelector=spec.nodeName=n1"}
  - {user: node, method: GET, path: "/api/v1/pods?fieldSelector=spec.nodeName=n2"}
  - {user: node, method: GET, path: "/api/v1/nodes?fieldSelector=metadata.name=n1"}
  - {user: node, method: POST, path: *token, body: {}}
  - {user: node, method: POST, path: *token, body: {spec: {boundObjectRef: {apiVersion: v1, kind: Pod, name: there, uid: "$uid:there;"}}}}
  - {user: node, method: POST, path: *token, body: {spec: {audiences: [vault], boundObjectRef: &here {apiVersion: v1, kind: Pod, name: here, uid: "$uid:here;"}}}}
  - {user: node, method: POST, path: *token, body: {spec: {audiences: [storage], boundObjectRef: *here}}}
  - {user: node, method: POST, path: *token, body: {spec: {boundObjectRef: *here}}}
  - {user: $token, method: POST, path: *whoami, body: {}}

  # A kubelet can write only its own objects.
  - {user: node, method: MERGE_PATCH, path: $NS/pods/here/status, body: {status: {phase: Running}}}
  - {user: node, method: MERGE_PATCH, path: $NS/pods/here/status, body: {metadata: {labels: {app: web}}}}
  - {user: node, method: MERGE_PATCH, path: $NS/pods/there/status, body: {status: {phase: Running}}}
  - {user: node, method: DELETE, path: $NS/pods/there}
  - {user: node, method: POST, path: $NS/pods/there/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: there}}}
  - {user: node, method: MERGE_PATCH, path: $NS/persistentvolumeclaims/claim/status, body: {status: {capacity: {storage: 2}}}}
  - {user: node, method: POST, path: /api/v1/nodes, body: {metadata: {name: n2}}}
  - {user: node, method: MERGE_PATCH, path: /api/v1/nodes/n1, body: {metadata: {labels: {node-role.kubernetes.io/control-plane: "", node-restriction.kubernetes.io/a: b, node.kubernetes.io/a: b}}}}
  - {user: node, method: MERGE_PATCH, path: /api/v1/nodes/n1/status, body: {metadata: {labels: {k8s.io/a: b}}}}
  - {user: node, method: MERGE_PATCH, path: /api/v1/nodes/n1, body: {spec: {taints: [{key: a, effect: NoSchedule}]}}}
  - {user: node, method: MERGE_PATCH, path: /api/v1/nodes/n1, body: {metadata: {labels: {team: b}}}}
  - {user: node, method: POST, path: &leases /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases, body: {metadata: {name: n1}}}
  - {user: node, method: POST, path: *leases, body: {metadata: {name: n2}}}
  - {user: node, method: POST, path: $NS/pods, body: {metadata: {name: own}, spec: &plain {nodeName: n1, containers: [{name: a, image: a}]}}}
  - {user: node, method: POST, path: $NS/pods, body: {metadata: {name: own, annotations: {kubernetes.io/config.mirror: a}}, spec: *plain}}
  - {user: node, method: POST, path: $NS/pods, body: {metadata: &mirror {name: own, annotations: {kubernetes.io/config.mirror: a}, ownerReferences: [{apiVersion: v1, kind: Node, name: n1, uid: "$uid:n1;", controller: true}]}, spec: {nodeName: n1, containers: [{name: a, image: a, envFrom: [{configMapRef: {name: one}}]}]}}}
  - {user: node, method: POST, path: $NS/pods, body: {metadata: *mirror, spec: *plain}}
  - {user: node, method: DELETE, path: "$NS/pods/here?gracePeriodSeconds=0"}
  - {user: node, method: GET, path: $NS/pods/here}
  - {user: node, method: GET, path: $NS/pods/own}
  - {user: node, method: GET, path: $NS/secrets/used}

  # Certificate signing requests.
  - {user: node, method: POST, path: &requests /apis/certificates.k8s.io/v1/certificatesigningrequests, body: {metadata: {name: n2}, spec: {request: $N2, signerName: kubernetes.io/kube-apiserver-client-kubelet, usages: [client auth]}}}
  - {user: node, method: POST, path: *requests, body: {metadata: {name: boss}, spec: {request: $BOSS, signerName: kubernetes.io/kube-apiserver-client, usages: [client auth]}}}
  - {user: node, method: POST, path: *requests, body: {metadata: {name: ann}, spec: {request: $ANN, signerName: example.com/a, usages: [client auth], username: boss, groups: ["system:masters"], extra: {a: [b]}}, status: &approved {conditions: [{type: Approved, status: "True"}]}}}
  - {user: master, method: MERGE_PATCH, path: /apis/certificates.k8s.io/v1/certificatesigningrequests/ann, body: {spec: {username: boss, request: $BOSS}}}
  - {user: master, method: POST, path: $RBAC/clusterroles, body: {metadata: {name: approver}, rules: [&approver {verbs: [patch], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/approval, certificatesigningrequests/status]}]}}
  - {user: master, method: POST, path: $RBAC/clusterrolebindings, body: {metadata: {name: approver}, roleRef: {kind: ClusterRole, name: approver}, subjects: [{kind: User, name: edit}]}}
  - {user: edit, method: MERGE_PATCH, path: &approval /apis/certificates.k8s.io/v1/certificatesigningrequests/ann/approval, body: {status: *approved}}
  - {user: master, method: MERGE_PATCH, path: $RBAC/clusterroles/approver, body: {rules: [*approver, {verbs: [approve], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: ["example.com/*"]}]}}
  - {user: edit, method: MERGE_PATCH, path: *approval, body: {status: {certificate: YQ==, conditions: [{type: Approved, status: "True"}]}}}
  - {user: edit, method: MERGE_PATCH, path: /apis/certificates.k8s.io/v1/certificatesigningrequests/ann/status, body: {status: {conditions: [{type: Approved, status: "True"}, {type: Failed, status: "True"}]}}}
