# Pods. Each seed is small, and sets one group of fields.
- siblings: true
  object:
    apiVersion: v1
    kind: Pod
    metadata: {name: minimal, labels: {app: web}, annotations: {note: text}}
    spec: {automountServiceAccountToken: false, containers: [{name: app, image: "app:1"}]}
  subresources:
    binding: {apiVersion: v1, kind: Binding, metadata: {name: minimal}, target: {kind: Node, name: node}}
    ephemeralcontainers:
      spec: {ephemeralContainers: [{name: debug, image: "debug:1", targetContainerName: app, securityContext: {runAsUser: 1}}]}
    eviction: {apiVersion: policy/v1, kind: Eviction, metadata: {name: minimal}, deleteOptions: {gracePeriodSeconds: 1}}
- object:
    apiVersion: v1
    kind: Pod
    metadata:
      name: metadata
      finalizers: [example.com/keep]
      ownerReferences: [{apiVersion: example.com/v1, kind: Widget, name: owner, uid: owner, controller: true}]
      annotations:
        controller.kubernetes.io/pod-deletion-cost: "5"
        seccomp.security.alpha.kubernetes.io/pod: runtime/default
        container.seccomp.security.alpha.kubernetes.io/app: localhost/profile
        container.apparmor.security.beta.kubernetes.io/app: localhost/profile
        scheduler.alpha.kubernetes.io/tolerations: '[{"key":"a","operator":"Exists"}]'
    spec:
      automountServiceAccountToken: false
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: app
          image: "app:1"
          securityContext:
            seccompProfile: {type: Localhost, localhostProfile: profile}
            appArmorProfile: {type: Localhost, localhostProfile: profile}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: environment}
    spec:
      automountServiceAccountToken: false
      volumes: [{name: scratch, emptyDir: {medium: Memory, sizeLimit: 1Mi}}]
      containers:
        - name: app
          image: "app:1"
          ports: [{name: http, containerPort: 80, hostPort: 8080, hostIP: 10.0.0.1, protocol: TCP}]
          env:
            - {name: A, value: a}
            - {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
            - {name: D, valueFrom: {configMapKeyRef: {name: map, key: key}}}
            - {name: E, valueFrom: {secretKeyRef: {name: secret, key: key}}}
            - {name: F, valueFrom: {fileKeyRef: {volumeName: scratch, path: file, key: KEY}}}
          envFrom: [{prefix: P, configMapRef: {name: map}}, {secretRef: {name: secret}}]
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: probes}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 10
      containers:
        - name: app
          image: "app:1"
          livenessProbe: {httpGet: {port: 80, httpHeaders: [{name: Accept, value: text}]}, terminationGracePeriodSeconds: 5}
          readinessProbe: {grpc: {port: 81}}
          startupProbe: {tcpSocket: {port: http}}
          lifecycle: {postStart: {exec: {command: [start]}}, preStop: {sleep: {seconds: 5}}}
          restartPolicy: Never
          restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]
      initContainers:
        - {name: init, image: "init:1", resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]}
        - {name: sidecar, image: "sidecar:1", restartPolicy: Always, readinessProbe: {exec: {command: [check]}}}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: resources}
    spec:
      automountServiceAccountToken: false
      restartPolicy: OnFailure
      resourceClaims: [{name: gpu, resourceClaimName: gpu}, {name: nic, resourceClaimTemplateName: nic}]
      containers:
        - name: app
          image: "app:1"
          resizePolicy: [{resourceName: memory, restartPolicy: RestartContainer}]
          resources:
            requests: {cpu: "1", memory: 1Gi, example.com/device: "1", hugepages-2Mi: 2Mi}
            limits: {cpu: "2", memory: 1Gi, example.com/device: "1", hugepages-2Mi: 2Mi}
            claims: [{name: gpu, request: first}]
  subresources:
    status:
      status:
        phase: Running
        observedGeneration: 1
        nominatedNodeName: node
        conditions: [{type: Ready, status: "True", observedGeneration: 1}, {type: example.com/gate, status: "True"}]
        hostIP: 10.0.0.1
        hostIPs: [{ip: 10.0.0.1}, {ip: "fd00::1"}]
        podIP: 10.1.0.1
        podIPs: [{ip: 10.1.0.1}, {ip: "fd01::1"}]
        qosClass: Burstable
        resourceClaimStatuses: [{name: nic, resourceClaimName: nic-1}]
        extendedResourceClaimStatus:
          resourceClaimName: extended
          requestMappings: [{containerName: app, resourceName: example.com/device, requestName: first}]
        containerStatuses:
          - name: app
            image: "app:1"
            imageID: id
            ready: false
            restartCount: 0
            state: {terminated: {exitCode: 0}}
            user: {linux: {uid: 1, gid: 1, supplementalGroups: [1]}}
            allocatedResourcesStatus:
              - {name: example.com/device, resources: [{resourceID: one, health: Healthy, message: fine}]}
              - {name: "claim:gpu/first"}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: pod-resources}
    spec:
      automountServiceAccountToken: false
      resources: {requests: {cpu: "2"}, limits: {cpu: "4"}}
      containers: [{name: app, image: "app:1", resources: {requests: {cpu: "2"}, limits: {cpu: "2"}}}]
  subresources:
    resize:
      spec:
        resources: {requests: {cpu: "3"}, limits: {cpu: "4"}}
        containers: [{name: app, image: "app:1", resources: {requests: {cpu: "1"}, limits: {cpu: "2"}}}]
