#!/usr/bin/env bash
# Installs and runs what `make dist` has packaged, and monitors it with Prometheus. It needs root, and changes nothing
# outside its own mount, network and PID namespaces.
#
# usage: server/tests/e2e/packages/test.sh DIRECTORY
set -euo pipefail
if [ $$ != 1 ]; then exec unshare --mount --net --pid --fork --kill-child --mount-proc "$0" "$(realpath "$1")"; fi
packages=$1
here=$(realpath "$(dirname "$0")")
prometheus=${HOLDFAST_CACHE:-$HOME/.cache/holdfast}/tools/bin/prometheus

step() { echo "--- $*"; }
# await COMMAND.. retries for up to a minute.
await() {
  for _ in $(seq 120); do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
  tail -n 5 /run/*.log >&2
  "$@"
}

mount -t tmpfs tmpfs /run
for directory in etc usr var; do
  mkdir -p /run/overlay/$directory/{upper,work}
  mount -t overlay overlay -o lowerdir=/$directory,upperdir=/run/overlay/$directory/upper,workdir=/run/overlay/$directory/work /$directory
done
ip link set lo up
for number in 1 2 3; do ip address add 10.0.0.$number/32 dev lo; done

step "The package installs, and systemd accepts its unit"
(cd "$packages" && sha256sum --check --quiet SHA256SUMS)
dpkg --install "$packages"/holdfast_*.deb
unit=/lib/systemd/system/holdfast.service
[ -z "$(systemd-analyze verify --man=no $unit 2>&1 | grep holdfast | tee /dev/stderr)" ]
systemd-analyze security --offline=true --threshold=20 $unit | tail -n 1

step "join and backup work with the unit's command and user"
# There is no systemd here, so this stands in for it.
mkdir -p /run/systemd/system
cat >/usr/local/bin/systemctl <<END
#!/bin/sh
[ "\$1" = enable ] || exit 0
[ \$(stat -c%U /var/lib/holdfast) = holdfast ] || chown -R holdfast: /var/lib/holdfast
setpriv --reuid=holdfast --regid=holdfast --clear-groups --no-new-privs $(sed -n 's/^ExecStart=//p' $unit) >/run/unit.log 2>&1 &
timeout 120 sh -c 'until grep -qs "ready to serve" /run/unit.log; do sleep 0.2; done'
END
chmod +x /usr/local/bin/systemctl
member() { echo "--name n$1 --address 10.0.0.$1 --set listen-metrics-urls=http://10.0.0.$1:2381"; }
holdfast init $(member 1) --data-dir /var/lib/n1 >/run/n1.log 2>&1 &
first=$!
await grep -q "ready to serve" /run/n1.log
join=$(grep -o 'join https.*' /run/n1.log)
# An earlier member has left its empty directory.
install -d -m700 -o holdfast -g holdfast /var/lib/holdfast
holdfast $join $(member 2)
HOLDFAST_PASSPHRASE=passphrase holdfast backup /run/backup
[ -z "$(find /etc/holdfast ! -user root)" ]
[ ! -e /var/lib/holdfast/etcdctl.env ]

step "The image joins the cluster under containerd"
containerd --root /run/containerd-root >/run/containerd.log 2>&1 &
await ctr version
ctr images import "$packages"/holdfast-*.oci.tar >/dev/null
image=$(sed -n 's/ *image: //p' /usr/share/holdfast/etcd-pod.yaml)
ctr run --rm --net-host --cgroup '' "$image" n3 holdfast $join $(member 3) </dev/null >/run/n3.log 2>&1 &
await grep -q "promoted to a voting member" /run/n3.log
holdfast status
export KUBECONFIG=/etc/holdfast/admin.kubeconfig
sed 's/ADDRESS/10.0.0.9/; s/NAME/n9/; s/^  priority: .*//' /usr/share/holdfast/etcd-pod.yaml | kubectl create --dry-run=server -f -

step "Prometheus finds all metrics of the alerts and the dashboard"
cat >/run/prometheus.yaml <<END
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [/usr/share/holdfast/alerts.yaml]
scrape_configs:
- job_name: holdfast
  static_configs: [{targets: [10.0.0.1:2381, 10.0.0.2:2381, 10.0.0.3:2381]}]
END
"$prometheus" --config.file=/run/prometheus.yaml --storage.tsdb.path=/run/prometheus >/run/prometheus.log 2>&1 &
# The metric of alarms exists only while one is active, so one is raised after all others have been found.
await python3 "$here/prometheus.py" metrics /usr/share/holdfast/dashboard.json etcd_debugging_server_alarms
kubectl create configmap written --from-literal=a=b
. /etc/holdfast/etcdctl.env
curl -fsS --cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" https://10.0.0.2:2379/v3/maintenance/alarm \
  -d '{"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": "1"}' >/dev/null
await python3 "$here/prometheus.py" metrics /usr/share/holdfast/dashboard.json

step "An alert fires when the leader is lost"
if python3 "$here/prometheus.py" firing HoldfastNoLeader 2>/dev/null; then exit 1; fi
kill -9 $first
pkill -9 -u holdfast
await python3 "$here/prometheus.py" firing HoldfastNoLeader
ctr tasks kill n3

step "Removing the package keeps the data"
dpkg --purge holdfast
[ -e /var/lib/holdfast/holdfast.yaml ]
