apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: fast-of-tests, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: ebs.csi.aws.com
parameters: {type: gp3, iopsPerGB: "50"}
reclaimPolicy: Retain
allowVolumeExpansion: true
mountOptions: [discard]
volumeBindingMode: WaitForFirstConsumer
allowedTopologies: [{matchLabelExpressions: [{key: topology.kubernetes.io/zone, values: [us-central-1a]}]}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: nfs-of-tests, labels: {release: stable}}
spec:
  capacity: {storage: 5Gi}
  accessModes: [ReadWriteMany]
  persistentVolumeReclaimPolicy: Recycle
  storageClassName: slow
  mountOptions: [hard, nfsvers=4.1]
  nfs: {path: /tmp, server: 172.17.0.2}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-of-tests}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  volumeMode: Filesystem
  persistentVolumeReclaimPolicy: Delete
  storageClassName: local-storage
  local: {path: /mnt/disks/ssd1}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [example-node]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  accessModes: [ReadWriteOnce]
  volumeMode: Filesystem
  resources: {requests: {storage: 8Gi}}
  storageClassName: slow
  selector: {matchLabels: {release: stable}, matchExpressions: [{key: environment, operator: In, values: [dev]}]}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi-of-tests.example.com}
spec: {attachRequired: true, podInfoOnMount: true, fsGroupPolicy: File, volumeLifecycleModes: [Persistent, Ephemeral]}
---
apiVersion: v1
kind: Node
metadata: {name: node-of-tests, labels: {kubernetes.io/hostname: node-of-tests}}
spec:
  podCIDR: 10.244.1.0/24
  podCIDRs: [10.244.1.0/24]
  taints: [{key: dedicated, value: web, effect: NoSchedule}, {key: node.kubernetes.io/not-ready, effect: NoSchedule}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: crontabs.of-tests.example.com}
spec:
  group: of-tests.example.com
  scope: Namespaced
  names: {plural: crontabs, singular: crontab, kind: CronTab, shortNames: [ct]}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                cronSpec: {type: string, pattern: '^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$'}
                replicas: {type: integer, minimum: 1, maximum: 10, default: 5}
              x-kubernetes-preserve-unknown-fields: true
      additionalPrinterColumns:
        - {name: Spec, type: string, jsonPath: .spec.cronSpec}
      subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
