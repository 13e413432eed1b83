# The columns that `kubectl get` prints for each kind, in upstream's order.
#
# A column has a name, a type (default: string), a format, a priority (1 for `-o wide` only), a value expression, and a
# fallback for a missing value: `or`, or else the zero value of the type. Its description is taken from the OpenAPI
# field named by `about`, or given literally in `words`. A bare name refers to one of the `common` columns.
#
# A value expression is a list of paths separated by `|`, of which the first non-empty one wins, or a function applied
# to such lists. src/printers/functions.rs lists the functions.
#
# `rowConditions` lists the conditions that a row can have, each with the value that triggers it.
common:
  Name: {name: Name, format: name, value: .metadata.name, about: meta.v1.ObjectMeta.name}
  Age: {name: Age, value: age(.metadata.creationTimestamp), about: meta.v1.ObjectMeta.creationTimestamp}
  Created At: {name: Created At, type: date, value: .metadata.creationTimestamp, about: meta.v1.ObjectMeta.creationTimestamp}
  Containers: {name: Containers, priority: 1, value: 'join(.spec.template.spec.containers[*].name)', words: Names of the containers of a pod.}
  Images: {name: Images, priority: 1, value: 'join(.spec.template.spec.containers[*].image)', words: Images of the containers of a pod.}
  Users: {name: Users, priority: 1, value: 'list(.subjects[?(@.kind=="User")].name)', words: Users that have the role.}
  Groups: {name: Groups, priority: 1, value: 'list(.subjects[?(@.kind=="Group")].name)', words: Groups that have the role.}
  ServiceAccounts: {name: ServiceAccounts, priority: 1, value: accounts(.subjects), words: Service accounts that have the role.}
  Webhooks: {name: Webhooks, type: integer, value: count(.webhooks), words: How many webhooks there are.}
  ParamKind: {name: ParamKind, value: 'slash(.spec.paramKind.apiVersion, .spec.paramKind.kind)', or: <unset>, words: Kind of the objects that are the policy's parameters.}
  PolicyName: {name: PolicyName, value: .spec.policyName, words: The policy that is bound.}
  ParamRef: {name: ParamRef, value: parameters(.spec.paramRef), or: <unset>, words: Where the policy's parameters are.}

kinds:
# Core group.
- kind: Pod
  columns:
  - Name
  - {name: Ready, value: podReady(), words: How many of the pod's containers are ready.}
  - {name: Status, value: podStatus(), words: What the pod's containers are doing.}
  - {name: Restarts, value: podRestarts(), words: How often the pod's containers were started again and when the last of them was.}
  - Age
  - {name: IP, priority: 1, value: '.status.podIPs[0].ip', or: <none>, about: core.v1.PodStatus.podIP}
  - {name: Node, priority: 1, value: .spec.nodeName, or: <none>, about: core.v1.PodSpec.nodeName}
  - {name: Nominated Node, priority: 1, value: .status.nominatedNodeName, or: <none>, about: core.v1.PodStatus.nominatedNodeName}
  - {name: Readiness Gates, priority: 1, value: podGates(), or: <none>, about: core.v1.PodSpec.readinessGates}
  rowConditions:
  - {value: .status.phase, is: Succeeded, type: Completed, reason: Succeeded, message: The pod has completed successfully.}
  - {value: .status.phase, is: Failed, type: Completed, reason: Failed, message: The pod failed.}
- kind: PodTemplate
  columns:
  - Name
  - {name: Containers, value: 'join(.template.spec.containers[*].name)', words: Names of the containers of a pod.}
  - {name: Images, value: 'join(.template.spec.containers[*].image)', words: Images of the containers of a pod.}
  - {name: Pod Labels, value: labels(.template.metadata.labels), words: Labels of a pod.}
- kind: ReplicationController
  columns:
  - Name
  - {name: Desired, type: integer, value: .spec.replicas, about: core.v1.ReplicationControllerSpec.replicas}
  - {name: Current, type: integer, value: .status.replicas, about: core.v1.ReplicationControllerStatus.replicas}
  - {name: Ready, type: integer, value: .status.readyReplicas, about: core.v1.ReplicationControllerStatus.readyReplicas}
  - Age
  - Containers
  - Images
  - {name: Selector, priority: 1, value: labels(.spec.selector), about: core.v1.ReplicationControllerSpec.selector}
- kind: Service
  columns:
  - Name
  - {name: Type, value: .spec.type, about: core.v1.ServiceSpec.type}
  - {name: Cluster-IP, value: '.spec.clusterIPs[0] | .spec.clusterIP', or: <none>, about: core.v1.ServiceSpec.clusterIP}
  - {name: External-IP, value: externalAddresses(), about: core.v1.ServiceSpec.externalIPs}
  - {name: Port(s), value: servicePorts(.spec.ports), or: <none>, about: core.v1.ServiceSpec.ports}
  - Age
  - {name: Selector, priority: 1, value: labels(.spec.selector), about: core.v1.ServiceSpec.selector}
- kind: Endpoints
  columns:
  - Name
  - {name: Endpoints, value: endpoints(.subsets), or: <none>, about: core.v1.Endpoints.subsets}
  - Age
- kind: Node
  columns:
  - Name
  - {name: Status, value: nodeStatus(), words: Whether the node is ready and may be scheduled to.}
  - {name: Roles, value: nodeRoles(), or: <none>, words: What the node is for.}
  - Age
  - {name: Version, value: .status.nodeInfo.kubeletVersion, about: core.v1.NodeSystemInfo.kubeletVersion}
  - {name: Internal-IP, priority: 1, value: '.status.addresses[?(@.type=="InternalIP")].address', or: <none>, about: core.v1.NodeStatus.addresses}
  - {name: External-IP, priority: 1, value: '.status.addresses[?(@.type=="ExternalIP")].address', or: <none>, about: core.v1.NodeStatus.addresses}
  - {name: OS-Image, priority: 1, value: .status.nodeInfo.osImage, or: <unknown>, about: core.v1.NodeSystemInfo.osImage}
  - {name: Kernel-Version, priority: 1, value: nodeKernel(), about: core.v1.NodeSystemInfo.kernelVersion}
  - {name: Container-Runtime, priority: 1, value: .status.nodeInfo.containerRuntimeVersion, or: <unknown>, about: core.v1.NodeSystemInfo.containerRuntimeVersion}
- kind: Event
  columns:
  - {name: Last Seen, value: age(.series.lastObservedTime | .lastTimestamp | .firstTimestamp | .eventTime), about: core.v1.Event.lastTimestamp}
  - {name: Type, value: .type, about: core.v1.Event.type}
  - {name: Reason, value: .reason, about: core.v1.Event.reason}
  - {name: Object, value: 'object(.involvedObject.kind, .involvedObject.name)', about: core.v1.Event.involvedObject}
  - {name: Subobject, priority: 1, value: .involvedObject.fieldPath, about: core.v1.ObjectReference.fieldPath}
  - {name: Source, priority: 1, value: 'list(.source.component | .reportingComponent, .source.host | .reportingInstance)', about: core.v1.Event.source}
  - {name: Message, value: trim(.message), about: core.v1.Event.message}
  - {name: First Seen, priority: 1, value: age(.firstTimestamp | .eventTime), about: core.v1.Event.firstTimestamp}
  - {name: Count, priority: 1, value: .series.count | .count, or: 1, about: core.v1.Event.count}
  - {name: Name, priority: 1, format: name, value: .metadata.name, about: meta.v1.ObjectMeta.name}
- kind: Namespace
  columns:
  - Name
  - {name: Status, value: .status.phase, words: Whether the namespace is in use or on its way out.}
  - Age
- kind: Secret
  columns:
  - Name
  - {name: Type, value: .type, about: core.v1.Secret.type}
  - {name: Data, value: count(.data), about: core.v1.Secret.data}
  - Age
- kind: ConfigMap
  columns:
  - Name
  - {name: Data, value: 'count(.data, .binaryData)', about: core.v1.ConfigMap.data}
  - Age
- kind: ServiceAccount
  columns: [Name, Age]
- kind: PersistentVolume
  columns:
  - Name
  - {name: Capacity, value: quantity(.spec.capacity.storage), about: core.v1.PersistentVolumeSpec.capacity}
  - {name: Access Modes, value: accessModes(.spec.accessModes), about: core.v1.PersistentVolumeSpec.accessModes}
  - {name: Reclaim Policy, value: .spec.persistentVolumeReclaimPolicy, about: core.v1.PersistentVolumeSpec.persistentVolumeReclaimPolicy}
  - {name: Status, value: phase(.status.phase), about: core.v1.PersistentVolumeStatus.phase}
  - {name: Claim, value: 'slash(.spec.claimRef.namespace, .spec.claimRef.name)', about: core.v1.PersistentVolumeSpec.claimRef}
  - {name: StorageClass, value: '.metadata.annotations["volume.beta.kubernetes.io/storage-class"] | .spec.storageClassName', words: Storage class of the volume.}
  - {name: VolumeAttributesClass, value: .spec.volumeAttributesClassName, or: <unset>, words: Class of attributes of the volume.}
  - {name: Reason, value: .status.reason, about: core.v1.PersistentVolumeStatus.reason}
  - Age
  - {name: VolumeMode, priority: 1, value: .spec.volumeMode, or: <unset>, about: core.v1.PersistentVolumeSpec.volumeMode}
- kind: PersistentVolumeClaim
  columns:
  - Name
  - {name: Status, value: phase(.status.phase), about: core.v1.PersistentVolumeClaimStatus.phase}
  - {name: Volume, value: .spec.volumeName, about: core.v1.PersistentVolumeClaimSpec.volumeName}
  - {name: Capacity, value: claimCapacity(), about: core.v1.PersistentVolumeClaimStatus.capacity}
  - {name: Access Modes, value: claimModes(), about: core.v1.PersistentVolumeClaimStatus.accessModes}
  - {name: StorageClass, value: '.metadata.annotations["volume.beta.kubernetes.io/storage-class"] | .spec.storageClassName', words: Storage class of the claim.}
  - {name: VolumeAttributesClass, value: .spec.volumeAttributesClassName, or: <unset>, words: Class of attributes of the claim.}
  - Age
  - {name: VolumeMode, priority: 1, value: .spec.volumeMode, or: <unset>, about: core.v1.PersistentVolumeClaimSpec.volumeMode}
- kind: ResourceQuota
  columns:
  - Name
  - {name: Request, value: quota(requests), words: 'What is asked for and counted, each with its bound.'}
  - {name: Limit, value: quota(limits), words: 'What is used at most, each with its bound.'}
  - Age
- kind: LimitRange
  columns: [Name, Created At]
- kind: ComponentStatus
  columns:
  - Name
  - {name: Status, value: healthy(.conditions), words: Whether the component is healthy.}
  - {name: Message, value: '.conditions[?(@.type=="Healthy")].message', words: What the component says of that.}
  - {name: Error, value: '.conditions[?(@.type=="Healthy")].error', words: What is wrong with the component.}

# Workloads.
- group: apps
  kind: Deployment
  columns:
  - Name
  - {name: Ready, value: 'ratio(.status.readyReplicas, .spec.replicas)', words: How many of the pods are ready.}
  - {name: Up-to-date, value: .status.updatedReplicas, or: 0, about: apps.v1.DeploymentStatus.updatedReplicas}
  - {name: Available, value: .status.availableReplicas, or: 0, about: apps.v1.DeploymentStatus.availableReplicas}
  - Age
  - Containers
  - Images
  - {name: Selector, priority: 1, value: selector(.spec.selector), or: '', about: apps.v1.DeploymentSpec.selector}
- group: apps
  kind: ReplicaSet
  columns:
  - Name
  - {name: Desired, type: integer, value: .spec.replicas, about: apps.v1.ReplicaSetSpec.replicas}
  - {name: Current, type: integer, value: .status.replicas, about: apps.v1.ReplicaSetStatus.replicas}
  - {name: Ready, type: integer, value: .status.readyReplicas, about: apps.v1.ReplicaSetStatus.readyReplicas}
  - Age
  - Containers
  - Images
  - {name: Selector, priority: 1, value: selector(.spec.selector), or: <none>, about: apps.v1.ReplicaSetSpec.selector}
- group: apps
  kind: StatefulSet
  columns:
  - Name
  - {name: Ready, value: 'ratio(.status.readyReplicas, .spec.replicas)', words: How many of the pods are ready.}
  - Age
  - Containers
  - Images
- group: apps
  kind: DaemonSet
  columns:
  - Name
  - {name: Desired, type: integer, value: .status.desiredNumberScheduled, about: apps.v1.DaemonSetStatus.desiredNumberScheduled}
  - {name: Current, type: integer, value: .status.currentNumberScheduled, about: apps.v1.DaemonSetStatus.currentNumberScheduled}
  - {name: Ready, type: integer, value: .status.numberReady, about: apps.v1.DaemonSetStatus.numberReady}
  - {name: Up-to-date, type: integer, value: .status.updatedNumberScheduled, about: apps.v1.DaemonSetStatus.updatedNumberScheduled}
  - {name: Available, type: integer, value: .status.numberAvailable, about: apps.v1.DaemonSetStatus.numberAvailable}
  - {name: Node Selector, value: labels(.spec.template.spec.nodeSelector), about: core.v1.PodSpec.nodeSelector}
  - Age
  - Containers
  - Images
  - {name: Selector, priority: 1, value: selector(.spec.selector), or: <none>, about: apps.v1.DaemonSetSpec.selector}
- group: apps
  kind: ControllerRevision
  columns:
  - Name
  - {name: Controller, value: controller(), or: <none>, words: What made the revision.}
  - {name: Revision, value: .revision, or: 0, about: apps.v1.ControllerRevision.revision}
  - Age
- group: batch
  kind: Job
  columns:
  - Name
  - {name: Status, value: jobStatus(), words: How far the job is.}
  - {name: Completions, value: jobCompletions(), about: batch.v1.JobStatus.succeeded}
  - {name: Duration, value: 'span(.status.startTime, .status.completionTime)', words: How long the job ran.}
  - Age
  - Containers
  - Images
  - {name: Selector, priority: 1, value: selector(.spec.selector), or: <none>, about: batch.v1.JobSpec.selector}
- group: batch
  kind: CronJob
  columns:
  - Name
  - {name: Schedule, value: .spec.schedule, about: batch.v1.CronJobSpec.schedule}
  - {name: Timezone, value: .spec.timeZone, or: <none>, about: batch.v1.CronJobSpec.timeZone}
  - {name: Suspend, type: boolean, value: flag(.spec.suspend), or: <unset>, about: batch.v1.CronJobSpec.suspend}
  - {name: Active, type: integer, value: count(.status.active), about: batch.v1.CronJobStatus.active}
  - {name: Last Schedule, value: since(.status.lastScheduleTime), or: <none>, about: batch.v1.CronJobStatus.lastScheduleTime}
  - Age
  - {name: Containers, priority: 1, value: 'join(.spec.jobTemplate.spec.template.spec.containers[*].name)', words: Names of the containers of a pod.}
  - {name: Images, priority: 1, value: 'join(.spec.jobTemplate.spec.template.spec.containers[*].image)', words: Images of the containers of a pod.}
  - {name: Selector, priority: 1, value: selector(.spec.jobTemplate.spec.selector), or: <none>, about: batch.v1.JobSpec.selector}
- group: autoscaling
  kind: HorizontalPodAutoscaler
  columns:
  - Name
  - {name: Reference, value: 'slash(.spec.scaleTargetRef.kind, .spec.scaleTargetRef.name)', about: autoscaling.v2.HorizontalPodAutoscalerSpec.scaleTargetRef}
  - {name: Targets, value: scalingTargets(), or: <none>, about: autoscaling.v2.HorizontalPodAutoscalerSpec.metrics}
  - {name: MinPods, value: print(.spec.minReplicas), or: <unset>, about: autoscaling.v2.HorizontalPodAutoscalerSpec.minReplicas}
  - {name: MaxPods, value: .spec.maxReplicas, or: 0, about: autoscaling.v2.HorizontalPodAutoscalerSpec.maxReplicas}
  - {name: Replicas, value: .status.currentReplicas, or: 0, about: autoscaling.v2.HorizontalPodAutoscalerStatus.currentReplicas}
  - Age
- group: autoscaling
  kind: Scale
  columns:
  - {name: Name, value: .metadata.name, about: meta.v1.ObjectMeta.name}
  - {name: Desired, type: integer, value: .spec.replicas, about: autoscaling.v1.ScaleSpec.replicas}
  - {name: Available, type: integer, value: .status.replicas, about: autoscaling.v1.ScaleStatus.replicas}
  - Age
- group: policy
  kind: PodDisruptionBudget
  columns:
  - Name
  - {name: Min Available, value: print(.spec.minAvailable), or: N/A, words: How many pods must stay available.}
  - {name: Max Unavailable, value: print(.spec.maxUnavailable), or: N/A, words: How many pods may be unavailable.}
  - {name: Allowed Disruptions, type: integer, value: .status.disruptionsAllowed, words: How many pods may be disrupted now.}
  - Age

# Networking.
- group: networking.k8s.io
  kind: Ingress
  columns:
  - Name
  - {name: Class, value: .spec.ingressClassName, or: <none>, words: The class of ingress that sees to it.}
  - {name: Hosts, value: hosts(.spec.rules), words: Hosts that the rules are for.}
  - {name: Address, value: balancers(.status.loadBalancer.ingress), words: Where the load balancer takes traffic.}
  - {name: Ports, value: ingressPorts(), words: Ports that are open.}
  - Age
- group: networking.k8s.io
  kind: IngressClass
  columns:
  - Name
  - {name: Controller, value: .spec.controller, words: The controller that sees to ingresses of the class.}
  - {name: Parameters, value: classParameters(.spec.parameters), or: <none>, words: An object with more settings.}
  - Age
- group: networking.k8s.io
  kind: NetworkPolicy
  columns:
  - Name
  - {name: Pod-Selector, value: selector(.spec.podSelector), or: <none>, about: networking.v1.NetworkPolicySpec.podSelector}
  - Age
- group: networking.k8s.io
  kind: ServiceCIDR
  columns:
  - Name
  - {name: CIDRs, value: 'join(.spec.cidrs[*])', about: networking.v1.ServiceCIDRSpec.cidrs}
  - Age
- group: networking.k8s.io
  kind: IPAddress
  columns:
  - Name
  - {name: ParentRef, value: addressParent(.spec.parentRef), or: <none>, about: networking.v1.IPAddressSpec.parentRef}
- group: discovery.k8s.io
  kind: EndpointSlice
  columns:
  - Name
  - {name: AddressType, value: .addressType, about: discovery.v1.EndpointSlice.addressType}
  - {name: Ports, value: slicePorts(.ports), or: <unset>, about: discovery.v1.EndpointSlice.ports}
  - {name: Endpoints, value: 'firstThree(.endpoints[*].addresses[*])', or: <unset>, about: discovery.v1.EndpointSlice.endpoints}
  - Age

# RBAC and certificates.
- group: rbac.authorization.k8s.io
  kind: Role
  columns: [Name, Created At]
- group: rbac.authorization.k8s.io
  kind: ClusterRole
  columns: [Name, Created At]
- group: rbac.authorization.k8s.io
  kind: RoleBinding
  columns:
  - Name
  - {name: Role, value: 'slash(.roleRef.kind, .roleRef.name)', about: rbac.v1.RoleBinding.roleRef}
  - Age
  - Users
  - Groups
  - ServiceAccounts
- group: rbac.authorization.k8s.io
  kind: ClusterRoleBinding
  columns:
  - Name
  - {name: Role, value: 'slash(.roleRef.kind, .roleRef.name)', about: rbac.v1.ClusterRoleBinding.roleRef}
  - Age
  - Users
  - Groups
  - ServiceAccounts
- group: certificates.k8s.io
  kind: CertificateSigningRequest
  columns:
  - Name
  - Age
  - {name: SignerName, value: .spec.signerName, or: <none>, about: certificates.v1.CertificateSigningRequestSpec.signerName}
  - {name: Requestor, value: .spec.username, about: certificates.v1.CertificateSigningRequestSpec.request}
  - {name: RequestedDuration, value: duration(.spec.expirationSeconds), or: <none>, about: certificates.v1.CertificateSigningRequestSpec.expirationSeconds}
  - {name: Condition, value: signingCondition(), about: certificates.v1.CertificateSigningRequestStatus.conditions}
- group: certificates.k8s.io
  kind: ClusterTrustBundle
  columns:
  - Name
  - {name: SignerName, value: .spec.signerName, or: <none>, about: certificates.v1.ClusterTrustBundleSpec.signerName}
- group: certificates.k8s.io
  kind: PodCertificateRequest
  columns:
  - Name
  - {name: PodName, value: .spec.podName, about: certificates.v1.PodCertificateRequestSpec.podName}
  - {name: ServiceAccountName, value: .spec.serviceAccountName, about: certificates.v1.PodCertificateRequestSpec.serviceAccountName}
  - {name: NodeName, value: .spec.nodeName, about: certificates.v1.PodCertificateRequestSpec.nodeName}
  - {name: SignerName, value: .spec.signerName, about: certificates.v1.PodCertificateRequestSpec.signerName}
  - {name: State, value: 'lastCondition(.status.conditions, Issued, Denied, Failed)', or: Pending, words: 'Pending, Issued, Denied or Failed.'}
  - {name: UnverifiedUserAnnotations, value: labels(.spec.unverifiedUserAnnotations), about: certificates.v1.PodCertificateRequestSpec.unverifiedUserAnnotations}

# Leases, events and cluster configuration.
- group: coordination.k8s.io
  kind: Lease
  columns:
  - Name
  - {name: Holder, value: .spec.holderIdentity, about: coordination.v1.LeaseSpec.holderIdentity}
  - Age
- group: coordination.k8s.io
  kind: LeaseCandidate
  columns:
  - Name
  - {name: LeaseName, value: .spec.leaseName, about: coordination.v1beta1.LeaseCandidateSpec.leaseName}
  - {name: BinaryVersion, value: .spec.binaryVersion}
  - {name: EmulationVersion, value: .spec.emulationVersion}
  - Age
- group: events.k8s.io
  kind: Event
  columns:
  - {name: Last Seen, value: age(.series.lastObservedTime | .deprecatedLastTimestamp | .deprecatedFirstTimestamp | .eventTime), about: core.v1.Event.lastTimestamp}
  - {name: Type, value: .type, about: core.v1.Event.type}
  - {name: Reason, value: .reason, about: core.v1.Event.reason}
  - {name: Object, value: 'object(.regarding.kind, .regarding.name)', about: core.v1.Event.involvedObject}
  - {name: Subobject, priority: 1, value: .regarding.fieldPath, about: core.v1.ObjectReference.fieldPath}
  - {name: Source, priority: 1, value: 'list(.deprecatedSource.component | .reportingController, .deprecatedSource.host | .reportingInstance)', about: core.v1.Event.source}
  - {name: Message, value: trim(.note), about: core.v1.Event.message}
  - {name: First Seen, priority: 1, value: age(.deprecatedFirstTimestamp | .eventTime), about: core.v1.Event.firstTimestamp}
  - {name: Count, priority: 1, value: .series.count | .deprecatedCount, or: 1, about: core.v1.Event.count}
  - {name: Name, priority: 1, format: name, value: .metadata.name, about: meta.v1.ObjectMeta.name}
- group: scheduling.k8s.io
  kind: PriorityClass
  columns:
  - Name
  - {name: Value, type: integer, value: .value, about: scheduling.v1.PriorityClass.value}
  - {name: Global-Default, type: boolean, value: .globalDefault, about: scheduling.v1.PriorityClass.globalDefault}
  - Age
  - {name: PreemptionPolicy, value: .preemptionPolicy, about: scheduling.v1.PriorityClass.preemptionPolicy}
- group: scheduling.k8s.io
  kind: Workload
  columns: [Name, Age]
- group: scheduling.k8s.io
  kind: PodGroup
  columns:
  - Name
  - {name: Policy, value: groupPolicy(.spec.schedulingPolicy), about: scheduling.v1beta1.PodGroupSpec.schedulingPolicy}
  - {name: Workload, value: .spec.workloadRef.workloadName, or: <none>, words: The workload that the group is part of.}
  - {name: Status, value: groupStatus(.status.conditions), words: Whether the group is scheduled.}
  - Age
- group: scheduling.k8s.io
  kind: CompositePodGroup
  columns:
  - Name
  - {name: Policy, value: groupPolicy(.spec.schedulingPolicy), about: scheduling.v1alpha3.CompositePodGroupSpec.schedulingPolicy}
  - {name: Workload, value: .spec.workloadRef.workloadName, or: <none>, words: The workload that the group is part of.}
  - Age
- group: node.k8s.io
  kind: RuntimeClass
  columns:
  - Name
  - {name: Handler, value: .handler}
  - Age
- group: flowcontrol.apiserver.k8s.io
  kind: FlowSchema
  columns:
  - Name
  - {name: PriorityLevel, value: .spec.priorityLevelConfiguration.name, about: flowcontrol.v1.PriorityLevelConfigurationReference.name}
  - {name: MatchingPrecedence, value: .spec.matchingPrecedence, or: 0, about: flowcontrol.v1.FlowSchemaSpec.matchingPrecedence}
  - {name: DistinguisherMethod, value: .spec.distinguisherMethod.type, or: <none>, about: flowcontrol.v1.FlowSchemaSpec.distinguisherMethod}
  - Age
  - {name: MissingPL, value: '.status.conditions[?(@.type=="Dangling")].status', or: '?', words: Whether the priority level is missing.}
- group: flowcontrol.apiserver.k8s.io
  kind: PriorityLevelConfiguration
  columns:
  - Name
  - {name: Type, value: .spec.type, about: flowcontrol.v1.PriorityLevelConfigurationSpec.type}
  - {name: NominalConcurrencyShares, value: .spec.limited.nominalConcurrencyShares, or: <none>, about: flowcontrol.v1.LimitedPriorityLevelConfiguration.nominalConcurrencyShares}
  - {name: Queues, value: .spec.limited.limitResponse.queuing.queues, or: <none>, about: flowcontrol.v1.QueuingConfiguration.queues}
  - {name: HandSize, value: .spec.limited.limitResponse.queuing.handSize, or: <none>, about: flowcontrol.v1.QueuingConfiguration.handSize}
  - {name: QueueLengthLimit, value: .spec.limited.limitResponse.queuing.queueLengthLimit, or: <none>, about: flowcontrol.v1.QueuingConfiguration.queueLengthLimit}
  - Age
- group: storagemigration.k8s.io
  kind: StorageVersionMigration
  columns:
  - {name: Name, value: .metadata.name, about: meta.v1.ObjectMeta.name}
  - {name: Resource, value: 'dots(.spec.resource.resource, .spec.resource.group)', words: The resource that is written anew.}
  - {name: Status, value: 'lastTrueCondition(.status.conditions, Running, Failed, Succeeded)', or: Unknown, words: How far that is.}

# Storage.
- group: storage.k8s.io
  kind: StorageClass
  columns:
  - {name: Name, format: name, value: storageClassName(), about: meta.v1.ObjectMeta.name}
  - {name: Provisioner, value: .provisioner, about: storage.v1.StorageClass.provisioner}
  - {name: ReclaimPolicy, value: .reclaimPolicy, or: Delete, about: storage.v1.StorageClass.reclaimPolicy}
  - {name: VolumeBindingMode, value: .volumeBindingMode, or: Immediate, about: storage.v1.StorageClass.volumeBindingMode}
  - {name: AllowVolumeExpansion, value: .allowVolumeExpansion, or: false, about: storage.v1.StorageClass.allowVolumeExpansion}
  - Age
- group: storage.k8s.io
  kind: VolumeAttributesClass
  columns:
  - Name
  - {name: DriverName, value: .driverName, about: storage.v1.VolumeAttributesClass.driverName}
  - Age
- group: storage.k8s.io
  kind: VolumeAttachment
  columns:
  - Name
  - {name: Attacher, format: name, value: .spec.attacher, about: storage.v1.VolumeAttachmentSpec.attacher}
  - {name: PV, value: .spec.source.persistentVolumeName, about: storage.v1.VolumeAttachmentSource.persistentVolumeName}
  - {name: Node, value: .spec.nodeName, about: storage.v1.VolumeAttachmentSpec.nodeName}
  - {name: Attached, type: boolean, value: .status.attached, about: storage.v1.VolumeAttachmentStatus.attached}
  - Age
- group: storage.k8s.io
  kind: CSINode
  columns:
  - Name
  - {name: Drivers, type: integer, value: count(.spec.drivers), words: How many drivers there are on the node.}
  - Age
- group: storage.k8s.io
  kind: CSIDriver
  columns:
  - Name
  - {name: AttachRequired, type: boolean, value: .spec.attachRequired, or: true, about: storage.v1.CSIDriverSpec.attachRequired}
  - {name: PodInfoOnMount, type: boolean, value: .spec.podInfoOnMount, about: storage.v1.CSIDriverSpec.podInfoOnMount}
  - {name: StorageCapacity, type: boolean, value: .spec.storageCapacity, about: storage.v1.CSIDriverSpec.storageCapacity}
  - {name: TokenRequests, value: 'join(.spec.tokenRequests[*].audience)', or: <unset>, about: storage.v1.CSIDriverSpec.tokenRequests}
  - {name: RequiresRepublish, type: boolean, value: .spec.requiresRepublish, about: storage.v1.CSIDriverSpec.requiresRepublish}
  - {name: Modes, value: 'join(.spec.volumeLifecycleModes[*])', or: <none>, about: storage.v1.CSIDriverSpec.volumeLifecycleModes}
  - Age
- group: storage.k8s.io
  kind: CSIStorageCapacity
  columns: [Name, Created At]

# Devices.
- group: resource.k8s.io
  kind: DeviceClass
  columns: [Name, Age]
- group: resource.k8s.io
  kind: ResourceClaim
  columns:
  - Name
  - {name: State, value: claimState(), words: 'Whether the claim is pending, allocated, reserved or deleted.'}
  - Age
- group: resource.k8s.io
  kind: ResourceClaimTemplate
  columns: [Name, Age]
- group: resource.k8s.io
  kind: ResourceSlice
  columns:
  - Name
  - {name: Node, value: .spec.nodeName, about: resource.v1.ResourceSliceSpec.nodeName}
  - {name: Driver, value: .spec.driver, about: resource.v1.ResourceSliceSpec.driver}
  - {name: Pool, value: .spec.pool.name, about: resource.v1.ResourcePool.name}
  - Age
- group: resource.k8s.io
  kind: DeviceTaintRule
  columns:
  - Name
  - {name: Key, value: .spec.taint.key, about: resource.v1.DeviceTaint.key}
  - {name: Value, value: .spec.taint.value, about: resource.v1.DeviceTaint.value}
  - {name: Effect, value: .spec.taint.effect, about: resource.v1.DeviceTaint.effect}
  - {name: TimeAdded, value: since(.spec.taint.timeAdded), about: resource.v1.DeviceTaint.timeAdded}
  - Age

# Admission and API extensions.
- group: admissionregistration.k8s.io
  kind: MutatingWebhookConfiguration
  columns: [Name, Webhooks, Age]
- group: admissionregistration.k8s.io
  kind: ValidatingWebhookConfiguration
  columns: [Name, Webhooks, Age]
- group: admissionregistration.k8s.io
  kind: ValidatingAdmissionPolicy
  columns:
  - Name
  - {name: Validations, type: integer, value: count(.spec.validations), words: How many rules there are.}
  - ParamKind
  - Age
- group: admissionregistration.k8s.io
  kind: ValidatingAdmissionPolicyBinding
  columns: [Name, PolicyName, ParamRef, Age]
- group: admissionregistration.k8s.io
  kind: MutatingAdmissionPolicy
  columns:
  - Name
  - {name: Mutations, type: integer, value: count(.spec.mutations), words: How many changes there are.}
  - ParamKind
  - Age
- group: admissionregistration.k8s.io
  kind: MutatingAdmissionPolicyBinding
  columns: [Name, PolicyName, ParamRef, Age]
- group: apiregistration.k8s.io
  kind: APIService
  columns:
  - Name
  - {name: Service, value: 'slash(.spec.service.namespace, .spec.service.name)', or: Local, words: The service that answers for the version.}
  - {name: Available, value: availability(.status.conditions), words: Whether it does.}
  - Age
- group: apiextensions.k8s.io
  kind: CustomResourceDefinition
  columns:
  - Name
  - {name: Scope, value: .spec.scope, words: Whether objects are in namespaces.}
  - {name: Versions, value: servedVersions(.spec.versions), words: Versions that are served.}
  - Created At
  - {name: Group, priority: 1, value: .spec.group, words: API group.}
  - {name: Kind, priority: 1, value: .spec.names.kind, words: The kind of its objects.}
  - {name: ShortNames, priority: 1, value: 'join(.spec.names.shortNames[*])', words: Short names for it.}
  - {name: Established, type: boolean, priority: 1, value: 'isTrue(.status.conditions, Established)', words: Whether its objects are served.}
