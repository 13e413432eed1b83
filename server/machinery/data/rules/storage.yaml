# Persistent volumes and claims.
PersistentVolume:
  - {at: spec.capacity!, check: capacity}
  - {at: spec!, check: PersistentVolumeSpec}
  - {at: spec.volumeAttributesClassName, check: host}
  - {at: spec.csi, when: {has: [spec.volumeAttributesClassName]}, required: has to be specified when using volumeAttributesClassName}
  - {check: volumeUpdate}
PersistentVolumeSpec:
  - {at: accessModes, required: "", check: accessModes}
  - {at: persistentVolumeReclaimPolicy, oneOf: [Delete, Recycle, Retain]}
  - {at: "nodeAffinity?.required", required: must specify required node constraints, check: NodeSelector}
  - {check: volumeSource}
  - {check: SharedVolumeSources}
  - {at: "local?.path", required: "", check: noBacksteps}
  - {at: nodeAffinity, when: {has: [local]}, required: Local volume requires node affinity}
  - {at: "csi?.volumeHandle iscsi.secretRef?.name", required: ""}
  - {at: "cinder.secretRef?.name cinder.secretRef?.namespace storageos.secretRef?.name storageos.secretRef?.namespace", required: ""}
  - {at: csi.controllerPublishSecretRef csi.controllerExpandSecretRef csi.nodePublishSecretRef csi.nodeExpandSecretRef, check: SecretReference}
  - {at: glusterfs.endpointsNamespace, check: hostLabel}
  - {at: azureFile.secretNamespace, matches: ".", says: must not be empty}
  - {at: hostPath.path, when: {is: {persistentVolumeReclaimPolicy: [Recycle]}}, check: recycledPath}
  - {at: storageClassName, check: subdomain}
  - {at: volumeMode, oneOf: [Block, Filesystem]}
SecretReference:
  - {at: name, required: "", check: subdomain}
  - {at: namespace, required: "", check: label}
PersistentVolumeClaim:
  - {at: spec!, check: PersistentVolumeClaimSpec}
  - {check: claimUpdate}
PersistentVolumeClaim status:
  - {at: "status.capacity[*]", check: nonNegativeQuantity}
  - {at: status, check: allocatedStorage}
PersistentVolumeClaimSpec:
  - {at: accessModes, required: at least 1 access mode is required, check: accessModes}
  - {at: selector, check: selector}
  - {check: storageRequest}
  - {at: storageClassName volumeAttributesClassName, check: subdomain}
  - {at: volumeMode, oneOf: [Block, Filesystem]}
  - {at: dataSource dataSourceRef, check: DataSource}
  - {at: dataSourceRef.namespace, check: label}
  - {when: {has: [dataSource, dataSourceRef]}, check: dataSources}
DataSource:
  - {at: name kind, required: ""}
  - {when: {is: {apiGroup: [""]}, not: {kind: [PersistentVolumeClaim]}}, invalid: must be 'PersistentVolumeClaim' when referencing the default apiGroup}
  - {at: apiGroup, check: subdomain}

# Classes, attachments and CSI drivers.
storage.k8s.io/StorageClass:
  - {at: provisioner, required: "", check: provisioner}
  - {at: parameters, check: parameters}
  - {at: reclaimPolicy, when: {not: {reclaimPolicy: [""]}}, oneOf: [Delete, Retain]}
  - {at: volumeBindingMode, oneOf: [Immediate, WaitForFirstConsumer]}
  - {at: allowedTopologies, setBy: [matchLabelExpressions]}
  - {at: "allowedTopologies[].matchLabelExpressions", required: "", uniqueBy: key}
  - {at: "allowedTopologies[].matchLabelExpressions[]", check: TopologySelectorLabelRequirement}
  - {at: parameters provisioner reclaimPolicy volumeBindingMode, immutable: true}
TopologySelectorLabelRequirement:
  - {at: values, required: "", setBy: []}
  - {at: key!, check: qualified}
storage.k8s.io/VolumeAttributesClass:
  - {at: driverName, required: "", check: provisioner, forbidsChange: updates to driverName are forbidden.}
  - {at: parameters, required: must contain at least one key/value pair, check: parameters, forbidsChange: updates to parameters are forbidden.}
storage.k8s.io/VolumeAttachment:
  - {at: spec.attacher!, check: driverName}
  - {at: spec.source!, check: VolumeAttachmentSource}
  - {at: spec.nodeName, required: "", check: subdomain}
  - {at: spec, immutable: true}
storage.k8s.io/VolumeAttachment status:
  - {at: status.attachmentMetadata, check: attachmentMetadata}
  - {at: status.attachError.message status.detachError.message, maxBytes: 1024}
  - {at: status.attachError.errorCode status.detachError.errorCode, least: 0, most: 2147483647}
VolumeAttachmentSource:
  - {when: {lacks: [inlineVolumeSpec, persistentVolumeName]}, required: must specify exactly one of inlineVolumeSpec and persistentVolumeName}
  - {when: {has: [inlineVolumeSpec, persistentVolumeName]}, forbidden: must specify exactly one of inlineVolumeSpec and persistentVolumeName}
  - {at: persistentVolumeName, check: host}
  - {at: inlineVolumeSpec, check: InlineVolumeSpec}
InlineVolumeSpec:
  - {check: PersistentVolumeSpec}
  - {at: claimRef capacity nodeAffinity storageClassName, forbidden: may not be specified in the context of inline volumes}
  - {at: csi, required: has to be specified in the context of inline volumes}
  - {at: persistentVolumeReclaimPolicy, oneOf: [Retain]}
  - {at: volumeMode, oneOf: [Filesystem]}
storage.k8s.io/CSIDriver:
  - {at: spec.attachRequired spec.volumeLifecycleModes, immutable: true}
  - {at: spec.fsGroupPolicy, oneOf: [File, None, ReadWriteOnceWithFSType]}
  - {at: "spec.volumeLifecycleModes[]", oneOf: [Ephemeral, Persistent]}
  - {at: spec.tokenRequests, uniqueBy: audience}
  - {at: "spec.tokenRequests[].expirationSeconds", check: TokenLifetime}
  - {at: spec.nodeAllocatableUpdatePeriodSeconds, least: 10, says: must be greater than or equal to 10 seconds}
  - {at: spec.serviceAccountTokenInSecrets, when: {lacks: [spec.tokenRequests]}, invalid: serviceAccountTokenInSecrets is set but no tokenRequests are specified}
storage.k8s.io/CSINode:
  - {at: "spec.drivers[].name!", check: driverName}
  - {at: "spec.drivers[].nodeID", required: "", maxBytes: 256}
  - {at: "spec.drivers[].allocatable.count", least: 0}
  - {at: "spec.drivers[]", check: topologyKeys}
  - {at: spec.drivers, uniqueBy: name}
  - {check: csiNodeUpdate}
storage.k8s.io/CSIStorageCapacity:
  - {at: nodeTopology, check: selector, immutable: true}
  - {at: storageClassName!, check: host, immutable: true}
  - {at: capacity, check: nonNegativeQuantity}
