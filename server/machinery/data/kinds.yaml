# The built-in resources, in discovery order: groups by upstream's priority, then the preferred version first, then by
# plural name. See README.md for the sources.

# The core group.
- {kind: Binding, plural: bindings, verbs: [create]}
- {kind: ComponentStatus, plural: componentstatuses, namespaced: false, shortNames: [cs], verbs: [get, list], deprecated: v1 ComponentStatus is deprecated in v1.19+}
- {kind: ConfigMap, plural: configmaps, shortNames: [cm]}
- {kind: Endpoints, plural: endpoints, shortNames: [ep], prefix: services/endpoints, createsOnUpdate: true, deprecated: "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"}
- {kind: Event, plural: events, shortNames: [ev], names: path, createsOnUpdate: true, ttl: 3600, selectable: [involvedObject.apiVersion, involvedObject.fieldPath, involvedObject.kind, involvedObject.name, involvedObject.namespace, involvedObject.resourceVersion, involvedObject.uid, reason, reportingComponent, source, type]}
- {kind: LimitRange, plural: limitranges, shortNames: [limits], createsOnUpdate: true}
- {kind: Namespace, plural: namespaces, namespaced: false, shortNames: [ns], names: label, selectable: [status.phase], verbs: [create, delete, get, list, patch, update, watch], subresources: [{name: finalize, verbs: [update]}, {name: status}]}
- {kind: Node, plural: nodes, namespaced: false, shortNames: ["no"], prefix: minions, selectable: [spec.unschedulable], subresources: [{name: proxy, kind: NodeProxyOptions, verbs: [create, delete, get, patch, update]}, {name: status}]}
- {kind: PersistentVolumeClaim, plural: persistentvolumeclaims, shortNames: [pvc], returnsDeleted: true, subresources: [{name: status}]}
- {kind: PersistentVolume, plural: persistentvolumes, namespaced: false, shortNames: [pv], returnsDeleted: true, subresources: [{name: status}]}
- kind: Pod
  plural: pods
  shortNames: [po]
  categories: [all]
  graceful: true
  returnsDeleted: true
  countsGenerations: true
  selectable: [spec.hostNetwork, spec.nodeName, spec.restartPolicy, spec.schedulerName, spec.serviceAccountName, status.nominatedNodeName, status.phase, status.podIP, status.podIPs]
  subresources:
    - {name: attach, kind: PodAttachOptions, verbs: [create, get]}
    - {name: binding, kind: Binding, verbs: [create]}
    - {name: ephemeralcontainers}
    - {name: eviction, group: policy, version: v1, kind: Eviction, verbs: [create]}
    - {name: exec, kind: PodExecOptions, verbs: [create, get]}
    - {name: log, verbs: [get]}
    - {name: portforward, kind: PodPortForwardOptions, verbs: [create, get]}
    - {name: proxy, kind: PodProxyOptions, verbs: [create, delete, get, patch, update]}
    - {name: resize}
    - {name: status}
- {kind: PodTemplate, plural: podtemplates, returnsDeleted: true, countsGenerations: true}
- {kind: ReplicationController, plural: replicationcontrollers, shortNames: [rc], categories: [all], prefix: controllers, countsGenerations: true, selectable: [status.replicas], subresources: [{name: scale, group: autoscaling, version: v1, kind: Scale}, {name: status}]}
- {kind: ResourceQuota, plural: resourcequotas, shortNames: [quota], returnsDeleted: true, subresources: [{name: status}]}
- {kind: Secret, plural: secrets, selectable: [type]}
- {kind: ServiceAccount, plural: serviceaccounts, shortNames: [sa], returnsDeleted: true, subresources: [{name: token, group: authentication.k8s.io, version: v1, kind: TokenRequest, verbs: [create]}]}
- {kind: Service, plural: services, shortNames: [svc], categories: [all], prefix: services/specs, names: label, returnsDeleted: true, createsOnUpdate: true, selectable: [spec.clusterIP, spec.type], subresources: [{name: proxy, kind: ServiceProxyOptions, verbs: [create, delete, get, patch, update]}, {name: status}]}

- {group: apiregistration.k8s.io, kind: APIService, plural: apiservices, namespaced: false, categories: [api-extensions], prefix: apiregistration.k8s.io/apiservices, names: path, needsVersion: true, subresources: [{name: status}]}

