# The fields of features that are disabled by default in Kubernetes 1.37, by kind. As upstream does, a write drops them unless the
# stored object already has them. `[]` matches each list item, `*` each map entry, and `a|b` both fields.

# Where a pod spec is, and its fields.
podSpecs:
  CronJob: spec.jobTemplate.spec.template.spec
  DaemonSet: spec.template.spec
  Deployment: spec.template.spec
  Job: spec.template.spec
  Pod: spec
  PodTemplate: template.spec
  ReplicaSet: spec.template.spec
  ReplicationController: spec.template.spec
  StatefulSet: spec.template.spec
podSpec:
  - evictionResponders # EvictionRequestAPI
  - schedulingGroup # GenericWorkload
  - volumes[].emptyDir.mode # EmptyDirVolumeMode
  # AtomicWriteVolumeUserFields
  - volumes[].configMap|downwardAPI|projected|secret.defaultUser
  - volumes[].configMap|downwardAPI|secret.items[].user
  - volumes[].projected.sources[].configMap|downwardAPI|secret.items[].user
  - volumes[].projected.sources[].clusterTrustBundle|podCertificate|serviceAccountToken.user
  # VolumeBindMountOptions, ContainerStopSignals, H2CContainerProbe, GRPCContainerProbeTLS
  - containers|ephemeralContainers|initContainers[].volumeMounts[].bindMountOptions
  - containers|initContainers[].lifecycle.stopSignal
  - containers|initContainers[].lifecycle.postStart|preStop.httpGet.protocol
  - containers|initContainers[].livenessProbe|readinessProbe|startupProbe.httpGet.protocol
  - containers|initContainers[].livenessProbe|readinessProbe|startupProbe.grpc.mode

kinds:
  CronJob: [spec.jobTemplate.spec.scheduling] # WorkloadWithJob
  CSINode: [status.storageHealth] # CSIVolumeHealth
  EndpointSlice: ["endpoints[].deprecatedTopology"] # Only v1beta1 could write it.
  Job: [spec.scheduling] # WorkloadWithJob
  Lease: [spec.preferredHolder|strategy] # CoordinatedLeaderElection
  Node:
    - spec.podPreemptionPolicy # InPlacePodVerticalScalingSchedulerPreemption
    - spec.configSource # DynamicKubeletConfig
    - status.config
  PersistentVolumeClaim:
    - status.healthStatus # CSIVolumeHealth
  Pod:
    - status.nodeAllocatableResourceClaimStatuses # DRANodeAllocatableResources
    - status.volumeHealth # CSIVolumeHealth
    - status.containerStatuses|ephemeralContainerStatuses|initContainerStatuses[].volumeMounts[].volumeStatus # ImageVolumeWithDigest
  ResourceClaim:
    - spec.devices.requests[].exactly.derivedAttributes # DRADerivedAttributes
    - spec.devices.requests[].firstAvailable[].derivedAttributes
    - status.allocation.devices.results[].skipNodeOperations # DRAOptionalNodeOperations
  ResourceClaimTemplate:
    - spec.spec.devices.requests[].exactly.derivedAttributes # DRADerivedAttributes
    - spec.spec.devices.requests[].firstAvailable[].derivedAttributes
  ResourceSlice:
    - spec.partitionTypeAttribute # DRAPartitionableDevicesType
    - spec.skipNodeOperations # DRAOptionalNodeOperations
    - spec.devices[].nodeAllocatableResources # DRANodeAllocatableResources
    - spec.devices[].consumesCounters[].compatibilityGroups # DRADeviceCompatibilityGroups
    - spec.devices[].attributes.*.bools|ints|strings|versions # DRAListTypeAttributes
