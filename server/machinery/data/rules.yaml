# Validation rules. There is one rule set per kind, and one per type that several kinds share or that one kind uses
# repeatedly. A `status` or `binding` suffix selects the rule set for that subresource. Errors are reported in rule
# order, with upstream's messages.
#
#   at            a path such as `spec.ports[].name`, or several separated by spaces; defaults to the whole object.
#                 `[]` matches each list item and `[key]` one map entry. An unset field is skipped unless the rule is
#                 `required` or the path ends with `!`. In `a?.b`, `b` is checked only if `a` is set
#   when          conditions that must all hold: `is` and `not` (a field has one, or none, of these values), and `has`
#                 and `lacks` (a field is set, or unset)
#   required      the field must not be empty
#   forbidden     the field must not be set
#   invalid       the field is invalid if `when` holds
#   oneOf         the supported values
#   least, most   bounds of a number or of the length of a list; `says` overrides the default message
#   check         another rule set in this file, or a function listed in src/validation/checks.rs
#   immutable     the field cannot be updated, which is checked last; `forbidsChange` does the same with a custom message

# Workloads.
Pod:
  - {check: pod}
Pod binding:
  - {at: spec.nodeName, check: subdomain}
PodTemplate:
  - {at: template!, check: template}
ReplicationController:
  - {at: spec.minReadySeconds spec.replicas, least: 0}
  - {at: spec.selector, required: ""}
  - {at: spec.template, required: ""}
  - {at: spec, when: {has: [spec.template]}, check: controllerTemplateLabels}
  - {at: spec.template, check: template}
  - {at: spec.template.spec.restartPolicy, oneOf: [Always]}
  - {at: spec.template.spec.activeDeadlineSeconds, forbidden: activeDeadlineSeconds in ReplicationController is not Supported}
ReplicationController status:
  - {at: status.replicas status.readyReplicas status.availableReplicas, least: 0}
  - {check: replicaStatus}
apps/ReplicaSet:
  - {at: spec.replicas spec.minReadySeconds, least: 0}
  - {at: spec, check: ReplicaSetSpec}
  - {at: spec.selector, immutable: true}
apps/ReplicaSet status:
  - {at: status.replicas status.fullyLabeledReplicas status.readyReplicas status.availableReplicas, least: 0}
  - {at: status.observedGeneration, least: 0}
  - {check: replicaStatus}
# Upstream applies the same rules and messages to Deployment specs.
ReplicaSetSpec:
  - {at: selector, required: ""}
  - {at: selector, check: selector}
  - {at: selector, when: {lacks: [selector.matchLabels, selector.matchExpressions]}, invalid: empty selector is invalid for deployment}
  - {check: templateLabels}
  - {at: template!, check: template}
  - {at: template.spec.restartPolicy, oneOf: [Always]}
  - {at: template.spec.activeDeadlineSeconds, forbidden: activeDeadlineSeconds in ReplicaSet is not Supported}
apps/Deployment:
  - {at: spec.replicas spec.minReadySeconds spec.revisionHistoryLimit spec.progressDeadlineSeconds, least: 0}
  - {at: spec, check: ReplicaSetSpec}
  - {at: spec.strategy, when: {not: {spec.strategy.type: ["", Recreate, RollingUpdate]}}, check: deploymentStrategy}
  - {at: spec.strategy.rollingUpdate, when: {is: {spec.strategy.type: [Recreate]}}, forbidden: may not be specified when strategy `type` is 'Recreate'}
  - {at: spec.strategy.rollingUpdate, when: {is: {spec.strategy.type: [RollingUpdate]}}, check: rollingDeployment}
  - {at: spec, check: progressDeadline}
  - {at: spec.selector, immutable: true}
apps/Deployment status:
  - {at: status.observedGeneration status.replicas status.updatedReplicas status.readyReplicas, least: 0}
  - {at: status.availableReplicas status.unavailableReplicas status.collisionCount, least: 0}
  - {check: replicaStatus}
