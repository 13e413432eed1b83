# Defaulting rules. Each rule names schemas (without the `io.k8s.api.` prefix) and applies wherever an object of such a
# schema occurs. Rules run from top to bottom, so a rule sees the defaults set by earlier ones.
#
#   at     the schemas
#   when   conditions that must all hold: `is` (a path has one of these values), `has` (it is set), `lacks` (it is unset)
#   set    paths and their default values; existing values are kept
#
# Defaults that this table cannot express are in src/scheme/defaulting/. The `created` section lists the kinds whose status
# is reset on create, and its initial value.

defaults:
  # Pods and their nested types.
  - at: [core.v1.Pod]
    set: {spec.enableServiceLinks: true}
  - at: [core.v1.PodSpec]
    set:
      dnsPolicy: ClusterFirst
      restartPolicy: Always
      schedulerName: default-scheduler
      securityContext: {}
      terminationGracePeriodSeconds: 30
  - at: [core.v1.Container, core.v1.EphemeralContainer]
    set: {terminationMessagePath: /dev/termination-log, terminationMessagePolicy: File}
  - at: [core.v1.ContainerPort, core.v1.ServicePort, core.v1.EndpointPort]
    set: {protocol: TCP}
  - at: [core.v1.Probe]
    set: {timeoutSeconds: 1, periodSeconds: 10, successThreshold: 1, failureThreshold: 3}
  - at: [core.v1.HTTPGetAction]
    set: {path: /, scheme: HTTP}
  - at: [core.v1.GRPCAction]
    set: {service: ""}
  - at: [core.v1.ObjectFieldSelector]
    set: {apiVersion: v1}
  - at: [core.v1.FileKeySelector]
    set: {optional: false}

  # Volumes.
  - at:
      - core.v1.ConfigMapVolumeSource
      - core.v1.DownwardAPIVolumeSource
      - core.v1.ProjectedVolumeSource
      - core.v1.SecretVolumeSource
    set: {defaultMode: 420}
  - at: [core.v1.ServiceAccountTokenProjection]
    set: {expirationSeconds: 3600}
  - at: [core.v1.HostPathVolumeSource]
    set: {type: ""}
  - at: [core.v1.ISCSIVolumeSource, core.v1.ISCSIPersistentVolumeSource]
    set: {iscsiInterface: default}
  - at: [core.v1.RBDVolumeSource, core.v1.RBDPersistentVolumeSource]
    set: {pool: rbd, user: admin, keyring: /etc/ceph/keyring}
  - at: [core.v1.AzureDiskVolumeSource]
    set: {cachingMode: ReadWrite, fsType: ext4, readOnly: false, kind: Shared}
  - at: [core.v1.ScaleIOVolumeSource, core.v1.ScaleIOPersistentVolumeSource]
    set: {storageMode: ThinProvisioned, fsType: xfs}
  - at: [core.v1.PersistentVolume]
    set: {spec.persistentVolumeReclaimPolicy: Retain, spec.volumeMode: Filesystem, status.phase: Pending}
  - at: [core.v1.PersistentVolumeClaim]
    set: {status.phase: Pending}
  - at: [core.v1.PersistentVolumeClaimSpec]
    set: {volumeMode: Filesystem}

  # Services.
  - at: [core.v1.ServiceSpec]
    set: {sessionAffinity: None, type: ClusterIP}
  - at: [core.v1.ServiceSpec]
    when: {is: {sessionAffinity: [ClientIP]}}
    set: {sessionAffinityConfig.clientIP.timeoutSeconds: 10800}
  - at: [core.v1.ServiceSpec]
    when: {is: {type: [NodePort, LoadBalancer]}}
    set: {externalTrafficPolicy: Cluster}
  - at: [core.v1.ServiceSpec]
    when: {is: {type: [ClusterIP]}, has: [externalIPs]}
    set: {externalTrafficPolicy: Cluster}
  - at: [core.v1.ServiceSpec]
    when: {is: {type: [ClusterIP, NodePort, LoadBalancer]}}
    set: {internalTrafficPolicy: Cluster}
  - at: [core.v1.ServiceSpec]
    when: {is: {type: [LoadBalancer]}}
    set: {allocateLoadBalancerNodePorts: true}

  # Other core types.
  - at: [core.v1.NamespaceStatus]
    set: {phase: Active}
  - at: [core.v1.Secret]
    set: {type: Opaque}
  - at: [core.v1.ReplicationControllerSpec]
    set: {replicas: 1}

  # Workloads.
  - at: [apps.v1.DeploymentSpec]
    set:
      replicas: 1
      revisionHistoryLimit: 10
      progressDeadlineSeconds: 600
      strategy.type: RollingUpdate
  - at: [apps.v1.DeploymentStrategy]
    when: {is: {type: [RollingUpdate]}}
    set: {rollingUpdate.maxUnavailable: 25%, rollingUpdate.maxSurge: 25%}
  - at: [apps.v1.ReplicaSetSpec]
    set: {replicas: 1}
  - at: [apps.v1.DaemonSetSpec]
    set: {revisionHistoryLimit: 10, updateStrategy.type: RollingUpdate}
  - at: [apps.v1.DaemonSetUpdateStrategy]
    when: {is: {type: [RollingUpdate]}}
    set: {rollingUpdate.maxUnavailable: 1, rollingUpdate.maxSurge: 0}
  - at: [apps.v1.StatefulSetSpec]
    set:
      replicas: 1
      revisionHistoryLimit: 10
      podManagementPolicy: OrderedReady
      persistentVolumeClaimRetentionPolicy.whenDeleted: Retain
      persistentVolumeClaimRetentionPolicy.whenScaled: Retain
  # `rollingUpdate` is only defaulted if `type` is unset.
  - at: [apps.v1.StatefulSetUpdateStrategy]
    when: {lacks: [type]}
    set: {rollingUpdate: {}}
  - at: [apps.v1.StatefulSetUpdateStrategy]
    set: {type: RollingUpdate}
  - at: [apps.v1.StatefulSetUpdateStrategy]
    when: {is: {type: [RollingUpdate]}, has: [rollingUpdate]}
    set: {rollingUpdate.partition: 0, rollingUpdate.maxUnavailable: 1}

  # Jobs. These rules target Job, not JobSpec, because they must not apply to a CronJob's template.
  - at: [batch.v1.Job]
    when: {lacks: [spec.completions, spec.parallelism]}
    set: {spec.completions: 1}
  - at: [batch.v1.Job]
    when: {has: [spec.backoffLimitPerIndex]}
    set: {spec.backoffLimit: 2147483647}
  - at: [batch.v1.Job]
    when: {has: [spec.podFailurePolicy]}
    set: {spec.podReplacementPolicy: Failed}
  - at: [batch.v1.Job]
    set:
      spec.parallelism: 1
      spec.backoffLimit: 6
      spec.completionMode: NonIndexed
      spec.suspend: false
      spec.podReplacementPolicy: TerminatingOrFailed
      spec.manualSelector: false
  - at: [batch.v1.PodFailurePolicyOnPodConditionsPattern]
    set: {status: "True"}
  - at: [batch.v1.CronJobSpec]
    set: {concurrencyPolicy: Allow, suspend: false, successfulJobsHistoryLimit: 3, failedJobsHistoryLimit: 1}

  # Autoscaling.
  - at: [autoscaling.v1.HorizontalPodAutoscalerSpec]
    set: {minReplicas: 1}
  - at: [autoscaling.v2.HorizontalPodAutoscalerSpec]
    set:
      minReplicas: 1
      metrics:
        - type: Resource
          resource: {name: cpu, target: {type: Utilization, averageUtilization: 80}}
  - at: [autoscaling.v2.HorizontalPodAutoscalerBehavior]
    set:
      scaleUp.stabilizationWindowSeconds: 0
      scaleUp.selectPolicy: Max
      scaleUp.policies:
        - {type: Pods, value: 4, periodSeconds: 15}
        - {type: Percent, value: 100, periodSeconds: 15}
      scaleDown.selectPolicy: Max
      scaleDown.policies:
        - {type: Percent, value: 100, periodSeconds: 15}

  # Networking.
  - at: [networking.v1.NetworkPolicySpec]
    when: {has: [egress]}
    set: {policyTypes: [Ingress, Egress]}
  - at: [networking.v1.NetworkPolicySpec]
    set: {policyTypes: [Ingress]}
  - at: [networking.v1.NetworkPolicyPort]
    set: {protocol: TCP}
  - at: [networking.v1.IngressClassParametersReference]
    set: {scope: Cluster}
  - at: [discovery.v1.EndpointPort]
    set: {name: "", protocol: TCP}

  # Authentication and authorization.
  - at: [rbac.v1.RoleRef]
    set: {apiGroup: rbac.authorization.k8s.io}
  - at: [rbac.v1.Subject]
    when: {is: {kind: [User, Group]}}
    set: {apiGroup: rbac.authorization.k8s.io}
  - at: [authentication.v1.TokenRequestSpec]
    set: {expirationSeconds: 3600}
  - at: [certificates.v1.PodCertificateRequestSpec, certificates.v1beta1.PodCertificateRequestSpec]
    set: {maxExpirationSeconds: 86400}

  # Admission.
  - at: [admissionregistration.v1.MutatingWebhook, admissionregistration.v1.ValidatingWebhook]
    set:
      failurePolicy: Fail
      matchPolicy: Equivalent
      namespaceSelector: {}
      objectSelector: {}
      timeoutSeconds: 10
  - at: [admissionregistration.v1.MutatingWebhook]
    set: {reinvocationPolicy: Never}
  - at: [admissionregistration.v1.RuleWithOperations, admissionregistration.v1.NamedRuleWithOperations]
    set: {scope: "*"}
  - at: [admissionregistration.v1beta1.NamedRuleWithOperations, admissionregistration.v1alpha1.NamedRuleWithOperations]
    set: {scope: "*"}
  - at:
      - admissionregistration.v1.MutatingAdmissionPolicySpec
      - admissionregistration.v1.ValidatingAdmissionPolicySpec
      - admissionregistration.v1beta1.MutatingAdmissionPolicySpec
      - admissionregistration.v1alpha1.MutatingAdmissionPolicySpec
    set: {failurePolicy: Fail}
  - at:
      - admissionregistration.v1.MatchResources
      - admissionregistration.v1beta1.MatchResources
      - admissionregistration.v1alpha1.MatchResources
    set: {matchPolicy: Equivalent, namespaceSelector: {}, objectSelector: {}}
  - at:
      - admissionregistration.v1.ServiceReference
      - io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.ServiceReference
      - io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.ServiceReference
    set: {port: 443}

  # Storage.
  - at: [storage.v1.StorageClass]
    set: {reclaimPolicy: Delete, volumeBindingMode: Immediate}
  - at: [storage.v1.CSIDriverSpec]
    set:
      attachRequired: true
      podInfoOnMount: false
      storageCapacity: false
      fsGroupPolicy: ReadWriteOnceWithFSType
      volumeLifecycleModes: [Persistent]
      requiresRepublish: false
      seLinuxMount: false
      preventPodSchedulingIfMissing: false

  # Scheduling and flow control.
  - at: [scheduling.v1.PriorityClass]
    set: {preemptionPolicy: PreemptLowerPriority}
  - at: [scheduling.v1beta1.PodGroupSpec, scheduling.v1alpha3.PodGroupSpec]
    set: {disruptionMode: {single: {}}}
  - at: [flowcontrol.v1.FlowSchemaSpec]
    set: {matchingPrecedence: 1000}
  - at: [flowcontrol.v1.ExemptPriorityLevelConfiguration]
    set: {nominalConcurrencyShares: 0, lendablePercent: 0}
  - at: [flowcontrol.v1.LimitedPriorityLevelConfiguration]
    set: {nominalConcurrencyShares: 30, lendablePercent: 0}
  - at: [flowcontrol.v1.QueuingConfiguration]
    set: {queues: 64, handSize: 8, queueLengthLimit: 50}

  # Devices.
  - at:
      - resource.v1.ExactDeviceRequest
      - resource.v1.DeviceSubRequest
      - resource.v1beta2.ExactDeviceRequest
      - resource.v1beta2.DeviceSubRequest
      - resource.v1beta1.DeviceSubRequest
    set: {allocationMode: ExactCount}
  - at: [resource.v1beta1.DeviceRequest]
    when: {has: [deviceClassName]}
    set: {allocationMode: ExactCount}
  - at:
      - resource.v1.ExactDeviceRequest
      - resource.v1.DeviceSubRequest
      - resource.v1beta2.ExactDeviceRequest
      - resource.v1beta2.DeviceSubRequest
      - resource.v1beta1.DeviceRequest
      - resource.v1beta1.DeviceSubRequest
    when: {is: {allocationMode: [ExactCount]}}
    set: {count: 1}
  - at: [resource.v1.DeviceToleration, resource.v1beta2.DeviceToleration, resource.v1beta1.DeviceToleration]
    set: {operator: Equal}

  # CRDs. Their other defaults are in code.
  - at: [io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionSpec]
    set: {conversion: {strategy: None}}

