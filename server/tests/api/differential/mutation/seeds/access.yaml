- object: {apiVersion: v1, kind: ServiceAccount, metadata: {name: app}}
  subresources:
    token: {apiVersion: authentication.k8s.io/v1, kind: TokenRequest, spec: {audiences: [api], expirationSeconds: 600}}
- object:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {name: reader}
    rules: [&rule {apiGroups: [""], resources: [pods], verbs: [get]}]
- object: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: reader}, rules: [*rule, {nonResourceURLs: [/healthz], verbs: [get]}]}
- object:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: reader}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
    subjects: &subjects [{kind: ServiceAccount, name: app, namespace: default}, {kind: User, name: user, apiGroup: rbac.authorization.k8s.io}]
- object:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: reader}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: reader}
    subjects: *subjects
- object: {apiVersion: authentication.k8s.io/v1, kind: TokenReview, spec: {token: token}}
- object: {apiVersion: authentication.k8s.io/v1, kind: SelfSubjectReview}
- object:
    apiVersion: authorization.k8s.io/v1
    kind: SubjectAccessReview
    metadata: {labels: {}}
    spec:
      user: user
      resourceAttributes:
        verb: list
        resource: pods
        fieldSelector: {requirements: [{key: spec.nodeName, operator: In, values: [node]}]}
        labelSelector: {requirements: [{key: app, operator: In, values: [web]}]}
- object: {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectAccessReview, spec: {nonResourceAttributes: {verb: get, path: /healthz}}}
- object: {apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, spec: {user: user, resourceAttributes: {namespace: default}}}
- object: {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview, spec: {namespace: default}}
- object:
    apiVersion: certificates.k8s.io/v1
    kind: CertificateSigningRequest
    metadata: {name: client}
    spec:
      signerName: example.com/signer
      usages: [client auth]
      expirationSeconds: 600
      request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHT01FSUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWMyVmxaREFxTUFVR0F5dGxjQU1oQUNUZjBOZWJKVEdXcGduNwpvUEI5QzhyUmZzMXZyNlhQanBGT3dyYVNGeS9Rb0FBd0JRWURLMlZ3QTBFQWdWdFNORUwwblFtaTdUMFBxVm9pCnRTbGZWSFdQZDNlTSs5dXVoSm5GcTdJSXFFSnlzUitrdUdQN1VrazRqNDl4NldEd1pLQjdDbzBaR01CUGVQRHIKQkE9PQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K
  subresources:
    approval: {status: {conditions: [{type: Approved, status: "True", reason: Fine}]}}
    status:
      status:
        conditions: [{type: Approved, status: "True", reason: Fine}, {type: Custom, status: "False"}]
        certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJORENCNTZBREFnRUNBaFFWWk9NdFFRRGp6QVUrQVpKeHV1NFl3VWlEZkRBRkJnTXJaWEF3RHpFTk1Bc0cKQTFVRUF3d0VjMlZsWkRBZ0Z3MHlOakV5TWprd05ESXhOVEphR0E4eU1USTJNVEl3TlRBME1qRTFNbG93RHpFTgpNQXNHQTFVRUF3d0VjMlZsWkRBcU1BVUdBeXRsY0FNaEFEYWN5UUNmODlXeWhEMDQzc3NwOExTNlFvMEI1WU82Cjl1SmQ2MklIc2gxOG8xTXdVVEFkQmdOVkhRNEVGZ1FVaG5LMkR4bytnUlIyT1d3dzBWYmZVMlFka0xnd0h3WUQKVlIwakJCZ3dGb0FVaG5LMkR4bytnUlIyT1d3dzBWYmZVMlFka0xnd0R3WURWUjBUQVFIL0JBVXdBd0VCL3pBRgpCZ01yWlhBRFFRQXNSMFpmVTh6RzBJQ3dPVmhXOUxER0NLNjJDNk1VVld3VXdINGUvWWcrVE1TR0Vwa1loeVhCClJldlpiUHloRk9DeWtMQ1J6ckZydDRxU2xaM1FPQ3dKCi0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K
