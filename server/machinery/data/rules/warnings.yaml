# Warnings about objects that are accepted.

# Pods and pod templates.
Pod warnings:
  - {check: appArmorProfiles}
  - {check: podName}
  - {check: PodTemplateSpec warnings}
PodTemplate warnings:
  - {at: template, check: PodTemplateSpec warnings}
Pod status warnings:
  - {at: "status.podIPs[].ip status.hostIPs[].ip", check: canonicalIp}
PodTemplateSpec warnings:
  - {at: spec.nodeSelector, check: nodeLabels}
  - {at: "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[].matchExpressions[].key", check: nodeLabelKey}
  - {at: "spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[].preference", check: preferredNodes}
  - {at: "spec.topologySpreadConstraints[]", check: TopologySpreadConstraint warnings}
  - {at: "metadata.annotations[scheduler.alpha.kubernetes.io/critical-pod]", warns: '$: non-functional in v1.16+; use the "priorityClassName" field instead'}
  - {at: "metadata.annotations[security.alpha.kubernetes.io/sysctls]", warns: '$: non-functional in v1.11+; use the "sysctls" field instead'}
  - {at: "metadata.annotations[security.alpha.kubernetes.io/unsafe-sysctls]", warns: '$: non-functional in v1.11+; use the "sysctls" field instead'}
  - {at: "spec.volumes[]", check: Volume warnings}
  - {at: spec.volumes, check: volumePaths}
  - {at: spec, check: duplicateNames}
  - {at: "spec.imagePullSecrets[]", check: LocalObjectReference warnings}
  - {at: "spec.overhead[memory] spec.overhead[ephemeral-storage]", check: integerBytes}
  - {at: "metadata.annotations[seccomp.security.alpha.kubernetes.io/pod]", when: {lacks: [spec.securityContext.seccompProfile]}, warns: '$: non-functional in v1.27+; use the "seccompProfile" field instead'}
  - {check: podContainers}
  - {at: spec.terminationGracePeriodSeconds, least: 0, warns: "$: must be >= 0; negative values are invalid and will be treated as 1"}
  - {at: spec.affinity.podAffinity spec.affinity.podAntiAffinity, check: PodAffinity warnings}
  - {at: "spec.dnsConfig.nameservers[] spec.hostAliases[].ip", check: canonicalIp}
Volume warnings:
  - {at: photonPersistentDisk, warns: "$: deprecated in v1.11, non-functional in v1.16+"}
  - {at: gitRepo, warns: "$: deprecated in v1.11, and disabled by default in v1.33+"}
  - {at: scaleIO, warns: "$: deprecated in v1.16, non-functional in v1.22+"}
  - {at: flocker, warns: "$: deprecated in v1.22, non-functional in v1.25+"}
  - {when: {has: [storageos]}, warns: "$.storageOS: deprecated in v1.22, non-functional in v1.25+"}
  - {at: quobyte, warns: "$: deprecated in v1.22, non-functional in v1.25+"}
  - {at: glusterfs, warns: "$: deprecated in v1.25, non-functional in v1.26+"}
  - {at: ephemeral.volumeClaimTemplate.spec, check: PersistentVolumeClaimSpec warnings}
  - {at: cephfs, warns: "$: deprecated in v1.28, non-functional in v1.31+"}
  - {at: rbd, warns: "$: deprecated in v1.28, non-functional in v1.31+"}
TopologySpreadConstraint warnings:
  - {at: topologyKey, check: nodeLabelKey}
  - {when: {lacks: [labelSelector]}, warns: "$.labelSelector: a null labelSelector results in matching no pod"}
LocalObjectReference warnings:
  - {when: {is: {name: [""]}}, warns: '$.name: invalid empty name ""'}
PodAffinity warnings:
  - {at: "requiredDuringSchedulingIgnoredDuringExecution[]", check: PodAffinityTerm warnings}
  - {at: "preferredDuringSchedulingIgnoredDuringExecution[].podAffinityTerm!", check: PodAffinityTerm warnings}