apps/StatefulSet:
  - {at: spec.replicas spec.minReadySeconds, least: 0}
  - {at: spec.persistentVolumeClaimRetentionPolicy.whenDeleted, oneOf: [Retain, Delete]}
  - {at: spec.persistentVolumeClaimRetentionPolicy.whenScaled, oneOf: [Retain, Delete]}
  - {at: spec.podManagementPolicy, when: {not: {spec.podManagementPolicy: ["", OrderedReady, Parallel]}}, invalid: must be 'OrderedReady' or 'Parallel'}
  - {at: spec.updateStrategy, when: {not: {spec.updateStrategy.type: ["", OnDelete, RollingUpdate]}}, invalid: must be 'RollingUpdate' or 'OnDelete'}
  - {at: spec.updateStrategy.rollingUpdate, when: {is: {spec.updateStrategy.type: [OnDelete]}}, invalid: only allowed for updateStrategy 'RollingUpdate'}
  - {at: spec.updateStrategy.rollingUpdate.partition, when: {is: {spec.updateStrategy.type: [RollingUpdate]}}, least: 0}
  - {at: spec.updateStrategy.rollingUpdate.maxUnavailable, when: {is: {spec.updateStrategy.type: [RollingUpdate]}}, check: rollingStatefulSet}
  - {at: spec.ordinals.start, least: 0}
  - {at: spec.selector, required: ""}
  - {at: spec.selector, check: selector}
  - {at: spec.selector, when: {lacks: [spec.selector.matchLabels, spec.selector.matchExpressions]}, invalid: empty selector is invalid for statefulset}
  - {at: spec, check: templateLabels}
  # Upstream does not validate the rest of the template, because some of its volumes come from the claim templates.
  - {at: spec.template, check: templateMetadata}
  - {at: spec.template.spec.restartPolicy, oneOf: [Always]}
  - {at: spec.template.spec.activeDeadlineSeconds, forbidden: activeDeadlineSeconds in StatefulSet is not Supported}
  - {check: statefulSetUpdate}
apps/StatefulSet status:
  - {at: status.replicas status.readyReplicas status.currentReplicas status.updatedReplicas status.availableReplicas, least: 0}
  - {check: replicaStatus}
apps/DaemonSet:
  - {at: spec.minReadySeconds spec.revisionHistoryLimit, least: 0}
  - {at: spec, check: templateLabels}
  - {at: spec.selector, required: ""}
  - {at: spec.selector, check: selector}
  - {at: spec.selector, when: {lacks: [spec.selector.matchLabels, spec.selector.matchExpressions]}, invalid: empty selector is invalid for daemonset}
  - {at: spec.template!, check: template}
  - {at: spec.template.spec.restartPolicy, oneOf: [Always]}
  - {at: spec.template.spec.activeDeadlineSeconds, forbidden: activeDeadlineSeconds in DaemonSet is not Supported}
  - {at: spec.updateStrategy, when: {not: {spec.updateStrategy.type: ["", OnDelete, RollingUpdate]}}, check: daemonSetStrategy}
  - {at: spec.updateStrategy.rollingUpdate, when: {is: {spec.updateStrategy.type: [RollingUpdate]}}, check: rollingDaemonSet}
  - {at: spec.selector, immutable: true}
apps/DaemonSet status:
  - {at: status.currentNumberScheduled status.numberMisscheduled status.desiredNumberScheduled, least: 0}
  - {at: status.numberReady status.updatedNumberScheduled status.numberAvailable status.numberUnavailable, least: 0}
apps/ControllerRevision:
  - {at: revision, least: 0}
  - {at: data, required: data is mandatory}
  - {at: data, immutable: true}
batch/Job:
  - {at: spec, check: JobSpec}
  - {at: spec.selector, check: selector}
  - {at: spec, when: {has: [spec.selector]}, check: templateLabels}
  - {check: job}
  - {at: spec.selector spec.completionMode spec.podFailurePolicy spec.backoffLimitPerIndex spec.managedBy spec.successPolicy, immutable: true}
batch/Job status:
  - {at: status.active status.succeeded status.failed, least: 0}