- object:
    apiVersion: certificates.k8s.io/v1
    kind: ClusterTrustBundle
    metadata: {name: "example.com:signer:roots"}
    spec:
      signerName: example.com/signer
      trustBundle: &roots "-----BEGIN CERTIFICATE-----\nMIIBNDCB56ADAgECAhQVZOMtQQDjzAU+AZJxuu4YwUiDfDAFBgMrZXAwDzENMAsG\nA1UEAwwEc2VlZDAgFw0yNjEyMjkwNDIxNTJaGA8yMTI2MTIwNTA0MjE1MlowDzEN\nMAsGA1UEAwwEc2VlZDAqMAUGAytlcAMhADacyQCf89WyhD043ssp8LS6Qo0B5YO6\n9uJd62IHsh18o1MwUTAdBgNVHQ4EFgQUhnK2Dxo+gRR2OWww0VbfU2QdkLgwHwYD\nVR0jBBgwFoAUhnK2Dxo+gRR2OWww0VbfU2QdkLgwDwYDVR0TAQH/BAUwAwEB/zAF\nBgMrZXADQQAsR0ZfU8zG0ICwOVhW9LDGCK62C6MUVWwUwH4e/Yg+TMSGEpkYhyXB\nRevZbPyhFOCykLCRzrFrt4qSlZ3QOCwJ\n-----END CERTIFICATE-----\n"
- object: {apiVersion: certificates.k8s.io/v1, kind: ClusterTrustBundle, metadata: {name: roots}, spec: {trustBundle: *roots}}
- object:
    apiVersion: certificates.k8s.io/v1
    kind: PodCertificateRequest
    metadata: {name: pod}
    spec:
      signerName: example.com/signer
      podName: pod
      podUID: pod
      serviceAccountName: app
      serviceAccountUID: app
      nodeName: node
      nodeUID: node
      unverifiedUserAnnotations: {example.com/a: b}
      stubPKCS10Request: MIGOMEICAQAwDzENMAsGA1UEAwwEc2VlZDAqMAUGAytlcAMhACTf0NebJTGWpgn7oPB9C8rRfs1vr6XPjpFOwraSFy/QoAAwBQYDK2VwA0EAgVtSNEL0nQmi7T0PqVoitSlfVHWPd3eM+9uuhJnFq7IIqEJysR+kuGP7Ukk4j49x6WDwZKB7Co0ZGMBPePDrBA==
  subresources:
    status: {status: {conditions: [{type: Denied, status: "True", reason: Denied, message: denied, lastTransitionTime: "2021-01-01T00:00:00Z"}]}}
- object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingWebhookConfiguration
    metadata: {name: webhook}
    webhooks:
      - &webhook
        name: webhook.example.com
        admissionReviewVersions: [v1]
        sideEffects: None
        clientConfig: {service: {namespace: default, name: webhook, path: /validate, port: 443}}
        rules: [&match {operations: [CREATE], apiGroups: [example.com], apiVersions: [v1], resources: [widgets]}]
        matchConditions: &conditions [{name: always, expression: "true"}]
- object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingWebhookConfiguration
    metadata: {name: webhook}
    webhooks: [{<<: *webhook, clientConfig: {url: "https://example.com/mutate"}}]
- object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: policy}
    spec:
      <<: &policy
        paramKind: {apiVersion: v1, kind: ConfigMap}
        matchConstraints: {resourceRules: [*match]}
        matchConditions: *conditions
        variables: [{name: size, expression: object.spec.size}]
      validations: [{expression: variables.size < 5, message: too large, messageExpression: "'too large'", reason: Invalid}]
      auditAnnotations: [{key: size, valueExpression: "'large'"}]
  subresources:
    status: {status: {typeChecking: {expressionWarnings: [{fieldRef: "spec.validations[0].expression", warning: wrong}]}}}
- object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: binding}
    spec: {policyName: policy, validationActions: [Deny], paramRef: {name: params, namespace: default, parameterNotFoundAction: Deny}}
- object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: policy}
    spec:
      <<: *policy
      reinvocationPolicy: Never
      mutations:
        - {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}
        - {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'remove', path: '/spec'}]"}}
- object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicyBinding
    metadata: {name: binding}
    spec: {policyName: policy, paramRef: {selector: {}, parameterNotFoundAction: Allow}}
