#!/usr/bin/env bash
# The first process of the cluster, which cluster.sh starts. kubeadm writes the certificates and the static pods of the
# control plane, and their programs run as plain processes with the flags of those pods.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
[ $$ = 1 ] || fail "Use cluster.sh."

trap 'exit 1' TERM
progress() { step "$@" >&3; }
version=$(kubeadm version -o short)
token=$(openssl rand -hex 3).$(openssl rand -hex 8)
members() { seq -s, -f "$1" "$MEMBERS"; }

# kubeadm_config NAME ADDRESS CERTIFICATE_DIRECTORY
kubeadm_config() {
  cat <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $2}
bootstrapTokens: [{token: "$token"}]
nodeRegistration: {name: $1, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $version
controlPlaneEndpoint: $load_balancer:6443
certificatesDir: $3
encryptionAlgorithm: ECDSA-P256
networking: {podSubnet: 10.244.0.0/16, serviceSubnet: 10.96.0.0/12}
etcd:
  local:
    dataDir: /var/lib/$1
    extraArgs: [{name: initial-cluster, value: "$(members %g | sed -E 's#[0-9]+#member&=https://172.30.0.2&:2380#g')"}]
# Nothing restarts these two, so they must not lose their leases on a busy machine.
controllerManager:
  extraArgs: [{name: allocate-node-cidrs, value: "false"}, {name: leader-elect-lease-duration, value: 120s}, {name: leader-elect-renew-deadline, value: 100s}]
scheduler:
  extraArgs: [{name: leader-elect-lease-duration, value: 120s}, {name: leader-elect-renew-deadline, value: 100s}]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
evictionHard: {memory.available: "0%", nodefs.available: "0%", nodefs.inodesFree: "0%", imagefs.available: "0%", imagefs.inodesFree: "0%"}
failCgroupV1: false
failSwapOn: false
imageGCHighThresholdPercent: 100
imagePullCredentialsVerificationPolicy: NeverVerify
oomScoreAdj: 0
resolvConf: /etc/resolv.conf
syncFrequency: 10s
volumePluginDir: /var/lib/kubelet/volume-plugins
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
conntrack: {maxPerCore: 0}
mode: nftables
oomScoreAdj: 0
END
}

phase() { kubeadm init phase "$@" --config "${config:-$dir/kubeadm.yaml}"; }
flags() { sed -n 's/^    - \(--.*\)/\1/p' "/etc/kubernetes/manifests/$1.yaml"; }

# add_machine NAME ADDRESS creates a network namespace on the bridge.
add_machine() {
  ip netns add "$1"
  ip link add "$1" type veth peer name eth0 netns "$1" && ip link set "$1" master br0 up
  ip -n "$1" -batch - <<<"link set lo up"$'\n'"link set eth0 up"$'\n'"address add $2/24 dev eth0"$'\n'"route add default via $load_balancer"
}

# supervise MEMBER NAME COMMAND.. runs a program of a member, and restarts it ten seconds after it ends.
supervise() {
  while :; do
    nsenter --net="/run/netns/$1" "${@:3}" >>"$dir/$1/$2.log" 2>&1 &
    echo $! >"$dir/$1/$2.pid"
    wait $! || sleep 10
  done &
}

start_member() {
  local name=member$1 pki=$dir/member$1/pki config=$dir/member$1/kubeadm.yaml
  add_machine "$name" "172.30.0.2$1"
  mkdir -p "$pki"
  (cd /etc/kubernetes/pki && cp --parents ca.* front-proxy-ca.* sa.* etcd/ca.* "$pki")
  kubeadm_config "$name" "172.30.0.2$1" "$pki" >"$config"
  phase certs all && phase control-plane apiserver && phase etcd local
  # One conformance test waits ten minutes for a compaction, and Holdfast keeps an hour of history by default.
  case $SERVER in
    holdfast) supervise "$name" store "$BINARY" $(flags etcd) $(flags kube-apiserver) --auto-compaction-retention=4m ;;
    kube-apiserver) supervise "$name" store "$BINARY" $(flags etcd) ;;
    reference) supervise "$name" store etcd $(flags etcd) ;;
    *) fail "SERVER must be holdfast, kube-apiserver or reference." ;;
  esac
  [ "$SERVER" = holdfast ] || supervise "$name" kube-apiserver kube-apiserver $(flags kube-apiserver)
}

