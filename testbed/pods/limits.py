"""Enforce a memory limit on one server, as the kubelet does for a container.

A `Limit` uses a memory cgroup (v1 or v2) without swap. If the user may not create a cgroup, the server gets
the `memory-limit` directive instead, and is killed when its anonymous memory reaches the limit. That fallback
misses short peaks and the kernel's own memory, such as socket buffers and dirty pages.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import tempfile
import threading
import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

CGROUP_ROOTS: Final = (Path("/sys/fs/cgroup/memory"), Path("/sys/fs/cgroup"))
SAMPLE_S: Final = 0.02
# The fields of memory.stat that the kernel cannot reclaim without swap. Version 1 does not charge sockets.
UNRECLAIMABLE_V1: Final = ("rss", "shmem")
UNRECLAIMABLE_V2: Final = ("anon", "shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable")
# Writing this value to /proc/PID/clear_refs resets VmHWM. See proc(5).
RESET_PEAK_RSS: Final = "5"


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

    def unreclaimable_bytes(self) -> int:
        fields = dict(line.split() for line in (self.path / "memory.stat").read_text().splitlines())
        return sum(
            int(fields.get(name, 0)) for name in (UNRECLAIMABLE_V2 if self.is_v2 else UNRECLAIMABLE_V1)
        )

    def kill_all(self) -> None:
        """Kill the processes in this cgroup, and wait until they have exited."""
        while pids := (self.path / "cgroup.procs").read_text().split():
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            time.sleep(SAMPLE_S)

    def remove(self) -> None:
        self.path.rmdir()

    def _write(self, name: str, value: int) -> None:
        (self.path / name).write_text(str(value))


@cache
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
        self._cgroup = None if cgroup_parent is None else Cgroup(cgroup_parent, limit_bytes)
        self.sample_s = SAMPLE_S
        self._is_exceeded = False
        self._process: subprocess.Popen[bytes] | None = None
        self._peak_bytes = 0
        self._file_bytes_max = 0
        self._sampler: threading.Thread | None = None
        self._lock = threading.Lock()

    @property
    def peak_bytes(self) -> int:
        """Return the peak of unreclaimable memory since `reset_peak`.

        Samples of a cgroup include forked children. The kernel's peak RSS covers the time between samples.
        """
        self._sample()
        return self._peak_bytes

    def reset_peak(self) -> None:
        """Begin a new measurement of the running process."""
        assert self._process is not None
        with self._lock, suppress(OSError):
            self._peak_bytes = self._file_bytes_max = 0
            if self._process.poll() is None:
                Path(f"/proc/{self._process.pid}/clear_refs").write_text(RESET_PEAK_RSS)
        if self._sampler is None:
            self._start_sampler()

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
        """Follow a new process. In a cgroup, sampling costs no CPU time before the first `reset_peak`."""
        self._process = process
        if self._cgroup is None or self._sampler is not None:
            self._start_sampler()

    def stop_sampling(self) -> None:
        """End the sampling thread. Without a cgroup, only the server itself then enforces the limit."""
        self._sampler = None

    def kill_children(self) -> None:
        """Kill the forked children of a server that has exited, as the end of a container does."""
        if self._cgroup is not None:
            self._cgroup.kill_all()

    def remove(self) -> None:
        if self._cgroup is not None:
            self._cgroup.remove()

    def _start_sampler(self) -> None:
        self._sampler = threading.Thread(target=self._sample_until_exit, args=(self._process,), daemon=True)
        self._sampler.start()

    def _sample_until_exit(self, process: subprocess.Popen[bytes]) -> None:
        while self._sampler is threading.current_thread() and process.poll() is None:
            if self._sample() >= self.limit_bytes and self._cgroup is None:
                self._is_exceeded = True
                process.kill()
            time.sleep(self.sample_s)

    def _sample(self) -> int:
        """Update the peak. Return the unreclaimable memory, or 0 if the process has exited."""
        with self._lock, suppress(OSError, KeyError):
            if self._process is not None and self._process.returncode is None:
                status = Path(f"/proc/{self._process.pid}/status").read_text()
                sizes = {name: int(kib) << 10 for name, kib in re.findall(r"(\w+):\s+(\d+) kB", status)}
                used_bytes = sizes["RssAnon"] if self._cgroup is None else self._cgroup.unreclaimable_bytes()
                self._file_bytes_max = max(self._file_bytes_max, sizes["RssFile"])
                self._peak_bytes = max(self._peak_bytes, used_bytes, sizes["VmHWM"] - self._file_bytes_max)
                return used_bytes
        return 0


def _inside(group: Cgroup, words: list[str]) -> list[str]:
    """Join the cgroup before the program starts, so that the cgroup is charged for all of its memory."""
    return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group.path / "cgroup.procs"), *words]
