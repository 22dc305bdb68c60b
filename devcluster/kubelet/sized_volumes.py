"""Volumes of the StorageClass `devcluster-sized`, which enforce their size and can be made full.

Each volume is a tmpfs in the kubelet's private mount namespace, so the mounts and their data disappear with
the kubelet. Filling a volume shrinks it to its current usage. That takes no memory, and makes every
allocation fail with ENOSPC. See tmpfs(5).
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Final

SIZED_CLASS: Final = "devcluster-sized"
SIZED_LOCAL_CLASS: Final = "devcluster-sized-local"  # Also pinned to a node.
OWN_MOUNTS: Final = ("unshare", "--mount", "--propagation", "slave")
"""Runs a program in a private mount namespace that still receives the host's later mounts."""
TMPFS: Final = ("mount", "-t", "tmpfs")
FILL_ATTEMPTS: Final = 20  # A Pod can write between measuring the usage and resizing.


@cache
def why_no_sized_volumes() -> str:
    """Return why this machine cannot have sized volumes, or an empty string if it can."""
    if os.geteuid() != 0:
        return "volumes with a size of their own need root"
    if missing := [name for name in ("unshare", "mount", "umount") if not shutil.which(name)]:
        return f"the command {missing[0]} is not installed"
    trial = subprocess.run([*OWN_MOUNTS, *TMPFS, "trial", "/tmp"], capture_output=True, text=True)
    return "" if trial.returncode == 0 else f"nothing can be mounted: {trial.stderr.strip()}"


class SizedVolumes:
    """The sized volumes that one kubelet has mounted."""

    def __init__(self) -> None:
        self._sizes: dict[Path, int] = {}
        self._full: set[Path] = set()

    def mount(self, directory: Path, size_bytes: int) -> None:
        """Mount a volume unless it is mounted. Raise RuntimeError on failure."""
        if directory not in self._sizes:
            _run(*TMPFS, "-o", f"size={size_bytes},mode=0777", "devcluster", str(directory))
            self._sizes[directory] = size_bytes

    def unmount(self, directory: Path) -> None:
        """Discard a volume and its data. Ignore directories that are not sized volumes."""
        if self._sizes.pop(directory, None) is not None:
            self._full.discard(directory)
            _run("umount", str(directory))

    def fill(self, directories: Iterable[Path]) -> bool:
        """Fill the sized volumes among these directories. Return False if there are none."""
        found = [each for each in directories if each in self._sizes]
        for directory in found:
            self._full.add(directory)
            _fill(directory)
        return bool(found)

    def free_all(self) -> None:
        """Restore the original size of every full volume."""
        for directory in sorted(self._full):
            _resize(directory, self._sizes[directory])
            self._full.discard(directory)


def _fill(directory: Path) -> None:
    for left in reversed(range(FILL_ATTEMPTS)):
        room = os.statvfs(directory)
        held_bytes = (room.f_blocks - room.f_bfree) * room.f_frsize
        try:
            _resize(directory, max(held_bytes, room.f_frsize))  # A size of 0 means unlimited.
            return
        except RuntimeError:
            if not left:
                raise


def _resize(directory: Path, size_bytes: int) -> None:
    _run("mount", "-o", f"remount,size={size_bytes}", str(directory))


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed: {done.stderr.strip()}")
