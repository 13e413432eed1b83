# Configuration and events.
ConfigMap:
  - {check: configMap}
Secret:
  - {check: secret}
Event:
  - {check: coreEvent}
events.k8s.io/Event:
  - {check: event}

# Namespaces, nodes and limits.
Namespace:
  - {at: "spec.finalizers[]", check: finalizer}
Namespace finalize:
  - {at: "spec.finalizers[]", check: finalizer}
Namespace status:
  - {at: status.phase, when: {lacks: [metadata.deletionTimestamp], not: {status.phase: [Active]}}, invalid: may only be 'Active' if `deletionTimestamp` is empty}
  - {at: status.phase, when: {has: [metadata.deletionTimestamp], not: {status.phase: [Terminating]}}, invalid: may only be 'Terminating' if `deletionTimestamp` is not empty}
Node:
  - {check: nodeUpdate}
  - {check: NodeStatusFields}
  - {at: spec.taints, check: taints}
  - {at: "spec.podCIDRs[]", check: cidr}
  - {at: spec.podCIDRs, check: ipPair}
  - {at: status.nodeInfo.swap.capacity, check: positive}
Node status:
  - {check: nodeUpdate}
  - {check: NodeStatusFields}
NodeStatusFields:
  - {at: "metadata.annotations[scheduler.alpha.kubernetes.io/taints]", check: taintAnnotation}
  - {at: status.capacity status.allocatable, check: nodeResources}
  - {at: status.declaredFeatures, setBy: [], check: declaredFeatures}
  - {at: "status.declaredFeatures[]", maxBytes: 253, matches: "^[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*$", says: must be an UpperCamelCase feature name}
ResourceQuota:
  - {at: spec.hard, check: quotaResources}
  - {at: spec, check: scopes}
  - {at: spec, check: selectedScopes}
  - {check: scopesUpdate}
ResourceQuota status:
  - {at: status.hard status.used, check: quotaResources}
LimitRange:
  - {at: spec.limits, check: limits}
coordination.k8s.io/Lease:
  - {at: spec.leaseDurationSeconds, least: 1, says: must be greater than 0}
  - {at: spec.leaseTransitions, least: 0}
scheduling.k8s.io/PriorityClass:
  - {at: preemptionPolicy, oneOf: [Never, PreemptLowerPriority], immutable: true}
  - {check: priorityClass}
  - {at: value, forbidsChange: may not be changed in an update.}
node.k8s.io/RuntimeClass:
  - {at: handler, required: "", check: label, immutable: true}
  - {at: overhead.podFixed, check: overhead}
  - {at: scheduling.nodeSelector, check: labels}
  - {at: "scheduling.tolerations[]", check: Toleration}
  - {at: scheduling.tolerations, setBy: [key, operator, value, effect]}

# API extensions.
apiregistration.k8s.io/APIService:
  - {check: apiService}
  - {at: spec.group, when: {not: {spec.version: [v1]}}, required: only v1 may have an empty group and it better be legacy kube}
  - {at: spec.caBundle spec.insecureSkipTLSVerify, when: {lacks: [spec.service]}, forbidden: may not be set for a local APIService}
  - {at: "spec.service?.namespace spec.service?.name", required: ""}
  - {at: spec.service.port, check: port}
  - {at: spec.insecureSkipTLSVerify, when: {has: [spec.caBundle]}, invalid: may not be true if caBundle is present}
apiregistration.k8s.io/APIService status:
  - {at: "status.conditions[].status!", oneOf: ["True", "False", Unknown]}
storagemigration.k8s.io/StorageVersionMigration:
  - {at: spec.resource.resource, required: resource is required to be set, matches: "^[a-z]", says: must start with a letter, check: label}
  - {at: spec.resource.group, check: subdomain}
  - {at: spec, immutable: true}
storagemigration.k8s.io/StorageVersionMigration status:
  - {at: status.resourceVersion, matches: "^[1-9][0-9]*$", says: resource version is not well formed}
  - {at: status.conditions, check: Conditions}
  - {check: migrationStatus}

# The standard conditions of a status.
Conditions:
  - {uniqueBy: type}
  - {at: "[].type", required: "", check: qualified}
  - {at: "[].status", required: "", oneOf: ["False", "True", Unknown]}
  - {at: "[].observedGeneration", least: 0}
  - {at: "[].lastTransitionTime", required: ""}
  - at: "[].reason"
    required: ""
    maxBytes: 1024
    matches: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
    says: a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:'
  - {at: "[].message", maxBytes: 32768}