progress "Creating the network and the nodes"
isolate control-plane
ip link add br0 type bridge && ip address add "$load_balancer/24" dev br0 && ip link set br0 up
add_pod_routes
python3 "$here/registry.py" "$tools/images.tar" 5000 2>"$dir/registry.log" &
# The members reach Services, such as webhooks, through the kube-proxy of the first node.
[ "$NODES" = 0 ] || ip route add 10.96.0.0/12 via 172.30.0.11
for node in $(seq "$NODES"); do
  add_machine "node$node" "172.30.0.1$node"
  (
    enter_new_cgroup "node$node" >/dev/null
    exec nsenter --net="/run/netns/node$node" unshare --mount --uts --ipc --cgroup --pid --fork --mount-proc bash "$here/node.sh" "$node"
  ) >"$dir/node$node.log" 2>&1 || { echo "node$node has ended; see node$node.log" && kill 1; } &
done

progress "Starting $MEMBERS members ($SERVER) behind a load balancer"
kubeadm_config control-plane "$load_balancer" /etc/kubernetes/pki >"$dir/kubeadm.yaml"
phase certs all && phase kubeconfig all && phase control-plane all
for member in $(seq "$MEMBERS"); do start_member "$member"; done
members https://172.30.0.2%g:2379 >"$dir/endpoints"
cat >"$dir/haproxy.cfg" <<END
global
  maxconn 2000
defaults
  mode tcp
  option redispatch
  timeout connect 1s
  timeout check 10s
  timeout client 1h
  timeout server 1h
listen kubernetes
  bind $load_balancer:6443
  option httpchk GET /readyz
  default-server check check-ssl verify none inter 1s fall 3 rise 1 on-marked-down shutdown-sessions
$(members %g | tr , '\n' | sed 's/.*/  server member& 172.30.0.2&:6443/')
END
haproxy -db -f "$dir/haproxy.cfg" >"$dir/haproxy.log" 2>&1 &
export KUBECONFIG=/etc/kubernetes/super-admin.conf
await 300 kubectl get --raw /readyz

progress "Starting the controller manager and the scheduler"
for name in kube-controller-manager kube-scheduler; do $name $(flags $name) >"$dir/$name.log" 2>&1 & done
phase upload-config all && phase bootstrap-token && phase addon all
# Older versions of CoreDNS do not know these options of its cache.
kubectl -n kube-system get configmap coredns -o yaml | grep -vE 'disable (success|denial)' | kubectl replace -f -

progress "Joining $NODES nodes"
ca_hash=$(openssl x509 -pubkey -noout -in /etc/kubernetes/pki/ca.crt | openssl pkey -pubin -outform der | sha256sum | cut -c-64)
echo "$load_balancer:6443 --token $token --discovery-token-ca-cert-hash sha256:$ca_hash" >"$dir/join"
for node in $(seq "$NODES"); do await 300 kubectl wait --for=condition=Ready "node/node$node" --timeout=5s; done
if [ "$NODES" != 0 ]; then
  progress "Waiting for kube-proxy and CoreDNS"
  for addon in daemonset/kube-proxy deployment/coredns; do kubectl -n kube-system rollout status $addon --timeout=300s; done
fi
tar -xOf "$tools/images.tar" index.json | grep -oE '[^"]+/nginx:[^"]+' | sed -n 1p >"$dir/nginx-image"
progress "The cluster is ready"
sleep infinity &
wait