JobSpec:
  - {at: parallelism completions activeDeadlineSeconds backoffLimit ttlSecondsAfterFinished backoffLimitPerIndex maxFailedIndexes, least: 0}
  - {at: completionMode, oneOf: [NonIndexed, Indexed]}
  - {at: completions, when: {is: {completionMode: [Indexed]}}, required: when completion mode is Indexed}
  - {at: parallelism, when: {is: {completionMode: [Indexed]}}, most: 100000, says: must be less than or equal to 100000 when completion mode is Indexed}
  - {at: backoffLimitPerIndex maxFailedIndexes, when: {not: {completionMode: [Indexed]}}, invalid: requires indexed completion mode}
  - {at: template!, check: template}
  - {check: jobRestartPolicy}
  - {at: podReplacementPolicy, oneOf: [Failed, TerminatingOrFailed]}
batch/CronJob:
  - {at: spec.startingDeadlineSeconds, least: 0}
  - {at: spec.concurrencyPolicy, oneOf: [Allow, Forbid, Replace]}
  - {at: spec.successfulJobsHistoryLimit spec.failedJobsHistoryLimit, least: 0}
  - {check: schedule}
  - {at: spec.timeZone, check: timeZone}
  - {at: spec.jobTemplate.spec, check: JobSpec}
  - {at: spec.jobTemplate.spec.selector, invalid: "`selector` will be auto-generated"}
  - {check: cronJob}

# Autoscalers and disruption budgets.
autoscaling/HorizontalPodAutoscaler:
  - {at: spec.minReplicas, least: 1}
  - {at: spec.scaleTargetRef.kind spec.scaleTargetRef.name, required: "", check: path}
  - {at: spec, check: maxReplicas}
  - {at: "spec.metrics[]", check: metric}
  - {at: spec.behavior.scaleUp spec.behavior.scaleDown, check: HPAScalingRules}
autoscaling/HorizontalPodAutoscaler status:
  - {at: status.currentReplicas status.desiredReplicas, least: 0}
HPAScalingRules:
  - {at: stabilizationWindowSeconds, least: 0}
  - {at: stabilizationWindowSeconds, most: 3600}
  - {at: selectPolicy, oneOf: [Disabled, Max, Min]}
  - {at: "policies[]", check: HPAScalingPolicy}
HPAScalingPolicy:
  - {at: type, oneOf: [Percent, Pods]}
  - {at: value! periodSeconds!, check: positive}
  - {at: periodSeconds, most: 1800}
ResourceMetricSource:
  - {at: name, required: must specify a resource name}
  - {at: target, check: MetricTarget}
PodsMetricSource:
  - {at: "metric?.name", required: ""}
  - {at: target, check: MetricTarget}
MetricTarget:
  - {at: type, required: must specify a metric target type, oneOf: [AverageValue, Utilization, Value]}
  - {at: averageUtilization, least: 1, says: must be greater than 0}
policy/PodDisruptionBudget:
  - {at: spec.selector, check: selector}
  - {at: spec.unhealthyPodEvictionPolicy, oneOf: [AlwaysAllow, IfHealthyBudget]}
  - {at: spec, when: {has: [spec.minAvailable, spec.maxUnavailable]}, invalid: minAvailable and maxUnavailable cannot be both set}
  - {at: spec.minAvailable spec.maxUnavailable, check: intOrPercent}
policy/PodDisruptionBudget status:
  - {at: status.disruptionsAllowed status.currentHealthy status.desiredHealthy status.expectedPods, least: 0}

# Pods. src/validation/pod.rs and container.rs invoke these rule sets.
PodSpec:
  - {at: resources, check: resources}
  - {when: {has: [hostNetwork]}, check: hostNetwork}
  - {at: restartPolicy, oneOf: [Always, OnFailure, Never]}
  - {at: dnsPolicy, oneOf: [ClusterFirstWithHostNet, ClusterFirst, Default, None]}
  - {at: nodeSelector, check: labels}
  - {at: securityContext, check: PodSecurityContext}
  - {at: affinity, check: Affinity}
  - {check: dns}
  - {at: "readinessGates[].conditionType!", check: qualified}
  - {at: schedulingGates, check: schedulingGates}
  - {at: topologySpreadConstraints, check: topologySpread}
  - {at: serviceAccountName nodeName, check: subdomain}
  - {at: activeDeadlineSeconds, least: 1, most: 2147483647}
  - {at: hostname subdomain, check: label}
  - {at: "tolerations[]", check: Toleration}
  - {at: "hostAliases[]", check: HostAlias}
  - {at: priorityClassName runtimeClassName, check: subdomain}
  - {at: preemptionPolicy, oneOf: [PreemptLowerPriority, Never]}
  - {at: overhead, check: containerResources}
  - {at: os.name, oneOf: [linux, windows]}
