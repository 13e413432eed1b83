#!/usr/bin/env bash
# Runs the tests that are too slow for every change: all parts, or the named ones. Continues after a failure.
#
# usage: make test-long [PARTS="faults mutants"]
set -euo pipefail
cd "$(dirname "$0")/.."
parts=(faults controls robustness delays repetitions seeds benches browser clients kube-rs kueue envtest library etcd-only package control-plane cluster etcd-e2e upgrade doc mutants dist deploy)
holdfast=$PWD/target/debug/holdfast
sudo=$([ "$(id -u)" = 0 ] || echo sudo)
# The upgrade test starts from the last release. Until there is one, it starts from this commit.
previous=bc29944407f2a2788ab4bc663a903285696e119a

# Runs `cargo test`, which would succeed if a filter matched no test.
tests() {
  cargo test --locked --features integration --no-fail-fast "$@" | tee target/test-long.log
  grep -qE '^test result: ok\. [1-9]' target/test-long.log || { echo "No test matches: $*" >&2 && return 1; }
}
tests_as_root() { tests ${sudo:+--config 'target."cfg(unix)".runner="sudo -E"'} "$@"; }

# Runs real clusters under each type of fault, with our checkers.
part_faults() {
  tests_as_root --test processes -- --ignored partitions::
  $sudo target/debug/jepsen suite --binary "$holdfast" --minutes "${MINUTES:-3}" --converge-ms 30000 --seed "${SEED:-15}"
}

# Control experiments on upstream etcd: the harness must pass it, and must detect injected errors.
part_controls() { tests_as_root --test processes -- --ignored --test-threads=1 cluster::; }

# The traffic generators and checkers of etcd's robustness suite.
part_robustness() {
  .ci/tools.sh robustness
  $sudo target/debug/jepsen robustness --checker "$(command -v robustness)" --binary "$holdfast" --seed "${SEED:-1}"
}

# Both kinds of checkers with the delays of three regions, where many requests are in flight during each fault.
part_delays() {
  .ci/tools.sh robustness
  local options=(--binary "$holdfast" --round-trip-ms 20 --sync-ms 1 --converge-ms 30000 --seed "${SEED:-15}")
  $sudo target/debug/jepsen suite "${options[@]}" --minutes "${MINUTES:-3}"
  $sudo target/debug/jepsen robustness "${options[@]}" --checker "$(command -v robustness)"
}

# `make test`, with all repetitions of its randomized tests.
part_repetitions() { LONG=1 make --no-print-directory test; }

# The subcommands of the benchmark tool that generate load.
part_benches() { tests --test commands -- --ignored; }

# The operator example and the client's `kube` feature.
part_kube-rs() {
  cargo clippy --locked -p operator-example -p holdfast-client --all-targets -- -D warnings
  tests -p operator-example -p holdfast-client --lib --test operator
  tests -p operator-example -p holdfast-client --doc
  tests --test server -- --ignored example_operator
}

# The simulation, with more cases than in `make test`.
part_seeds() {
  SEEDS=${SEEDS:-500} tests --test simulation -- --include-ignored multi_node::
}

part_browser() {
  .ci/tools.sh browser
  tests --test server -- --ignored ui::
}

# Third-party client libraries.
part_clients() {
  .ci/tools.sh clients
  tests --test server -- --ignored operators:: client_go_informer kube_apiservers_storage
}

# A real operator that depends on admission webhooks.
part_kueue() {
  .ci/tools.sh kueue
  tests --test server -- --ignored kueue::
}

# Twenty control planes at once, and test suites that use envtest. RUN selects a subset.
part_envtest() {
  .ci/tools.sh envtest
  assets=$("$holdfast" envtest --dir target/envtest)
  KUBEBUILDER_ASSETS=$assets "$HOLDFAST_CACHE/tools/bin/envtest-suites/startup" 20
  server/tests/e2e/envtest/run.sh "$assets" "${RUN:-}"
}

