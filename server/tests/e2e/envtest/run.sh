#!/usr/bin/env bash
# Runs the test suites that `.ci/tools.sh envtest` has compiled, or those whose path matches PATTERN. With the directory
# of the real etcd, kube-apiserver and kubectl as ASSETS, it shows how they fare there.
#
# usage: server/tests/e2e/envtest/run.sh ASSETS [PATTERN]
set -euo pipefail
export KUBEBUILDER_ASSETS=$(realpath "$1")
suites=${HOLDFAST_CACHE:-$HOME/.cache/holdfast}/tools/bin/envtest-suites
logs=$(mktemp -d)
# This spec of JobSet also fails with the real kube-apiserver.
skip="ElasticJobSet feature gate is disabled.*rejects updates to parallelism"
status=0
for suite in $(cd "$suites" && find . -name suite.test -printf '%h\n' | cut -c3- | sort | grep -E "${2:-.}"); do
  log=$logs/${suite//\//-}.log
  SECONDS=0
  if (cd "$suites/$suite" && ./suite.test -test.timeout=20m -ginkgo.no-color -ginkgo.skip="$skip") >"$log" 2>&1; then
    result=passed
  else
    result="FAILED, see $log" status=1
  fi
  printf '%-50s %4d s  %s  %s\n' "$suite" $SECONDS "$(grep -oE '[0-9]+ Passed \| [0-9]+ Failed' "$log" | tail -1)" "$result"
done
[ $status != 0 ] || rm -r "$logs"
exit $status
