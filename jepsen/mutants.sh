#!/usr/bin/env bash
# Turns on each mutant (see store/src/mutant.rs) in turn. Its test must fail, and for the expected reason.
#
# usage: make test-long PARTS=mutants [ONLY="NAME.."]
set -euo pipefail
cd "$(dirname "$0")/.."

cluster=many_nodes::nothing_promised_is_broken_in_a_cluster
node=one_node::nothing_promised_is_broken_in_a_thousand_crashes
watch=random::every_watcher

# name, test target, test, a regular expression for the failure. (Members that forget their votes are quarantined by the others.)
mutants="
skip-fsync            simulation $node    was visible before|This part was synced
purge-before-flush    simulation $node    the log begins after entry
vote-forgotten        simulation $cluster voted for .* and started again|went back from term|has two leaders|only 0 members of [0-2] accept writes
ack-before-sync       simulation $cluster acknowledged .* and started again
leader-restored       simulation $cluster but another member applied|were known before it started
quorum-loss-unnoticed simulation $cluster a majority is connected, but
unknown-said-refused  simulation $cluster which no operation asked for
read-unconfirmed      simulation $cluster was known before
read-locally          simulation $cluster was known before
read-before-apply     simulation $cluster was known before
renewal-unconfirmed   simulation many_nodes::a_leader_that_stood_still said that lease .* lives until
revision-skipped      watch      $watch   events are missing
events-repeated       watch      $watch   came twice
overflow-lost         watch      $watch   events are missing|before all events were told
"

# Some mutants need a rare combination of faults.
export SEEDS=300
cargo_test() { cargo test --workspace --locked --features holdfast-state/mutants "$@"; }
cargo_test --no-run --test simulation --test watch
logs=target/mutants
mkdir -p "$logs"
status=0
while read -r name target test reason; do
  [ -n "$name" ] && [[ $# = 0 || " $* " = *" $name "* ]] || continue
  if HOLDFAST_MUTANT=$name RUST_BACKTRACE=0 cargo_test --test "$target" "$test" -- --nocapture >"$logs/$name.log" 2>&1 </dev/null; then
    echo "SURVIVED      $name: $test passes"
    status=1
  elif grep -qE "$reason" "$logs/$name.log"; then
    echo "caught        $name"
  else
    echo "OTHER FAILURE $name: expected /$reason/, see $logs/$name.log"
    status=1
  fi
done <<<"$mutants"
exit "$status"
