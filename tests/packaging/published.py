"""Sends a release through a registry on loopback, and looks at what somebody gets who pulls from there.

    python -m tests.packaging.published DIRECTORY

DIRECTORY has the packed charts and the SBOMs; the images are those of `tools/image`, unless IMAGES=0. Each
image has to say the platform of this machine, its version and commit, and a user that is not root; then it is
pulled by its digest and its program is run. Called by `make release-check`; `make test-e2e` pushes only small
images (`test_publishing.py`), since these take minutes to build.
"""

from __future__ import annotations

import json
import os
import platform
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any, Final

from tests.packaging.registry import running_registry

ROOT: Final = Path(__file__).resolve().parents[2]
ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64"}
PORTS: Final = {"redoubt-server": {"6379/tcp", "16379/tcp", "9121/tcp"}, "redoubt-operator": {"8080/tcp"}}


def main() -> int:
    """Publish, look, and print one line for each address."""
    release = Path(sys.argv[1])
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    # tools/release names the commit with which it began: a new one may have come while the images were built.
    revision = os.environ.get("REDOUBT_REVISION") or output("git", "rev-parse", "--short=8", "HEAD")
    with tempfile.TemporaryDirectory() as place, running_registry(Path(place)) as registry:
        publish = [str(ROOT / "tools" / "publish"), f"{registry.address}/redoubt"]
        for address in output(*publish, *map(str, sorted(release.glob("*.tgz")))).split():
            tagged, _, digest = address.partition("@")
            name, _, tag = tagged.removeprefix(f"{registry.address}/").rpartition(":")
            found = registry.configuration(name, digest)
            if "/charts/" in name:
                expect((found["name"], found["version"]), (Path(name).name, version))
                print(f"  {name}:{tag}: a chart")
            else:
                look_at_image(found, Path(name).name, version, revision, release)
                said = run(f"{registry.address}/{name}@{digest}", Path(name).name)
                server = f"Redoubt server v={version} sha={revision} optimization=release build=compiled"
                expect(said, server if name.endswith("server") else f"redoubt-operator {version}")
                print(f"  {name}:{tag}: {found['os']}/{found['architecture']}, {said}")
    return 0


def look_at_image(found: Any, name: str, version: str, revision: str, release: Path) -> None:
    """Compare what an image says about itself with what it should."""
    expect((found["os"], found["architecture"]), ("linux", ARCHITECTURES[platform.machine()]))
    settings, labels = found["config"], found["config"]["Labels"]
    expect((settings["User"], settings["Entrypoint"]), ("10001:10001", [name]))
    expect(labels["dev.redoubt.optimization"], "release")
    expect(set(settings["ExposedPorts"]), PORTS[name])
    said = [labels.get(f"org.opencontainers.image.{key}") for key in ("title", "version", "revision")]
    expect(said, [name, version, revision])
    sbom = json.loads((release / f"{name}-{found['architecture']}.cdx.json").read_text())
    [licenses] = sbom["metadata"]["component"]["licenses"]
    expect(labels.get("org.opencontainers.image.licenses"), licenses["expression"])


def run(address: str, program: str) -> str:
    """Pull an image and return what its program answers to --version: by what has built it."""
    node = os.environ.get("REDOUBT_REALNODE")
    if node:
        os.environ |= {"CONTAINERS_STORAGE_CONF": f"{node}/storage.conf", "BUILDAH_ISOLATION": "chroot"}
    elif shutil.which("docker") and subprocess.run(["docker", "info"], capture_output=True).returncode == 0:
        return output("docker", "run", "--rm", address, "--version")
    container = output("buildah", "from", "--quiet", "--tls-verify=false", address)
    try:
        return output("buildah", "run", container, "--", program, "--version")
    finally:
        output("buildah", "rm", container)
        output("buildah", "rmi", address)


def output(*command: str) -> str:
    """Run a command to its end and return what it printed; its errors go where ours go."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def expect(found: object, expected: object) -> None:
    """End the program unless both are equal."""
    if found != expected:
        sys.exit(f"Published is {found!r}, expected was {expected!r}")


if __name__ == "__main__":
    sys.exit(main())
