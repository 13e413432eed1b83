#!/usr/bin/env bash
# Runs the conformance suite of Kubernetes on a new cluster, and prints a table by SIG. Fails unless each selected test
# has its expected result. RESUME=1 continues the last run of the same binary with the tests that have not passed.
#
# usage: make conformance [SERVER=holdfast|kube-apiserver|reference] [FAULTS=1] [FOCUS=REGEX] [RESUME=1] [PROCS=12] [TIMEOUT=3h]
set -euo pipefail
. "$(dirname "$0")/lib.sh"
cluster=$here/cluster.sh
results=$(realpath -m "$here/../../../../target/conformance/${SERVER:-holdfast}${FAULTS:+-faults}")
run=$(date +%Y%m%d-%H%M%S)
python3 "$here/results.py" "$results" "--$([ "${RESUME:-}" = 1 ] && echo resume || echo start)" "${BINARY:-$here/../../../../target/quick/holdfast}"

ginkgo() {
  "$cluster" enter ginkgo --no-color --silence-skips --output-dir="$results" "$@" "$(realpath "$tools/e2e.test")" -- \
    --provider=skeleton --kubeconfig=/etc/kubernetes/super-admin.conf --disable-log-dump --dump-logs-on-failure=false
}

# Each minute, kills or isolates the leader in turn.
inject_faults() {
  while [ ! -e "$results/$run.json" ]; do
    for fault in kill-leader isolate-leader; do sleep 50 && "$cluster" $fault || true; done
  done
}

# Prints the CPU time and the peak memory of the servers since they last started.
report_usage() {
  local pids
  pids=$(cat "$dir"/member*/*.pid)
  "$cluster" enter awk -v tick="$(getconf CLK_TCK)" '
    FILENAME ~ /stat$/ { cpu += $14 + $15 }
    /^VmHWM/ { memory += $2 }
    END { printf "All servers together: %.0f s of CPU, and a peak of %.0f MB of memory.\n", cpu / tick, memory / 1000 }
  ' $(printf '/proc/%s/stat ' $pids) $(printf '/proc/%s/status ' $pids)
}

"$cluster" up
trap 'jobs -pr | xargs -r kill || true; "$cluster" down' EXIT
ginkgo --dry-run --focus='\[Conformance\]' --json-report=0-tests.json >/dev/null
focus=$(python3 "$here/results.py" "$results" --remaining --focus="${FOCUS:-}")
if [ -n "$focus" ]; then
  step "Running the tests. To follow them: tail -f $results/$run.log"
  [ -z "${FAULTS:-}" ] || inject_faults &
  ginkgo --procs="${PROCS:-12}" --timeout="${TIMEOUT:-3h}" --focus="$focus" --json-report="$run.json" >"$results/$run.log" 2>&1 || true
  [ -e "$results/$run.json" ] || fail "The suite wrote no report; see $results/$run.log"
  wait
  touch "$results/hashes-unverified"
  await 60 "$cluster" hashes || fail "The members do not have the same hash."
  rm "$results/hashes-unverified"
  [ -n "${FAULTS:-}" ] || report_usage | tee "$results/$run.usage"
fi
python3 "$here/results.py" "$results" --focus="${FOCUS:-}" | tee "$results/results.md"
