# Warnings about objects that are stored all the same. Rows are those of rules.yaml, with one more field:
#
#   warns   the warning; `$` in it stands for the place of the field. With `least` or `most`, it is about numbers that
#           are out of bounds

# Pods, and templates of them.
Pod warnings:
  - {check: profilesOfPod}
  - {check: nameOfPod}
  - {check: PodTemplateSpec warnings}
Namespace warnings:
  - {at: metadata.labels, check: podSecurityLabels}
PodTemplate warnings:
  - {at: template, check: PodTemplateSpec warnings}
Pod status warnings:
  - {at: "status.podIPs[].ip status.hostIPs[].ip", check: formOfAddress}
PodTemplateSpec warnings:
  - {at: spec.nodeSelector, check: labelsOfNodes}
  - {at: "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[].matchExpressions[].key", check: labelOfNodes}
  - {at: "spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[].preference", check: preferredNodes}
  - {at: "spec.topologySpreadConstraints[]", check: TopologySpreadConstraint warnings}
  - {at: "metadata.annotations[scheduler.alpha.kubernetes.io/critical-pod]", warns: '$: non-functional in v1.16+; use the "priorityClassName" field instead'}
  - {at: "metadata.annotations[security.alpha.kubernetes.io/sysctls]", warns: '$: non-functional in v1.11+; use the "sysctls" field instead'}
  - {at: "metadata.annotations[security.alpha.kubernetes.io/unsafe-sysctls]", warns: '$: non-functional in v1.11+; use the "sysctls" field instead'}
  - {at: "spec.volumes[]", check: Volume warnings}
  - {at: spec.volumes, check: pathsOfVolumes}
  - {at: spec, check: repeatedNames}
  - {at: "spec.imagePullSecrets[]", check: LocalObjectReference warnings}
  - {at: "spec.overhead[memory] spec.overhead[ephemeral-storage]", check: wholeBytes}
  - {at: "metadata.annotations[seccomp.security.alpha.kubernetes.io/pod]", when: {lacks: [spec.securityContext.seccompProfile]}, warns: '$: non-functional in v1.27+; use the "seccompProfile" field instead'}
  - {check: containersOfPod}
  - {at: spec.terminationGracePeriodSeconds, least: 0, warns: "$: must be >= 0; negative values are invalid and will be treated as 1"}
  - {at: spec.affinity.podAffinity spec.affinity.podAntiAffinity, check: PodAffinity warnings}
  - {at: "spec.dnsConfig.nameservers[] spec.hostAliases[].ip", check: formOfAddress}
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
  - {at: topologyKey, check: labelOfNodes}
  - {when: {lacks: [labelSelector]}, warns: "$.labelSelector: a null labelSelector results in matching no pod"}
LocalObjectReference warnings:
  - {when: {is: {name: [""]}}, warns: '$.name: invalid empty name ""'}
PodAffinity warnings:
  - {at: "requiredDuringSchedulingIgnoredDuringExecution[]", check: PodAffinityTerm warnings}
  - {at: "preferredDuringSchedulingIgnoredDuringExecution[].podAffinityTerm!", check: PodAffinityTerm warnings}
PodAffinityTerm warnings:
  - {when: {lacks: [labelSelector]}, warns: "$.labelSelector: a null labelSelector results in matching no pod"}

Container warnings:
  - {at: "resources.limits[memory] resources.requests[memory]", check: wholeBytes}
  - {at: "resources.limits[ephemeral-storage] resources.requests[ephemeral-storage]", check: wholeBytes}

# Kinds that make pods.
ReplicationController warnings:
  - {check: nameForPods}
  - {check: formerTemplate}
apps/ReplicaSet warnings:
  - {check: nameForPods}
  - {at: spec.template, check: PodTemplateSpec warnings}
apps/Deployment warnings:
  - {check: nameForPods}
  - {at: spec.template, check: PodTemplateSpec warnings}
apps/DaemonSet warnings:
  - {at: spec.template, check: PodTemplateSpec warnings}
apps/StatefulSet warnings:
  - {check: templatesOfStatefulSet}
  - {at: spec.revisionHistoryLimit, least: 0, warns: "$: a negative value retains all historical revisions; a value >= 0 is recommended"}
batch/Job warnings:
  - {check: nameForPods}
  - {at: spec, check: JobSpec warnings}
batch/CronJob warnings:
  - {check: warningsOfCronJob}
JobSpec warnings:
  - {check: largeJob}
  - {at: template, check: PodTemplateSpec warnings}

