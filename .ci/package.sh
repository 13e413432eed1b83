#!/usr/bin/env bash
# Packages a binary for release: the binary itself, a .deb, an OCI image and their checksums.
#
# usage: .ci/package.sh BINARY DIRECTORY
set -euo pipefail
binary=$(realpath "$1")
mkdir -p "$2" && out=$(realpath "$2")
cd "$(dirname "$0")/.."
umask 022
version=$("$binary" version | sed -n 's/^Holdfast Version: //p')
arch=$(dpkg --print-architecture)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -f "$out"/holdfast[-_]* "$out/SHA256SUMS"

stripped=$out/holdfast-$version-linux-$arch
strip --strip-debug -o "$stripped" "$binary"

deb=$work/deb
share=$deb/usr/share
install -D "$stripped" "$deb/usr/bin/holdfast"
install -D -m644 -t "$deb/lib/systemd/system" server/deploy/holdfast.service
install -D -m644 -t "$share/holdfast" server/deploy/{alerts.yaml,dashboard.json,etcd-pod.yaml}
install -D -m644 -t "$share/doc/holdfast" README.md
find docs -type f -exec install -D -m644 {} "$share/doc/holdfast/{}" \;
install -m644 LICENSE "$share/doc/holdfast/copyright"
gzip -9n <docs/CHANGELOG.md >"$share/doc/holdfast/changelog.gz"
mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
"$binary" man "$share/man/man1" && gzip -9n "$share"/man/man1/*
"$binary" completion bash >"$share/bash-completion/completions/holdfast"
"$binary" completion zsh >"$share/zsh/vendor-completions/_holdfast"
"$binary" completion fish >"$share/fish/vendor_completions.d/holdfast.fish"
install -D -t "$deb/DEBIAN" server/deploy/debian/*
cat >"$deb/DEBIAN/control" <<END
Package: holdfast
Version: $version
Architecture: $arch
Maintainer: The Holdfast authors <holdfast@holdfast.invalid>
Section: database
Priority: optional
Installed-Size: $(du -sk --apparent-size "$deb" | cut -f1)
Depends: libc6 (>= $(objdump -T "$binary" | grep -o 'GLIBC_[0-9][0-9.]*' | sort -V | tail -1 | cut -d_ -f2)), libgcc-s1, passwd
Description: replicated store with the APIs of etcd and Kubernetes
 Holdfast is a Raft-replicated store for orchestrators: an etcd and a
 Kubernetes API server in one binary.
END
dpkg-deb --root-owner-group -Zgzip --build "$deb" "$out/holdfast_${version}_$arch.deb" >/dev/null

# The image has the binary, the libraries that it needs, and the system's CAs for OIDC issuers and webhooks.
root=$work/root
image=$work/image
install -D "$stripped" "$root/usr/local/bin/holdfast"
ln -s holdfast "$root/usr/local/bin/etcd"
for file in $(ldd "$binary" | grep -o '/[^ ]*') /etc/ssl/certs/ca-certificates.crt; do install -D "$file" "$root$file"; done
install -d -m1777 "$root/tmp"
install -d "$root/var/lib/holdfast"
mkdir -p "$image/blobs/sha256"

# blob TYPE stores its input, and prints the fields of its descriptor.
blob() {
  cat >"$work/blob"
  local digest size
  digest=$(sha256sum <"$work/blob" | cut -d' ' -f1) size=$(stat -c%s "$work/blob")
  mv "$work/blob" "$image/blobs/sha256/$digest"
  printf '"mediaType": "application/vnd.oci.image.%s", "digest": "sha256:%s", "size": %d' "$1" "$digest" "$size"
}
archive() { tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -C "$1" -c "${@:2}"; }
archive "$root" . >"$work/layer.tar"
layer=$(gzip -n <"$work/layer.tar" | blob layer.v1.tar+gzip)
config=$(blob config.v1+json <<END
{"architecture": "$arch", "os": "linux",
 "config": {"Entrypoint": ["/usr/local/bin/holdfast"], "Env": ["PATH=/usr/local/bin"], "WorkingDir": "/var/lib/holdfast",
  "Volumes": {"/var/lib/holdfast": {}}, "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}, "6443/tcp": {}}},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <"$work/layer.tar" | cut -d' ' -f1)"]}}
END
)
manifest=$(blob manifest.v1+json <<END
{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": {$config}, "layers": [{$layer}]}
END
)
echo '{"imageLayoutVersion": "1.0.0"}' >"$image/oci-layout"
cat >"$image/index.json" <<END
{"schemaVersion": 2, "manifests": [{$manifest,
 "annotations": {"io.containerd.image.name": "localhost/holdfast:$version", "org.opencontainers.image.ref.name": "$version"}}]}
END
archive "$image" oci-layout index.json blobs >"$out/holdfast-$version-$arch.oci.tar"

cd "$out"
sha256sum holdfast[-_]* >SHA256SUMS
du -h --apparent-size "$out"/holdfast[-_]* "$out/SHA256SUMS"
