# What server-side apply must know beyond the schemas. It comes from the Go types and strategies of Kubernetes 1.37.

# Fields that a write cannot change, so that it does not own them. The rule is `status` for the object itself, and `spec`
# for its status. These are the exceptions, by resource and subresource.
reset:
  certificatesigningrequests: {"": [spec, status], status: [spec, status.conditions], approval: [spec, status.certificate]}
  deployments: {status: [spec, metadata.labels]}
  namespaces: {finalize: [status]}
  pods: {status: [spec, metadata.deletionTimestamp, metadata.ownerReferences]}
  apiservices: {status: [spec, metadata]}
  csinodes: {status: [spec, metadata]}
  devicetaintrules: {status: [spec, metadata]}
  flowschemas: {status: [spec, metadata]}
  podcertificaterequests: {status: [spec, metadata]}
  prioritylevelconfigurations: {status: [spec, metadata]}
  resourceclaims: {status: [spec, metadata]}
  servicecidrs: {status: [spec, metadata]}
  storageversionmigrations: {status: [spec, metadata]}
  validatingadmissionpolicies: {status: [spec, metadata]}
  volumeattachments: {status: [spec, metadata]}

# Subresources that can only own these fields. `*` is any item.
only:
  ephemeralcontainers: [spec.ephemeralContainers]
  resize: [spec.containers.*.resources, spec.containers.*.resizePolicy, spec.initContainers.*.resources, spec.initContainers.*.resizePolicy]

