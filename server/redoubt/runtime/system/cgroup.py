"""Reads the memory limit of this process's cgroup, and the memory in it that the kernel cannot reclaim.

The page cache is left out, because the kernel drops it before it kills a process. Files on a tmpfs count, as
do other processes in the container and, with cgroup v2, sockets and page tables.

Sources: cgroups(7), and the kernel's cgroup-v2.rst and cgroup-v1/memory.rst.
"""

from __future__ import annotations

import os
from typing import Final

from redoubt.runtime.system.kernel_files import kernel_text

SYSTEM: Final = "/"
# For cgroup v1 and v2: the mount point, the file with the limit, and the unreclaimable rows of memory.stat.
VERSION_1: Final = ("sys/fs/cgroup/memory", "memory.limit_in_bytes", (b"total_rss", b"total_shmem"))
VERSION_2: Final = (
    "sys/fs/cgroup",
    "memory.max",
    (b"anon", b"shmem", b"sock", b"kernel_stack", b"pagetables", b"percpu", b"slab_unreclaimable"),
)
# Larger than either file.
FILE_BYTES_MAX: Final = 16 * 1024


class Cgroup:
    """The memory controller of one cgroup. Its files stay open, in case descriptors run out."""

    def __init__(self, root: str = SYSTEM) -> None:
        """`root` is the directory that contains proc and sys."""
        self._limit = self._statistics = -1
        self._rows: tuple[bytes, ...] = ()
        self._machine_bytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
        for directory, limit_name, rows in _candidates(root):
            if os.path.exists(os.path.join(directory, limit_name)):
                self._limit = _open(os.path.join(directory, limit_name))
                self._statistics = _open(os.path.join(directory, "memory.stat"))
                self._rows = rows
                break

    def limit_bytes(self) -> int:
        """Return the current limit, or 0 if there is none.

        A limit of at least the machine's memory counts as none, because cgroup v1 reports "no limit" as a
        huge number.
        """
        text = _read(self._limit).strip()
        return int(text) if text.isdigit() and int(text) < self._machine_bytes else 0

    def unreclaimable_bytes(self) -> int:
        """Return the memory of the whole cgroup that the kernel cannot reclaim, or 0 if that is unknown."""
        words = _read(self._statistics).split()
        return sum([int(words[at + 1]) for at in range(0, len(words) - 1, 2) if words[at] in self._rows])

    def close(self) -> None:
        for descriptor in (self._limit, self._statistics):
            if descriptor >= 0:
                os.close(descriptor)
        self._limit = self._statistics = -1


def _candidates(root: str) -> list[tuple[str, str, tuple[bytes, ...]]]:
    """Return the possible directories of this process's cgroup. A container may mount it as the root."""
    lines = kernel_text(root, "proc/self/cgroup").splitlines()
    paths = {name: line.split(":", 2)[2] for line in lines for name in line.split(":", 2)[1].split(",")}
    found: list[tuple[str, str, tuple[bytes, ...]]] = []
    for own in (paths.get("memory", ""), ""):
        found.append((os.path.join(root, VERSION_1[0], own.lstrip("/")), VERSION_1[1], VERSION_1[2]))
    for own in (paths.get("", ""), ""):
        found.append((os.path.join(root, VERSION_2[0], own.lstrip("/")), VERSION_2[1], VERSION_2[2]))
    return found


def _open(path: str) -> int:
    try:
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return -1


def _read(descriptor: int) -> bytes:
    try:
        return os.pread(descriptor, FILE_BYTES_MAX, 0) if descriptor >= 0 else b""
    except OSError:
        return b""
