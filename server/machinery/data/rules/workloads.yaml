# Workloads.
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
  - {at: status.replicas status.readyReplicas status.availableReplicas status.fullyLabeledReplicas status.observedGeneration, least: 0}
  - {check: replicaStatus}
apps/ReplicaSet:
  - {at: spec.replicas spec.minReadySeconds, least: 0}
  - {at: spec, check: ReplicaSetSpec}
  - {at: spec.selector, immutable: true}
apps/ReplicaSet status:
  - {at: status.replicas status.fullyLabeledReplicas status.readyReplicas status.availableReplicas, least: 0}
  - {at: status.observedGeneration status.terminatingReplicas, least: 0}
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
  - {at: status.availableReplicas status.unavailableReplicas status.collisionCount status.terminatingReplicas, least: 0}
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
  - {at: spec, check: statefulSetTemplate}
  - {at: "spec.volumeClaimTemplates[].spec", check: PersistentVolumeClaimSpec}
  - {at: spec.serviceName, check: label}
  - {at: spec.template.spec.restartPolicy, oneOf: [Always]}
  - {at: spec.template.spec.activeDeadlineSeconds, forbidden: activeDeadlineSeconds in StatefulSet is not Supported}
  - {at: spec.selector spec.volumeClaimTemplates spec.serviceName spec.podManagementPolicy, immutable: true}
apps/StatefulSet status:
  - {at: status.replicas status.readyReplicas status.currentReplicas status.updatedReplicas status.availableReplicas, least: 0}
  - {at: status.observedGeneration status.collisionCount, least: 0}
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
  - {at: status.observedGeneration status.collisionCount, least: 0}
  - {check: replicaStatus}
apps/ControllerRevision:
  - {at: revision, least: 0}
  - {at: data, required: data is mandatory}
  - {at: data, immutable: true}

# Jobs.
batch/Job:
  - {at: spec, check: JobSpec}
  - {at: spec.selector, when: {is: {spec.manualSelector: ["true"]}}, required: ""}
  - {at: spec.selector, check: selector}
  - {at: spec, when: {has: [spec.selector]}, check: templateLabels}
  - {check: job}
  - {at: spec.selector spec.completionMode spec.podFailurePolicy spec.backoffLimitPerIndex spec.managedBy spec.successPolicy, immutable: true}
batch/Job status:
  - {at: status.active status.succeeded status.failed status.ready status.terminating, least: 0}
  - {at: "status.uncountedTerminatedPods.succeeded[] status.uncountedTerminatedPods.failed[]", matches: ".", says: must not be empty}
  - {check: jobStatus}
JobSpec:
  - {at: parallelism completions activeDeadlineSeconds backoffLimit ttlSecondsAfterFinished backoffLimitPerIndex maxFailedIndexes, least: 0}
  - {at: completionMode, oneOf: [NonIndexed, Indexed]}
  - {at: completions, when: {is: {completionMode: [Indexed]}}, required: when completion mode is Indexed}
  - {at: parallelism, when: {is: {completionMode: [Indexed]}}, most: 100000, says: must be less than or equal to 100000 when completion mode is Indexed}
  - {at: backoffLimitPerIndex maxFailedIndexes successPolicy, when: {not: {completionMode: [Indexed]}}, invalid: requires indexed completion mode}
  - {at: backoffLimitPerIndex, when: {has: [maxFailedIndexes]}, required: when maxFailedIndexes is specified}
  - {at: maxFailedIndexes, most: 100000}
  - {when: {is: {completionMode: [Indexed]}}, check: jobIndexes}
  - {at: managedBy, maxBytes: 63, check: domainPath}
  - {at: podFailurePolicy.rules, maxItems: 20}
  - {at: "podFailurePolicy.rules[]", check: PodFailurePolicyRule}
  - {when: {has: [podFailurePolicy]}, check: podFailurePolicy}
  - {at: "successPolicy?.rules", required: at least one rules must be specified when the successPolicy is specified, maxItems: 20}
  - {at: "successPolicy.rules[]", check: SuccessPolicyRule}
  - {at: template!, check: template}
  - {check: jobRestartPolicy}
  - {at: podReplacementPolicy, when: {lacks: [podFailurePolicy]}, oneOf: [Failed, TerminatingOrFailed]}
  - {at: podReplacementPolicy, when: {has: [podFailurePolicy]}, oneOf: [Failed]}
