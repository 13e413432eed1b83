#!/usr/bin/env bash
# Repeats these with new seeds until the time is up: all tests, a real Kubernetes control plane whose members are
# killed, and fault injection with our checkers and those of etcd's robustness suite.
# At the end it prints a command to reproduce each failure, and fails if there was one.
#
# usage: jepsen/explore.sh MINUTES
set -euo pipefail
cd "$(dirname "$0")/.."

end=$(($(date +%s) + $1 * 60))
dir=target/explore
failed=$dir/failed
mkdir -p "$dir"
: >"$failed"

# Finds the cases that failed in the output of `cargo test` or `jepsen suite`, and adds the commands that repeat them. A
# test that has several seeds prints the failing one last.
record_failures() {
  awk '
    function emit(command) { print command; emitted++; here++ }
    function finish() {
      if (test != "") emit(seed "cargo test --locked --features integration " target " -- --include-ignored --exact --nocapture " test)
      test = seed = ""
    }
    /^ +Running / {
      here = 0
      target = $NF
      gsub(/.*\/|-[0-9a-f]+\)$/, "", target)
      target = !/ unittests / ? "--test " target : / unittests src\/lib.rs / ? "--lib" : "--bins"
    }
    /^ +Doc-tests / { here = 0; target = "--doc" }
    /^---- .* stdout ----$/ { finish(); test = $2 }
    /^(failures:|test result: .*)$/ { finish() }
    test != "" && match($0, /SEED=[0-9]+/) { seed = substr($0, RSTART, RLENGTH) " " }
    # A process that was killed names no test.
    /^error: test failed, to rerun pass / && !here { emit("cargo test --locked --features integration " target) }
    /^to reproduce: / { sub(/^to reproduce: /, ""); emit($0) }
    END { if (!emitted) print "(see " FILENAME ")" }
  ' "$1" | tee -a "$failed"
}

finish() {
  [ -s "$failed" ] || exit "$1"
  printf '\nThese cases failed. Each line reproduces one; the output is in %s:\n' "$dir"
  cat "$failed"
  exit 1
}

# Runs a command and, if it fails, records the failures and keeps the output.
try() {
  local log=$dir/$1.log
  shift
  if "$@" 2>&1 | tee "$log"; then rm "$log"; else record_failures "$log"; fi
}

# Fail early on compile errors, which would otherwise repeat in every round.
cargo test --locked --features integration --no-run
trap 'finish $?' EXIT
while [ "$(date +%s)" -lt "$end" ]; do
  seed=$(date +%s)
  try "$seed-tests" env EXPLORE=1 LONG=1 SEEDS=300 cargo test --locked --features integration --no-fail-fast --tests
  try "$seed-kubernetes" .ci/test-long.sh control-plane
  try "$seed-faults" env MINUTES=10 SEED="$seed" .ci/test-long.sh faults robustness
done
