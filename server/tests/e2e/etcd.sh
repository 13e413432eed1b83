#!/usr/bin/env bash
# Runs etcd's end-to-end tests (go.etcd.io/etcd/tests/v3/common) with Holdfast as `etcd`, with the real etcdctl and
# etcdutl from PATH. Their version is the one in jepsen/robustness/go.mod.
#
# usage: server/tests/e2e/etcd.sh BINARY [PATTERN]
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")/../../../jepsen/robustness"

# TestAuthority reads the debug log of Go's HTTP/2 server.
# TestVerifyHashKVAfterCompactAndDefrag expects etcd's hash after a compaction: see docs/reference/etcd-compatibility.md.
skip='^(TestAuthority|TestVerifyHashKVAfterCompactAndDefrag)$'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
go mod download go.etcd.io/etcd/tests/v3
# The tests write into their own directory, and their go.mod points at the other directories of etcd's repository.
cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)" "$work/tests"
mkdir "$work/bin"
ln -s "$binary" "$work/bin/etcd"
ln -s "$(command -v etcdctl)" "$(command -v etcdutl)" "$work/bin/"
cd "$work/tests"
sed -i -e '/^replace (/,/^)/d' -e '/^toolchain /d' go.mod
CGO_ENABLED=0 go test -mod=mod -trimpath -vet=off -tags e2e -c -o "$work/common.test" ./common

cd common
status=0
E2E_TEST_MINIMAL=true "$work/common.test" --bin-dir "$work/bin" -test.v -test.timeout 60m -test.skip "$skip" \
  -test.run "${2:-.}" 2>&1 | tee "$work/log" | grep --line-buffered -E '^(--- |PASS|FAIL|panic)' || status=$?
if [ "$status" != 0 ]; then
  cp "$work/log" "$(dirname "$binary")/etcd-e2e.log"
  echo "full output: $(dirname "$binary")/etcd-e2e.log"
fi
exit "$status"
