"""Implements `ProcessHook`: memory and CPU usage, system information, and I/O during scripts.

`redoubt.runtime.system.real_memory` measures the memory. Source: getrusage(2).
"""

from __future__ import annotations

import os
import resource
import sys
import time
from typing import TYPE_CHECKING, Final

from redoubt.cluster.model.ports import dials_tls
from redoubt.hooks.process import ProcessHook
from redoubt.interfaces import Link
from redoubt.runtime.busy.blocking_request import send_blocking_request
from redoubt.runtime.files import disk
from redoubt.runtime.monotonic import clock_us
from redoubt.runtime.net import retransmissions
from redoubt.runtime.net.stream import Stream
from redoubt.runtime.system.free_pages import FreePages
from redoubt.runtime.system.real_memory import RealMemory
from redoubt.runtime.system.thp_switch import THP_SWITCH

if TYPE_CHECKING:
    from redoubt.hooks.memory import MemoryBudget
    from redoubt.resp.replies import Reply
    from redoubt.runtime.busy.clients import BusyService

PAGE_BYTES: Final = resource.getpagesize()
# Resolved at import, before the server changes to `dir`.
_EXECUTABLE: Final = os.path.abspath(sys.argv[0])
_clock_us: Final = clock_us  # Bound once, because each write to the AOF makes two calls.


class RunningProcess(ProcessHook):
    """The real process behind the node's `ProcessHook`."""

    def __init__(self) -> None:
        super().__init__()
        # Set once the runtime exists.
        self.busy: BusyService | None = None
        self.pid = os.getpid()
        self.executable = _EXECUTABLE
        system = os.uname()
        self.operating_system = f"{system.sysname} {system.release} {system.machine}"
        self.memory_total_bytes = PAGE_BYTES * os.sysconf("SC_PHYS_PAGES")
        self._memory = RealMemory()
        self._start_resident, self._start_file_backed = self._memory.resident_set()
        self._free_pages = FreePages()

    def unwritten_file_bytes(self) -> int:
        return 0 if self.busy is None else self.busy.runtime.files.thread.unwritten_bytes()

    def startup_bytes(self) -> int:
        return self._start_resident

    def startup_unreclaimable_bytes(self) -> int:
        return self._start_resident - self._start_file_backed

    def resident_bytes(self) -> int:
        """Return the resident set size. Without /proc, return its peak."""
        return self._memory.resident_set()[0]

    def unreclaimable_bytes(self) -> int:
        return self._memory.unreclaimable_bytes()

    def resident_and_unreclaimable_bytes(self) -> tuple[int, int]:
        return self._memory.resident_and_unreclaimable_bytes()

    def certificate_fingerprint(self) -> str:
        return "" if self.busy is None else self.busy.runtime.network.credentials.fingerprint

    def disk_free_bytes(self) -> int:
        return disk.free_bytes(".")  # The working directory follows `dir`.

    def container_limit_bytes(self) -> int:
        return self._memory.cgroup.limit_bytes()

    def govern(self, limit_bytes: int, counts_cgroup: bool) -> None:
        self._memory.govern(limit_bytes, counts_cgroup)
        self.charges_sockets = self._memory.charges_sockets()

    def measure_cgroup(self) -> None:
        self._memory.measure_cgroup()

    def socket_bytes(self, link: Link) -> int:
        return link.handle.charged_bytes() if isinstance(link.handle, Stream) else 0

    def sample_output(self, link: Link) -> None:
        if isinstance(link.handle, Stream):
            link.handle.sample()

    def tcp_counters(self, link: Link) -> tuple[int, int, int]:
        stream = link.handle
        if isinstance(stream, Stream) and stream.descriptor >= 0:
            return retransmissions.tcp_counters(stream.descriptor)
        return (0, 0, 0)

    def retransmit_promptly(self, link: Link) -> None:
        if isinstance(link.handle, Stream) and link.handle.descriptor >= 0:
            retransmissions.retransmit_promptly(link.handle.descriptor)

    def guard(self, budget: MemoryBudget, ceiling_bytes: int) -> None:
        self._memory.guard(budget, ceiling_bytes)

    def become_child(self) -> None:
        self._memory.become_child()

    def allow_huge_pages(self, is_allowed: bool) -> None:
        THP_SWITCH.set_memory_low(not is_allowed)

    def release_memory(self) -> bool:
        self._free_pages.give_all()
        return self._free_pages.is_possible

    def release_memory_slice(self) -> bool:
        return self._free_pages.give_some()

    def drop_connection(self, link: Link) -> None:
        if isinstance(link.handle, Stream):
            link.handle.abort()

    def serve_others(self, caller: Link) -> None:
        if self.busy is not None:
            self.busy.serve(caller)

    def send_heartbeat(self) -> None:
        if self.busy is not None:
            self.busy.heartbeat.beat()

    def long_work_ended(self) -> None:
        if self.busy is not None:
            self.busy.finish()

    def send_blocking_request(
        self, host: str, port: int, request: list[bytes], count: int, timeout_ms: int
    ) -> tuple[list[Reply], str]:
        context = None
        if self.busy is not None and dials_tls(self.busy.runtime.config):
            context = self.busy.runtime.network.credentials.for_outgoing
        outcome = send_blocking_request(host, port, request, count, timeout_ms, self.send_heartbeat, context)
        if self.busy is not None:
            self.busy.heartbeat.finish()
        return outcome

    def monotonic_ms(self) -> int:
        return _clock_us() // 1000

    def sleep(self, duration_us: int) -> None:
        time.sleep(duration_us / 1_000_000)

    def cpu_seconds(self) -> tuple[float, float, float, float]:
        own = resource.getrusage(resource.RUSAGE_SELF)
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (own.ru_stime, own.ru_utime, children.ru_stime, children.ru_utime)

    def thread_seconds(self) -> tuple[float, float]:
        """Return the CPU time of this thread, or of the process if the system cannot distinguish threads."""
        own = resource.getrusage(getattr(resource, "RUSAGE_THREAD", resource.RUSAGE_SELF))
        return (own.ru_stime, own.ru_utime)

    def secure_random_bytes(self, count: int) -> bytes:
        return os.urandom(count)