PodDNSConfig:
  - {at: nameservers, most: 3, says: must not have more than 3 nameservers}
  - {at: "nameservers[]", check: ip}
  - {at: searches, most: 32, says: must not have more than 32 search paths}
  - {at: searches, check: searches}
  - {at: "options[]", check: PodDNSConfigOption}
PodDNSConfigOption:
  - {when: {lacks: [name]}, required: must not be empty}
PodSecurityContext:
  - {at: "fsGroup runAsUser runAsGroup supplementalGroups[]", least: 0, most: 4294967295}
  - {at: fsGroupChangePolicy, oneOf: [Always, OnRootMismatch]}
  - {at: supplementalGroupsPolicy, oneOf: [Merge, Strict]}
  - {at: sysctls, check: uniqueNames}
  - {at: "sysctls[].name", required: "", check: sysctlName}
  - {at: seccompProfile, check: SeccompProfile}
SeccompProfile:
  - {at: type, required: type is required when seccompProfile is set, oneOf: [Localhost, RuntimeDefault, Unconfined]}
  - {at: localhostProfile, when: {is: {type: [Localhost]}}, required: must be set when seccomp type is Localhost, check: descendingPath}
  - {at: localhostProfile, when: {not: {type: [Localhost]}}, invalid: can only be set when seccomp type is Localhost}
HostAlias:
  - {at: ip!, check: ip}
  - {at: "hostnames[]", check: host}
PodResourceClaim:
  - {at: name, required: "", check: label}
  - {when: {has: [resourceClaimName, resourceClaimTemplateName]}, invalid: at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified}
  - {when: {lacks: [resourceClaimName, resourceClaimTemplateName]}, invalid: "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"}
  - {at: resourceClaimName resourceClaimTemplateName, check: subdomain}
Container:
  - {at: name, required: "", check: label}
  - {at: image, required: ""}
  - {at: terminationMessagePolicy, oneOf: [File, FallbackToLogsOnError]}
  - {at: ports, check: containerPorts}
  - {at: "env[]", check: EnvVar}
  - {at: envFrom, check: envFrom}
ContainerPort:
  - {at: containerPort!, check: requiredPort}
  - {at: hostPort, least: 1, most: 65535}
  - {at: protocol, oneOf: [SCTP, TCP, UDP]}
ContainerResizePolicy:
  - {at: resourceName, required: "", oneOf: [cpu, memory]}
  - {at: restartPolicy, required: "", oneOf: [NotRequired, RestartContainer]}
SecurityContext:
  - {at: runAsUser runAsGroup, least: 0, most: 4294967295}
  - {at: procMount, oneOf: [Default, Unmasked]}
  - {at: seccompProfile, check: SeccompProfile}
EnvVar:
  - {at: name, required: "", check: envVarName}
  - {at: valueFrom, check: EnvVarSource}
  - {check: envVarSource}
EnvVarSource:
  - {at: fieldRef, check: fieldRef}
  - {at: "resourceFieldRef?.resource", required: "", check: resourceFieldRef}
  - {at: configMapKeyRef secretKeyRef, check: SecretKeySelector}
  - {at: "fileKeyRef?.key", required: ""}
  - {at: "fileKeyRef?.path", required: "", check: noBacksteps}
EnvFromSource:
  - {at: prefix, check: envVarName}
  - {at: "configMapRef?.name secretRef?.name", required: "", check: subdomain}
SecretKeySelector:
  - {at: name!, check: host}
  - {at: key, required: "", check: configKey}
