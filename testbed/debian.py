"""Unpack Debian packages into the cache, without root and without changing the machine.

apt runs with its own state directory and verifies each file against the signed index. A checksum in this
repository would not last, because a mirror drops a file when the package is updated.

`unpack_with_dependencies` takes a package from the machine's own distribution. `unpack_from_suite` takes
packages from a named Debian release, whose programs then need a matching loader and libraries.
"""

from __future__ import annotations

import os
import pwd
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from devcluster.prebuilt import locked
from devcluster.progress import Progress
from devcluster.state import cache_directory

KEYRING: Final = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
TIMEOUT_S: Final = 900
INDEX_AGE_S_MAX: Final = 3600  # An older index can name files that the mirror has dropped.


def unpack_with_dependencies(*packages: str) -> Path:
    """Unpack packages and the dependencies that the machine lacks, and return the root of their files."""
    words = ["install", "--download-only", "--reinstall", "--no-install-recommends", "--yes", *packages]
    return _unpack(packages[0], words, suite=None)


def unpack_from_suite(suite: str, *packages: str) -> Path:
    """Unpack exactly these packages of a Debian release, and return the root of their files."""
    return _unpack(f"{packages[0]}-{suite}", ["download", *packages], suite)


def unpack_for_architecture(architecture: str, *packages: str) -> Path:
    """Unpack packages of another architecture with all dependencies, and return the root of their files."""
    words = ["install", "--download-only", "--no-install-recommends", "--yes", *packages]
    return _unpack(f"{packages[0]}-{architecture}", words, None, architecture)


def write_launcher(path: Path, command: Sequence[str | Path], variables: Mapping[str, str]) -> None:
    """Write a script that runs `command` with the caller's arguments and these environment variables."""
    path.parent.mkdir(parents=True, exist_ok=True)
    exports = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    draft.write_text(f'#!/bin/sh\n{exports}exec {shlex.join(map(str, command))} "$@"\n', encoding="utf-8")
    draft.chmod(0o755)
    draft.rename(path)


def _unpack(name: str, words: list[str], suite: str | None, architecture: str = "") -> Path:
    root = cache_directory() / "debian" / name
    with locked(root):
        if root.exists():
            return root
        apt = _updated_apt(suite, architecture)
        step = Progress(f"downloading {name}")
        with tempfile.TemporaryDirectory(dir=root.parent) as draft:
            Path(draft, "partial").mkdir()
            _run([*apt, f"-oDir::Cache::archives={draft}", *words], draft)
            for package in sorted(Path(draft).glob("*.deb")):
                _run(["dpkg-deb", "--extract", str(package), f"{draft}/root"])
            Path(draft, "root").rename(root)
        step.done()
    return root


def _updated_apt(suite: str | None, architecture: str = "") -> list[str]:
    """Return the apt-get command for a private, current package index."""
    if shutil.which("apt-get") is None:
        raise RuntimeError("this machine has no apt-get. Run the tests on Debian, or in a Debian container.")
    state = cache_directory() / "debian" / f"index-{suite or architecture or 'machine'}"
    options: dict[str, str | Path] = {
        "Dir::State::lists": state / "lists",
        "Dir::Cache": state / "cache",
        "Dir::Cache::pkgcache": "pkgcache.bin",
        "Debug::NoLocking": "true",
        "Acquire::Languages": "none",
        "Acquire::Retries": "2",
        "APT::Sandbox::User": pwd.getpwuid(os.geteuid()).pw_name,
    }
    if architecture:
        options |= dict.fromkeys(("APT::Architecture", "APT::Architectures"), architecture)
        options["Dir::State::status"] = os.devnull
    if suite:
        options |= {
            "Dir::State::status": os.devnull,
            "Dir::Etc::sourcelist": state / "sources.list",
            "Dir::Etc::sourceparts": "-",
        }
    apt = ["apt-get", "--quiet", *(f"-o{name}={value}" for name, value in options.items())]
    with locked(state):
        stamp = state / "updated"
        if not stamp.exists() or time.time() - stamp.stat().st_mtime > INDEX_AGE_S_MAX:
            for part in ("lists/partial", "cache/archives/partial"):
                (state / part).mkdir(parents=True, exist_ok=True)
            if suite:
                (state / "sources.list").write_text(f"deb [signed-by={KEYRING}] {_mirror()} {suite} main\n")
            _run([*apt, *(["--error-on=any"] if suite else []), "update"])
            stamp.touch()
    return apt


def _mirror() -> str:
    if not KEYRING.exists():
        raise RuntimeError(f"{KEYRING} is missing. Install the package debian-archive-keyring.")
    if chosen := os.environ.get("REDOUBT_DEBIAN_MIRROR"):
        return chosen
    query = ["indextargets", "--format", "$(REPO_URI)", "Created-By: Packages", "Label: Debian"]
    if mirrors := _run([*_updated_apt(None), *query]).split():
        return mirrors[0]
    raise RuntimeError("apt has no Debian mirror. Set REDOUBT_DEBIAN_MIRROR to the URL of one.")


def _run(command: list[str], directory: str | None = None) -> str:
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=TIMEOUT_S)
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed: {(done.stderr or done.stdout).strip()[-500:]}")
    return done.stdout