- {group: apps, kind: ControllerRevision, plural: controllerrevisions}
- {group: apps, kind: DaemonSet, plural: daemonsets, shortNames: [ds], categories: [all], countsGenerations: true, subresources: [{name: status}]}
- {group: apps, kind: Deployment, plural: deployments, shortNames: [deploy], categories: [all], countsGenerations: true, subresources: [{name: scale, group: autoscaling, version: v1, kind: Scale}, {name: status}]}
- {group: apps, kind: ReplicaSet, plural: replicasets, shortNames: [rs], categories: [all], countsGenerations: true, selectable: [status.replicas], subresources: [{name: scale, group: autoscaling, version: v1, kind: Scale}, {name: status}]}
- {group: apps, kind: StatefulSet, plural: statefulsets, names: label, shortNames: [sts], categories: [all], countsGenerations: true, subresources: [{name: scale, group: autoscaling, version: v1, kind: Scale}, {name: status}]}

# Shares its storage with core events.
- {group: events.k8s.io, kind: Event, plural: events, shortNames: [ev], createsOnUpdate: true, ttl: 3600, storedAs: {group: "", version: v1}, selectable: [reason, regarding.apiVersion, regarding.fieldPath, regarding.kind, regarding.name, regarding.namespace, regarding.resourceVersion, regarding.uid, reportingController, type]}

- {group: authentication.k8s.io, kind: SelfSubjectReview, plural: selfsubjectreviews, namespaced: false, verbs: [create]}
- {group: authentication.k8s.io, kind: TokenReview, plural: tokenreviews, namespaced: false, verbs: [create]}

- {group: authorization.k8s.io, kind: LocalSubjectAccessReview, plural: localsubjectaccessreviews, verbs: [create]}
- {group: authorization.k8s.io, kind: SelfSubjectAccessReview, plural: selfsubjectaccessreviews, namespaced: false, verbs: [create]}
- {group: authorization.k8s.io, kind: SelfSubjectRulesReview, plural: selfsubjectrulesreviews, namespaced: false, verbs: [create]}
- {group: authorization.k8s.io, kind: SubjectAccessReview, plural: subjectaccessreviews, namespaced: false, verbs: [create]}

- {group: autoscaling, version: v2, kind: HorizontalPodAutoscaler, countsGenerations: true, plural: horizontalpodautoscalers, shortNames: [hpa], categories: [all], subresources: [{name: status}]}
- {group: autoscaling, kind: HorizontalPodAutoscaler, countsGenerations: true, plural: horizontalpodautoscalers, shortNames: [hpa], categories: [all], storedAs: {group: autoscaling, version: v2}, subresources: [{name: status}]}

- {group: batch, kind: CronJob, plural: cronjobs, shortNames: [cj], categories: [all], countsGenerations: true, selectable: [status.successful], subresources: [{name: status}]}
- {group: batch, kind: Job, plural: jobs, categories: [all], countsGenerations: true, selectable: [status.successful], subresources: [{name: status}]}

- {group: certificates.k8s.io, kind: CertificateSigningRequest, plural: certificatesigningrequests, names: path, namespaced: false, shortNames: [csr], selectable: [spec.signerName], subresources: [{name: approval}, {name: status}]}
- {group: certificates.k8s.io, kind: ClusterTrustBundle, plural: clustertrustbundles, namespaced: false, names: path, needsVersion: true, selectable: [spec.signerName]}
- {group: certificates.k8s.io, kind: PodCertificateRequest, plural: podcertificaterequests, needsVersion: true, selectable: [spec.nodeName, spec.podName, spec.signerName], subresources: [{name: status}]}

- {group: networking.k8s.io, kind: IngressClass, plural: ingressclasses, namespaced: false, countsGenerations: true}
- {group: networking.k8s.io, kind: Ingress, plural: ingresses, shortNames: [ing], prefix: ingress, countsGenerations: true, subresources: [{name: status}]}
- {group: networking.k8s.io, kind: IPAddress, plural: ipaddresses, namespaced: false, shortNames: [ip], names: path}
- {group: networking.k8s.io, kind: NetworkPolicy, plural: networkpolicies, shortNames: [netpol], countsGenerations: true}
- {group: networking.k8s.io, kind: ServiceCIDR, plural: servicecidrs, namespaced: false, subresources: [{name: status}]}

- {group: policy, kind: PodDisruptionBudget, plural: poddisruptionbudgets, names: path, shortNames: [pdb], needsVersion: true, countsGenerations: true, subresources: [{name: status}]}

- {group: rbac.authorization.k8s.io, kind: ClusterRoleBinding, plural: clusterrolebindings, namespaced: false, names: path, createsOnUpdate: true}
- {group: rbac.authorization.k8s.io, kind: ClusterRole, plural: clusterroles, namespaced: false, names: path, createsOnUpdate: true}
- {group: rbac.authorization.k8s.io, kind: RoleBinding, plural: rolebindings, names: path, createsOnUpdate: true}
- {group: rbac.authorization.k8s.io, kind: Role, plural: roles, names: path, createsOnUpdate: true}