Probe:
  - {at: initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold, least: 0}
  - {at: terminationGracePeriodSeconds, least: 1, says: must be greater than 0}
HTTPGetAction:
  - {at: port!, check: portOrName}
  - {at: scheme, oneOf: [HTTP, HTTPS]}
  - {at: httpHeaders, check: headers}

# Scheduling.
Toleration:
  - {at: key, check: qualified}
  - {at: operator!, when: {lacks: [key], not: {operator: [Exists]}}, invalid: 'operator must be Exists when `key` is empty, which means "match all values and all keys"'}
  - {at: effect!, when: {has: [tolerationSeconds], not: {effect: [NoExecute]}}, invalid: effect must be 'NoExecute' when `tolerationSeconds` is set}
  - {check: tolerationValue}
  - {at: effect, oneOf: [NoSchedule, PreferNoSchedule, NoExecute]}
Affinity:
  - {at: nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution, check: NodeSelector}
  - {at: "nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[]", check: PreferredSchedulingTerm}
  - {at: podAffinity podAntiAffinity, check: PodAffinity}
NodeSelector:
  - {at: nodeSelectorTerms, required: must have at least one node selector term}
  - {at: "nodeSelectorTerms[]", check: nodeTerm}
PreferredSchedulingTerm:
  - {at: weight!, check: weight}
  - {at: preference, check: preferredNodeTerm}
PodAffinity:
  - {at: "requiredDuringSchedulingIgnoredDuringExecution[]", check: PodAffinityTerm}
  - {at: "preferredDuringSchedulingIgnoredDuringExecution[]", check: WeightedPodAffinityTerm}
WeightedPodAffinityTerm:
  - {at: weight!, check: weight}
  - {at: podAffinityTerm!, check: PodAffinityTerm}
PodAffinityTerm:
  - {at: labelSelector namespaceSelector, check: selector}
  - {check: termNamespaces}
  - {at: topologyKey, required: can not be empty}
  - {at: topologyKey!, check: qualified}
TopologySpreadConstraint:
  - {at: maxSkew!, check: positive}
  - {at: minDomains, least: 1, says: must be greater than zero}
  - {at: topologyKey, required: can not be empty, check: qualified}
  - {at: whenUnsatisfiable!, oneOf: [DoNotSchedule, ScheduleAnyway]}

# Volumes.
HostPathVolumeSource:
  - {at: type, when: {not: {type: [""]}}, oneOf: [BlockDevice, CharDevice, Directory, DirectoryOrCreate, File, FileOrCreate, Socket]}
  - {at: path, check: noBacksteps}
# Secret volume sources have the same fields.
ConfigMapVolumeSource:
  - {at: defaultMode, least: 0, most: 511, says: "must be a number between 0 and 0777 (octal), both inclusive"}
  - {at: "items[]", check: KeyToPath}
KeyToPath:
  - {at: key, required: ""}
  - {at: path!, check: relativePath}
  - {at: mode, least: 0, most: 511, says: "must be a number between 0 and 0777 (octal), both inclusive"}
DownwardAPIVolumeSource:
  - {at: defaultMode, least: 0, most: 511, says: "must be a number between 0 and 0777 (octal), both inclusive"}
  - {at: "items[]", check: DownwardAPIVolumeFile}
DownwardAPIVolumeFile:
  - {at: path!, check: relativePath}
  - {when: {lacks: [fieldRef, resourceFieldRef]}, required: one of fieldRef and resourceFieldRef is required}
  - {at: mode, least: 0, most: 511, says: "must be a number between 0 and 0777 (octal), both inclusive"}
ServiceAccountTokenProjection:
  - {at: expirationSeconds, least: 600, says: may not specify a duration less than 10 minutes}
  - {at: expirationSeconds, most: 4294967296, says: may not specify a duration larger than 2^32 seconds}
  - {at: path!, check: relativePath}
PodCertificateProjection:
  - {at: credentialBundlePath keyPath certificateChainPath, check: relativePath}
