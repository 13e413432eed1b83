# RBAC.
rbac.authorization.k8s.io/Role:
  - {at: "rules[]", check: NamespacedRule}
NamespacedRule:
  - {at: verbs, required: verbs must contain at least one value}
  - {at: nonResourceURLs, invalid: namespaced rules cannot apply to non-resource URLs}
  - {check: PolicyRule}
rbac.authorization.k8s.io/ClusterRole:
  - {at: "rules[]", check: PolicyRule}
  - {at: "aggregationRule?.clusterRoleSelectors", required: at least one clusterRoleSelector required if aggregationRule is non-nil}
  - {at: "aggregationRule.clusterRoleSelectors[]", check: selector}
PolicyRule:
  - {at: verbs, required: verbs must contain at least one value}
  - {when: {has: [nonResourceURLs]}, check: nonResourceRule}
  - {at: apiGroups, when: {lacks: [nonResourceURLs]}, required: resource rules must supply at least one api group}
  - {at: resources, when: {lacks: [nonResourceURLs]}, required: resource rules must supply at least one resource}
rbac.authorization.k8s.io/RoleBinding:
  - {at: roleRef.apiGroup, oneOf: [rbac.authorization.k8s.io]}
  - {at: roleRef.kind!, oneOf: [Role, ClusterRole]}
  - {at: roleRef.name, required: "", check: path}
  - {at: "subjects[]", check: Subject}
  - {check: roleRefUpdate}
rbac.authorization.k8s.io/ClusterRoleBinding:
  - {at: roleRef.apiGroup, oneOf: [rbac.authorization.k8s.io]}
  - {at: roleRef.kind!, oneOf: [ClusterRole]}
  - {at: roleRef.name, required: "", check: path}
  - {at: "subjects[]", check: ClusterSubject}
  - {check: roleRefUpdate}
ClusterSubject:
  - {check: Subject}
  - {at: namespace, when: {is: {kind: [ServiceAccount]}}, required: ""}
Subject:
  - {at: name, required: ""}
  - {at: name, when: {is: {kind: [ServiceAccount]}}, check: subdomain}
  - {at: apiGroup, when: {is: {kind: [ServiceAccount]}}, oneOf: [""]}
  - {at: name!, when: {is: {kind: [User], name: [""]}}, invalid: user name cannot be empty}
  - {at: name!, when: {is: {kind: [Group], name: [""]}}, invalid: group name cannot be empty}
  - {at: apiGroup, when: {is: {kind: [User, Group]}}, oneOf: [rbac.authorization.k8s.io]}
  - {at: kind!, oneOf: [ServiceAccount, User, Group]}

# All kinds of access review.
authorization.k8s.io/SubjectAccessReview:
  - {at: spec.resourceAttributes.fieldSelector spec.resourceAttributes.labelSelector, check: SelectorAttributes}
  - {at: "spec.resourceAttributes.fieldSelector.requirements[].key", required: must be specified}
  - {at: "spec.resourceAttributes.labelSelector.requirements[].key!", check: qualified}
  - {at: "spec.resourceAttributes.labelSelector.requirements[].values[]", check: labelValue}
SelectorAttributes:
  - {at: rawSelector, when: {has: [requirements], not: {rawSelector: [""]}}, invalid: may not specified at the same time as requirements}
  - {at: requirements, when: {is: {rawSelector: [""]}}, required: requirements or rawSelector is required}
  - {at: "requirements[]", check: selectorRequirement}

# Certificates.
certificates.k8s.io/CertificateSigningRequest:
  - {check: signingRequest}
  - {at: spec.usages, required: "", setBy: []}
  - at: spec.usages[]
    oneOf: [any, cert sign, client auth, code signing, content commitment, crl sign, data encipherment, decipher only, digital signature,
            email protection, encipher only, ipsec end system, ipsec tunnel, ipsec user, key agreement, key encipherment, microsoft sgc,
            netscape sgc, ocsp signing, s/mime, server auth, signing, timestamping]
  - {at: spec.signerName, when: {is: {spec.signerName: [kubernetes.io/legacy-unknown]}}, invalid: the legacy signerName is not allowed via this API version}
  - {at: spec.signerName!, check: signerName}
  - {at: spec.expirationSeconds, least: 600, says: may not specify a duration less than 600 seconds (10 minutes)}
certificates.k8s.io/CertificateSigningRequest approval:
  - {at: status.conditions, check: SigningConditions}
  - {check: approval}
certificates.k8s.io/CertificateSigningRequest status:
  - {at: status.conditions, check: SigningConditions}
  - {check: signing}
SigningConditions:
  - {at: "[]", check: SigningCondition}
  - {uniqueBy: type}
SigningCondition:
  - {at: type status, required: ""}
  - {at: status, when: {is: {type: [Approved, Denied, Failed]}}, oneOf: ["True"]}
  - {at: status, when: {not: {type: [Approved, Denied, Failed]}}, oneOf: ["False", "True", Unknown]}
certificates.k8s.io/PodCertificateRequest:
  - {at: spec.signerName!, check: signerName}
  - {at: spec.unverifiedUserAnnotations, check: userAnnotations}
  - {at: spec.podName! spec.serviceAccountName! spec.nodeName!, check: host}
  - {at: spec.podUID spec.serviceAccountUID spec.nodeUID, required: "", maxBytes: 128}
  - {at: spec, check: podCertificateLifetime, immutable: true}
  - {check: podCertificateRequest}
certificates.k8s.io/PodCertificateRequest status:
  - {at: "status.conditions[].type!", oneOf: [Issued, Denied, Failed]}
  - {at: "status.conditions[].status!", oneOf: ["True"]}
  - {at: status.conditions, check: Conditions}
  - {at: status.certificateChain, maxBytes: 102400}
  - {check: podCertificateStatus}
certificates.k8s.io/ClusterTrustBundle:
  - {check: trustBundle}
  - {at: spec.signerName, check: signerName, immutable: true}

# Admission.
admissionregistration.k8s.io/MutatingWebhookConfiguration:
  - {check: webhooks}
admissionregistration.k8s.io/ValidatingWebhookConfiguration:
  - {check: webhooks}
admissionregistration.k8s.io/ValidatingAdmissionPolicy:
  - {check: validatingPolicy}
admissionregistration.k8s.io/ValidatingAdmissionPolicy status:
  - {at: "status.typeChecking.expressionWarnings[].warning status.typeChecking.expressionWarnings[].fieldRef", required: ""}
  - {at: "status.typeChecking.expressionWarnings[].fieldRef", matches: '^[-\w.\[\]]*$', says: invalid JSONPath}
  - {at: status.conditions, check: Conditions}
admissionregistration.k8s.io/ValidatingAdmissionPolicyBinding:
  - {at: spec.policyName, required: "", check: subdomain}
  - {check: validatingBinding}
admissionregistration.k8s.io/MutatingAdmissionPolicy:
  - {check: mutatingPolicy}
  - {at: spec.reinvocationPolicy, required: "", oneOf: [IfNeeded, Never]}
admissionregistration.k8s.io/MutatingAdmissionPolicyBinding:
  - {at: spec.policyName, required: "", check: subdomain}
  - {check: mutatingBinding}