- siblings: true
  object:
    apiVersion: v1
    kind: Pod
    metadata: {name: linux}
    spec:
      automountServiceAccountToken: false
      os: {name: linux}
      hostUsers: false
      hostnameOverride: host.example.com
      shareProcessNamespace: true
      securityContext:
        runAsUser: 1
        supplementalGroups: [1]
        sysctls: [{name: net.core.somaxconn, value: "1"}, {name: kernel.shmmax, value: "1"}]
        appArmorProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: "app:1"
          securityContext: {allowPrivilegeEscalation: false, procMount: Unmasked, capabilities: {add: [NET_ADMIN]}}
- siblings: true
  object:
    apiVersion: v1
    kind: Pod
    metadata: {name: windows}
    spec:
      automountServiceAccountToken: false
      os: {name: windows}
      hostNetwork: true
      securityContext:
        windowsOptions: {hostProcess: true, runAsUserName: 'domain\user', gmsaCredentialSpecName: spec, gmsaCredentialSpec: spec}
      containers: [{name: app, image: "app:1", ports: [{containerPort: 80, hostPort: 80}], securityContext: {windowsOptions: {hostProcess: true}}}]
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: host-namespaces}
    spec:
      automountServiceAccountToken: false
      hostNetwork: false
      hostIPC: false
      securityContext: {sysctls: [{name: net/core/somaxconn, value: "1"}, {name: kernel.sem, value: "1"}]}
      dnsPolicy: None
      dnsConfig: {nameservers: [10.0.0.10], searches: [_svc.example.com.], options: [{name: ndots, value: "2"}]}
      hostAliases: [{ip: 10.0.0.1, hostnames: [host.example.com]}]
      readinessGates: [{conditionType: example.com/gate}]
      activeDeadlineSeconds: 100
      containers: [{name: app, image: "app:1"}]
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: node-affinity}
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: "app:1"}]
      schedulingGates: [{name: example.com/gate}]
      nodeSelector: {zone: a}
      tolerations: [{key: key, operator: Equal, value: value, effect: NoExecute, tolerationSeconds: 5}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: zone, operator: In, values: [a]}]
                matchFields: [{key: metadata.name, operator: In, values: [node]}]
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 1, preference: {matchExpressions: [{key: cores, operator: Gt, values: ["4"]}]}}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: pod-affinity, labels: {hash: a, tenant: b}}
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: "app:1"}]
      topologySpreadConstraints:
        - {maxSkew: 1, minDomains: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}, matchLabelKeys: [hash]}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: zone
              labelSelector: {matchExpressions: [{key: app, operator: In, values: [web]}]}
              namespaces: [default]
              matchLabelKeys: [hash]
              mismatchLabelKeys: [tenant]
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: zone}}]
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: mounts}
    spec:
      automountServiceAccountToken: false
      volumes:
        - {name: host, hostPath: {path: /data, type: Directory}}
        - {name: claim, persistentVolumeClaim: {claimName: claim}}
        - {name: image, image: {reference: "data:1"}}
        - name: ephemeral
          ephemeral:
            volumeClaimTemplate: {metadata: {labels: {a: b}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
      containers:
        - name: app
          image: "app:1"
          securityContext: {privileged: true}
          volumeMounts:
            - {name: host, mountPath: /host, subPath: part, mountPropagation: Bidirectional}
            - {name: image, mountPath: /image, readOnly: true, recursiveReadOnly: Enabled, mountPropagation: None}
          volumeDevices: [{name: claim, devicePath: /other}]
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: files}
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: "app:1"}]
      volumes:
        - {name: secret, secret: {secretName: secret, items: [{key: key, path: file, mode: 256}]}}
        - {name: map, configMap: {name: map, items: [{key: key, path: file}]}}
        - name: downward
          downwardAPI:
            items:
              - {path: labels, fieldRef: {fieldPath: metadata.labels}}
              - {path: memory, resourceFieldRef: {containerName: app, resource: limits.memory, divisor: 1Mi}}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: projected}
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: "app:1"}]
      volumes:
        - name: projected
          projected:
            sources:
              - secret: {name: secret, items: [{key: key, path: other}]}
              - configMap: {name: map, items: [{key: key, path: map}]}
              - downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - clusterTrustBundle: {name: "example.com:signer:roots", path: named}
              - clusterTrustBundle: {signerName: example.com/signer, labelSelector: {}, path: selected}
              - podCertificate: {signerName: example.com/signer, keyType: ED25519, keyPath: key, maxExpirationSeconds: 3600, userAnnotations: {example.com/a: b}}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: network-volumes}
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: "app:1"}]
      volumes:
        - {name: nfs, nfs: {server: server, path: /data}}
        - {name: iscsi, iscsi: {targetPortal: portal, iqn: "iqn.2020-01.com.example:disk", lun: 1, initiatorName: eui.0123456789ABCDEF, chapAuthSession: true, secretRef: {name: secret}}}
        - {name: fc, fc: {targetWWNs: [name], lun: 1}}
        - {name: glusterfs, glusterfs: {endpoints: endpoints, path: path}}
        - {name: rbd, rbd: {monitors: [monitor], image: image}}
        - {name: cephfs, cephfs: {monitors: [monitor]}}
        - {name: quobyte, quobyte: {registry: "host:1", volume: volume}}
        - {name: git, gitRepo: {repository: repository, directory: directory}}
        - {name: flex, flexVolume: {driver: driver, options: {a: b}}}
        - {name: csi, csi: {driver: csi.example.com, nodePublishSecretRef: {name: secret}}}
- object:
    apiVersion: v1
    kind: Pod
    metadata: {name: vendor-volumes}
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: "app:1"}]
      volumes:
        - {name: gce, gcePersistentDisk: {pdName: disk}}
        - {name: aws, awsElasticBlockStore: {volumeID: disk}}
        - {name: azure-disk, azureDisk: {diskName: disk, diskURI: "https://example.com/disk"}}
        - {name: azure-file, azureFile: {secretName: secret, shareName: share}}
        - {name: cinder, cinder: {volumeID: disk, secretRef: {name: secret}}}
        - {name: flocker, flocker: {datasetName: name}}
        - {name: vsphere, vsphereVolume: {volumePath: path}}
        - {name: photon, photonPersistentDisk: {pdID: disk}}
        - {name: portworx, portworxVolume: {volumeID: disk}}
        - {name: scaleio, scaleIO: {gateway: gateway, system: system, volumeName: name, secretRef: {name: secret}}}
        - {name: storageos, storageos: {volumeName: name, secretRef: {name: secret}}}