PodAffinityTerm warnings:
  - {when: {lacks: [labelSelector]}, warns: "$.labelSelector: a null labelSelector results in matching no pod"}

Container warnings:
  - {at: "resources.limits[memory] resources.requests[memory]", check: integerBytes}
  - {at: "resources.limits[ephemeral-storage] resources.requests[ephemeral-storage]", check: integerBytes}

# Workloads.
ReplicationController warnings:
  - {check: workloadName}
  - {check: oldTemplate}
apps/ReplicaSet warnings:
  - {check: workloadName}
  - {at: spec.template, check: PodTemplateSpec warnings}
apps/Deployment warnings:
  - {check: workloadName}
  - {at: spec.template, check: PodTemplateSpec warnings}
apps/DaemonSet warnings:
  - {at: spec.template, check: PodTemplateSpec warnings}
apps/StatefulSet warnings:
  - {check: statefulSetTemplates}
  - {at: spec.revisionHistoryLimit, least: 0, warns: "$: a negative value retains all historical revisions; a value >= 0 is recommended"}
batch/Job warnings:
  - {check: workloadName}
  - {at: spec, check: JobSpec warnings}
batch/CronJob warnings:
  - {check: cronJobWarnings}
JobSpec warnings:
  - {check: largeJob}
  - {at: template, check: PodTemplateSpec warnings}

# Networking.
Service warnings:
  - {at: "metadata.annotations[service.kubernetes.io/topology-aware-hints]", warns: "annotation service.kubernetes.io/topology-aware-hints is deprecated, please use service.kubernetes.io/topology-mode instead"}
  - {at: "spec.clusterIPs[]", when: {not: {spec.clusterIP: ["", None]}}, check: canonicalIp}
  - {at: spec.loadBalancerIP, when: {is: {spec.type: [ClusterIP], spec.clusterIP: [None]}}, warns: $ is ignored for headless services}
  - {at: spec.externalIPs, when: {is: {spec.type: [ClusterIP], spec.clusterIP: [None]}}, warns: $ is ignored for headless services}
  - {when: {is: {spec.type: [ClusterIP], spec.clusterIP: [None]}, not: {spec.sessionAffinity: ["", None]}}, warns: spec.SessionAffinity is ignored for headless services}
  - {at: "spec.externalIPs[]", check: canonicalIp}
  - {at: spec.externalIPs, when: {not: {spec.type: [ClusterIP, ExternalName]}}, warns: $ is deprecated and may no longer be implemented in some clusters}
  - {at: spec.externalIPs, when: {is: {spec.type: [ClusterIP]}, not: {spec.clusterIP: [None]}}, warns: $ is deprecated and may no longer be implemented in some clusters}
  - {at: spec.loadBalancerIP, check: canonicalIp}
  - {at: "spec.loadBalancerSourceRanges[]", check: canonicalCidr}
  - {at: spec.externalIPs, when: {is: {spec.type: [ExternalName]}}, warns: '$ is ignored when spec.type is "ExternalName"'}
  - {at: spec.externalName, when: {not: {spec.type: [ExternalName]}}, warns: '$ is ignored when spec.type is not "ExternalName"'}
  - {at: spec.trafficDistribution, when: {is: {spec.trafficDistribution: [PreferClose]}}, warns: '$: "PreferClose" is deprecated; use "PreferSameZone"'}
Service status warnings:
  - {at: status.loadBalancer.ingress, check: loadBalancerIps}
Endpoints warnings:
  - {check: endpointsIps}
discovery.k8s.io/EndpointSlice warnings:
  - {check: endpointSliceIps}
networking.k8s.io/NetworkPolicy warnings:
  - {at: "spec.ingress[].from[].ipBlock", check: IPBlock warnings}
  - {at: "spec.egress[].to[].ipBlock", check: IPBlock warnings}
IPBlock warnings:
  - {at: "cidr except[]", check: canonicalCidr}
networking.k8s.io/Ingress warnings:
  - {at: "metadata.annotations[kubernetes.io/ingress.class]", when: {lacks: [spec.ingressClassName]}, warns: "annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead"}
