# The `omitempty` behaviour of upstream's Go types, by schema name (without the `io.k8s.api.` prefix). The published
# schemas do not contain it; it comes from the field types and JSON tags of k8s.io/api 0.37 and related modules.
#
# An optional field with an empty value ("", 0, false, [], {}) is omitted, with these exceptions:
#   kept     pointers, and lists that are serialized even when empty: kept if present
#   dropped  required fields that are nevertheless omitted when empty
#   objects  non-pointer structs: serialized even if unset
#   zeros    non-pointer fields without `omitempty`: serialized even if unset
admissionregistration.v1.MatchResources: {kept: [matchPolicy]}
admissionregistration.v1.MutatingAdmissionPolicy: {objects: [metadata, spec]}
admissionregistration.v1.MutatingAdmissionPolicyBinding: {objects: [metadata, spec]}
admissionregistration.v1.MutatingAdmissionPolicySpec: {kept: [failurePolicy]}
admissionregistration.v1.MutatingWebhook: {kept: [failurePolicy, matchPolicy, timeoutSeconds, reinvocationPolicy], objects: [clientConfig]}
admissionregistration.v1.MutatingWebhookConfiguration: {objects: [metadata]}
admissionregistration.v1.NamedRuleWithOperations: {kept: [scope]}
admissionregistration.v1.ParamRef: {kept: [parameterNotFoundAction]}
admissionregistration.v1.RuleWithOperations: {kept: [scope]}
admissionregistration.v1.ServiceReference: {kept: [path, port]}
admissionregistration.v1.ValidatingAdmissionPolicy: {objects: [metadata, spec, status]}
admissionregistration.v1.ValidatingAdmissionPolicyBinding: {objects: [metadata, spec]}
admissionregistration.v1.ValidatingAdmissionPolicyBindingSpec: {dropped: [policyName, validationActions]}
admissionregistration.v1.ValidatingAdmissionPolicySpec: {kept: [failurePolicy]}
admissionregistration.v1.ValidatingWebhook: {kept: [failurePolicy, matchPolicy, timeoutSeconds], objects: [clientConfig]}
admissionregistration.v1.ValidatingWebhookConfiguration: {objects: [metadata]}
admissionregistration.v1.Validation: {kept: [reason]}
admissionregistration.v1.WebhookClientConfig: {kept: [url]}
admissionregistration.v1alpha1.MatchResources: {kept: [matchPolicy]}
admissionregistration.v1alpha1.MutatingAdmissionPolicy: {objects: [metadata, spec]}
admissionregistration.v1alpha1.MutatingAdmissionPolicyBinding: {objects: [metadata, spec]}
admissionregistration.v1alpha1.MutatingAdmissionPolicySpec: {kept: [failurePolicy]}
admissionregistration.v1alpha1.ParamRef: {kept: [parameterNotFoundAction]}
admissionregistration.v1beta1.MatchResources: {kept: [matchPolicy]}
admissionregistration.v1beta1.MutatingAdmissionPolicy: {objects: [metadata, spec]}
admissionregistration.v1beta1.MutatingAdmissionPolicyBinding: {objects: [metadata, spec]}
admissionregistration.v1beta1.MutatingAdmissionPolicySpec: {kept: [failurePolicy]}
admissionregistration.v1beta1.ParamRef: {kept: [parameterNotFoundAction]}
apiserverinternal.v1alpha1.ServerStorageVersion: {dropped: [apiServerID, encodingVersion, decodableVersions]}
apiserverinternal.v1alpha1.StorageVersion: {objects: [metadata, spec, status]}
apiserverinternal.v1alpha1.StorageVersionCondition: {dropped: [message]}
apiserverinternal.v1alpha1.StorageVersionStatus: {kept: [commonEncodingVersion]}
apps.v1.ControllerRevision: {objects: [metadata], zeros: {revision: 0}}
apps.v1.DaemonSet: {objects: [metadata, spec, status]}
apps.v1.DaemonSetCondition: {zeros: {type: "", status: ""}}
apps.v1.DaemonSetSpec: {kept: [revisionHistoryLimit], objects: [template, updateStrategy]}
apps.v1.DaemonSetStatus: {kept: [collisionCount], zeros: {currentNumberScheduled: 0, numberMisscheduled: 0, desiredNumberScheduled: 0, numberReady: 0}}
apps.v1.Deployment: {objects: [metadata, spec, status]}
apps.v1.DeploymentCondition: {zeros: {type: "", status: ""}}
apps.v1.DeploymentSpec: {kept: [replicas, revisionHistoryLimit, progressDeadlineSeconds], objects: [template, strategy]}
apps.v1.DeploymentStatus: {kept: [terminatingReplicas, collisionCount]}
apps.v1.ReplicaSet: {objects: [metadata, spec, status]}
apps.v1.ReplicaSetCondition: {zeros: {type: "", status: ""}}
apps.v1.ReplicaSetSpec: {kept: [replicas], objects: [template]}
apps.v1.ReplicaSetStatus: {kept: [terminatingReplicas], zeros: {replicas: 0}}
apps.v1.RollingUpdateStatefulSetStrategy: {kept: [partition]}
apps.v1.StatefulSet: {objects: [metadata, spec, status]}
apps.v1.StatefulSetCondition: {zeros: {type: "", status: ""}}
apps.v1.StatefulSetOrdinals: {zeros: {start: 0}}
apps.v1.StatefulSetSpec: {kept: [replicas, revisionHistoryLimit], objects: [template, updateStrategy], zeros: {serviceName: ""}}
apps.v1.StatefulSetStatus: {kept: [collisionCount], zeros: {replicas: 0, availableReplicas: 0}}
authentication.v1.SelfSubjectReview: {objects: [metadata, status]}
authentication.v1.SelfSubjectReviewStatus: {objects: [userInfo]}
authentication.v1.TokenRequest: {objects: [metadata, spec, status]}
authentication.v1.TokenRequestSpec: {kept: [audiences, expirationSeconds]}
authentication.v1.TokenRequestStatus: {zeros: {token: ""}}
authentication.v1.TokenReview: {objects: [metadata, spec, status]}
authentication.v1.TokenReviewSpec: {dropped: [token]}
authentication.v1.TokenReviewStatus: {objects: [user]}
authorization.v1.LocalSubjectAccessReview: {objects: [metadata, spec, status]}
authorization.v1.SelfSubjectAccessReview: {objects: [metadata, spec, status]}
authorization.v1.SelfSubjectRulesReview: {objects: [metadata, spec, status]}
authorization.v1.SubjectAccessReview: {objects: [metadata, spec, status]}
authorization.v1.SubjectAccessReviewStatus: {zeros: {allowed: false}}
authorization.v1.SubjectRulesReviewStatus: {zeros: {incomplete: false}}
autoscaling.v1.HorizontalPodAutoscaler: {objects: [metadata, spec, status]}
autoscaling.v1.HorizontalPodAutoscalerSpec: {kept: [minReplicas, targetCPUUtilizationPercentage], objects: [scaleTargetRef]}
autoscaling.v1.HorizontalPodAutoscalerStatus: {kept: [observedGeneration, currentCPUUtilizationPercentage], zeros: {currentReplicas: 0, desiredReplicas: 0}}
autoscaling.v1.Scale: {objects: [metadata, spec, status]}
autoscaling.v1.ScaleStatus: {zeros: {replicas: 0}}
autoscaling.v2.ContainerResourceMetricSource: {objects: [target]}
autoscaling.v2.ContainerResourceMetricStatus: {objects: [current]}
autoscaling.v2.ExternalMetricSource: {objects: [metric, target]}
autoscaling.v2.ExternalMetricStatus: {objects: [metric, current]}
autoscaling.v2.HPAScalingRules: {kept: [stabilizationWindowSeconds, selectPolicy, policies]}
autoscaling.v2.HorizontalPodAutoscaler: {objects: [metadata, spec, status]}
autoscaling.v2.HorizontalPodAutoscalerCondition: {kept: [observedGeneration]}
autoscaling.v2.HorizontalPodAutoscalerSpec: {kept: [minReplicas], objects: [scaleTargetRef]}
autoscaling.v2.HorizontalPodAutoscalerStatus: {kept: [observedGeneration, currentMetrics], zeros: {desiredReplicas: 0}}
autoscaling.v2.MetricTarget: {kept: [averageUtilization]}
autoscaling.v2.MetricValueStatus: {kept: [averageUtilization]}
autoscaling.v2.ObjectMetricSource: {objects: [describedObject, target, metric]}
autoscaling.v2.ObjectMetricStatus: {objects: [metric, current, describedObject]}
autoscaling.v2.PodsMetricSource: {objects: [metric, target]}
autoscaling.v2.PodsMetricStatus: {objects: [metric, current]}
autoscaling.v2.ResourceMetricSource: {objects: [target]}
autoscaling.v2.ResourceMetricStatus: {objects: [current]}
batch.v1.CronJob: {objects: [metadata, spec, status]}
batch.v1.CronJobSpec: {kept: [timeZone, startingDeadlineSeconds, suspend, successfulJobsHistoryLimit, failedJobsHistoryLimit], objects: [jobTemplate]}
batch.v1.Job: {objects: [metadata, spec, status]}
batch.v1.JobSpec: {kept: [parallelism, completions, activeDeadlineSeconds, backoffLimit, backoffLimitPerIndex, maxFailedIndexes, manualSelector, ttlSecondsAfterFinished, completionMode, suspend, podReplacementPolicy, managedBy], objects: [template]}
batch.v1.JobStatus: {kept: [terminating, failedIndexes, ready]}
batch.v1.JobTemplateSpec: {objects: [metadata, spec]}
batch.v1.PodFailurePolicyOnExitCodesRequirement: {kept: [containerName]}
batch.v1.PodFailurePolicyOnPodConditionsPattern: {zeros: {status: ""}}
batch.v1.SuccessPolicyRule: {kept: [succeededIndexes, succeededCount]}
certificates.v1.CertificateSigningRequest: {objects: [metadata, spec, status]}
certificates.v1.CertificateSigningRequestSpec: {kept: [expirationSeconds]}
certificates.v1.ClusterTrustBundle: {objects: [metadata, spec]}
certificates.v1.PodCertificateRequest: {objects: [metadata, spec, status]}
certificates.v1.PodCertificateRequestSpec: {kept: [maxExpirationSeconds]}
certificates.v1beta1.ClusterTrustBundle: {objects: [metadata, spec]}
certificates.v1beta1.PodCertificateRequest: {objects: [metadata, spec, status]}
certificates.v1beta1.PodCertificateRequestSpec: {kept: [maxExpirationSeconds, pkixPublicKey, proofOfPossession]}
coordination.v1.Lease: {objects: [metadata, spec]}
coordination.v1.LeaseSpec: {kept: [holderIdentity, leaseDurationSeconds, leaseTransitions, strategy, preferredHolder]}
coordination.v1alpha2.LeaseCandidate: {objects: [metadata, spec]}
coordination.v1alpha2.LeaseCandidateSpec: {dropped: [strategy]}
coordination.v1beta1.LeaseCandidate: {objects: [metadata, spec]}
coordination.v1beta1.LeaseCandidateSpec: {dropped: [strategy]}
core.v1.AppArmorProfile: {kept: [localhostProfile]}
core.v1.AzureDiskVolumeSource: {kept: [cachingMode, fsType, readOnly, kind]}
core.v1.AzureFilePersistentVolumeSource: {kept: [secretNamespace]}
core.v1.Binding: {objects: [metadata, target]}
core.v1.CSIVolumeSource: {kept: [readOnly, fsType]}
core.v1.ClientIPConfig: {kept: [timeoutSeconds]}
core.v1.ClusterTrustBundleProjection: {kept: [name, signerName, optional, user]}
core.v1.ComponentStatus: {objects: [metadata]}
core.v1.ConfigMap: {kept: [immutable], objects: [metadata]}
core.v1.ConfigMapEnvSource: {kept: [optional]}
core.v1.ConfigMapKeySelector: {kept: [optional]}
core.v1.ConfigMapProjection: {kept: [optional]}
core.v1.ConfigMapVolumeSource: {kept: [defaultMode, optional, defaultUser]}
core.v1.Container: {kept: [restartPolicy], objects: [resources]}
core.v1.ContainerImage: {kept: [names]}
core.v1.ContainerRestartRule: {dropped: [action]}
core.v1.ContainerRestartRuleOnExitCodes: {dropped: [operator]}
core.v1.ContainerStateTerminated: {zeros: {exitCode: 0}}
core.v1.ContainerStatus: {kept: [started, stopSignal], objects: [state, lastState], zeros: {ready: false, restartCount: 0}}
core.v1.DaemonEndpoint: {zeros: {Port: 0}}
core.v1.DownwardAPIVolumeFile: {kept: [mode, user]}
core.v1.DownwardAPIVolumeSource: {kept: [defaultMode, defaultUser]}
core.v1.EmptyDirVolumeSource: {kept: [mode]}
core.v1.EndpointAddress: {kept: [nodeName]}
core.v1.EndpointPort: {kept: [appProtocol]}
core.v1.Endpoints: {objects: [metadata]}
core.v1.EphemeralContainer: {kept: [restartPolicy], objects: [resources]}
core.v1.Event: {objects: [metadata, involvedObject, source], zeros: {reportingComponent: "", reportingInstance: ""}}
core.v1.FCVolumeSource: {kept: [lun]}
core.v1.FileKeySelector: {kept: [optional]}
core.v1.GRPCAction: {kept: [service, mode]}
core.v1.GlusterfsPersistentVolumeSource: {kept: [endpointsNamespace]}
core.v1.HTTPGetAction: {kept: [protocol]}
core.v1.HostPathVolumeSource: {kept: [type]}
core.v1.ISCSIPersistentVolumeSource: {kept: [initiatorName]}
core.v1.ISCSIVolumeSource: {kept: [initiatorName]}
core.v1.ImageVolumeStatus: {dropped: [imageRef]}
core.v1.KeyToPath: {kept: [mode, user]}
core.v1.Lifecycle: {kept: [stopSignal]}
core.v1.LimitRange: {objects: [metadata, spec]}
core.v1.LoadBalancerIngress: {kept: [ipMode]}
core.v1.LocalVolumeSource: {kept: [fsType]}
core.v1.Namespace: {objects: [metadata, spec, status]}
core.v1.Node: {objects: [metadata, spec, status]}
core.v1.NodeDaemonEndpoints: {objects: [kubeletEndpoint]}
core.v1.NodeFeatures: {kept: [supplementalGroupsPolicy]}
core.v1.NodeRuntimeHandler: {zeros: {name: ""}}
core.v1.NodeRuntimeHandlerFeatures: {kept: [recursiveReadOnlyMounts, userNamespaces]}
core.v1.NodeStatus: {objects: [daemonEndpoints, nodeInfo]}
core.v1.NodeSwapStatus: {kept: [capacity]}
core.v1.NodeSystemInfo: {kept: [runningInUserNamespace], zeros: {machineID: "", systemUUID: "", bootID: "", kernelVersion: "", osImage: "", containerRuntimeVersion: "", kubeletVersion: "", kubeProxyVersion: "", operatingSystem: "", architecture: ""}}
core.v1.PersistentVolume: {objects: [metadata, spec, status]}
core.v1.PersistentVolumeClaim: {objects: [metadata, spec, status]}
core.v1.PersistentVolumeClaimSpec: {kept: [storageClassName, volumeMode, volumeAttributesClassName], objects: [resources]}
core.v1.PersistentVolumeClaimStatus: {kept: [currentVolumeAttributesClassName]}
core.v1.PersistentVolumeClaimTemplate: {objects: [metadata, spec]}
core.v1.PersistentVolumeSpec: {kept: [volumeMode, volumeAttributesClassName]}
core.v1.Pod: {objects: [metadata, spec, status]}
core.v1.PodCertificateProjection: {kept: [maxExpirationSeconds, user], dropped: [signerName, keyType]}
core.v1.PodDNSConfigOption: {kept: [value]}
core.v1.PodResourceClaim: {kept: [resourceClaimName, resourceClaimTemplateName]}
core.v1.PodResourceClaimStatus: {kept: [resourceClaimName]}
core.v1.PodSchedulingGroup: {kept: [podGroupName]}
core.v1.PodSecurityContext: {kept: [runAsUser, runAsGroup, runAsNonRoot, supplementalGroupsPolicy, fsGroup, fsGroupChangePolicy, seLinuxChangePolicy]}
core.v1.PodSpec: {kept: [terminationGracePeriodSeconds, activeDeadlineSeconds, automountServiceAccountToken, shareProcessNamespace, priority, runtimeClassName, enableServiceLinks, preemptionPolicy, setHostnameAsFQDN, hostUsers, hostnameOverride]}
core.v1.PodTemplate: {objects: [metadata, template]}
core.v1.PodTemplateSpec: {objects: [metadata, spec]}
core.v1.PortStatus: {kept: [error], zeros: {port: 0}}
core.v1.PreferredSchedulingTerm: {objects: [preference]}
core.v1.Probe: {kept: [terminationGracePeriodSeconds]}
core.v1.ProjectedVolumeSource: {kept: [sources, defaultMode, defaultUser]}
core.v1.ReplicationController: {objects: [metadata, spec, status]}
core.v1.ReplicationControllerSpec: {kept: [replicas]}
core.v1.ReplicationControllerStatus: {zeros: {replicas: 0}}
core.v1.ResourceFieldSelector: {zeros: {divisor: "0"}}
core.v1.ResourceHealth: {kept: [message]}
core.v1.ResourceQuota: {objects: [metadata, spec, status]}
core.v1.SeccompProfile: {kept: [localhostProfile]}
core.v1.Secret: {kept: [immutable], objects: [metadata]}
core.v1.SecretEnvSource: {kept: [optional]}
core.v1.SecretKeySelector: {kept: [optional]}
core.v1.SecretProjection: {kept: [optional]}
core.v1.SecretVolumeSource: {kept: [defaultMode, optional, defaultUser]}
core.v1.SecurityContext: {kept: [privileged, runAsUser, runAsGroup, runAsNonRoot, readOnlyRootFilesystem, allowPrivilegeEscalation, procMount]}
core.v1.Service: {objects: [metadata, spec, status]}
core.v1.ServiceAccount: {kept: [automountServiceAccountToken], objects: [metadata]}
core.v1.ServiceAccountTokenProjection: {kept: [expirationSeconds, user]}
core.v1.ServicePort: {kept: [appProtocol]}
core.v1.ServiceSpec: {kept: [ipFamilyPolicy, allocateLoadBalancerNodePorts, loadBalancerClass, internalTrafficPolicy, trafficDistribution]}
core.v1.ServiceStatus: {objects: [loadBalancer]}
core.v1.Toleration: {kept: [tolerationSeconds]}
core.v1.TopologySpreadConstraint: {kept: [minDomains, nodeAffinityPolicy, nodeTaintsPolicy]}
core.v1.TypedLocalObjectReference: {kept: [apiGroup]}
core.v1.TypedObjectReference: {kept: [apiGroup, namespace]}
core.v1.VolumeMount: {kept: [recursiveReadOnly, mountPropagation]}
core.v1.VolumeMountStatus: {kept: [recursiveReadOnly]}
core.v1.WeightedPodAffinityTerm: {objects: [podAffinityTerm]}
core.v1.WindowsSecurityContextOptions: {kept: [gmsaCredentialSpecName, gmsaCredentialSpec, runAsUserName, hostProcess]}
discovery.v1.Endpoint: {kept: [hostname, nodeName, zone], objects: [conditions]}
discovery.v1.EndpointConditions: {kept: [ready, serving, terminating]}
discovery.v1.EndpointPort: {kept: [name, protocol, port, appProtocol]}
discovery.v1.EndpointSlice: {kept: [endpoints, ports], objects: [metadata]}
events.v1.Event: {objects: [metadata, regarding, deprecatedSource]}
flowcontrol.v1.ExemptPriorityLevelConfiguration: {kept: [nominalConcurrencyShares, lendablePercent]}
flowcontrol.v1.FlowSchema: {objects: [metadata, spec, status]}
flowcontrol.v1.FlowSchemaCondition: {dropped: [type]}
flowcontrol.v1.FlowSchemaSpec: {objects: [priorityLevelConfiguration], zeros: {matchingPrecedence: 0}}
flowcontrol.v1.LimitedPriorityLevelConfiguration: {kept: [nominalConcurrencyShares, lendablePercent, borrowingLimitPercent], objects: [limitResponse]}
flowcontrol.v1.PriorityLevelConfiguration: {objects: [metadata, spec, status]}
flowcontrol.v1.PriorityLevelConfigurationCondition: {dropped: [type]}
flowcontrol.v1.QueuingConfiguration: {zeros: {queues: 0, handSize: 0, queueLengthLimit: 0}}
flowcontrol.v1.ResourcePolicyRule: {kept: [namespaces]}
lifecycle.v1alpha1.Eviction: {objects: [metadata, spec, status]}
lifecycle.v1alpha1.EvictionRequest: {objects: [metadata, spec, status]}
lifecycle.v1alpha1.EvictionRequestSpec: {objects: [target]}
lifecycle.v1alpha1.EvictionRequestStatus: {kept: [observedGeneration]}
lifecycle.v1alpha1.EvictionSpec: {objects: [target]}
lifecycle.v1alpha1.EvictionStatus: {kept: [observedGeneration]}
lifecycle.v1alpha1.ResponderStatus: {kept: [message]}
networking.v1.HTTPIngressPath: {objects: [backend]}
networking.v1.IPAddress: {objects: [metadata, spec]}
networking.v1.Ingress: {objects: [metadata, spec, status]}
networking.v1.IngressClass: {objects: [metadata, spec]}
networking.v1.IngressClassParametersReference: {kept: [apiGroup, scope, namespace]}
networking.v1.IngressPortStatus: {kept: [error], zeros: {port: 0}}
networking.v1.IngressServiceBackend: {objects: [port]}
networking.v1.IngressSpec: {kept: [ingressClassName]}
networking.v1.IngressStatus: {objects: [loadBalancer]}
networking.v1.NetworkPolicy: {objects: [metadata, spec]}
networking.v1.NetworkPolicyPort: {kept: [protocol, endPort]}
networking.v1.NetworkPolicySpec: {objects: [podSelector]}
networking.v1.ParentReference: {dropped: [resource, name]}
networking.v1.ServiceCIDR: {objects: [metadata, spec, status]}
node.v1.RuntimeClass: {objects: [metadata]}
policy.v1.Eviction: {objects: [metadata]}
policy.v1.PodDisruptionBudget: {objects: [metadata, spec, status]}
policy.v1.PodDisruptionBudgetSpec: {kept: [unhealthyPodEvictionPolicy]}
policy.v1.PodDisruptionBudgetStatus: {zeros: {disruptionsAllowed: 0, currentHealthy: 0, desiredHealthy: 0, expectedPods: 0}}
rbac.v1.ClusterRole: {kept: [rules], objects: [metadata]}
rbac.v1.ClusterRoleBinding: {objects: [metadata, roleRef]}
rbac.v1.Role: {kept: [rules], objects: [metadata]}
rbac.v1.RoleBinding: {objects: [metadata, roleRef]}
rbac.v1.RoleRef: {zeros: {apiGroup: ""}}
resource.v1.AllocatedDeviceStatus: {kept: [shareID, conditions]}
resource.v1.AllocationResult: {objects: [devices]}
resource.v1.CounterSet: {dropped: [counters]}
resource.v1.Device: {kept: [nodeName, allNodes, bindsToNode, allowMultipleAllocations]}
resource.v1.DeviceAttribute: {kept: [int, bool, string, version]}
resource.v1.DeviceClaim: {kept: [requests]}
resource.v1.DeviceClass: {objects: [metadata, spec]}
resource.v1.DeviceClassSpec: {kept: [extendedResourceName]}
resource.v1.DeviceConstraint: {kept: [matchAttribute, distinctAttribute]}
resource.v1.DeviceCounterConsumption: {dropped: [counters]}
resource.v1.DeviceRequestAllocationResult: {kept: [adminAccess, shareID]}
resource.v1.DeviceTaintRule: {objects: [metadata, spec, status]}
resource.v1.DeviceTaintRuleSpec: {objects: [taint]}
resource.v1.DeviceTaintSelector: {kept: [driver, pool, device]}
resource.v1.DeviceToleration: {kept: [tolerationSeconds]}
resource.v1.ExactDeviceRequest: {kept: [adminAccess]}
resource.v1.NodeAllocatableMapping: {kept: [capacityKey]}
resource.v1.ResourceClaim: {objects: [metadata, spec, status]}
resource.v1.ResourceClaimSpec: {objects: [devices]}
resource.v1.ResourceClaimTemplate: {objects: [metadata, spec]}
resource.v1.ResourceClaimTemplateSpec: {objects: [metadata, spec]}
resource.v1.ResourceSlice: {objects: [metadata, spec]}
resource.v1.ResourceSliceSpec: {kept: [nodeName, allNodes, perDeviceNodeSelection, partitionTypeAttribute], objects: [pool]}
resource.v1alpha3.DeviceTaintRule: {objects: [metadata, spec, status]}
resource.v1alpha3.DeviceTaintRuleSpec: {objects: [taint]}
resource.v1alpha3.DeviceTaintSelector: {kept: [driver, pool, device]}
resource.v1alpha3.PartitionTypeStatus: {dropped: [attribute, type]}
resource.v1alpha3.PoolStatus: {kept: [resourceSliceCount, totalDevices, allocatedDevices, availableDevices, unavailableDevices, nodeName, validationError], dropped: [driver, poolName], zeros: {generation: 0}}
resource.v1alpha3.ResourcePoolStatusRequest: {objects: [metadata, spec]}
resource.v1alpha3.ResourcePoolStatusRequestSpec: {kept: [poolName, limit, defaultPartitionTypeAttribute]}
resource.v1alpha3.ShareableCapacityStatus: {dropped: [name]}
resource.v1beta1.AllocatedDeviceStatus: {kept: [shareID, conditions]}
resource.v1beta1.AllocationResult: {objects: [devices]}
resource.v1beta1.BasicDevice: {kept: [nodeName, allNodes, bindsToNode, allowMultipleAllocations]}
resource.v1beta1.CounterSet: {dropped: [counters]}
resource.v1beta1.DeviceAttribute: {kept: [int, bool, string, version]}
resource.v1beta1.DeviceClaim: {kept: [requests]}
resource.v1beta1.DeviceClass: {objects: [metadata, spec]}
resource.v1beta1.DeviceClassSpec: {kept: [extendedResourceName]}
resource.v1beta1.DeviceConstraint: {kept: [matchAttribute, distinctAttribute]}
resource.v1beta1.DeviceCounterConsumption: {dropped: [counters]}
resource.v1beta1.DeviceRequest: {kept: [adminAccess], zeros: {deviceClassName: ""}}
resource.v1beta1.DeviceRequestAllocationResult: {kept: [adminAccess, shareID]}
resource.v1beta1.DeviceToleration: {kept: [tolerationSeconds]}
resource.v1beta1.NodeAllocatableMapping: {kept: [capacityKey]}
resource.v1beta1.ResourceClaim: {objects: [metadata, spec, status]}
resource.v1beta1.ResourceClaimSpec: {objects: [devices]}
resource.v1beta1.ResourceClaimTemplate: {objects: [metadata, spec]}
resource.v1beta1.ResourceClaimTemplateSpec: {objects: [metadata, spec]}
resource.v1beta1.ResourceSlice: {objects: [metadata, spec]}
resource.v1beta1.ResourceSliceSpec: {kept: [perDeviceNodeSelection, partitionTypeAttribute], objects: [pool]}
resource.v1beta2.AllocatedDeviceStatus: {kept: [shareID, conditions]}
resource.v1beta2.AllocationResult: {objects: [devices]}
resource.v1beta2.CounterSet: {dropped: [counters]}
resource.v1beta2.Device: {kept: [nodeName, allNodes, bindsToNode, allowMultipleAllocations]}
resource.v1beta2.DeviceAttribute: {kept: [int, bool, string, version]}
resource.v1beta2.DeviceClaim: {kept: [requests]}
resource.v1beta2.DeviceClass: {objects: [metadata, spec]}
resource.v1beta2.DeviceClassSpec: {kept: [extendedResourceName]}
resource.v1beta2.DeviceConstraint: {kept: [matchAttribute, distinctAttribute]}
resource.v1beta2.DeviceCounterConsumption: {dropped: [counters]}
resource.v1beta2.DeviceRequestAllocationResult: {kept: [adminAccess, shareID]}
resource.v1beta2.DeviceTaintRule: {objects: [metadata, spec, status]}
resource.v1beta2.DeviceTaintRuleSpec: {objects: [taint]}
resource.v1beta2.DeviceTaintSelector: {kept: [driver, pool, device]}
resource.v1beta2.DeviceToleration: {kept: [tolerationSeconds]}
resource.v1beta2.ExactDeviceRequest: {kept: [adminAccess]}
resource.v1beta2.NodeAllocatableMapping: {kept: [capacityKey]}
resource.v1beta2.ResourceClaim: {objects: [metadata, spec, status]}
resource.v1beta2.ResourceClaimSpec: {objects: [devices]}
resource.v1beta2.ResourceClaimTemplate: {objects: [metadata, spec]}
resource.v1beta2.ResourceClaimTemplateSpec: {objects: [metadata, spec]}
resource.v1beta2.ResourceSlice: {objects: [metadata, spec]}
resource.v1beta2.ResourceSliceSpec: {kept: [nodeName, allNodes, perDeviceNodeSelection, partitionTypeAttribute], objects: [pool]}
scheduling.v1.PriorityClass: {kept: [preemptionPolicy], objects: [metadata], zeros: {value: 0}}
scheduling.v1alpha3.CompositePodGroup: {objects: [metadata, spec, status]}
scheduling.v1alpha3.CompositePodGroupSpec: {kept: [parentCompositePodGroupName, priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1alpha3.CompositePodGroupTemplate: {kept: [priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1alpha3.PodGroup: {objects: [metadata, spec, status]}
scheduling.v1alpha3.PodGroupResourceClaim: {kept: [resourceClaimName, resourceClaimTemplateName]}
scheduling.v1alpha3.PodGroupResourceClaimStatus: {kept: [resourceClaimName]}
scheduling.v1alpha3.PodGroupSpec: {kept: [parentCompositePodGroupName, priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1alpha3.PodGroupTemplate: {kept: [priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1alpha3.Workload: {objects: [metadata, spec]}
scheduling.v1alpha3.WorkloadPodGroupGangSchedulingPolicy: {kept: [minCount]}
scheduling.v1alpha3.WorkloadPodGroupResourceClaim: {kept: [resourceClaimName, resourceClaimTemplateName]}
scheduling.v1alpha3.WorkloadSpec: {kept: [podGroupTemplates]}
scheduling.v1beta1.CompositePodGroupTemplate: {kept: [priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1beta1.PodGroup: {objects: [metadata, spec, status]}
scheduling.v1beta1.PodGroupResourceClaim: {kept: [resourceClaimName, resourceClaimTemplateName]}
scheduling.v1beta1.PodGroupResourceClaimStatus: {kept: [resourceClaimName]}
scheduling.v1beta1.PodGroupSpec: {kept: [parentCompositePodGroupName, priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1beta1.PodGroupTemplate: {kept: [priority, preemptionPolicy], objects: [schedulingPolicy]}
scheduling.v1beta1.Workload: {objects: [metadata, spec]}
scheduling.v1beta1.WorkloadSpec: {kept: [podGroupTemplates]}
storage.v1.CSIDriver: {objects: [metadata, spec]}
storage.v1.CSIDriverSpec: {kept: [attachRequired, podInfoOnMount, storageCapacity, fsGroupPolicy, requiresRepublish, seLinuxMount, nodeAllocatableUpdatePeriodSeconds, serviceAccountTokenInSecrets, preventPodSchedulingIfMissing]}
storage.v1.CSINode: {objects: [metadata, spec, status]}
storage.v1.CSINodeDriver: {kept: [topologyKeys]}
storage.v1.CSIStorageCapacity: {objects: [metadata]}
storage.v1.StorageClass: {kept: [reclaimPolicy, allowVolumeExpansion, volumeBindingMode], objects: [metadata]}
storage.v1.StorageHealthCondition: {kept: [accessMode, volumeMode]}
storage.v1.TokenRequest: {kept: [expirationSeconds]}
storage.v1.VolumeAttachment: {objects: [metadata, spec, status]}
storage.v1.VolumeAttachmentSource: {kept: [persistentVolumeName]}
storage.v1.VolumeAttachmentSpec: {objects: [source]}
storage.v1.VolumeAttachmentStatus: {zeros: {attached: false}}
storage.v1.VolumeAttributesClass: {objects: [metadata]}
storage.v1.VolumeError: {kept: [errorCode]}
storage.v1.VolumeNodeResources: {kept: [count]}
storagemigration.v1.StorageVersionMigration: {objects: [metadata, spec, status]}
storagemigration.v1.StorageVersionMigrationSpec: {objects: [resource]}
storagemigration.v1beta1.StorageVersionMigration: {objects: [metadata, spec, status]}
storagemigration.v1beta1.StorageVersionMigrationSpec: {objects: [resource]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition: {objects: [metadata, spec, status]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionSpec: {objects: [names]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionStatus: {kept: [conditions, storedVersions], objects: [acceptedNames]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionVersion: {kept: [deprecationWarning], zeros: {served: false, storage: false}}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceSubresourceScale: {kept: [labelSelectorPath]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps: {kept: [$ref, maximum, minimum, maxLength, minLength, maxItems, minItems, multipleOf, maxProperties, minProperties, x-kubernetes-preserve-unknown-fields, x-kubernetes-list-type, x-kubernetes-map-type]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.ServiceReference: {kept: [path, port]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.ValidationRule: {kept: [reason, optionalOldSelf]}
io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.WebhookClientConfig: {kept: [url]}
io.k8s.apimachinery.pkg.apis.meta.v1.APIGroup: {objects: [preferredVersion]}
io.k8s.apimachinery.pkg.apis.meta.v1.APIResource: {zeros: {namespaced: false}}
io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions: {kept: [gracePeriodSeconds, orphanDependents, propagationPolicy, ignoreStoreReadErrorWithClusterBreakingPotential]}
io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta: {kept: [remainingItemCount]}
io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta: {kept: [deletionGracePeriodSeconds, managedFields]}
io.k8s.apimachinery.pkg.apis.meta.v1.OwnerReference: {kept: [controller, blockOwnerDeletion]}
io.k8s.apimachinery.pkg.apis.meta.v1.Preconditions: {kept: [uid, resourceVersion]}
io.k8s.apimachinery.pkg.apis.meta.v1.Status: {objects: [metadata]}
io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService: {objects: [metadata, spec, status]}
io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.ServiceReference: {kept: [port]}