# Types whose resource lists are not rounded to milli precision.
unrounded:
  - node.v1.Overhead
  - resource.v1.CapacityRequirements
  - resource.v1.DeviceRequestAllocationResult
  - resource.v1beta1.CapacityRequirements
  - resource.v1beta1.DeviceRequestAllocationResult
  - resource.v1beta2.CapacityRequirements
  - resource.v1beta2.DeviceRequestAllocationResult

created:
  - at:
      - admissionregistration.v1.ValidatingAdmissionPolicy
      - apps.v1.DaemonSet
      - apps.v1.Deployment
      - apps.v1.ReplicaSet
      - apps.v1.StatefulSet
      - autoscaling.v1.HorizontalPodAutoscaler
      - autoscaling.v2.HorizontalPodAutoscaler
      - batch.v1.CronJob
      - batch.v1.Job
      - certificates.v1.CertificateSigningRequest
      - certificates.v1.PodCertificateRequest
      - certificates.v1beta1.PodCertificateRequest
      - core.v1.PersistentVolume
      - core.v1.PersistentVolumeClaim
      - core.v1.ReplicationController
      - core.v1.ResourceQuota
      - core.v1.Service
      - flowcontrol.v1.FlowSchema
      - flowcontrol.v1.PriorityLevelConfiguration
      - networking.v1.Ingress
      - networking.v1.ServiceCIDR
      - policy.v1.PodDisruptionBudget
      - resource.v1.ResourceClaim
      - resource.v1.DeviceTaintRule
      - resource.v1beta1.ResourceClaim
      - resource.v1beta2.ResourceClaim
      - resource.v1beta2.DeviceTaintRule
      - resource.v1alpha3.DeviceTaintRule
      - scheduling.v1beta1.PodGroup
      - scheduling.v1alpha3.PodGroup
      - storage.v1.CSINode
      - storage.v1.VolumeAttachment
      - storagemigration.v1.StorageVersionMigration
      - storagemigration.v1beta1.StorageVersionMigration
      - io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition
      - io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService
    status: {}
  - at: [core.v1.Namespace]
    status: {phase: Active}
  - at: [core.v1.Pod]
    status: {phase: Pending}
