# Shared by the scripts of the test cluster.

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# The state and the logs of the cluster.
dir=$(realpath -m "${CLUSTER_DIR:-$here/../../../../target/cluster}")
tools=${HOLDFAST_CACHE:-$HOME/.cache/holdfast}/tools/bin

# These addresses exist only inside the cluster's network namespace. Node N is 172.30.0.1N, its pods are in
# 10.244.N.0/24, and member N is 172.30.0.2N.
load_balancer=172.30.0.1

fail() { echo "$*" >&2 && exit 1; }
step() { printf '%s  %s\n' "$(date +%T)" "$*"; }

# await SECONDS COMMAND.. repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + $1))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: ${*:2}" >&2 && return 1; }
    sleep 0.5
  done
}

has_cgroup_v2() { [ -e /sys/fs/cgroup/cgroup.controllers ]; }
cgroup_v1_controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

# Creates a cgroup in each hierarchy, moves this shell there, and prints the directories.
enter_new_cgroup() {
  local controller parent
  if has_cgroup_v2; then
    # A cgroup with processes cannot pass on controllers, so the new one is not below the current one.
    mkdir -p "/sys/fs/cgroup/$1" && echo $BASHPID >"/sys/fs/cgroup/$1/cgroup.procs" && echo "/sys/fs/cgroup/$1"
    return
  fi
  for controller in "${cgroup_v1_controllers[@]}"; do
    parent=/sys/fs/cgroup/$controller$(awk -F: -v name="$controller" '$2 ~ "(^|[,=])" name "(,|$)" { print $3 }' /proc/self/cgroup)
    mkdir -p "$parent/$1"
    [ "$controller" != cpuset ] || { cat "$parent/cpuset.cpus" >"$parent/$1/cpuset.cpus" && cat "$parent/cpuset.mems" >"$parent/$1/cpuset.mems"; }
    echo $BASHPID >"$parent/$1/cgroup.procs"
    echo "$parent/$1"
  done
}

# Isolates the mount namespace of a new machine, so that it cannot change anything outside.
isolate() {
  local machine=$dir/$1 file controller options
  mkdir -p "$machine"/{etc,work,lib,log,sysctl}
  hostname "$1"
  ip link set lo up
  if has_cgroup_v2; then
    umount -Rl /sys && mount -t sysfs -o ro sysfs /sys && mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mkdir /sys/fs/cgroup/init
    for file in $(cat /sys/fs/cgroup/cgroup.procs); do echo "$file" >/sys/fs/cgroup/init/cgroup.procs 2>/dev/null || true; done
    sed 's/[a-z_]\+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
  else
    umount -Rl /sys && mount -t sysfs -o ro sysfs /sys && mount -t tmpfs tmpfs /sys/fs/cgroup
    for controller in "${cgroup_v1_controllers[@]}"; do
      options=$(awk -F: -v name="$controller" '$2 ~ "(^|[,=])" name "(,|$)" { print $2 }' /proc/self/cgroup)
      mkdir "/sys/fs/cgroup/$controller"
      mount -t cgroup -o "${options/name=/none,name=}" cgroup "/sys/fs/cgroup/$controller"
    done
  fi
  # Only the network's sysctls belong to the namespace. The kubelet writes these others, so it gets copies.
  mount --bind /proc/sys /proc/sys && mount --bind /proc/sys/net /proc/sys/net && mount -o remount,bind,ro /proc/sys
  for file in kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes} vm/{overcommit_memory,panic_on_oom}; do
    cat "/proc/sys/$file" >"$machine/sysctl/${file##*/}"
    mount --bind "$machine/sysctl/${file##*/}" "/proc/sys/$file"
  done
  mount --bind /dev/null /dev/kmsg
  # A node starts from the /etc of the host, and not from that of the control plane, which has its keys.
  [ "$1" = control-plane ] || umount -l /etc
  mount -t overlay overlay -o "lowerdir=/etc,upperdir=$machine/etc,workdir=$machine/work" /etc
  mount --bind "$machine/lib" /var/lib && mount --bind "$machine/log" /var/log && mount -t tmpfs tmpfs /run
  rm -rf /etc/resolv.conf /etc/hosts /etc/kubernetes /etc/cni
  echo "nameserver $load_balancer" >/etc/resolv.conf
  echo "127.0.0.1 localhost $1" >/etc/hosts
  tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
  sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0
}

# add_pod_routes [N] routes the pod ranges of all nodes, except that of node N.
add_pod_routes() {
  local node
  for node in $(seq "$NODES"); do [ "$node" = "${1:-}" ] || ip route add "10.244.$node.0/24" via "172.30.0.1$node"; done
}
