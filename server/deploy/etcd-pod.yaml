# A static pod that runs Holdfast as the etcd of a kubeadm control plane, with kubeadm's certificates. Replace NAME and
# ADDRESS, import the image, and save this as /etc/kubernetes/manifests/etcd.yaml. For a new cluster, then run
# `kubeadm init --skip-phases=etcd --ignore-preflight-errors=FileAvailable--etc-kubernetes-manifests-etcd.yaml`.
# To move an existing cluster's data, follow docs/operations/migrate-from-etcd.md instead.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  labels: {component: etcd, tier: control-plane}
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://ADDRESS:2379
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  priority: 2000001000
  securityContext:
    runAsUser: 0
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: etcd
    image: localhost/holdfast:0.1.0
    imagePullPolicy: Never
    command:
    - holdfast
    - --name=NAME
    - --data-dir=/var/lib/holdfast
    - --listen-client-urls=https://127.0.0.1:2379,https://ADDRESS:2379
    - --advertise-client-urls=https://ADDRESS:2379
    - --listen-peer-urls=https://ADDRESS:2380
    - --initial-advertise-peer-urls=https://ADDRESS:2380
    - --initial-cluster=NAME=https://ADDRESS:2380
    - --listen-metrics-urls=http://127.0.0.1:2381
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --client-cert-auth
    - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
    - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
    - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --peer-client-cert-auth
    resources:
      requests: {cpu: 100m, memory: 100Mi}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    startupProbe:
      httpGet: {host: 127.0.0.1, port: 2381, path: /readyz}
      periodSeconds: 10
      failureThreshold: 24
    livenessProbe:
      httpGet: {host: 127.0.0.1, port: 2381, path: /livez}
      timeoutSeconds: 15
      failureThreshold: 8
    readinessProbe:
      httpGet: {host: 127.0.0.1, port: 2381, path: /readyz}
      periodSeconds: 1
      timeoutSeconds: 15
    volumeMounts:
    - {name: data, mountPath: /var/lib/holdfast}
    - {name: certificates, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
  volumes:
  - name: data
    hostPath: {path: /var/lib/holdfast, type: DirectoryOrCreate}
  - name: certificates
    hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