# By the name of the definition (`io.k8s.api.` left out):
#   keys      what the key of a list's item is if the item leaves it out
#   nulls     fields that Go writes as null if they are not set. We leave them out, but they have owners
#   granular  fields whose parts have owners, although their type is owned as a whole elsewhere
definitions:
  admissionregistration.v1.MatchCondition: {keys: {name: ""}}
  admissionregistration.v1.MutatingWebhook: {keys: {name: ""}, nulls: [sideEffects, admissionReviewVersions]}
  admissionregistration.v1.ValidatingWebhook: {keys: {name: ""}, nulls: [sideEffects, admissionReviewVersions]}
  admissionregistration.v1.Variable: {keys: {name: ""}}
  apps.v1.ControllerRevision: {nulls: [data]}
  apps.v1.DaemonSetCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  apps.v1.DaemonSetSpec: {nulls: [selector]}
  apps.v1.DeploymentCondition: {keys: {type: ""}, nulls: [lastUpdateTime, lastTransitionTime]}
  apps.v1.DeploymentSpec: {nulls: [selector]}
  apps.v1.ReplicaSetCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  apps.v1.ReplicaSetSpec: {nulls: [selector]}
  apps.v1.StatefulSetCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  apps.v1.StatefulSetSpec: {nulls: [selector]}
  autoscaling.v2.HorizontalPodAutoscalerCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  autoscaling.v2.HorizontalPodAutoscalerStatus: {nulls: [currentMetrics]}
  batch.v1.JobCondition: {nulls: [lastProbeTime, lastTransitionTime]}
  batch.v1.PodFailurePolicy: {nulls: [rules]}
  batch.v1.PodFailurePolicyOnExitCodesRequirement: {nulls: [values]}
  batch.v1.SuccessPolicy: {nulls: [rules]}
  certificates.v1.CertificateSigningRequestCondition: {keys: {type: ""}, nulls: [lastUpdateTime, lastTransitionTime]}
  certificates.v1.CertificateSigningRequestSpec: {nulls: [request]}
  certificates.v1.PodCertificateRequestSpec: {nulls: [stubPKCS10Request]}
  core.v1.AzureFilePersistentVolumeSource: {nulls: [secretNamespace]}
  core.v1.CephFSPersistentVolumeSource: {nulls: [monitors]}
  core.v1.CephFSVolumeSource: {nulls: [monitors]}
  core.v1.ComponentCondition: {keys: {type: ""}}
  core.v1.Container: {keys: {name: ""}}
  core.v1.ContainerImage: {nulls: [names]}
  core.v1.ContainerPort: {keys: {containerPort: 0, protocol: "TCP"}}
  core.v1.ContainerStateRunning: {nulls: [startedAt]}
  core.v1.ContainerStateTerminated: {nulls: [startedAt, finishedAt]}
  core.v1.EnvVar: {keys: {name: ""}}
  core.v1.EphemeralContainer: {keys: {name: ""}}
  core.v1.Event: {nulls: [firstTimestamp, lastTimestamp, eventTime]}
  core.v1.EventSeries: {nulls: [lastObservedTime]}
  core.v1.EvictionResponder: {keys: {name: ""}, nulls: [priority]}
  core.v1.GRPCAction: {nulls: [service]}
  core.v1.HostAlias: {keys: {ip: ""}}
  core.v1.LimitRangeSpec: {nulls: [limits]}
  core.v1.LocalObjectReference: {keys: {name: ""}}
  core.v1.NamespaceCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  core.v1.NodeAddress: {keys: {type: ""}}
  core.v1.NodeAllocatableMappedResources: {keys: {name: ""}, nulls: [quantity]}
  core.v1.NodeAllocatableOverheadResources: {keys: {name: ""}}
  core.v1.NodeAllocatableResourceClaimStatus: {keys: {resourceClaimName: ""}}
  core.v1.NodeCondition: {keys: {type: ""}, nulls: [lastHeartbeatTime, lastTransitionTime]}
  core.v1.NodeSelector: {nulls: [nodeSelectorTerms]}
  core.v1.PersistentVolumeClaimCondition: {keys: {type: ""}, nulls: [lastProbeTime, lastTransitionTime]}
  core.v1.PersistentVolumeSpec: {granular: [claimRef]}
  core.v1.PodCondition: {keys: {type: ""}, nulls: [lastProbeTime, lastTransitionTime]}
  core.v1.PodExtendedResourceClaimStatus: {nulls: [requestMappings]}
  core.v1.PodIP: {keys: {ip: ""}}
  core.v1.PodResourceClaim: {keys: {name: ""}}
  core.v1.PodResourceClaimStatus: {keys: {name: ""}}
  core.v1.PodSchedulingGate: {keys: {name: ""}}
  core.v1.PodSpec: {nulls: [containers]}
  core.v1.PodVolumeHealth: {keys: {name: ""}, nulls: [lastTransitionTime]}
  core.v1.ProjectedVolumeSource: {nulls: [sources]}
  core.v1.RBDPersistentVolumeSource: {nulls: [monitors]}
  core.v1.RBDVolumeSource: {nulls: [monitors]}
  core.v1.ReplicationControllerCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  core.v1.ResourceClaim: {keys: {name: ""}}
  core.v1.ResourceHealth: {keys: {resourceID: ""}}
  core.v1.ResourceStatus: {keys: {name: ""}}
  core.v1.ScaleIOPersistentVolumeSource: {nulls: [secretRef]}
  core.v1.ScaleIOVolumeSource: {nulls: [secretRef]}
  core.v1.ServicePort: {keys: {port: 0, protocol: "TCP"}}
  core.v1.TopologySelectorLabelRequirement: {nulls: [values]}
  core.v1.TopologySpreadConstraint: {keys: {topologyKey: "", whenUnsatisfiable: ""}}
  core.v1.TypedLocalObjectReference: {nulls: [apiGroup]}
  core.v1.TypedObjectReference: {nulls: [apiGroup]}
  core.v1.Volume: {keys: {name: ""}}
  core.v1.VolumeDevice: {keys: {devicePath: ""}}
  core.v1.VolumeHealthCondition: {keys: {status: "", reason: ""}}
  core.v1.VolumeHealthStatus: {nulls: [lastTransitionTime]}
  core.v1.VolumeMount: {keys: {mountPath: ""}}
  core.v1.VolumeMountStatus: {keys: {mountPath: ""}}
  discovery.v1.Endpoint: {nulls: [addresses]}
  discovery.v1.EndpointSlice: {nulls: [endpoints, ports]}
  events.v1.Event: {nulls: [eventTime, deprecatedFirstTimestamp, deprecatedLastTimestamp]}
  events.v1.EventSeries: {nulls: [lastObservedTime]}
  flowcontrol.v1.FlowSchemaCondition: {nulls: [lastTransitionTime]}
  flowcontrol.v1.LimitedPriorityLevelConfiguration: {nulls: [nominalConcurrencyShares]}
  flowcontrol.v1.NonResourcePolicyRule: {nulls: [verbs, nonResourceURLs]}
  flowcontrol.v1.PolicyRulesWithSubjects: {nulls: [subjects]}
  flowcontrol.v1.PriorityLevelConfigurationCondition: {nulls: [lastTransitionTime]}
  flowcontrol.v1.ResourcePolicyRule: {nulls: [verbs, apiGroups, resources, namespaces]}
  networking.v1.HTTPIngressPath: {nulls: [pathType]}
  networking.v1.HTTPIngressRuleValue: {nulls: [paths]}
  networking.v1.IngressClassParametersReference: {nulls: [scope]}
  rbac.v1.ClusterRole: {nulls: [rules]}
  rbac.v1.PolicyRule: {nulls: [verbs]}
  rbac.v1.Role: {nulls: [rules]}
  resource.v1.AllocatedDeviceStatus: {keys: {driver: "", device: "", pool: ""}, nulls: [conditions]}
  resource.v1.CapacityRequestPolicy: {nulls: [default]}
  resource.v1.DeviceClaim: {nulls: [requests]}
  resource.v1.OpaqueDeviceConfiguration: {nulls: [parameters]}
  resource.v1.ResourceClaimConsumerReference: {keys: {uid: ""}}
  scheduling.v1alpha3.WorkloadPodGroupResourceClaim: {keys: {name: ""}}
  storage.v1.CSINodeDriver: {keys: {name: ""}, nulls: [topologyKeys]}
  storage.v1.CSINodeSpec: {nulls: [drivers]}
  storage.v1.StorageHealth: {keys: {name: ""}}
  storage.v1.StorageHealthCondition: {nulls: [lastTransitionTime]}
  storage.v1.VolumeError: {nulls: [time]}
  io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionSpec: {nulls: [versions]}
  io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionStatus: {nulls: [conditions, storedVersions]}
  io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.ValidationRule: {keys: {rule: ""}}
  io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.WebhookConversion: {nulls: [conversionReviewVersions]}
  io.k8s.apimachinery.pkg.apis.meta.v1.Condition: {keys: {type: ""}, nulls: [lastTransitionTime]}
  io.k8s.apimachinery.pkg.apis.meta.v1.OwnerReference: {keys: {uid: ""}}
  io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIServiceCondition: {keys: {type: ""}, nulls: [lastTransitionTime]}
