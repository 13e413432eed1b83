#!/usr/bin/env bash
# The first process of a node, which control-plane.sh starts. The argument is the number of the node.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
[ $$ = 1 ] || fail "Use cluster.sh."

isolate "node$1"
mount --make-rshared /
add_pod_routes "$1"

mkdir -p /etc/kubernetes/manifests /etc/cni/net.d /etc/containerd
cat >/etc/cni/net.d/10-pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "dataDir": "/run/cni-ipam", "subnet": "10.244.$1.0/24", "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}
]}
END
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$(kubeadm config images list --kubernetes-version "$(kubeadm version -o short)" | grep /pause:)"
  cni.bin_dir = "/usr/lib/cni"
  disable_apparmor = true
  enable_unprivileged_ports = true
  restrict_oom_score_adj = true
  registry.mirrors."registry.k8s.io".endpoint = ["http://$load_balancer:5000"]
END
# The conformance tests of RuntimeClass use the second handler.
for handler in runc test-handler; do
  cat >>/etc/containerd/config.toml <<END
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.$handler]
  runtime_type = "io.containerd.runc.v2"
  options.BinaryName = "crun"
END
done
containerd >/var/log/containerd.log 2>&1 &
await 60 ctr version
ctr -n k8s.io images import "$tools/images.tar" >/dev/null

# Does what systemd would: starts the kubelet once kubeadm has written its files, and again whenever it ends.
supervise_kubelet() {
  await 900 test -e /var/lib/kubelet/config.yaml -a -e /var/lib/kubelet/kubeadm-flags.env
  while :; do
    . /var/lib/kubelet/kubeadm-flags.env
    kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \
      --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS >>/var/log/kubelet.log 2>&1 || sleep 1
  done
}
supervise_kubelet &

await 600 test -s "$dir/join"
# The preflight checks look for systemd and for kernel settings that a namespace lacks.
kubeadm join $(cat "$dir/join") --ignore-preflight-errors=all
wait
