#!/usr/bin/env bash
# Builds target/dist/holdfast: a self-contained binary with RocksDB and libstdc++ linked statically. Then
# packages it in target/packages.
#
# usage: .ci/dist.sh [--pgo]
set -euo pipefail
cd "$(dirname "$0")/.."
binary=target/dist/holdfast

# The linker uses the first libstdc++ that it finds, and this directory contains only the static one.
static=$PWD/target/static-libstdc++
mkdir -p "$static"
ln -sf "$("${CXX:-g++}" -print-file-name=libstdc++.a)" "$static/"
server=(cargo rustc --profile dist --locked -p holdfast-server --bin holdfast)
build() { ROCKSDB_COMPILE=1 "${server[@]}" "$@" -- -L "native=$static"; }

echo "The first build compiles RocksDB, and takes about half an hour on two cores."
if [ "${1:-}" = --pgo ]; then
  .ci/tools.sh rocksdb etcd kubernetes kwok
  cargo build --profile dist --locked -p holdfast-benches
  # With --target, RUSTFLAGS do not apply to build scripts. The benchmarks kill their servers, so the PGO counters are
  # kept in a memory-mapped file. That mode does not support value profiling.
  host=$(rustc --print host-tuple)
  binary=target/$host/dist/holdfast
  profile=$PWD/target/holdfast.profdata
  RUSTFLAGS="-Cprofile-generate -Cllvm-args=-runtime-counter-relocation -Cllvm-args=-disable-vp" "${server[@]}" --target "$host"
  benches/pgo.sh "$binary" "$profile"
  RUSTFLAGS="-Cprofile-use=$profile -Cllvm-args=-disable-vp" build --target "$host"
else
  build
fi

glibc=$(objdump -T "$binary" | grep -o 'GLIBC_[0-9][0-9.]*' | sort -V | tail -1)
echo "$binary ($(du -h --apparent-size "$binary" | cut -f1)) runs on Linux ($(uname -m)) with glibc ${glibc#GLIBC_} or newer."
echo "It needs $(readelf -d "$binary" | sed -n 's/.*NEEDED.*\[\(.*\)\]/\1/p' | xargs)."
.ci/package.sh "$binary" target/packages
echo "To deploy them, see docs/operations/deploy.md."