PersistentVolume:
  - {at: spec.accessModes, required: "", check: accessModes}
  - {at: spec.capacity!, check: capacity}
  - {at: spec.persistentVolumeReclaimPolicy, oneOf: [Delete, Recycle, Retain]}
  - {at: "spec.nodeAffinity?.required", required: must specify required node constraints}
  - {at: spec.nodeAffinity.required, check: NodeSelector}
  - {at: spec, check: volumeSource}
  - {at: "spec.local?.path", required: "", check: noBacksteps}
  - {at: spec.nodeAffinity, when: {has: [spec.local]}, required: Local volume requires node affinity}
  - {at: "spec.csi?.volumeHandle", required: ""}
  - {at: spec.hostPath.path, when: {is: {spec.persistentVolumeReclaimPolicy: [Recycle]}}, check: recycledPath}
  - {at: spec.storageClassName, check: subdomain}
  - {at: spec.volumeMode, oneOf: [Block, Filesystem]}
  - {check: volumeUpdate}
PersistentVolumeClaim:
  - {at: spec.accessModes, required: at least 1 access mode is required, check: accessModes}
  - {at: spec.selector, check: selector}
  - {at: spec, check: storageRequest}
  - {at: spec.storageClassName, check: subdomain}
  - {at: spec.volumeMode, oneOf: [Block, Filesystem]}
  - {at: "spec.dataSource?.name spec.dataSource?.kind", required: ""}
  - {at: spec.dataSource, when: {is: {spec.dataSource.apiGroup: [""]}, not: {spec.dataSource.kind: [PersistentVolumeClaim]}}, invalid: must be 'PersistentVolumeClaim' when referencing the default apiGroup}
  - {check: claimUpdate}
storage.k8s.io/StorageClass:
  - {at: provisioner, required: "", forbidsChange: updates to provisioner are forbidden.}
  - {at: reclaimPolicy, when: {not: {reclaimPolicy: [""]}}, oneOf: [Delete, Retain]}
  - {at: reclaimPolicy, forbidsChange: updates to reclaimPolicy are forbidden.}
  - {at: volumeBindingMode, oneOf: [Immediate, WaitForFirstConsumer], immutable: true}
  - {at: parameters, forbidsChange: updates to parameters are forbidden.}
  - {at: provisioner, when: {not: {provisioner: [""]}}, check: provisioner}
  - {at: parameters, check: parameters}
  - {at: "allowedTopologies[].matchLabelExpressions[]", check: TopologySelectorLabelRequirement}
TopologySelectorLabelRequirement:
  - {at: values, required: ""}
  - {at: key!, check: qualified}
storage.k8s.io/VolumeAttachment:
  - {at: spec.attacher, required: ""}
  - {at: spec.nodeName, required: "", check: subdomain}
  - {at: spec, immutable: true}
storage.k8s.io/CSIDriver:
  - {at: spec.attachRequired spec.volumeLifecycleModes, immutable: true}
  - {at: spec.fsGroupPolicy, oneOf: [File, None, ReadWriteOnceWithFSType]}
  - {at: "spec.volumeLifecycleModes[]", oneOf: [Ephemeral, Persistent]}
storage.k8s.io/CSINode:
  - {at: "spec.drivers[].name", required: ""}
  - {at: "spec.drivers[].nodeID", required: ""}
  - {at: "spec.drivers[].allocatable.count", least: 0}
storage.k8s.io/VolumeAttributesClass:
  - {at: driverName, required: "", forbidsChange: updates to driverName are forbidden.}
  - {at: parameters, required: must contain at least one key/value pair, forbidsChange: updates to parameters are forbidden.}

