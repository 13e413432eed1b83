#!/usr/bin/env bash
# Starts a cluster, and checks workloads, Services, DNS, streams and metrics, before and after a leader is killed.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
cluster=$here/cluster.sh
kubectl() { "$cluster" enter kubectl "$@"; }

"$cluster" up
trap '"$cluster" down' EXIT
kubectl apply -f "$tools/metrics-server.yaml"
kubectl create deployment web --replicas=2 --image="$(cat "$dir/nginx-image")"
kubectl expose deployment web --port=80
kubectl rollout status deployment web --timeout=120s
pod=$(kubectl get pods -l app=web -o jsonpath='{.items[0].metadata.name}')

# check NAME EXPECTED COMMAND.. waits until the output of a command contains a text.
check() {
  prints() { grep -q "$1" <<<"$("${@:2}" 2>&1)"; }
  await 90 prints "${@:2}" || { "${@:3}" || true; fail "FAILED: $1"; }
  step "passed: $1"
}

check_all() {
  check "exec, DNS and a Service" Welcome kubectl exec "$pod" -- wget -qO- http://web
  check "exec with input" HELLO "$cluster" enter sh -c "echo hello | kubectl exec -i $pod -- tr a-z A-Z"
  check "exec over SPDY" "exit code 3" "$cluster" enter env KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false kubectl exec "$pod" -- sh -c "exit 3"
  check "port-forward" Welcome "$cluster" enter sh -c "timeout 8 kubectl port-forward $pod 8080:80 & curl -s --retry 6 --retry-delay 1 --retry-connrefused 127.0.0.1:8080; wait"
  check "logs" "GET /" kubectl logs "$pod"
  check "the proxy of a Service" Welcome kubectl get --raw /api/v1/namespaces/default/services/web/proxy/
  check "the proxy of a node" ok kubectl get --raw /api/v1/nodes/node1/proxy/healthz
  check "the metrics of nodes" "node2 .*[0-9]Mi" kubectl top nodes
  check "the metrics of pods" "$pod .*[0-9]Mi" kubectl top pods
}

check_all
"$cluster" kill-leader
check "a write after the failover" scaled kubectl scale deployment web --replicas=3
kubectl rollout status deployment web --timeout=120s
check_all
check "equal hashes on all members" true "$cluster" hashes
