"""Enforce a memory limit on one server, as the kubelet does for a container.

A `Limit` uses a memory cgroup (v1 or v2) without swap. If the user may not create a cgroup, the server gets
the `memory-limit` directive instead, and is killed when its anonymous memory reaches the limit. That fallback
misses short peaks and the kernel's own memory, such as socket buffers and dirty pages.
"""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
import threading
import time
from pathlib import Path
from typing import Final

CGROUP_ROOTS: Final = (Path("/sys/fs/cgroup/memory"), Path("/sys/fs/cgroup"))
SAMPLE_S: Final = 0.02
PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")


class Cgroup:
    """A new memory cgroup below `parent`. Raise OSError if the cgroup cannot be created or limited."""

    def __init__(self, parent: Path, limit_bytes: int) -> None:
        self.is_v2 = (parent / "cgroup.controllers").exists()
        if not self.is_v2 and not (parent / "memory.limit_in_bytes").exists():
            raise FileNotFoundError(f"{parent} is not a memory cgroup")
        self.path = Path(tempfile.mkdtemp(prefix="redoubt-memory-", dir=parent))
        try:
            self._write("memory.max" if self.is_v2 else "memory.limit_in_bytes", limit_bytes)
            swap = "memory.swap.max" if self.is_v2 else "memory.swappiness"
            if (self.path / swap).exists():
                self._write(swap, 0)
        except OSError:
            self.remove()
            raise

    def oom_kills(self) -> int:
        events = (self.path / ("memory.events" if self.is_v2 else "memory.oom_control")).read_text()
        found = re.search(r"^oom_kill (\d+)", events, re.M)
        return int(found[1]) if found else 0

    def remove(self) -> None:
        self.path.rmdir()

    def _write(self, name: str, value: int) -> None:
        (self.path / name).write_text(str(value))


def find_cgroup_parent() -> Path | None:
    """Return a cgroup in which this user can limit a process, or None."""
    for root in CGROUP_ROOTS:
        try:
            group = Cgroup(root, 1 << 30)
        except OSError:
            continue
        joined = subprocess.run(_inside(group, ["true"]), capture_output=True, check=False)
        group.remove()
        if joined.returncode == 0:
            return root
    return None


class Limit:
    """The memory limit of one server, across its restarts."""

    def __init__(self, limit_bytes: int, cgroup_parent: Path | None) -> None:
        self.limit_bytes = limit_bytes
        self.peak_bytes = 0
        self._cgroup = None if cgroup_parent is None else Cgroup(cgroup_parent, limit_bytes)
        self._is_exceeded = False

    @property
    def was_exceeded(self) -> bool:
        """Return whether a process was killed for its memory."""
        return self._is_exceeded if self._cgroup is None else self._cgroup.oom_kills() > 0

    def directives(self) -> dict[str, str]:
        """Return the directives that tell a server its limit. A server in a cgroup needs none."""
        return {"memory-limit": str(self.limit_bytes)} if self._cgroup is None else {}

    def command(self, words: list[str]) -> list[str]:
        """Return a command that runs `words` under the limit."""
        return words if self._cgroup is None else _inside(self._cgroup, words)

    def watch(self, process: subprocess.Popen[bytes]) -> None:
        """Sample the anonymous memory of a process until the process exits."""
        threading.Thread(target=self._sample, args=(process,), daemon=True).start()

    def remove(self) -> None:
        if self._cgroup is not None:
            self._cgroup.remove()

    def _sample(self, process: subprocess.Popen[bytes]) -> None:
        while process.poll() is None:
            used_bytes = anonymous_bytes(process.pid)
            self.peak_bytes = max(self.peak_bytes, used_bytes)
            if self._cgroup is None and used_bytes >= self.limit_bytes:
                self._is_exceeded = True
                process.kill()
            time.sleep(SAMPLE_S)


def anonymous_bytes(pid: int) -> int:
    """Return the resident memory of a process that no file backs, or 0 if the process has exited."""
    try:
        _, resident, shared = Path(f"/proc/{pid}/statm").read_bytes().split()[:3]
    except (OSError, ValueError):
        return 0
    return (int(resident) - int(shared)) * PAGE_BYTES


def _inside(group: Cgroup, words: list[str]) -> list[str]:
    """Join the cgroup before the program starts, so that the cgroup is charged for all of its memory."""
    return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group.path / "cgroup.procs"), *words]