# Networking.
Service:
  - {check: service}
  - {at: spec.selector, check: labels}
  - {at: spec.sessionAffinity, oneOf: [ClientIP, None]}
  - {at: spec.sessionAffinityConfig.clientIP.timeoutSeconds, when: {is: {spec.sessionAffinity: [ClientIP]}}, least: 1, most: 86400, says: must be greater than 0 and less than 86400}
  - {at: spec.sessionAffinityConfig, when: {is: {spec.sessionAffinity: [None]}}, forbidden: must not be set when session affinity is None}
  - {at: spec, when: {not: {spec.type: [ExternalName]}}, check: clusterIps}
  - {at: "spec.ipFamilies[]", when: {not: {spec.type: [ExternalName]}}, oneOf: [IPv4, IPv6]}
  - {at: spec.ipFamilies, when: {not: {spec.type: [ExternalName]}}, check: unique}
  - {at: spec.ipFamilyPolicy, when: {not: {spec.type: [ExternalName]}}, oneOf: [PreferDualStack, RequireDualStack, SingleStack]}
  - {at: "spec.externalIPs[]", check: nonSpecialIp}
  - {at: spec.type, oneOf: [ClusterIP, ExternalName, LoadBalancer, NodePort]}
  - {at: spec, check: duplicatePorts}
  - {at: spec, check: sourceRanges}
  - {at: spec.allocateLoadBalancerNodePorts spec.loadBalancerClass, when: {not: {spec.type: [LoadBalancer]}}, forbidden: may only be used when `type` is 'LoadBalancer'}
  - {at: spec.loadBalancerClass, check: qualified}
  - {at: spec, check: trafficPolicy}
  - {at: spec.internalTrafficPolicy, oneOf: [Cluster, Local]}
  - {at: spec.trafficDistribution, oneOf: [PreferClose, PreferSameNode, PreferSameZone]}
ServicePort:
  - {at: port!, check: port}
  - {at: protocol, oneOf: [SCTP, TCP, UDP]}
  - {at: targetPort, check: portOrName}
  - {at: appProtocol, check: qualified}
Endpoints:
  - {at: "subsets[]", check: EndpointSubset}
EndpointSubset:
  - {when: {lacks: [addresses, notReadyAddresses]}, required: must specify `addresses` or `notReadyAddresses`}
  - {at: "addresses[] notReadyAddresses[]", check: EndpointAddress}
  - {at: ports, check: endpointPorts}
EndpointPort:
  - {at: port!, check: port}
  - {at: protocol, oneOf: [SCTP, TCP, UDP]}
EndpointAddress:
  - {at: ip!, check: nonSpecialIp}
  - {at: hostname, check: label}
  - {at: nodeName, check: subdomain}
discovery.k8s.io/EndpointSlice:
  - {check: slice}
networking.k8s.io/Ingress:
  - {at: spec, when: {lacks: [spec.rules, spec.defaultBackend]}, check: emptyIngress}
  - {at: spec.defaultBackend, check: backend}
  - {at: "spec.rules[]", check: IngressRule}
  - {at: "spec.tls[]", check: IngressTLS}
  - {at: spec.ingressClassName, check: subdomain}
IngressRule:
  - {at: host, check: ingressHost}
  - {at: "http?.paths", required: ""}
  - {at: "http.paths[]", check: HTTPIngressPath}
HTTPIngressPath:
  - {at: pathType, required: pathType must be specified, oneOf: [Exact, ImplementationSpecific, Prefix]}
  - {at: path!, when: {is: {pathType: [Exact, Prefix]}}, check: exactPath}
  - {at: path, when: {is: {pathType: [ImplementationSpecific]}}, check: absolutePath}
  - {at: backend!, check: backend}
IngressTLS:
  - {at: "hosts[]", check: wildcardHost}
  - {at: secretName, check: subdomain}
networking.k8s.io/IngressClass:
  - {at: spec.controller, required: "", check: controller}
  - {at: "spec.parameters?.kind spec.parameters?.name", required: ""}
  - {at: spec.parameters.scope, oneOf: [Cluster, Namespace]}
  - {at: spec.parameters.namespace, when: {is: {spec.parameters.scope: [Namespace]}}, required: "`parameters.scope` is set to 'Namespace'"}
  - {at: spec.parameters.namespace, when: {is: {spec.parameters.scope: [Cluster]}, not: {spec.parameters.namespace: [""]}}, forbidden: "`parameters.scope` is set to 'Cluster'"}
  - {at: spec.controller, immutable: true}
networking.k8s.io/NetworkPolicy:
  - {at: spec.podSelector, check: selector}
  - {at: "spec.ingress[]", check: NetworkPolicyIngressRule}
  - {at: "spec.egress[]", check: NetworkPolicyEgressRule}
  - {at: spec.policyTypes, check: policyTypes}
