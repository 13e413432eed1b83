#!/usr/bin/env bash
# Runs libFuzzer on the named targets, or on all. The corpus and the failing inputs are kept in target/fuzz.
#
# usage: make fuzz [TARGET="kubernetes etcd"] [MINUTES=10]
set -euo pipefail
cd "$(dirname "$0")/../.."
RUSTC_WORKSPACE_WRAPPER=$PWD/jepsen/fuzz/instrument.sh \
  cargo build --locked --example fuzz --features holdfast-fuzz/libfuzzer
fuzzer=target/debug/examples/fuzz
[ $# != 0 ] || set -- $(basename -s .rs jepsen/fuzz/src/targets/*.rs | grep -vx mod)

# The short string literals of the code under test.
mkdir -p target/fuzz
grep -rhoE --include='*.rs' --exclude-dir=tests --exclude=tests.rs '"[[:alnum:]$/._-]{3,60}"' server/{apiserver,etcd,machinery}/src |
  sort -u >target/fuzz/dictionary

failed=()
for target; do
  directory=target/fuzz/$target
  mkdir -p "$directory/corpus"
  # Inputs name webhooks and peers at any address, so the fuzzer gets a network that has only loopback.
  FUZZ_TARGET=$target FUZZ_CORPUS=$directory/corpus PATH=$PATH:/sbin:/usr/sbin \
    unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' - \
    $fuzzer "$directory/corpus" -artifact_prefix="$directory/" -dict=target/fuzz/dictionary \
    -max_total_time=$((${MINUTES:-10} * 60)) -max_len=200000 -timeout=30 -rss_limit_mb=2048 \
    -entropic_scale_per_exec_time=1 -print_funcs=0 -print_final_stats=1 || failed+=("$target")
done
[ ${#failed[@]} = 0 ] || {
  echo "Failed: ${failed[*]}. To reproduce: $fuzzer FILE. After the fix, move the file to jepsen/fuzz/regressions." >&2
  exit 1
}
