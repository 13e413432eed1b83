#!/usr/bin/env bash
# Runs a Kubernetes cluster with kwok's fake nodes on three Holdfast members until Ctrl-C. Needs no root.
#
# usage: make cluster KUBELET=kwok [SERVER=holdfast|kube-apiserver] [NODES=2] [CLUSTER_DIR=..] [BASE_PORT=2379] [API_PORT=6443]
set -euo pipefail

server=${SERVER:-holdfast}
dir=$(realpath -m "${CLUSTER_DIR:-$(dirname "$0")/../../../../target/cluster-kwok-$server}")
base_port=${BASE_PORT:-2379}
api_port=${API_PORT:-6443}
holdfast=$(realpath "${BINARY:-$(dirname "$0")/../../../../target/quick/holdfast}")
# `holdfast dev --tls` creates these certificates, for itself and for a Kubernetes API.
pki=$dir/pki
endpoints=https://127.0.0.1:$base_port,https://127.0.0.1:$((base_port + 10)),https://127.0.0.1:$((base_port + 20))
tls=(--cacert "$pki/ca.crt" --cert "$pki/admin.crt" --key "$pki/admin.key")

names=()
pids=()

# Starts a program. Ctrl-C does not reach it, so that `stop` controls the shutdown order. It exits if this script is killed.
start() {
  setsid setpriv --pdeathsig TERM "$@" >"$dir/$(basename "$1").log" 2>&1 &
  names+=("$(basename "$1")")
  pids+=($!)
}

# Stops the programs, the store last. kube-apiserver drains its clients for up to a minute, unless it gets a second signal.
stop() {
  echo "Stopping the control plane and its members."
  for ((i = ${#pids[@]} - 1; i >= 0; i--)); do
    kill "${pids[i]}" 2>/dev/null || continue
    [ "${names[i]}" != kube-apiserver ] || { sleep 1; kill "${pids[i]}" 2>/dev/null || true; }
    wait "${pids[i]}" || true
  done
}

# If a program has exited, prints the end of its log and stops the others.
check() {
  for i in "${!pids[@]}"; do
    kill -0 "${pids[i]}" 2>/dev/null && continue
    log=$dir/${names[i]}.log
    printf '%s has exited. The last lines of %s:\n' "${names[i]}" "$log" >&2
    tail -n 5 "$log" >&2
    ! grep -q "in use" "$log" || echo "For other ports, add BASE_PORT=12379 API_PORT=16443" >&2
    exit 1
  done
}

# Waits until a command succeeds.
await() {
  until "$@" >/dev/null 2>&1; do
    check
    sleep 0.2
  done
}

start_holdfast() {
  start "$holdfast" dev --nodes 3 --tls --base-port "$base_port" --data-dir "$dir" "$@"
  await "$holdfast" status --endpoints "$endpoints" "${tls[@]}"
}

start_kube_apiserver() {
  cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: holdfast
contexts: [{name: holdfast, context: {cluster: holdfast, user: admin}}]
clusters: [{name: holdfast, cluster: {server: "https://127.0.0.1:$api_port", certificate-authority: pki/ca.crt}}]
users: [{name: admin, user: {client-certificate: pki/admin.crt, client-key: pki/admin.key}}]
END
  # It only listens on loopback, so it has no address to advertise to Pods (endpoint-reconciler-type). It signs tokens
  # of service accounts with the key of its own certificate.
  start kube-apiserver \
    --etcd-servers "$endpoints" \
    --etcd-cafile "$pki/ca.crt" --etcd-certfile "$pki/admin.crt" --etcd-keyfile "$pki/admin.key" \
    --bind-address 127.0.0.1 --secure-port "$api_port" --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
    --tls-cert-file "$pki/apiserver.crt" --tls-private-key-file "$pki/apiserver.key" --client-ca-file "$pki/ca.crt" \
    --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 \
    --service-account-issuer https://kubernetes.default.svc.cluster.local \
    --service-account-key-file "$pki/apiserver.crt" --service-account-signing-key-file "$pki/apiserver.key"
}

for tool in kube-apiserver kube-controller-manager kube-scheduler kubectl kwok; do
  command -v $tool >/dev/null || { echo "no $tool: start this with make cluster KUBELET=kwok, which builds it" >&2; exit 1; }
done
tools=$(dirname "$(command -v kwok)")
mkdir -p "$dir"
trap stop EXIT
trap 'exit 0' INT TERM HUP

echo "Starting three members, then Kubernetes with fake nodes. This takes about half a minute."
case $server in
  holdfast)
    export KUBECONFIG=$dir/n1/admin.kubeconfig
    start_holdfast
    ;;
  kube-apiserver)
    export KUBECONFIG=$dir/admin.kubeconfig
    start_holdfast --etcd-only
    start_kube_apiserver
    ;;
  *) echo "With fake nodes, SERVER must be holdfast or kube-apiserver." >&2 && exit 2 ;;
esac
await kubectl get --raw /readyz
kubectl -n kube-system delete lease kube-controller-manager --ignore-not-found >/dev/null
# Its lease tells Holdfast's own controllers to stand by. Nothing restarts it, so it must outlast a member's absence.
start kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --root-ca-file "$pki/ca.crt" \
  --leader-elect-lease-duration 24h --leader-elect-renew-deadline 23h
start kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false
KWOK_WORKDIR=$dir start kwok --kubeconfig "$KUBECONFIG" --config "$tools/kwok-stages.yaml" --manage-all-nodes --node-lease-duration-seconds 40
for node in $(seq "${NODES:-2}"); do
  printf 'apiVersion: v1\nkind: Node\nmetadata: {name: node%s}\n' "$node" | kubectl apply -f - >/dev/null
  await kubectl wait --for=condition=Ready "node/node$node" --timeout=5s
done
# Pods need it.
await kubectl get serviceaccount default

cat <<END

The cluster is ready. Its Pods report that they are running, but have no containers. For real nodes: make cluster KUBELET=real
In another terminal:

  export PATH="\$PATH:$tools" KUBECONFIG=$KUBECONFIG
  kubectl create deployment web --image=nginx --replicas=3
  kubectl get deployments,pods -o wide

Kill a member, check that everything keeps working, and restart it:

  kill -9 \$(cat $dir/n2/member/lock)
  $holdfast dev restart n2 --data-dir $dir

Logs are in $dir. Ctrl-C ends everything. The data is kept for the next start.
END
wait -n || true
check
