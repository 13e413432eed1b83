#!/usr/bin/env bash
# A Kubernetes cluster with real nodes on this machine. It has its own network, mount, PID and cgroup namespaces, and no
# route outside. Needs root.
#
# usage: cluster.sh run                  start a cluster, and remove it on Ctrl-C
#        cluster.sh up | down            the same in two steps; the logs stay in CLUSTER_DIR (default: target/cluster)
#        cluster.sh enter [COMMAND..]    run a command or a shell in the cluster, as its administrator
#        cluster.sh kill-leader | isolate-leader | hashes
#
# SERVER selects the control plane: holdfast (default), kube-apiserver (with Holdfast as its etcd), or reference
# (kube-apiserver with etcd). MEMBERS (3) and NODES (2) set its size, and BINARY the Holdfast binary.
set -euo pipefail
. "$(dirname "$0")/lib.sh"

is_up() { [ -s "$dir/pid" ] && grep -qs holdfast-cluster "/proc/$(cat "$dir/pid")/cgroup"; }

up() {
  ! is_up || fail "A cluster is running. Remove it with: $0 down"
  [ ! -e "$dir" ] || [ -e "$dir/cgroups" ] || rmdir "$dir" || fail "$dir is not the directory of a cluster."
  down && rm -rf "$dir" && mkdir -p "$dir"
  local binary
  binary=$(realpath -e "${BINARY:-$here/../../../../target/quick/holdfast}")
  (
    enter_new_cgroup "holdfast-cluster-$$" >"$dir/cgroups"
    exec setsid env -i PATH="$tools:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$dir" HOLDFAST_CACHE="${tools%/tools/bin}" CLUSTER_DIR="$dir" \
      BINARY="$binary" SERVER="${SERVER:-holdfast}" MEMBERS="${MEMBERS:-3}" NODES="${NODES:-2}" \
      unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc bash "$here/control-plane.sh"
  ) 3>"$dir/progress" >"$dir/control-plane.log" 2>&1 </dev/null &
  await 10 pgrep -P $! -f control-plane.sh && pgrep -P $! >"$dir/pid"
  sed -u '/The cluster is ready/q' < <(tail -n +1 -F --pid "$(cat "$dir/pid")" "$dir/progress")
  is_up || { tail "$dir/control-plane.log" >&2 && down && fail "The cluster did not start. Its logs are in $dir."; }
}

# The end of the first process ends all others, and with them the mounts and the network.
down() {
  local pid cgroup
  if is_up; then
    pid=$(cat "$dir/pid")
    kill -KILL "$pid" && await 120 test ! -e "/proc/$pid/ns/net"
  fi
  for cgroup in $(cat "$dir/cgroups" 2>/dev/null); do
    [ ! -d "$cgroup" ] || await 60 find "$cgroup" -depth -type d -delete
  done
  rm -rf "$dir/pid" "$dir"/*/lib
}

enter() {
  is_up || fail "No cluster is running. Start one with: make cluster"
  nsenter -t "$(cat "$dir/pid")" --net --mount --uts --ipc --pid \
    env -i -C "$PWD" PATH="$tools:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$dir" TERM="${TERM:-dumb}" KUBECONFIG=/etc/kubernetes/super-admin.conf "${@:-bash}"
}

etcdctl() {
  local pki=$dir/member1/pki/etcd
  enter etcdctl --cacert "$pki/ca.crt" --cert "$pki/healthcheck-client.crt" --key "$pki/healthcheck-client.key" \
    --endpoints "$(cat "$dir/endpoints")" "$@"
}

# Prints the number of the leader.
leader() {
  { etcdctl endpoint status -w json 2>/dev/null || true; } |
    jq -er 'first(.[] | select(.Status.leader == .Status.header.member_id)) | .Endpoint | split(":")[1][-1:]'
}

[ "$(id -u)" = 0 ] || fail "A cluster with real nodes needs root. With fake nodes: make cluster KUBELET=kwok"
case ${1:-} in
  up | down | enter) "$@" ;;
  run)
    ! is_up || fail "A cluster is running. Remove it with: $0 down"
    trap 'echo "Removing the cluster." && down' EXIT
    up
    enter kubectl apply -f "$tools/metrics-server.yaml" >/dev/null
    cat <<END

In another terminal:

  sudo $(realpath --relative-to=. "$0") enter
  kubectl create deployment web --replicas=2 --image=$(cat "$dir/nginx-image")
  kubectl expose deployment web --port=80 && kubectl rollout status deployment web
  curl \$(kubectl get service web -o jsonpath={.spec.clusterIP})
  kubectl logs -l app=web
  kubectl top nodes

In a third one, kill the leader. The commands keep working, and the member restarts after ten seconds:

  sudo $(realpath --relative-to=. "$0") kill-leader

Logs are in $dir. Ctrl-C removes the cluster.
END
    tail -f --pid "$(cat "$dir/pid")" /dev/null
    ;;
  kill-leader)
    member=$(leader) && step "Killing member $member" && enter kill -KILL "$(cat "$dir/member$member/store.pid")"
    ;;
  isolate-leader)
    member=$(leader) && step "Isolating member $member for 20 seconds"
    enter sh -c "ip link set member$member nomaster && sleep 20 && ip link set member$member master br0"
    ;;
  hashes)
    revision=$(etcdctl endpoint status -w json | jq '[.[].Status.header.revision] | min')
    etcdctl endpoint hashkv --rev "$revision" -w json | jq -e '[.[].HashKV.hash] | ., (unique | length == 1)' -c
    ;;
  *) sed -n '2,/^set/s/^# \{0,1\}//p' "$0" && exit 2 ;;
esac
