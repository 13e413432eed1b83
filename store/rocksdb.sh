#!/usr/bin/env bash
# Provides the RocksDB library and links `.rocksdb` to its folder, where cargo looks for it.
#
# The RocksDB project publishes every release for the JVM on Maven Central. The shared library in that file has the
# whole C interface, so Holdfast can use it, too. The download takes seconds; compiling takes about six minutes on two
# cores. If no published library fits, store/rocksdb-compile.sh compiles the sources.
#
# usage: store/rocksdb.sh
set -euo pipefail
cd "$(dirname "$0")/.."

# For a new version of the crate `librocksdb-sys`, change both lines.
published=11.8.1
checksum=826c39c35f6a59b7ec9833dd0a813188f310506129ef5e19518611ddbc67ad2d

home=${HOLDFAST_CACHE:-$HOME/.cache/holdfast}
dir=$home/rocksdb-$published-published
central=${MAVEN_CENTRAL:-https://repo1.maven.org/maven2}
jar=rocksdbjni-$published-linux64.jar

link() { ln -sfn "$1" .rocksdb; }
compile() {
  echo "RocksDB: $1. Compiling the sources instead." >&2
  link "$(store/rocksdb-compile.sh)"
  exit 0
}

wanted=$(awk '$0 == "name = \"librocksdb-sys\"" { getline; gsub(/version = |"|.*\+/, ""); print; exit }' Cargo.lock)
[ "$wanted" = "$published" ] || compile "Cargo.lock asks for $wanted, and store/rocksdb.sh knows the checksum of $published only"
case $(uname -m) in
  x86_64) library=librocksdbjni-linux64.so ;;
  *) library=librocksdbjni-linux-$(uname -m).so ;;
esac
getconf GNU_LIBC_VERSION >/dev/null 2>&1 || compile "the published library needs glibc"

if [ ! -f "$dir/librocksdb.so" ]; then
  echo "RocksDB $published: fetching the published library (32 MB, some seconds)" >&2
  part=$(mktemp -d)
  trap 'rm -rf "$part"' EXIT
  # Maven may be set up with mirrors that curl does not know.
  curl -fsSL --retry 3 --connect-timeout 20 --max-time 300 -o "$part/$jar" "$central/org/rocksdb/rocksdbjni/$published/$jar" ||
    mvn -q dependency:copy -Dartifact="org.rocksdb:rocksdbjni:$published:jar:linux64" -DoutputDirectory="$part" >&2 ||
    compile "$central cannot be reached"
  echo "$checksum  $part/$jar" | sha256sum --check --status ||
    { echo "store/rocksdb.sh: $jar has another checksum than expected. It is not used. Is there a proxy that changes downloads?" >&2; exit 1; }
  unzip -qo "$part/$jar" "$library" -d "$part" || compile "there is no published library for $(uname -m)"
  mkdir -p "$dir"
  # The library's name is its full path, so programs find it without a search path.
  patchelf --set-soname "$dir/librocksdb.so" --output "$part/librocksdb.so" "$part/$library"
  cp "$part/librocksdb.so" "$dir/.part.$$" && mv "$dir/.part.$$" "$dir/librocksdb.so"
fi
link "$dir"
