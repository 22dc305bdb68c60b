"""Give the real nodes images of this checkout, of older commits, or from archives.

The images of the checkout have the names, the user and the entry points of the release images. Their archive
omits the base layer, which each node already has as the image of its Pod sandboxes.

Source: the OCI Image Format Specification, "Image Layout".
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import tarfile
import tempfile
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final

from devcluster import commits
from devcluster.commands import run
from devcluster.kubelet.images import PROJECT_USER, split_reference
from devcluster.nodes import layers
from devcluster.nodes.machine import Machine

SANDBOX_IMAGE: Final = "localhost/sandbox:1"
PROGRAMS: Final = ("redoubt-server", "redoubt-operator")
NAME_ANNOTATION: Final = "io.containerd.image.name"
MEDIA_TYPE: Final = "application/vnd.oci.image"
ENVIRONMENT: Final = (
    "PATH=/usr/local/bin:/bin",
    f"LD_LIBRARY_PATH={layers.LIBRARIES}",
    f"PYTHONPATH={layers.PACKAGES}",  # Debian's Python does not search site-packages.
    "PYTHONDONTWRITEBYTECODE=1",
    "PYTHONUNBUFFERED=1",
)


def load_sandbox(nodes: Collection[Machine]) -> None:
    """Load the base layer into the nodes that lack it."""
    base = layers.base_layer()
    digest = _layer_entry(base)["digest"]
    if bare := [one for one in nodes if digest not in run(*one.ctr, "content", "ls", "-q")]:
        with tempfile.TemporaryDirectory() as directory:
            write_archive(Path(directory, "images.tar"), {SANDBOX_IMAGE: ["sleep", "infinity"]}, [], base)
            load_archive(bare, Path(directory, "images.tar"))


def load_checkout(nodes: Collection[Machine], compiled: Path | None = None) -> None:
    """Load the server and the operator of this checkout. Running containers keep their old image."""
    _load_programs(nodes, version("redoubt"), lambda layer: layers.write_application_layer(layer, compiled))


def load_commit(nodes: Collection[Machine], commit: str) -> None:
    """Load the interpreted programs of an older commit into the nodes that have no images of it."""
    tag, environment = f"{commits.TAG}{commit}", commits.build(commit) / commits.ENVIRONMENT
    wanted = {_reference(name, tag) for name in PROGRAMS}
    if bare := [one for one in nodes if not wanted <= set(run(*one.ctr, "images", "ls", "-q").split())]:
        load_sandbox(bare)
        _load_programs(bare, tag, lambda layer: layers.write_installation_layer(layer, environment, {}))


def load_archive(nodes: Collection[Machine], archive: Path) -> None:
    """Load an OCI or Docker archive."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: run(*node.ctr, "images", "import", archive), nodes))


def names_in(path: Path) -> list[str]:
    """Return the names that containerd gives to the images of an OCI or Docker archive."""
    names: list[str] = []
    with suppress(tarfile.TarError, KeyError), tarfile.open(path) as archive:
        if "manifest.json" in archive.getnames() and (file := archive.extractfile("manifest.json")):
            names = [name for image in json.load(file) for name in image["RepoTags"] or ()]
        elif file := archive.extractfile("index.json"):
            notes = [one["annotations"] for one in json.load(file)["manifests"]]
            names = [one.get(NAME_ANNOTATION) or one["org.opencontainers.image.ref.name"] for one in notes]
    if not names:
        raise RuntimeError(f"{path} has no named image. Create the file with `docker save NAME:TAG`.")
    return [_qualified(one) for one in names]


def release_among(references: Collection[str]) -> dict[str, str]:
    """Return the images that replace the checkout's, by the name that the manifests use.

    Raise RuntimeError for a partial release, because a run would then test the checkout unnoticed.
    """
    parts = {split_reference(one): one for one in references}
    if all(name not in PROGRAMS or tag.startswith(commits.TAG) for name, tag in parts):
        return {}
    tag = version("redoubt")
    if missing := [f"{name}:{tag}" for name in PROGRAMS if (name, tag) not in parts]:
        raise RuntimeError(f"the archives lack {' and '.join(missing)}. They have {', '.join(references)}.")
    return {_reference(name, tag): parts[name, tag] for name in PROGRAMS}


def add_names(nodes: Collection[Machine], sources: Mapping[str, str]) -> None:
    """Give each loaded image in the values the name in its key."""
    for name, source in sources.items():
        for node in nodes if name != source else ():
            run(*node.ctr, "images", "tag", "--force", source, name)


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
            named = {"annotations": {NAME_ANNOTATION: name}}
            manifests.append(_add_json(archive, "manifest", manifest) | named)
        index = {"schemaVersion": 2, "manifests": manifests}
        layers.add_file(archive, "index.json", json.dumps(index).encode())
        layers.add_file(archive, "oci-layout", b'{"imageLayoutVersion": "1.0.0"}')


def _load_programs(nodes: Collection[Machine], tag: str, write_layer: Callable[[Path], None]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        archive, layer = Path(directory, "images.tar"), Path(directory, "layer.tar")
        write_layer(layer)
        entry_points = {_reference(name, tag): [name] for name in PROGRAMS}
        write_archive(archive, entry_points, [_layer_entry(layers.base_layer())], layer)
        load_archive(nodes, archive)


def _reference(name: str, tag: str) -> str:
    return _qualified(f"{name}:{tag}")


def _qualified(reference: str) -> str:
    if re.match(r"(localhost|[^/]*[.:][^/]*)/", reference):
        return reference
    return f"docker.io/{reference}" if "/" in reference else f"docker.io/library/{reference}"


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
