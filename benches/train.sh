#!/usr/bin/env bash
# Lets a server that counts its own branches do a little of every work, and writes the counts for the compiler.
#
# The compiler makes code small that never ran here. So a new hot path needs a line below.
#
# usage: benches/train.sh SERVER PROFILE     `make train` calls it
set -euo pipefail
server=$1 profile=$2

# It must be of the compiler's own LLVM.
merge=$(rustc --print target-libdir)/../bin/llvm-profdata
[ -x "$merge" ] || rustup component add llvm-tools || {
  echo "benches/train.sh: $merge is missing. Install Rust's llvm-tools, or build without training: TRAIN=0" >&2
  exit 1
}

counts=$(mktemp -d)
trap 'rm -rf "$counts"' EXIT
# %c keeps the counts in the file all the time, because benchmarks kill their servers. %m lets all servers share it.
export LLVM_PROFILE_FILE=$counts/%m%c.profraw

work() {
  echo "training: $*"
  target/dist/holdfast-bench "$@" --holdfast "$server" >"$counts/log" 2>&1 || { cat "$counts/log" >&2; exit 1; }
}
work compare --quick --servers holdfast
work compare --quick --servers holdfast --nodes 3 --tls
work compare --quick --api
work catchup --servers holdfast --mib 32 --seconds 15
work access --servers holdfast --rounds 3
work objects --servers holdfast --rounds 3 --definitions 100
work control-plane --servers holdfast --rounds 1

"$merge" merge -o "$profile" "$counts"/*.profraw