# Networks.
Service warnings:
  - {at: "metadata.annotations[service.kubernetes.io/topology-aware-hints]", warns: "annotation service.kubernetes.io/topology-aware-hints is deprecated, please use service.kubernetes.io/topology-mode instead"}
  - {at: "spec.clusterIPs[]", when: {not: {spec.clusterIP: ["", None]}}, check: formOfAddress}
  - {at: spec.loadBalancerIP, when: {is: {spec.type: [ClusterIP], spec.clusterIP: [None]}}, warns: $ is ignored for headless services}
  - {at: spec.externalIPs, when: {is: {spec.type: [ClusterIP], spec.clusterIP: [None]}}, warns: $ is ignored for headless services}
  - {when: {is: {spec.type: [ClusterIP], spec.clusterIP: [None]}, not: {spec.sessionAffinity: ["", None]}}, warns: spec.SessionAffinity is ignored for headless services}
  - {at: "spec.externalIPs[]", check: formOfAddress}
  - {at: spec.externalIPs, when: {not: {spec.type: [ClusterIP, ExternalName]}}, warns: $ is deprecated and may no longer be implemented in some clusters}
  - {at: spec.externalIPs, when: {is: {spec.type: [ClusterIP]}, not: {spec.clusterIP: [None]}}, warns: $ is deprecated and may no longer be implemented in some clusters}
  - {at: spec.loadBalancerIP, check: formOfAddress}
  - {at: "spec.loadBalancerSourceRanges[]", check: formOfRange}
  - {at: spec.externalIPs, when: {is: {spec.type: [ExternalName]}}, warns: '$ is ignored when spec.type is "ExternalName"'}
  - {at: spec.externalName, when: {not: {spec.type: [ExternalName]}}, warns: '$ is ignored when spec.type is not "ExternalName"'}
  - {at: spec.trafficDistribution, when: {is: {spec.trafficDistribution: [PreferClose]}}, warns: '$: "PreferClose" is deprecated; use "PreferSameZone"'}
Service status warnings:
  - {at: status.loadBalancer.ingress, check: addressesOfBalancer}
Endpoints warnings:
  - {check: addressesOfEndpoints}
discovery.k8s.io/EndpointSlice warnings:
  - {check: addressesOfSlice}
networking.k8s.io/NetworkPolicy warnings:
  - {at: "spec.ingress[].from[].ipBlock", check: IPBlock warnings}
  - {at: "spec.egress[].to[].ipBlock", check: IPBlock warnings}
IPBlock warnings:
  - {at: "cidr except[]", check: formOfRange}
networking.k8s.io/Ingress warnings:
  - {at: "metadata.annotations[kubernetes.io/ingress.class]", when: {lacks: [spec.ingressClassName]}, warns: "annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead"}
networking.k8s.io/Ingress status warnings:
  - {at: status.loadBalancer.ingress, check: addressesOfBalancer}

# Storage.
PersistentVolume warnings:
  - {at: "metadata.annotations[volume.beta.kubernetes.io/storage-class]", warns: '$: deprecated since v1.8; use "storageClassName" attribute instead'}
  - {at: "metadata.annotations[volume.beta.kubernetes.io/mount-options]", warns: '$: deprecated since v1.31; use "mountOptions" attribute instead'}
  - {at: spec.persistentVolumeReclaimPolicy, when: {is: {spec.persistentVolumeReclaimPolicy: [Recycle]}}, warns: "$: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning."}
  - {at: "spec.nodeAffinity.required.nodeSelectorTerms[].matchExpressions[].key", check: labelOfNodes}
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
  - {at: "resources.requests[storage] resources.limits[storage]", check: wholeBytes}
storage.k8s.io/StorageClass warnings:
  - {at: "allowedTopologies[].matchLabelExpressions[].key", check: labelOfClass}
storage.k8s.io/CSIStorageCapacity warnings:
  - {at: "nodeTopology.matchExpressions[].key", check: labelOfNodes}
  - {at: nodeTopology.matchLabels, check: labelsOfTopology}
storage.k8s.io/CSIDriver warnings:
  - {when: {has: [spec.tokenRequests], lacks: [spec.serviceAccountTokenInSecrets]}, warns: "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes"}

# The cluster.
Node warnings:
  - {at: spec.configSource, warns: "$: the feature is removed"}
  - {at: spec.externalID, warns: "$: this field is deprecated, and is unused by Kubernetes"}
  - {at: "spec.podCIDRs[]", check: formOfRange}
node.k8s.io/RuntimeClass warnings:
  - {at: scheduling.nodeSelector, check: labelsOfRuntime}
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
