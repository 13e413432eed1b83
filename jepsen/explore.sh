#!/usr/bin/env bash
# With new seeds each time and until the time is over: all tests, a real Kubernetes control plane whose members are
# killed, and real faults under our checkers and those of etcd's robustness suite.
# In the end it shows how to repeat each case that failed, and fails if there is one.
#
# usage: jepsen/explore.sh MINUTES
set -euo pipefail
cd "$(dirname "$0")/.."

end=$(($(date +%s) + $1 * 60))
folder=target/explore
failed=$folder/failed
mkdir -p "$folder"
: >"$failed"

# Finds the cases that failed in the output of `cargo test` or `jepsen suite`, and adds the commands that repeat them. A
# test that has several seeds prints the bad one last.
note() {
  awk '
    function tell(command) { print command; told++; here++ }
    function finish() {
      if (test != "") tell(seed "cargo test --workspace --locked " target " -- --include-ignored --exact --nocapture " test)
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
    /^error: test failed, to rerun pass / && !here { tell("cargo test --workspace --locked " target) }
    /^once more: / { sub(/^once more: /, ""); tell($0) }
    END { if (!told) print "(see " FILENAME ")" }
  ' "$1" | tee -a "$failed"
}

finish() {
  [ -s "$failed" ] || exit "$1"
  printf '\nThese cases failed. Each line repeats one; the output is in %s:\n' "$folder"
  cat "$failed"
  exit 1
}

# Runs a command and, if it fails, notes what failed, and keeps the output.
try() {
  local log=$folder/$1.log
  shift
  if "$@" 2>&1 | tee "$log"; then rm "$log"; else note "$log"; fi
}

# What does not compile would fail again and again.
cargo test --workspace --locked --no-run
trap 'finish $?' EXIT
while [ "$(date +%s)" -lt "$end" ]; do
  seed=$(date +%s)
  try "$seed-tests" env EXPLORE=1 SEEDS=300 cargo test --workspace --locked --no-fail-fast --lib --test '*'
  try "$seed-kubernetes" .ci/test-long.sh control-plane
  try "$seed-faults" env MINUTES=10 SEED="$seed" .ci/test-long.sh faults robustness
done
