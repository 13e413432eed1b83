#!/usr/bin/env bash
# Enables each mutant (see store/state/src/mutant.rs) in turn. Its test must fail, and for the expected reason.
#
# usage: make test-long PARTS=mutants [ONLY="NAME.."]
set -euo pipefail
cd "$(dirname "$0")/.."

cluster=multi_node::cluster_invariants_hold_under_random_faults
node=single_node::invariants_hold_across_crashes
watch=random::every_watcher

# name, test target, test, a regular expression for the failure. (Members that forget their votes are quarantined by the others.)
mutants="
skip-fsync            simulation $node    was visible before|This part was synced
purge-before-flush    simulation $node    the log begins after entry
vote-forgotten        simulation $cluster voted for .* and restarted|went back from term|has two leaders|only 0 members of [0-2] accept writes
ack-before-sync       simulation $cluster acknowledged .* and restarted
quorum-loss-unnoticed simulation $cluster a majority is connected, but
unknown-outcome-reported-as-rejected  simulation $cluster which no operation requested|returned Rejected and took effect
forward-term-unchecked      simulation multi_node::a_delayed_write took effect at .* and again
repeated-after-higher-vote  simulation multi_node::clients_do_not_notice took effect at .* and again
repeated-after-snapshot     simulation multi_node::a_write_within_a_snapshot took effect at .* and again
read-unconfirmed      simulation $cluster was observed before its invocation
read-confirmed-by-minority  simulation multi_node::two_of_five_members a minority has confirmed
read-locally          simulation $cluster was observed before its invocation
read-before-apply     simulation $cluster was observed before its invocation
renewal-unconfirmed   simulation multi_node::paused_leader_confirms_leadership renewed lease .* until
voters-changed-without-majority  simulation multi_node::replacing_a_member has cost the quorum
revision-skipped      watch      $watch   events are missing
events-repeated       watch      $watch   were duplicated
overflow-lost         watch      $watch   events are missing|before all events were delivered
cut-off-unnoticed     server     partitions::an_isolated_follower the watch should end
"

# Some mutants need a rare combination of faults.
export SEEDS=300 LONG=1
cargo_test() { cargo test --locked --features integration,holdfast-state/mutants "$@"; }
cargo_test --no-run --test simulation --test watch --test server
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