NetworkPolicyIngressRule:
  - {at: "ports[]", check: NetworkPolicyPort}
  - {at: "from[]", check: NetworkPolicyPeer}
NetworkPolicyEgressRule:
  - {at: "ports[]", check: NetworkPolicyPort}
  - {at: "to[]", check: NetworkPolicyPeer}
NetworkPolicyPort:
  - {at: protocol, oneOf: [TCP, UDP, SCTP]}
  - {at: endPort, when: {lacks: [port]}, invalid: may not be specified when `port` is not specified}
  - {when: {has: [port]}, check: policyPort}
NetworkPolicyPeer:
  - {at: podSelector namespaceSelector, check: selector}
  - {at: ipBlock, check: ipBlock}
  - {when: {has: [ipBlock, podSelector]}, forbidden: may not specify both ipBlock and another peer}
  - {when: {has: [ipBlock, namespaceSelector]}, forbidden: may not specify both ipBlock and another peer}
  - {when: {lacks: [ipBlock, podSelector, namespaceSelector]}, required: must specify a peer}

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

# Configuration and cluster resources.
ConfigMap:
  - {check: configMap}
Secret:
  - {check: secret}
certificates.k8s.io/ClusterTrustBundle:
  - {check: trustBundleName}
  - {at: spec.signerName, immutable: true}
resource.k8s.io/ResourceClaim:
  - {at: spec, immutable: true}
resource.k8s.io/ResourceClaimTemplate:
  - {at: spec, immutable: true}
Event:
  - {check: coreEvent}
events.k8s.io/Event:
  - {check: event}
Namespace:
  - {at: "spec.finalizers[]", check: qualified}
Node:
  - {check: nodeUpdate}
  - {at: spec.taints, check: taints}
  - {at: status.capacity status.allocatable, check: nodeResources}
  - {at: "spec.podCIDRs[]", check: cidr}
  - {at: spec.podCIDRs, check: unique}
  - {at: spec.podCIDRs, most: 2, says: may specify no more than one CIDR for each IP family}
Node status:
  - {at: status.capacity status.allocatable, check: nodeResources}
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
  - {at: overhead.podFixed, check: containerResources}
  - {at: scheduling.nodeSelector, check: labels}
  - {at: "scheduling.tolerations[]", check: Toleration}

# API extensions, admission and flow control.
apiregistration.k8s.io/APIService:
  - {check: apiService}
admissionregistration.k8s.io/MutatingWebhookConfiguration:
  - {check: webhooks}
admissionregistration.k8s.io/ValidatingWebhookConfiguration:
  - {check: webhooks}
admissionregistration.k8s.io/ValidatingAdmissionPolicy:
  - {check: validatingPolicy}
admissionregistration.k8s.io/ValidatingAdmissionPolicyBinding:
  - {at: spec.policyName, required: "", check: subdomain}
  - {check: validatingBinding}
admissionregistration.k8s.io/MutatingAdmissionPolicy:
  - {check: mutatingPolicy}
  - {at: spec.reinvocationPolicy, required: "", oneOf: [IfNeeded, Never]}
admissionregistration.k8s.io/MutatingAdmissionPolicyBinding:
  - {at: spec.policyName, required: "", check: subdomain}
  - {check: mutatingBinding}
flowcontrol.apiserver.k8s.io/FlowSchema:
  - {at: spec.matchingPrecedence, least: 1, says: must be a positive value}
  - {at: spec.matchingPrecedence, most: 10000, says: must not be greater than 10000}
  - {at: spec.priorityLevelConfiguration.name, required: must reference a priority level, check: subdomain}
  - {at: spec.distinguisherMethod.type, oneOf: [ByNamespace, ByUser]}
flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration:
  - {at: spec.type, required: "", oneOf: [Exempt, Limited]}
  - {at: spec.limited.limitResponse.type, oneOf: [Queue, Reject]}
  - {at: spec.limited.nominalConcurrencyShares, least: 0}
