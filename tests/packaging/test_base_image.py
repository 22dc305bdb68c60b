"""`tools/base-image` pins the base image to its manifest list, and a release refuses an unpinned base."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.processes import ROOT
from testbed.utilities import program
from tests.packaging.registry import running_registry
from tests.packaging.test_publishing import storage_in


def base_image(action: str, dockerfile: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(ROOT / "tools/base-image"), action, str(dockerfile)]
    return subprocess.run(command, env=os.environ | {"BASE": ""}, capture_output=True, text=True)


def add_platform(place: Path, base: str, architecture: str) -> str:
    """Add an empty image to the manifest list, push the list and return its digest."""

    def buildah(*words: str) -> str:
        environment = os.environ | storage_in(place)
        return subprocess.check_output([program("buildah"), *words], env=environment, text=True).strip()

    container, digest = buildah("from", "scratch"), place / "digest"
    buildah("config", "--arch", architecture, container)
    buildah("commit", "--quiet", "--manifest", "localhost/list", container)
    options = ("--quiet", "--all", "--tls-verify=false", f"--digestfile={digest}")
    buildah("manifest", "push", *options, "localhost/list", f"docker://{base}")
    return digest.read_text()


@pytest.mark.process
def test_the_pin_follows_a_tag_that_has_both_platforms(tmp_path: Path) -> None:
    program("skopeo")
    dockerfile = tmp_path / "Dockerfile"
    with running_registry(tmp_path) as registry:
        base = f"{registry.address}/python:slim"
        unpinned = f"ARG BASE={base}\nFROM ${{BASE}}\nARG BASE\n"
        dockerfile.write_text(unpinned)
        assert f"Cannot read {base}" in base_image("pin", dockerfile).stderr
        add_platform(tmp_path, base, "amd64")
        assert "lists no image for linux/arm64." in base_image("pin", dockerfile).stderr
        assert (dockerfile.read_text(), base_image("check", dockerfile).returncode) == (unpinned, 1)

        for architecture in ("arm64", "s390x"):
            digest = add_platform(tmp_path, base, architecture)
            assert base_image("pin", dockerfile).returncode == 0
            assert dockerfile.read_text() == unpinned.replace(base, f"{base}@{digest}")
            assert base_image("check", dockerfile).returncode == 0


def test_a_release_for_a_registry_refuses_an_unpinned_base(tmp_path: Path) -> None:
    variables = {"REGISTRY": "registry.invalid/redoubt", "BASE": "registry.invalid/python:slim"}
    command = [ROOT / "tools/release", tmp_path / "dist"]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=60)
    assert (done.returncode, (tmp_path / "dist").exists()) == (1, False)
    assert done.stderr.startswith("The base image registry.invalid/python:slim is not pinned by digest")
