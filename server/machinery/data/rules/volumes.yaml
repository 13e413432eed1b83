# The volumes of pods.
Volume:
  - {check: SharedVolumeSources}
  - {at: emptyDir.sizeLimit, check: nonNegativeQuantity}
  - {at: "gitRepo?.repository secret?.secretName configMap?.name persistentVolumeClaim?.claimName image?.reference", required: ""}
  - {at: "cinder.secretRef?.name storageos.secretRef?.name ephemeral?.volumeClaimTemplate", required: ""}
  - {at: gitRepo.directory, check: descendingPath}
  - {at: secret.defaultMode configMap.defaultMode downwardAPI.defaultMode projected.defaultMode, <<: &mode {least: 0, most: 511, says: "must be a number between 0 and 0777 (octal), both inclusive"}}
  - {at: "secret.items[] configMap.items[]", check: KeyToPath}
  - {at: "downwardAPI.items[]", check: DownwardAPIVolumeFile}
  - {at: "projected.sources[]", check: VolumeProjection}
  - {at: projected, check: projectedPaths}
  - {at: "csi.nodePublishSecretRef?.name", required: "", check: subdomain}
  - {at: ephemeral.volumeClaimTemplate.metadata, check: claimMetadata}
  - {at: "ephemeral.volumeClaimTemplate?.spec!", check: PersistentVolumeClaimSpec}
  - {at: image.pullPolicy, oneOf: [Always, IfNotPresent, Never]}
KeyToPath:
  - {at: key, required: ""}
  - {at: path!, check: relativePath}
  - {at: mode, <<: *mode}
DownwardAPIVolumeFile:
  - {at: path!, check: relativePath}
  - {when: {lacks: [fieldRef, resourceFieldRef]}, required: one of fieldRef and resourceFieldRef is required}
  - {when: {has: [fieldRef, resourceFieldRef]}, invalid: fieldRef and resourceFieldRef can not be specified simultaneously}
  - {at: fieldRef, check: volumeFieldRef}
  - {at: "resourceFieldRef?.containerName", required: ""}
  - {at: resourceFieldRef, check: resourceFieldRef}
  - {at: mode, <<: *mode}
VolumeProjection:
  - {at: "secret?.name configMap?.name", required: ""}
  - {at: "secret.items[] configMap.items[]", check: KeyToPath}
  - {at: "downwardAPI.items[]", check: DownwardAPIVolumeFile}
  - {at: serviceAccountToken.expirationSeconds, check: TokenLifetime}
  - {at: "serviceAccountToken?.path! clusterTrustBundle?.path!", check: relativePath}
  - {at: clusterTrustBundle, check: ClusterTrustBundleProjection}
  - {at: podCertificate, check: PodCertificateProjection}
TokenLifetime:
  - {least: 600, says: may not specify a duration less than 10 minutes}
  - {most: 4294967296, says: may not specify a duration larger than 2^32 seconds}
ClusterTrustBundleProjection:
  - {when: {has: [name, signerName]}, invalid: only one of name and signerName may be used}
  - {when: {lacks: [name, signerName]}, required: either name or signerName must be specified}
  - {at: name, check: trustBundleRef}
  - {at: labelSelector, when: {has: [name]}, invalid: labelSelector must be unset if name is specified}
  - {at: signerName, check: signerName}
  - {at: labelSelector, check: selector}
PodCertificateProjection:
  - {at: signerName!, check: signerName}
  - {at: userAnnotations, check: userAnnotations}
  - {at: keyType!, oneOf: [RSA3072, RSA4096, ECDSAP256, ECDSAP384, ECDSAP521, ED25519]}
  - {check: podCertificateLifetime}
  - {at: credentialBundlePath keyPath certificateChainPath, check: relativePath}
  - {when: {lacks: [credentialBundlePath, keyPath, certificateChainPath]}, required: "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"}

# The sources that pods and PersistentVolumes have in common.
SharedVolumeSources:
  - {at: "hostPath?.path", required: "", check: noBacksteps}
  - {at: hostPath.type, when: {not: {hostPath.type: [""]}}, oneOf: [BlockDevice, CharDevice, Directory, DirectoryOrCreate, File, FileOrCreate, Socket]}
  - {at: "gcePersistentDisk?.pdName awsElasticBlockStore?.volumeID cinder?.volumeID portworxVolume?.volumeID", required: ""}
  - {at: "photonPersistentDisk?.pdID vsphereVolume?.volumePath flexVolume?.driver quobyte?.volume nfs?.server", required: ""}
  - {at: "glusterfs?.endpoints glusterfs?.path rbd?.monitors rbd?.image cephfs?.monitors", required: ""}
  - {at: "azureFile?.secretName azureFile?.shareName scaleIO?.gateway scaleIO?.system scaleIO?.volumeName", required: ""}
  - {at: gcePersistentDisk.partition awsElasticBlockStore.partition, least: 1, most: 255}
  - {at: "nfs?.path", required: "", check: absolutePath}
  - {at: iscsi, check: ISCSIVolumeSource}
  - {at: fc, check: FCVolumeSource}
  - {at: flocker, check: FlockerVolumeSource}
  - {at: azureDisk, check: AzureDiskVolumeSource}
  - {at: flexVolume.options, check: flexOptions}
  - at: quobyte?.registry
    required: &registry must be a host:port pair or multiple pairs separated by commas
    matches: '^((\[[^\[\],]*\]|[^:\[\],]*):[^:\[\],]*(,|$))+$'
    says: *registry
  - {at: quobyte.tenant, maxBytes: 64}
  - {at: "storageos?.volumeName", required: "", check: label}
  - {at: storageos.volumeNamespace, check: label}
  - {at: "csi?.driver!", check: driverName}
ISCSIVolumeSource:
  - {at: targetPortal iqn, required: ""}
  - at: iqn initiatorName
    matches: '^(iqn\.[0-9]{4}-[0-9]{2}\.[-.[:alnum:]]+:[^,;*&$|\s]+|eui.[[:alnum:]]{16}|naa.[[:alnum:]]{32})$'
    says: must be valid format starting with iqn, eui, or naa
  - {at: lun, least: 0, most: 255}
  - {at: secretRef, when: {has: [chapAuthDiscovery]}, required: ""}
  - {at: secretRef, when: {has: [chapAuthSession]}, required: ""}
FCVolumeSource:
  - {at: targetWWNs, when: {lacks: [wwids]}, required: "must specify either targetWWNs or wwids, but not both"}
  - {at: targetWWNs, when: {has: [wwids]}, invalid: targetWWNs and wwids can not be specified simultaneously}
  - {at: lun, when: {has: [targetWWNs]}, required: lun is required if targetWWNs is specified, least: 0, most: 255}
FlockerVolumeSource:
  - {when: {lacks: [datasetName, datasetUUID]}, required: one of datasetName and datasetUUID is required}
  - {when: {has: [datasetName, datasetUUID]}, invalid: datasetName and datasetUUID can not be specified simultaneously}
  - {at: datasetName, matches: "^[^/]*$", says: must not contain '/'}
AzureDiskVolumeSource:
  - {at: diskName diskURI, required: ""}
  - {at: cachingMode, oneOf: [None, ReadOnly, ReadWrite]}
  - {at: kind, oneOf: [Dedicated, Managed, Shared]}
  - {at: diskURI, when: {is: {kind: [Managed]}}, matches: ^/subscriptions/, says: must start with /subscriptions/ for a managed disk}
  - {at: diskURI, when: {not: {kind: [Managed]}}, matches: "^https://", says: "must start with https:// for a blob disk"}
