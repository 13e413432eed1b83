#!/usr/bin/env python3
"""Serves the images of an OCI archive as a read-only registry, for pods with `imagePullPolicy: Always`.

usage: registry.py ARCHIVE PORT
"""

import json
import shutil
import sys
import tarfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

with tarfile.open(sys.argv[1]) as archive:
    MANIFESTS = json.load(archive.extractfile("index.json"))["manifests"]
# By repository and tag, without the name of the registry.
DIGESTS = {manifest["annotations"]["io.containerd.image.name"].split("/", 1)[1]: manifest["digest"] for manifest in MANIFESTS}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        with tarfile.open(sys.argv[1]) as archive:
            try:
                repository, kind, reference = self.path.split("?")[0].removeprefix("/v2/").rsplit("/", 2)
                digest = DIGESTS.get(f"{repository}:{reference}", reference)
                entry = archive.getmember("blobs/" + digest.replace(":", "/"))
            except (KeyError, ValueError):
                return self.send_error(404)
            self.send_response(200)
            self.send_header("Content-Type", MANIFESTS[0]["mediaType"] if kind == "manifests" else "application/octet-stream")
            self.send_header("Content-Length", entry.size)
            self.send_header("Docker-Content-Digest", digest)
            self.end_headers()
            if self.command == "GET":
                shutil.copyfileobj(archive.extractfile(entry), self.wfile)

    do_HEAD = do_GET


ThreadingHTTPServer(("", int(sys.argv[2])), Handler).serve_forever()
