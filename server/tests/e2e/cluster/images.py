#!/usr/bin/env python3
"""Writes an OCI archive with stand-ins for the images of the conformance suite and of kubeadm's addons.

usage: images.py KUBERNETES_SOURCE UNPACKED_DEBIAN_PACKAGES OUTPUT

The names come from the suite's source and from kubeadm. The contents are programs on the PATH.
"""

import glob
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from typing import NamedTuple

SOURCE, DEBS, OUTPUT = sys.argv[1:]
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
blobs, manifests = {}, []


class Link(NamedTuple):
    target: str


class Directory(NamedTuple):
    mode: int = 0o755


class Setuid(NamedTuple):
    content: bytes


def run(*command):
    return subprocess.run(command, capture_output=True, text=True).stdout


def read(path):
    with open(path, "rb") as file:
        return file.read()


def image_names():
    """Returns the full name of each image, by its constant in the suite or its last segment in kubeadm."""
    text = read(f"{SOURCE}/test/utils/image/manifest.go").decode()
    registries = dict(re.findall(r'^\t\t(\w+Registry): +"(.+)",', text, re.M))
    rows = re.findall(r'configs\[(\w+)\] = Config\{list\.(\w+), "(.+)", "(.+)"\}', text)
    names = {key: f"{registries[registry]}/{name}:{tag}" for key, registry, name, tag in rows}
    for name in run("kubeadm", "config", "images", "list", "--kubernetes-version", SOURCE.split("@")[-1]).split():
        names[name.split("/")[-1].split(":")[0]] = name
    return {**names, "metrics-server": "registry.k8s.io/metrics-server/metrics-server:local"}


def write_tar(archive, files):
    for path, content in files.items():
        entry = tarfile.TarInfo(path.lstrip("/"))
        entry.mode = 0o755
        if isinstance(content, Directory):
            entry.type, entry.mode = tarfile.DIRTYPE, content.mode
            archive.addfile(entry)
        elif isinstance(content, Link):
            entry.type, entry.linkname = tarfile.SYMTYPE, content.target
            archive.addfile(entry)
        else:
            if isinstance(content, Setuid):
                entry.mode, content = 0o6755, content.content
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


def blob(data, media_type):
    digest = hashlib.sha256(data).hexdigest()
    blobs[f"blobs/sha256/{digest}"] = data
    return {"mediaType": f"application/vnd.oci.image.{media_type}", "digest": f"sha256:{digest}", "size": len(data)}


def layer(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        write_tar(archive, files)
    return blob(buffer.getvalue(), "layer.v1.tar")


def programs(*names, directory="/usr/bin"):
    """Returns programs with their shared libraries."""
    files = {}
    for path in map(shutil.which, names):
        files[f"{directory}/{os.path.basename(path)}"] = read(path)
        files.update({library: read(library) for library in re.findall(r"(/\S+) \(0x", run("ldd", path))})
    return files


def image(keys, layers, **config):
    for name in sorted({NAMES[key] for key in keys.split()}):
        # The label makes each name an image of its own.
        runtime = {"Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"], "Labels": {"name": name}, **config}
        rootfs = {"type": "layers", "diff_ids": [one["digest"] for one in layers]}
        document = {"architecture": ARCHITECTURE, "os": "linux", "config": runtime, "rootfs": rootfs}
        manifest = {
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": blob(json.dumps(document).encode(), "config.v1+json"),
            "layers": layers,
        }
        annotations = {"io.containerd.image.name": name}
        manifests.append({**blob(json.dumps(manifest).encode(), "manifest.v1+json"), "annotations": annotations})


NAMES = image_names()
subprocess.run(["gcc", "-Os", "-static", "-o", f"{DEBS}/pause", f"{SOURCE}/build/pause/linux/pause.c"], check=True)
image("Pause pause", [layer({"/pause": read(f"{DEBS}/pause")})], Entrypoint=["/pause"], User="65535:65535")

busybox = glob.glob(f"{DEBS}/**/bin/busybox", recursive=True)[0]
base = layer({
    **{path: Directory() for path in "/bin /etc /home /root /usr/bin /usr/sbin /var/log /var/run".split()},
    "/tmp": Directory(0o1777),
    **{f"/bin/{applet}": Link("busybox") for applet in run(busybox, "--list").split()},
    "/bin/busybox": read(busybox),
    # Debian's busybox drops variables with a dash in their name, so `sh` is bash. A test needs the errors of `/bin/sh`.
    **programs("bash", directory="/bin"),
    "/usr/bin/sh": Link("/bin/bash"),
    "/etc/passwd": b"root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/home:/bin/false\nuser-defined-in-image:x:1000:1000::/home:/bin/sh\n",
    "/etc/group": b"root:x:0:\nnogroup:x:65534:\nuser-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n",
})
image("BusyBox", [base], Cmd=["sh"])
image("NonRoot", [base], Cmd=["sh"], User="1234")

tools = layer({
    **programs("curl", "dig", "getent", "ip", "nc.openbsd", "ss"),
    # The shell of Debian's busybox would prefer its own applets to these programs.
    "/bin/sh": Link("bash"),
    "/etc/nsswitch.conf": b"hosts: files dns\n",
    "/usr/bin/nc": Link("nc.openbsd"),
})
image("GlibcDnsTesting", [base, tools], Cmd=["bash"])

nginx = layer({
    **programs(f"{DEBS}/usr/sbin/nginx"),
    "/etc/nginx/nginx.conf": b"daemon off; user nobody nogroup; pid /tmp/nginx.pid; events {}\n"
    b"http { access_log /dev/stdout; server { listen 80; root /usr/share/nginx/html; } }\n",
    "/usr/share/nginx/html/index.html": b"Welcome to nginx!\n",
    "/var/lib/nginx": Directory(0o777),
    "/var/log/nginx": Directory(0o777),
})
image("Nginx NginxNew", [base, nginx], Cmd=["nginx"])

agnhost = layer({
    **programs("agnhost", directory=""),
    **{f"/localhost.{end}": read(f"{SOURCE}/test/images/agnhost/porter/localhost.{end}") for end in ("crt", "key")},
    "/agnhost-2": Link("agnhost"),
    "/uploads": Directory(),
})
image("Agnhost AgnhostPrev", [base, tools, agnhost], Entrypoint=["/agnhost"], Cmd=["pause"])
for name in ("Nautilus", "Kitten"):
    pages = layer({os.path.basename(path): read(path) for path in glob.glob(f"{SOURCE}/test/images/{name.lower()}/html/*")})
    image(name, [base, tools, agnhost, pages], Entrypoint=["/agnhost"], Cmd=["test-webserver"])

image("Nonewprivs", [layer({"/usr/bin/nnp": Setuid(read(shutil.which("nonewprivs")))})], Cmd=["nnp"])
image("APIServer", [layer(programs("sample-apiserver"))], Entrypoint=["sample-apiserver"])
image("Etcd", [layer(programs("etcd", directory="/usr/local/bin"))])
image("kube-proxy", [base, layer(programs("kube-proxy", "nft", directory="/usr/local/bin"))])
image("metrics-server", [layer(programs("metrics-server"))], Entrypoint=["metrics-server"])
image("coredns", [layer(programs("coredns"))], Entrypoint=["coredns"])

with tarfile.open(OUTPUT, "w") as output:
    index = json.dumps({"schemaVersion": 2, "manifests": manifests}).encode()
    write_tar(output, {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}', "index.json": index, **blobs})
