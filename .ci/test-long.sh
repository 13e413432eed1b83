#!/usr/bin/env bash
# The tests that are too slow for every change. Runs all parts, or the named ones, and goes on after a failure.
#
# usage: make test-long [PARTS="faults mutants"]
set -euo pipefail
cd "$(dirname "$0")/.."
parts=(faults controls robustness seeds browser clients control-plane etcd-e2e upgrade doc mutants dist)
holdfast=$PWD/target/debug/holdfast
sudo=$([ "$(id -u)" = 0 ] || echo sudo)

tests() { cargo test --workspace --locked --no-fail-fast "$@"; }

# Real clusters under each kind of fault, with our checkers.
part_faults() {
  tests --test processes -- --ignored partitions::
  target/debug/jepsen suite --binary "$holdfast" --minutes "${MINUTES:-3}" --converge-ms 30000 --seed "${SEED:-15}"
}

# The same harness on the real etcd: it must pass, and deliberate errors must be found.
part_controls() { tests --test processes -- --ignored --test-threads=1 cluster::; }

# The traffic and the checkers of etcd's robustness suite.
part_robustness() {
  .ci/tools.sh robustness
  $sudo target/debug/jepsen robustness --checker "$(command -v robustness)" --binary "$holdfast" --seed "${SEED:-1}"
}

# The simulation and the fuzzers, with more cases than `make test` has.
part_seeds() {
  SEEDS=${SEEDS:-500} tests --test simulation -- --include-ignored many_nodes::
  BODIES=200000 tests --test api decoding::
}

part_browser() {
  .ci/tools.sh browser
  tests --test api -- --ignored face::
}

# Other people's client libraries.
part_clients() {
  .ci/tools.sh clients
  tests --test api --test cluster -- --ignored operators:: kube_apiservers_storage
  HOLDFAST_BIN=$holdfast cargo test --locked --manifest-path server/tests/operators/etcd_client/Cargo.toml --target-dir target/etcd-client
}

# The real kube-apiserver, controller manager and scheduler.
part_control-plane() {
  .ci/tools.sh kubernetes clients
  tests --test api --test cluster -- --ignored control_plane
}

# etcd's own end-to-end tests. RUN selects some of them.
part_etcd-e2e() {
  .ci/tools.sh go
  jepsen/etcd-e2e.sh "$holdfast" "${RUN:-}"
}

# A rolling upgrade from the last tagged version, or from the binary in HOLDFAST_RELEASED_BIN.
part_upgrade() {
  if [ -z "${HOLDFAST_RELEASED_BIN:-}" ]; then
    tag=$(git describe --tags --abbrev=0 --match 'v*' 2>/dev/null) || { echo "No version is tagged yet." && return; }
    sources=target/released/$tag
    mkdir -p "$sources"
    git archive "$tag" | tar -x -C "$sources"
    make -C "$sources" quick
    export HOLDFAST_RELEASED_BIN=$PWD/$sources/target/quick/holdfast
  fi
  tests --test cluster -- --ignored upgrade::
}

# The crates' documentation and its links.
part_doc() { make --no-print-directory doc; }

# Failpoints that break guarantees on purpose: a test must catch each of them. ONLY selects some of them.
part_mutants() { jepsen/mutants.sh ${ONLY:-}; }

# The binary of `make dist` is self-contained, and works with etcdctl and kubectl, in a cluster and over kills.
part_dist() {
  make --no-print-directory dist
  if ldd target/dist/holdfast | grep -E 'rocksdb|stdc\+\+'; then return 1; fi
  HOLDFAST_BIN=$PWD/target/dist/holdfast tests --test etcd --test api --test processes -- etcdctl:: kubectl:: kill_loop::
}

[ $# != 0 ] || set -- "${parts[@]}"
for part; do
  [[ " ${parts[*]} " = *" $part "* ]] || { echo "Unknown part: $part. The parts are: ${parts[*]}" >&2 && exit 2; }
done
summary='' status=0
for part; do
  echo "=== $part"
  SECONDS=0
  # Not in a condition, where bash would ignore `set -e`.
  set +e
  (set -e && "part_$part")
  code=$?
  set -e
  if [ $code = 0 ]; then result=passed; else result=FAILED status=1; fi
  summary+=$(printf '\n%-14s %s in %d:%02d' "$part" $result $((SECONDS / 60)) $((SECONDS % 60)))
done
echo "$summary"
exit $status