- {group: storage.k8s.io, kind: CSIDriver, plural: csidrivers, namespaced: false, needsVersion: true, countsGenerations: true}
- {group: storage.k8s.io, kind: CSINode, plural: csinodes, namespaced: false, needsVersion: true}
- {group: storage.k8s.io, kind: CSIStorageCapacity, plural: csistoragecapacities, needsVersion: true}
- {group: storage.k8s.io, kind: StorageClass, plural: storageclasses, namespaced: false, shortNames: [sc]}
- {group: storage.k8s.io, kind: VolumeAttachment, plural: volumeattachments, namespaced: false, needsVersion: true, subresources: [{name: status}]}
- {group: storage.k8s.io, kind: VolumeAttributesClass, plural: volumeattributesclasses, namespaced: false, shortNames: [vac]}

- {group: admissionregistration.k8s.io, kind: MutatingAdmissionPolicy, plural: mutatingadmissionpolicies, namespaced: false, categories: [api-extensions], needsVersion: true, countsGenerations: true}
- {group: admissionregistration.k8s.io, kind: MutatingAdmissionPolicyBinding, plural: mutatingadmissionpolicybindings, namespaced: false, categories: [api-extensions], needsVersion: true, countsGenerations: true}
- {group: admissionregistration.k8s.io, kind: MutatingWebhookConfiguration, plural: mutatingwebhookconfigurations, namespaced: false, categories: [api-extensions], needsVersion: true, countsGenerations: true}
- {group: admissionregistration.k8s.io, kind: ValidatingAdmissionPolicy, plural: validatingadmissionpolicies, namespaced: false, categories: [api-extensions], needsVersion: true, countsGenerations: true, subresources: [{name: status}]}
- {group: admissionregistration.k8s.io, kind: ValidatingAdmissionPolicyBinding, plural: validatingadmissionpolicybindings, namespaced: false, categories: [api-extensions], needsVersion: true, countsGenerations: true}
- {group: admissionregistration.k8s.io, kind: ValidatingWebhookConfiguration, plural: validatingwebhookconfigurations, namespaced: false, categories: [api-extensions], needsVersion: true, countsGenerations: true}

- {group: apiextensions.k8s.io, kind: CustomResourceDefinition, plural: customresourcedefinitions, namespaced: false, shortNames: [crd, crds], categories: [api-extensions], prefix: apiextensions.k8s.io/customresourcedefinitions, needsVersion: true, countsGenerations: true, subresources: [{name: status}]}

- {group: scheduling.k8s.io, kind: PriorityClass, plural: priorityclasses, namespaced: false, shortNames: [pc], countsGenerations: true}

- {group: coordination.k8s.io, kind: Lease, plural: leases, createsOnUpdate: true, needsVersion: true}

- {group: node.k8s.io, kind: RuntimeClass, plural: runtimeclasses, namespaced: false, needsVersion: true, createsOnUpdate: true}

- {group: discovery.k8s.io, kind: EndpointSlice, plural: endpointslices, countsGenerations: true}

- {group: flowcontrol.apiserver.k8s.io, kind: FlowSchema, plural: flowschemas, namespaced: false, needsVersion: true, countsGenerations: true, subresources: [{name: status}]}
- {group: flowcontrol.apiserver.k8s.io, kind: PriorityLevelConfiguration, plural: prioritylevelconfigurations, namespaced: false, needsVersion: true, countsGenerations: true, subresources: [{name: status}]}

- {group: resource.k8s.io, kind: DeviceClass, plural: deviceclasses, namespaced: false, countsGenerations: true}
- {group: resource.k8s.io, kind: DeviceTaintRule, plural: devicetaintrules, namespaced: false, needsVersion: true, countsGenerations: true, subresources: [{name: status}]}
- {group: resource.k8s.io, kind: ResourceClaim, plural: resourceclaims, subresources: [{name: status}]}
- {group: resource.k8s.io, kind: ResourceClaimTemplate, plural: resourceclaimtemplates}
- {group: resource.k8s.io, kind: ResourceSlice, plural: resourceslices, namespaced: false, countsGenerations: true, selectable: [spec.driver, spec.nodeName]}

- {group: storagemigration.k8s.io, kind: StorageVersionMigration, plural: storageversionmigrations, namespaced: false, needsVersion: true, subresources: [{name: status}]}
