#!/usr/bin/env bash
# Runs a short version of each workload on an instrumented build, and merges the results into a PGO profile.
#
# The compiler optimises code that never ran here for size, so a new hot path needs a workload below.
#
# usage: benches/pgo.sh INSTRUMENTED_SERVER PROFILE     (called by `make dist PGO=1`)
# Needs target/dist/holdfast-bench, and `.ci/tools.sh kubernetes` and `.ci/tools.sh kwok` for the control plane.
set -euo pipefail
server=$1 profile=$2

# llvm-profdata must match the compiler's LLVM version.
profdata=$(rustc --print target-libdir)/../bin/llvm-profdata
[ -x "$profdata" ] || rustup component add llvm-tools || {
  echo "benches/pgo.sh: $profdata is missing. Install Rust's llvm-tools, or build without PGO=1." >&2
  exit 1
}

raw=$(mktemp -d)
trap 'rm -rf "$raw"' EXIT
# %c writes the counters continuously, because the benchmarks kill their servers. %m lets all servers share one file.
export LLVM_PROFILE_FILE=$raw/%m%c.profraw

run() {
  echo "PGO workload: $*"
  target/dist/holdfast-bench "$@" --holdfast "$server" >"$raw/log" 2>&1 || { cat "$raw/log" >&2; exit 1; }
}
run compare --quick --servers holdfast
run compare --quick --servers holdfast --members 3 --tls
run catchup --servers holdfast --mib 32 --seconds 15
run access --servers holdfast --rounds 3
run objects --servers holdfast --rounds 3 --crds 100
run control-plane --servers holdfast --rounds 1

"$profdata" merge -o "$profile" "$raw"/*.profraw
