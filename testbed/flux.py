"""Flux's real source and kustomize controllers, as local processes against a devcluster.

The controllers have no prebuilt package, so the first use builds them from their Go modules.
"""

import os
import re
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Final

from devcluster import golang
from devcluster.cluster import DevCluster
from testbed.ports import free_port

VERSION: Final = "v1.9.6"
CONTROLLERS: Final = ("source-controller", "kustomize-controller")
# The version that source-controller pins is not available from every Go module proxy.
ARTIFACT_MODULE: Final = "github.com/fluxcd/pkg/artifact"
ARTIFACT_VERSION: Final = "v0.18.0"


def sources(controller: str) -> Path:
    return golang.download_module(f"github.com/fluxcd/{controller}@{VERSION}")


def program(controller: str) -> Path:
    """Build a controller unless the cache has it. A published module lacks its nested `api` module."""
    with tempfile.TemporaryDirectory() as scratch:
        copy = Path(scratch) / controller
        shutil.copytree(sources(controller), copy, copy_function=shutil.copyfile)
        copy.chmod(0o755)
        pins = re.sub(r"(?m)^replace \S+ => \./api$", "", (copy / "go.mod").read_text())
        if controller == "source-controller":
            pins += f"\nreplace {ARTIFACT_MODULE} => {ARTIFACT_MODULE} {ARTIFACT_VERSION}\n"
        (copy / "go.mod").write_text(pins)
        return golang.build(f"{controller}-{VERSION}", [*golang.QUICK, "-mod=mod", "."], copy) / controller


@contextmanager
def running_flux(cluster: DevCluster, directory: Path) -> Iterator[None]:
    """Install the CRDs, and run both controllers on loopback. `directory` gets their artifacts and logs."""
    cluster.kubectl("create", "namespace", "flux-system")
    for controller in CONTROLLERS:
        cluster.kubectl("apply", "--server-side", "-f", str(sources(controller) / "config/crd/bases"))
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")
    storage = f"127.0.0.1:{free_port()}"
    flags = (
        [f"--storage-path={directory}", f"--storage-addr={storage}", f"--storage-adv-addr={storage}"],
        ["--requeue-dependency=2s"],
    )
    with ExitStack() as stack:
        for controller, own in zip(CONTROLLERS, flags, strict=True):
            log = stack.enter_context((directory / f"{controller}.log").open("w"))
            command = [str(program(controller)), "--metrics-addr=0", "--health-addr=0", *own]
            process = stack.enter_context(subprocess.Popen(command, env=cluster.environment, stderr=log))
            stack.callback(process.kill)
        yield


@contextmanager
def git_server(root: Path) -> Iterator[str]:
    """Serve the Git repositories in a directory over smart HTTP, and yield the base URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            path, _, query = self.path.partition("?")
            variables = {
                "GIT_PROJECT_ROOT": str(root),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            }
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            reply = subprocess.check_output(["git", "http-backend"], input=body, env=os.environ | variables)
            self.wfile.write(b"HTTP/1.0 200 OK\r\n" + reply)

        def do_GET(self) -> None:
            self.do_POST()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