# Flow control.
flowcontrol.apiserver.k8s.io/FlowSchema:
  - {at: spec.matchingPrecedence, least: 1, says: must be a positive value}
  - {at: spec.matchingPrecedence, most: 10000, says: must not be greater than 10000}
  - {at: spec.priorityLevelConfiguration.name, required: must reference a priority level, check: subdomain}
  - {at: "spec.distinguisherMethod?.type!", oneOf: [ByNamespace, ByUser]}
  - {at: spec.matchingPrecedence, when: {is: {spec.matchingPrecedence: ["1"]}, not: {metadata.name: [exempt]}}, invalid: only the schema named 'exempt' may have matchingPrecedence 1}
  - {at: "spec.rules[]", check: PolicyRulesWithSubjects}
PolicyRulesWithSubjects:
  - {at: subjects, required: subjects must contain at least one value}
  - {at: "subjects[]", check: FlowSubject}
  - {when: {lacks: [resourceRules, nonResourceRules]}, required: at least one of resourceRules and nonResourceRules has to be non-empty}
  - {at: "resourceRules[].verbs nonResourceRules[].verbs", required: verbs must contain at least one value, check: flowVerbs}
  - {at: "resourceRules[]", check: ResourcePolicyRule}
  - {at: "nonResourceRules[].nonResourceURLs", required: nonResourceURLs must contain at least one value, check: nonResourceUrls}
FlowSubject:
  - {at: kind!, oneOf: [Group, ServiceAccount, User]}
  - {at: user.name, when: {is: {kind: [User]}}, required: ""}
  - {at: group.name, when: {is: {kind: [Group]}}, required: ""}
  - {at: serviceAccount.name serviceAccount.namespace, when: {is: {kind: [ServiceAccount]}}, required: ""}
  - {at: serviceAccount.name, when: {not: {serviceAccount.name: ["*"]}}, check: subdomain}
  - {at: serviceAccount.namespace, check: label}
  - {at: user, when: {not: {kind: [User]}}, forbidden: user is forbidden when subject kind is not 'User'}
  - {at: group, when: {not: {kind: [Group]}}, forbidden: group is forbidden when subject kind is not 'Group'}
  - {at: serviceAccount, when: {not: {kind: [ServiceAccount]}}, forbidden: serviceAccount is forbidden when subject kind is not 'ServiceAccount'}
ResourcePolicyRule:
  - {at: apiGroups, required: resource rules must supply at least one api group, check: wildcardAlone}
  - {at: resources, required: resource rules must supply at least one resource, check: wildcardAlone}
  - {at: namespaces, when: {lacks: [clusterScope]}, required: resource rules that are not cluster scoped must supply at least one namespace}
  - {at: namespaces, check: flowNamespaces}
flowcontrol.apiserver.k8s.io/FlowSchema status: &conditions
  - {at: status.conditions, uniqueBy: type}
  - {at: "status.conditions[].type", required: ""}
flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration status: *conditions
flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration:
  - {at: spec.type, required: "", oneOf: [Exempt, Limited]}
  - {at: spec.type, when: {is: {spec.type: [Exempt]}, not: {metadata.name: [exempt]}}, invalid: &exempt must be 'Exempt' if and only if `name` is 'exempt'}
  - {at: spec.type, when: {not: {spec.type: [Exempt]}, is: {metadata.name: [exempt]}}, invalid: *exempt}
  - {at: spec.limited, when: {is: {spec.type: [Exempt]}}, forbidden: must be nil if the type is not Limited}
  - {at: spec.exempt, when: {is: {spec.type: [Limited]}}, forbidden: must be nil if the type is Limited}
  - {at: spec.limited, when: {is: {spec.type: [Limited]}}, required: must not be empty when type is Limited}
  - {at: spec.limited.nominalConcurrencyShares spec.limited.borrowingLimitPercent spec.exempt.nominalConcurrencyShares, least: 0}
  - {at: spec.limited.lendablePercent spec.exempt.lendablePercent, least: 0, most: 100}
  - {at: "spec.limited?.limitResponse!", check: LimitResponse}
LimitResponse:
  - {at: type, required: "", oneOf: [Queue, Reject]}
  - {at: queuing, when: {is: {type: [Reject]}}, forbidden: must be nil if limited.limitResponse.type is Reject}
  - {at: queuing, when: {is: {type: [Queue]}}, required: must not be empty if limited.limitResponse.type is Queue, check: handSize}
  - {at: queuing.queueLengthLimit queuing.queues queuing.handSize, check: positive}
  - {at: queuing.queues, most: 10000000}