networking.k8s.io/Ingress status warnings:
  - {at: status.loadBalancer.ingress, check: loadBalancerIps}

# Storage.
PersistentVolume warnings:
  - {at: "metadata.annotations[volume.beta.kubernetes.io/storage-class]", warns: '$: deprecated since v1.8; use "storageClassName" attribute instead'}
  - {at: "metadata.annotations[volume.beta.kubernetes.io/mount-options]", warns: '$: deprecated since v1.31; use "mountOptions" attribute instead'}
  - {at: spec.persistentVolumeReclaimPolicy, when: {is: {spec.persistentVolumeReclaimPolicy: [Recycle]}}, warns: "$: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning."}
  - {at: "spec.nodeAffinity.required.nodeSelectorTerms[].matchExpressions[].key", check: nodeLabelKey}
  - {at: spec.cephfs, warns: "$: deprecated in v1.28, non-functional in v1.31+"}
  - {at: spec.photonPersistentDisk, warns: "$: deprecated in v1.11, non-functional in v1.16+"}
  - {at: spec.scaleIO, warns: "$: deprecated in v1.16, non-functional in v1.22+"}
  - {when: {has: [spec.storageos]}, warns: "spec.storageOS: deprecated in v1.22, non-functional in v1.25+"}
  - {at: spec.glusterfs, warns: "$: deprecated in v1.25, non-functional in v1.26+"}
  - {at: spec.rbd, warns: "$: deprecated in v1.28, non-functional in v1.31+"}
PersistentVolumeClaim warnings:
  - {at: "metadata.annotations[volume.beta.kubernetes.io/storage-class]", warns: '$: deprecated since v1.8; use "storageClassName" attribute instead'}
  - {at: spec, check: PersistentVolumeClaimSpec warnings}
PersistentVolumeClaimSpec warnings:
  - {at: "resources.requests[storage] resources.limits[storage]", check: integerBytes}
storage.k8s.io/StorageClass warnings:
  - {at: "allowedTopologies[].matchLabelExpressions[].key", check: topologyLabelKey}
storage.k8s.io/CSIStorageCapacity warnings:
  - {at: "nodeTopology.matchExpressions[].key", check: nodeLabelKey}
  - {at: nodeTopology.matchLabels, check: topologyLabels}
storage.k8s.io/CSIDriver warnings:
  - {when: {has: [spec.tokenRequests], lacks: [spec.serviceAccountTokenInSecrets]}, warns: "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes"}

# Cluster resources.
Node warnings:
  - {at: spec.configSource, warns: "$: the feature is removed"}
  - {at: spec.externalID, warns: "$: this field is deprecated, and is unused by Kubernetes"}
  - {at: "spec.podCIDRs[]", check: canonicalCidr}
node.k8s.io/RuntimeClass warnings:
  - {at: scheduling.nodeSelector, check: runtimeClassLabels}
ServiceAccount warnings:
  - {check: mountableSecrets}
ResourceQuota warnings:
  - {at: spec.hard, check: requestsAndLimits}
Secret warnings:
  - {at: data!, when: {is: {type: [kubernetes.io/tls]}}, check: certificate}
resource.k8s.io/ResourceSlice warnings:
  - {at: spec.driver, check: lowercaseDriver}
admissionregistration.k8s.io/MutatingWebhookConfiguration warnings:
  - {check: webhooksWithoutEffect}
admissionregistration.k8s.io/ValidatingWebhookConfiguration warnings:
  - {check: webhooksWithoutEffect}
admissionregistration.k8s.io/MutatingAdmissionPolicy warnings:
  - {check: webhooksWithoutEffect}
admissionregistration.k8s.io/MutatingAdmissionPolicyBinding warnings:
  - {check: webhooksWithoutEffect}
admissionregistration.k8s.io/ValidatingAdmissionPolicy warnings:
  - {check: webhooksWithoutEffect}
admissionregistration.k8s.io/ValidatingAdmissionPolicyBinding warnings:
  - {check: webhooksWithoutEffect}
