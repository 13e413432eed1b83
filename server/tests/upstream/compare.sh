#!/usr/bin/env bash
# Sends the same CEL expressions and API requests to Kubernetes and to Holdfast. With RECORD=1 it saves the responses of
# Kubernetes, which `make test` then replays.
#
# usage: make compare-api [RECORD=1] [SEED=1]
set -euo pipefail
cd "$(dirname "$0")/../../.."
cel=$PWD/server/machinery/tests/cel
export ANSWERS=$PWD/target/cel.json.gz
[ -z "${RECORD:-}" ] || ANSWERS=$cel/recorded.json.gz

.ci/tools.sh go
CGO_ENABLED=0 go -C server/tests/upstream run -trimpath ./cel "$cel/input.yaml" "${SEED:-1}" 12000 >target/cel.json
gzip <target/cel.json >"$ANSWERS"
cargo test --locked --features integration --test cel
CASES=ownership: cargo test --locked --features integration --test server -- --ignored --nocapture --test-threads=1 api::differential:: api::kubectl::
