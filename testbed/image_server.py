"""Run the server of an image as a local process: `python -m testbed.image_server DIRECTORY ARCHIVE...`.

The command unpacks the image, and writes the launcher DIRECTORY/redoubt-server for `--server` and
REDOUBT_SERVER. The server then has the image's Python, libraries and environment. Unlike under a container
runtime, it keeps the launcher's process ID and cgroup, so a benchmark can measure and signal it.
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import IO, Any, Final

from devcluster.commands import run
from devcluster.kubelet.images import split_reference

NAME: Final = "redoubt-server"
WHITEOUT: Final = ".wh."  # See "Image Layer Filesystem Changeset" in the OCI Image Format Specification.
OPAQUE: Final = ".wh..wh..opq"


def main() -> None:
    parser = argparse.ArgumentParser(description="Unpack the server image, and print the path of a launcher.")
    parser.add_argument("directory", type=Path, help="An empty or new directory.")
    parser.add_argument("archives", type=Path, nargs="+", help="Output of `docker save` that you trust.")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("the launcher needs root")
    try:
        print(install(options.directory.resolve(), options.archives))
    except (RuntimeError, OSError, KeyError, tarfile.TarError) as error:
        sys.exit(f"cannot unpack the image: {error}")


def install(directory: Path, archives: list[Path]) -> Path:
    """Unpack the first server image in the archives, and return its launcher."""
    for path in archives:
        with tarfile.open(path) as archive:
            for image in json.load(_file(archive, "manifest.json")):
                if any(split_reference(one)[0] == NAME for one in image["RepoTags"] or ()):
                    (directory / "root").mkdir(parents=True)
                    for layer in image["Layers"]:
                        _apply_layer(_file(archive, layer), directory / "root")
                    return _write_launcher(directory, json.load(_file(archive, image["Config"]))["config"])
    raise RuntimeError(f"no archive has an image named {NAME}")


def _file(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    if file := archive.extractfile(name):
        return file
    raise RuntimeError(f"{name} in the archive is not a file")


def _apply_layer(file: IO[bytes], root: Path) -> None:
    with tarfile.open(fileobj=file) as layer:
        for entry in layer.getmembers():
            path = root / entry.name
            if path.name.startswith(WHITEOUT) and path.parent.resolve().is_relative_to(root):
                hidden = path.with_name(path.name.removeprefix(WHITEOUT))
                run("rm", "-rf", *(path.parent.glob("*") if path.name == OPAQUE else [hidden]))
        files = [one for one in layer if not Path(one.name).name.startswith(WHITEOUT)]
        # The default filter refuses absolute links.
        layer.extractall(root, (_inside(root, one) for one in files), filter="tar")


def _inside(root: Path, entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Return the entry, unless its path leaves the root, as through an absolute link of an earlier entry."""
    if not (root / entry.name).resolve().is_relative_to(root):
        raise RuntimeError(f"{entry.name} leads outside the image")
    return entry


def _write_launcher(directory: Path, config: dict[str, Any]) -> Path:
    """The mounts are private to the server, so deleting the directory cannot reach the machine's files."""
    root, steps = directory / "root", []
    for shared in ("/proc", "/sys", "/dev", tempfile.gettempdir()):
        Path(f"{root}{shared}").mkdir(parents=True, exist_ok=True)
        steps.append(shlex.join(["mount", "--rbind", shared, f"{root}{shared}"]))
    program = shlex.join([*config["Env"], *config["Entrypoint"]])
    steps.append(f"root={shlex.quote(str(root))}")
    steps.append(f'mkdir -p "$root$PWD" && exec chroot "$root" /usr/bin/env -i -C "$PWD" {program} "$@"')
    launcher = directory / NAME
    launcher.write_text(f'#!/bin/sh\nexec unshare --mount sh -c {shlex.quote(" && ".join(steps))} - "$@"\n')
    launcher.chmod(0o755)
    return launcher


if __name__ == "__main__":
    main()