# Builds each published crate from its package alone.
part_package() { make --no-print-directory package; }

# The store as a dependency of a project outside of the workspace.
part_library() { tests --test library -- --ignored; }

# The tests of etcd's API, on a binary without the feature `kubernetes`.
part_etcd-only() {
  local build=(-p holdfast-server --locked --no-default-features --features rocksdb,mimalloc,cli)
  cargo build "${build[@]}" --profile quick
  mv target/quick/holdfast target/holdfast-etcd-only
  export HOLDFAST_BIN=$PWD/target/holdfast-etcd-only
  tests --test server -- --ignored without_kubernetes::
  tests --test server --test live -- etcd:: ::holdfast --skip passwords_and_tokens_do_not_leak
}

# Upstream kube-apiserver, kube-controller-manager and kube-scheduler.
part_control-plane() {
  .ci/tools.sh kubernetes kwok clients
  tests --test server -- --ignored control_plane
}

# Real nodes that kubeadm has joined to three members.
part_cluster() {
  .ci/tools.sh kubernetes kubectl nodes
  $sudo env BINARY="$holdfast" HOLDFAST_CACHE="$HOLDFAST_CACHE" server/tests/e2e/cluster/smoke.sh
}

# etcd's own end-to-end tests. RUN selects a subset.
part_etcd-e2e() {
  .ci/tools.sh go
  server/tests/e2e/etcd.sh "$holdfast" "${RUN:-}"
}

# A rolling upgrade from the previous version, or from the binary in HOLDFAST_RELEASED_BIN.
part_upgrade() {
  if [ -z "${HOLDFAST_RELEASED_BIN:-}" ]; then
    tag=$(git describe --tags --abbrev=0 --match 'v*' 2>/dev/null) || tag=$previous
    sources=target/released/$tag
    mkdir -p "$sources"
    git archive "$tag" | tar -x -C "$sources"
    make -C "$sources" quick
    export HOLDFAST_RELEASED_BIN=$PWD/$sources/target/quick/holdfast
  fi
  tests --test server -- --ignored upgrade::
}

# Builds the API documentation and checks its links.
part_doc() { make --no-print-directory doc; }

# Failpoints that deliberately break a guarantee. A test must catch each one. ONLY selects a subset.
part_mutants() { jepsen/mutants.sh ${ONLY:-}; }

# Checks that the `make dist` binary is self-contained, and works with etcdctl and kubectl, in a cluster, across
# kills, and under hostile requests.
part_dist() {
  make --no-print-directory dist
  if ldd target/dist/holdfast | grep -E 'rocksdb|stdc\+\+'; then return 1; fi
  HOLDFAST_BIN=$PWD/target/dist/holdfast tests --test server --test processes -- etcdctl_ kubectl:: kill_loop:: \
    amplification:: deadlines:: unreadable:: expensive_requests:: resource_exhaustion::
}

# Installs the .deb, runs the image under containerd, and has Prometheus monitor a cluster of both.
part_deploy() {
  .ci/tools.sh deploy kubectl
  make --no-print-directory dist
  $sudo env PATH="$PATH" HOLDFAST_CACHE="$HOLDFAST_CACHE" server/tests/e2e/packages/test.sh target/packages
}

[ $# != 0 ] || set -- "${parts[@]}"
for part; do
  [[ " ${parts[*]} " = *" $part "* ]] || { echo "Unknown part: $part. The parts are: ${parts[*]}" >&2 && exit 2; }
done
summary='' status=0
for part; do
  echo "=== $part"
  SECONDS=0
  # Run outside a condition, because bash ignores `set -e` inside one.
  set +e
  (set -e && "part_$part")
  code=$?
  set -e
  if [ $code = 0 ]; then result=passed; else result=FAILED status=1; fi
  summary+=$(printf '\n%-14s %s in %d:%02d' "$part" $result $((SECONDS / 60)) $((SECONDS % 60)))
done
echo "$summary"
exit $status