PodFailurePolicyRule:
  - {at: action, required: "", oneOf: [Count, FailIndex, FailJob, Ignore]}
  - {at: "onExitCodes?.operator", required: "", oneOf: [In, NotIn]}
  - {at: "onExitCodes?.values", required: at least one value is required, maxItems: 255, setBy: []}
  - {at: onPodConditions, maxItems: 20}
  - {at: "onPodConditions[].type!", check: qualified}
  - {at: "onPodConditions[].status", oneOf: ["False", "True", Unknown]}
  - {when: {has: [onExitCodes, onPodConditions]}, invalid: specifying both OnExitCodes and OnPodConditions is not supported}
  - {when: {lacks: [onExitCodes, onPodConditions]}, invalid: specifying one of OnExitCodes and OnPodConditions is required}
SuccessPolicyRule:
  - {when: {lacks: [succeededCount, succeededIndexes]}, required: at least one of succeededCount or succeededIndexes must be specified}
  - {at: succeededIndexes, maxBytes: 65536}
  - {at: succeededCount, least: 0}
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
  - {at: spec.minReplicas, least: 0}
  - {at: spec.metrics!, when: {is: {spec.minReplicas: ["0"]}}, check: scaleToZero}
  - {at: spec.scaleTargetRef!, check: scaleTarget}
  - {at: spec, check: maxReplicas}
  - {at: "spec.metrics[]", check: MetricSpec}
  - {at: spec.behavior.scaleUp spec.behavior.scaleDown, check: HPAScalingRules}
autoscaling/HorizontalPodAutoscaler status:
  - {at: status.currentReplicas status.desiredReplicas, least: 0}
  - {at: "status.conditions[].observedGeneration", least: 0}
HPAScalingRules:
  - {at: stabilizationWindowSeconds, least: 0}
  - {at: stabilizationWindowSeconds, most: 3600}
  - {at: selectPolicy, oneOf: [Disabled, Max, Min]}
  - {at: "policies[]", check: HPAScalingPolicy}
  - {at: policies, required: must specify at least one Policy}
  - {at: tolerance, check: nonNegativeQuantity}
HPAScalingPolicy:
  - {at: type!, oneOf: [Percent, Pods]}
  - {at: value! periodSeconds!, check: positive}
  - {at: periodSeconds, most: 1800}
MetricSpec:
  - {check: metric}
  - {at: object.describedObject, check: describedObject}
  - {at: "object?.metric.name external?.metric.name pods?.metric.name", required: must specify a metric name, check: path}
  - {at: "resource?.name containerResource?.name", required: must specify a resource name}
  - {at: containerResource.name, check: containerResourceName}
  - {at: "containerResource?.container", required: must specify a container, check: label}
  - {at: object.target external.target pods.target resource.target containerResource.target, check: MetricTarget}
  - {at: object.target external.target, check: ValueTarget}
  - {at: external.target.value, when: {has: [external.target.averageValue]}, forbidden: may not set both a target value for metric and a per-pod target}
  - {at: "pods?.target.averageValue", required: must specify a positive target averageValue}
  - {at: resource.target containerResource.target, check: ResourceTarget}
MetricTarget:
  - {at: type, required: must specify a metric target type, oneOf: [AverageValue, Utilization, Value]}
  - {at: averageUtilization, least: 1, says: must be greater than 0}
  - {at: value averageValue, check: positiveQuantity}
ValueTarget:
  - {at: averageValue, when: {lacks: [value]}, required: must set either a target value or averageValue}
ResourceTarget:
  - {at: averageUtilization, when: {lacks: [averageValue]}, required: must set either a target raw value or a target utilization}
  - {at: averageValue, when: {has: [averageUtilization]}, forbidden: may not set both a target raw value and a target utilization}
policy/PodDisruptionBudget:
  - {at: spec.selector, check: selector}
  - {at: spec.unhealthyPodEvictionPolicy, oneOf: [AlwaysAllow, IfHealthyBudget]}
  - {at: spec, when: {has: [spec.minAvailable, spec.maxUnavailable]}, invalid: minAvailable and maxUnavailable cannot be both set}
  - {at: spec.minAvailable spec.maxUnavailable, check: intOrPercent}
policy/PodDisruptionBudget status:
  - {at: status.disruptionsAllowed status.currentHealthy status.desiredHealthy status.expectedPods, least: 0}
  - {at: status.conditions, check: Conditions}
