"""Reads the memory limit of this process's cgroup, and the memory in it that the kernel cannot reclaim.

The limit is the lowest one of the cgroup and its visible ancestors. `memory.high` counts as a limit, because
the kernel nearly stops a process that stays above it. The memory is that of the cgroup with this limit.

The page cache is left out, because the kernel drops it before it kills a process. Files on a tmpfs count, as
do other processes in the container and, with cgroup v2, sockets and page tables.

Sources: cgroups(7), and the kernel's cgroup-v2.rst and cgroup-v1/memory.rst.
"""

from __future__ import annotations

import os
from typing import Final

from redoubt.runtime.system.kernel_files import kernel_text

SYSTEM: Final = "/"
# For cgroup v1 and v2: the mount point, the files with limits, and the unreclaimable rows of memory.stat.
VERSION_1: Final = ("sys/fs/cgroup/memory", ("memory.limit_in_bytes",), (b"total_rss", b"total_shmem"))
VERSION_2: Final = (
    "sys/fs/cgroup",
    ("memory.max", "memory.high"),
    (b"anon", b"shmem", b"sock", b"kernel_stack", b"pagetables", b"percpu", b"slab_unreclaimable"),
)
# Larger than either file.
FILE_BYTES_MAX: Final = 16 * 1024


class Cgroup:
    """The memory files of a cgroup and its ancestors. They stay open, in case descriptors run out."""

    def __init__(self, root: str = SYSTEM) -> None:
        """`root` is the directory that contains proc and sys."""
        self._machine_bytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
        directories = _directories(root, "memory", VERSION_1[0], VERSION_1[1][0])
        self.is_version_2 = not directories
        if self.is_version_2:
            directories = _directories(root, "", VERSION_2[0], VERSION_2[1][0])
        self._rows = list(VERSION_2[2]) if self.is_version_2 else list(VERSION_1[2])
        names = list(VERSION_2[1]) if self.is_version_2 else list(VERSION_1[1])
        # The descriptors of memory.stat and of the limits, from this process's cgroup upward.
        self._levels = [
            (_open(os.path.join(path, "memory.stat")), [_open(os.path.join(path, name)) for name in names])
            for path in directories
        ]
        self._statistics = self._levels[0][0] if self._levels else -1

    def limit_bytes(self) -> int:
        """Return the current limit, or 0 if there is none.

        A limit of at least the machine's memory counts as none, because cgroup v1 reports "no limit" as a
        huge number.
        """
        lowest = self._machine_bytes
        for statistics, limits in reversed(self._levels):  # Of equal limits, the outer one is reached first.
            for descriptor in limits:
                text = _read(descriptor).strip()
                if text.isdigit() and int(text) < lowest:
                    lowest = int(text)
                    self._statistics = statistics
        return lowest if lowest < self._machine_bytes else 0

    def unreclaimable_bytes(self) -> int:
        """Return the memory of the whole cgroup that the kernel cannot reclaim, or 0 if that is unknown."""
        words = _read(self._statistics).split()
        return sum([int(words[at + 1]) for at in range(0, len(words) - 1, 2) if words[at] in self._rows])

    def close(self) -> None:
        for statistics, limits in self._levels:
            for descriptor in [statistics, *limits]:
                if descriptor >= 0:
                    os.close(descriptor)
        self._levels = []
        self._statistics = -1


def _directories(root: str, controller: str, mount: str, limit_name: str) -> list[str]:
    """Return this process's cgroup and its ancestors, as far as they have a memory controller."""
    lines = kernel_text(root, "proc/self/cgroup").splitlines()
    paths = {name: line.split(":", 2)[2] for line in lines for name in line.split(":", 2)[1].split(",")}
    parts = [part for part in paths.get(controller, "").split("/") if part]
    if not os.path.isdir(os.path.join(root, mount, *parts)):
        parts = []  # A container has mounted its own cgroup as the root.
    found = [os.path.join(root, mount, *parts[:depth]) for depth in range(len(parts), -1, -1)]
    return [path for path in found if os.path.exists(os.path.join(path, limit_name))]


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
