- object:
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: csi}
    spec:
      <<: &volume {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}}
      storageClassName: fast
      volumeAttributesClassName: gold
      csi: {driver: csi.example.com, volumeHandle: disk, nodePublishSecretRef: &secret {name: secret, namespace: default}}
  subresources:
    status: {status: {phase: Available}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: local}, spec: {<<: *volume, local: {path: /data}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a]}]}]}}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: host}, spec: {<<: *volume, hostPath: {path: /data}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: nfs}, spec: {<<: *volume, nfs: {server: server, path: /data}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: iscsi}, spec: {<<: *volume, iscsi: {targetPortal: portal, iqn: "iqn.2020-01.com.example:disk", lun: 1, initiatorName: eui.0123456789ABCDEF, secretRef: *secret}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: fc}, spec: {<<: *volume, fc: {wwids: [id]}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: glusterfs}, spec: {<<: *volume, glusterfs: {endpoints: endpoints, path: path, endpointsNamespace: default}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: rbd}, spec: {<<: *volume, rbd: {monitors: [monitor], image: image}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: cephfs}, spec: {<<: *volume, cephfs: {monitors: [monitor]}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: flex}, spec: {<<: *volume, flexVolume: {driver: driver, options: {a: b}}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: gce}, spec: {<<: *volume, gcePersistentDisk: {pdName: disk, partition: 1}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: azure-disk}, spec: {<<: *volume, azureDisk: {diskName: disk, diskURI: /subscriptions/disk, kind: Managed}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: azure-file}, spec: {<<: *volume, azureFile: {secretName: secret, shareName: share, secretNamespace: default}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: cinder}, spec: {<<: *volume, cinder: {volumeID: disk, secretRef: *secret}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: scaleio}, spec: {<<: *volume, scaleIO: {gateway: gateway, system: system, volumeName: name, secretRef: *secret}}}
- object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: storageos}, spec: {<<: *volume, storageos: {volumeName: name, secretRef: *secret}}}
- object:
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: pending, annotations: {volume.beta.kubernetes.io/storage-class: fast}}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 1Gi}}
      dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: snapshot}
- object:
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: bound}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 2Gi}}
      storageClassName: fast
      volumeName: csi
      volumeAttributesClassName: gold
      dataSourceRef: {apiGroup: example.com, kind: Populator, name: populator}
  subresources:
    status:
      status:
        phase: Bound
        capacity: {storage: 2Gi}
        allocatedResources: {storage: 2Gi}
        allocatedResourceStatuses: {storage: NodeResizePending}
        currentVolumeAttributesClassName: gold
- object:
    apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata: {name: slow}
    provisioner: csi.example.com
    parameters: {a: b}
    allowedTopologies: [{matchLabelExpressions: [{key: zone, values: [a]}]}]
- object: {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: gold}, driverName: csi.example.com, parameters: {a: b}}
- object:
    apiVersion: storage.k8s.io/v1
    kind: VolumeAttachment
    metadata: {name: named}
    spec: {attacher: csi.example.com, nodeName: node, source: {persistentVolumeName: csi}}
  subresources:
    status: {status: {attached: false, attachError: {message: failed, errorCode: 1}}}
- siblings: true
  object:
    apiVersion: storage.k8s.io/v1
    kind: VolumeAttachment
    metadata: {name: inline}
    spec:
      attacher: csi.example.com
      nodeName: node
      source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: csi.example.com, volumeHandle: disk}}}
- object:
    apiVersion: storage.k8s.io/v1
    kind: CSIDriver
    metadata: {name: csi.example.com}
    spec: {tokenRequests: [{audience: a, expirationSeconds: 600}], serviceAccountTokenInSecrets: true}
- object:
    apiVersion: storage.k8s.io/v1
    kind: CSINode
    metadata: {name: node}
    spec: {drivers: [{name: csi.example.com, nodeID: node, topologyKeys: [zone], allocatable: {count: 1}}]}
- object: {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: capacity}, storageClassName: fast, nodeTopology: {matchLabels: {zone: a}}}
