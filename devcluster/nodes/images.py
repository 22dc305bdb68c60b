"""Give the real nodes images of this checkout, or images from archives.

The images of the checkout have the names, the user and the entry points of the release images. Their archive
omits the base layer, which each node already has as the image of its Pod sandboxes.

Source: the OCI Image Format Specification, "Image Layout".
"""

from __future__ import annotations

import hashlib
import json
import os
import tarfile
import tempfile
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final

from devcluster.commands import run
from devcluster.kubelet.images import PROJECT_USER
from devcluster.nodes import layers
from devcluster.nodes.machine import Machine

SANDBOX_IMAGE: Final = "localhost/sandbox:1"
MEDIA_TYPE: Final = "application/vnd.oci.image"
ENVIRONMENT: Final = (
    "PATH=/usr/local/bin:/bin",
    f"LD_LIBRARY_PATH={layers.LIBRARIES}",
    f"PYTHONPATH={layers.PACKAGES}",  # Debian's Python does not search site-packages.
    "PYTHONDONTWRITEBYTECODE=1",
    "PYTHONUNBUFFERED=1",
)


def load_checkout(nodes: Collection[Machine], compiled: Path | None = None) -> None:
    """Load the server and the operator of this checkout. Running containers keep their old image."""
    base = layers.base_layer()
    base_entry = _layer_entry(base)
    with tempfile.TemporaryDirectory() as directory:
        archive, application = Path(directory, "images.tar"), Path(directory, "layer.tar")
        if bare := [one for one in nodes if base_entry["digest"] not in run(*one.ctr, "content", "ls", "-q")]:
            write_archive(archive, {SANDBOX_IMAGE: ["sleep", "infinity"]}, [], base)
            load_archive(bare, archive)
        layers.write_application_layer(application, compiled)
        programs = ("redoubt-server", "redoubt-operator")
        images = {f"docker.io/library/{name}:{version('redoubt')}": [name] for name in programs}
        write_archive(archive, images, [base_entry], application)
        load_archive(nodes, archive)


def load_archive(nodes: Collection[Machine], archive: Path) -> None:
    """Load an OCI or Docker archive."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: run(*node.ctr, "images", "import", archive), nodes))


def write_archive(
    target: Path, entry_points: Mapping[str, list[str]], lower: list[dict[str, Any]], layer: Path
) -> None:
    """Write images that add one layer to the `lower` layers. `entry_points` has the names of the images."""
    entries = [*lower, _layer_entry(layer)]
    with tarfile.open(target, "w") as archive:
        archive.add(layer, _blob_path(entries[-1]))
        manifests = []
        for name, entry_point in entry_points.items():
            config = {
                "architecture": "arm64" if os.uname().machine == "aarch64" else "amd64",
                "os": "linux",
                "config": {
                    "Entrypoint": entry_point,
                    "Env": ENVIRONMENT,
                    "User": f"{PROJECT_USER}:{PROJECT_USER}",
                },
                "rootfs": {"type": "layers", "diff_ids": [one["digest"] for one in entries]},
            }
            manifest = {"schemaVersion": 2, "config": _add_json(archive, "config", config), "layers": entries}
            named = {"annotations": {"io.containerd.image.name": name}}
            manifests.append(_add_json(archive, "manifest", manifest) | named)
        index = {"schemaVersion": 2, "manifests": manifests}
        layers.add_file(archive, "index.json", json.dumps(index).encode())
        layers.add_file(archive, "oci-layout", b'{"imageLayoutVersion": "1.0.0"}')


def _add_json(archive: tarfile.TarFile, kind: str, document: Mapping[str, Any]) -> dict[str, Any]:
    content = json.dumps(document).encode()
    entry = _entry(f"{kind}.v1+json", hashlib.sha256(content).hexdigest(), len(content))
    layers.add_file(archive, _blob_path(entry), content)
    return entry


def _layer_entry(layer: Path) -> dict[str, Any]:
    with layer.open("rb") as file:
        return _entry("layer.v1.tar", hashlib.file_digest(file, "sha256").hexdigest(), layer.stat().st_size)


def _entry(kind: str, digest: str, size_bytes: int) -> dict[str, Any]:
    return {"mediaType": f"{MEDIA_TYPE}.{kind}", "digest": f"sha256:{digest}", "size": size_bytes}


def _blob_path(entry: Mapping[str, Any]) -> str:
    return f"blobs/{entry['digest'].replace(':', '/')}"
