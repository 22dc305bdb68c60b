"""Collapses the heap into 2 MiB huge pages, which reduces TLB misses on random keys.

A lookup touches about six places across the heap. With 4 KiB pages, the TLB covers only a few megabytes, so
most accesses need a page-table walk. Linux allocates huge pages only for memory that is mapped in one piece,
but the heap grows a megabyte at a time. A thread therefore collapses full ranges, at 0.5 ms each. New page
faults trigger a scan. The heap size would not be enough, because a database that is flushed and refilled
within a second has the same size in small pages.

On a small machine, the thread takes CPU from the event loop or a client for milliseconds. It therefore runs
only while the server is nearly idle or saturated (`Demand`). A low priority does not help: the event loop
then waits up to 150 ms for locks that the starved thread holds.

Redis avoids huge pages, because a write after a fork used to copy a whole huge page. Since Linux 5.8, such a
write copies 4 KiB, and the fork is twenty times faster. Collapsing pauses while a child runs, because it
would copy shared pages. See docs/development/performance.md.

Page residency comes from /proc, because systemd's @system-service filter does not allow mincore. Sources:
madvise(2), proc(5), and the kernel's transhuge.rst and pagemap.rst.
"""

from __future__ import annotations

import asyncio
import ctypes
import mmap
import os
import resource
import time
from collections.abc import Callable
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.runtime.system.kernel_files import kernel_text
from redoubt.runtime.system.thp_switch import THP_SWITCH

PAGE_BYTES: Final = resource.getpagesize()
HUGE_PAGE_BYTES: Final = 2 << 20
MADV_COLLAPSE: Final = 25  # since Linux 6.1, and missing from the mmap module
# Collapsing also allocates the absent pages of a range. Allow at most one sixteenth.
ABSENT_PAGES_MAX: Final = 32
SETTINGS: Final = "/sys/kernel/mm/transparent_hugepage"
MAPPINGS: Final = "/proc/self/maps"
# Eight bytes per small page. The top bit of the last byte is set if the page is resident.
PAGES: Final = "/proc/self/pagemap"
PAGE_ENTRY_BYTES: Final = 8
PRESENT: Final = bytes(range(128, 256))
# The interval between checks for new page faults.
PERIOD_S: Final = 1.0
# An access to a page that is being copied blocks, so pause for this multiple of the copying time.
PAUSES: Final = 50
# Scan again after page faults amount to this fraction (1/N) of the heap.
TOUCHED_SHARE: Final = 64
# The time budget of one call. A copy takes at least three times as long. Checking 15 ranges takes as long.
WORK_NS: Final = 200_000
# The server is idle below this many commands per second, and saturated from this many per iteration.
QUIET_RATE: Final = 100
QUEUED_COMMANDS: Final = 16
# The shortest interval that gives a meaningful measurement.
DEMAND_MS_MIN: Final = 10


@mypyc_attr(allow_interpreted_subclasses=True)
class HugePages:
    """Finds and collapses the full ranges of this process's heap."""

    def __init__(self, settings: str = SETTINGS) -> None:
        self._system = ctypes.CDLL(None, use_errno=True)
        self.is_possible = self._is_allowed(settings) and self._advise(0, 0) and os.access(MAPPINGS, os.R_OK)
        self.heap_bytes = 0
        # The value of `touched_bytes` at the last scan.
        self.seen_bytes = 0
        # Address space for one aligned huge page. It holds no memory between uses.
        self._spare: mmap.mmap | None = None

    def _is_allowed(self, settings: str) -> bool:
        """Return whether the kernel has 2 MiB transparent huge pages and they are not disabled."""
        size, modes = kernel_text(settings, "hpage_pmd_size"), kernel_text(settings, "enabled")
        return size == str(HUGE_PAGE_BYTES) and modes != "" and "[never]" not in modes

    def _advise(self, address: int, length: int, advice: int = MADV_COLLAPSE) -> bool:
        """Call madvise. A length of 0 only tests whether the kernel supports the advice."""
        arguments = (ctypes.c_void_p(address), ctypes.c_size_t(length), advice)
        return int(self._system.madvise(*arguments)) == 0

    def is_scan_due(self, touched_bytes: int) -> bool:
        """Return whether enough memory was touched since the last scan. If so, record a new scan."""
        if touched_bytes - self.seen_bytes < max(HUGE_PAGE_BYTES, self.heap_bytes // TOUCHED_SHARE):
            return False
        self.seen_bytes = touched_bytes
        return True

    def candidates(self) -> list[int]:
        """Return the addresses of all heap ranges that a huge page could cover."""
        found: list[int] = []
        # The compiled modules have thousands of mappings. Reading all lines at once would leave about 1 MB
        # in the allocator of each worker thread.
        with open(MAPPINGS, encoding="utf-8", errors="replace") as lines:
            for line in lines:
                fields = line.rstrip("\n").split(maxsplit=5)
                if fields[1] != "rw-p" or (len(fields) > 5 and fields[5] != "[heap]"):
                    continue
                start, end = (int(word, 16) for word in fields[0].split("-"))
                first = -(-start // HUGE_PAGE_BYTES) * HUGE_PAGE_BYTES
                found += range(first, end - HUGE_PAGE_BYTES + 1, HUGE_PAGE_BYTES)
        self.heap_bytes = len(found) * HUGE_PAGE_BYTES
        return found

    def _is_full(self, pages: int, address: int) -> bool:
        """Return whether nearly all small pages of a range are resident. `pages` is the pagemap
        descriptor.
        """
        size = HUGE_PAGE_BYTES // PAGE_BYTES * PAGE_ENTRY_BYTES
        flags = os.pread(pages, size, address // PAGE_BYTES * PAGE_ENTRY_BYTES)[
            PAGE_ENTRY_BYTES - 1 :: PAGE_ENTRY_BYTES
        ]
        absent = HUGE_PAGE_BYTES // PAGE_BYTES - len(flags) + len(flags.translate(None, PRESENT))
        return absent <= ABSENT_PAGES_MAX

    def prepare_page(self) -> bool:
        """Touch and free a huge page, so that the next collapse reuses it. Return whether that worked.

        A virtual machine gets memory from its host on first touch, which takes 2 to 4 ms for a huge page.
        Nothing waits for that here. During a collapse, every command that touches the range would wait.
        """
        if self._spare is None:
            try:
                self._spare = mmap.mmap(-1, 2 * HUGE_PAGE_BYTES, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
            except OSError:
                return False
        start = ctypes.addressof(ctypes.c_char.from_buffer(self._spare))
        address = start + -start % HUGE_PAGE_BYTES
        self._advise(address, HUGE_PAGE_BYTES, mmap.MADV_HUGEPAGE)
        ctypes.memset(address, 1, 1)  # unlike an assignment, this releases the GIL
        return self._advise(address, HUGE_PAGE_BYTES, mmap.MADV_DONTNEED)

    def collapse(self, addresses: list[int]) -> float:
        """Pop addresses and collapse the full ranges until `WORK_NS` has passed. Return the elapsed seconds.

        Residency is checked at the last moment, so that memory released since the scan is not filled again. A
        range that is already huge takes microseconds. A range stays unchanged if the kernel has no contiguous
        memory or the range has been unmapped.
        """
        THP_SWITCH.set_collapsing(True)
        try:
            return self._collapse(addresses)
        finally:
            THP_SWITCH.set_collapsing(False)

    def _collapse(self, addresses: list[int]) -> float:
        if not self.prepare_page():
            addresses.clear()
            return 0.0
        began_ns = time.perf_counter_ns()
        try:
            pages = os.open(PAGES, os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            self.is_possible = False
            addresses.clear()
            return 0.0
        while addresses and time.perf_counter_ns() - began_ns < WORK_NS:
            address = addresses.pop()
            if self._is_full(pages, address):
                self._advise(address, HUGE_PAGE_BYTES)
        os.close(pages)
        return (time.perf_counter_ns() - began_ns) / 1e9


class Demand:
    """Measures the recent client load."""

    def __init__(self) -> None:
        self._checked_ms = 0
        self._commands = 0
        self._turns = 0
        self._allows = False

    def allows_copying(self, commands: int, turns: int, now_ms: int) -> bool:
        """Return whether the server was nearly idle or saturated since the last call. The counts are
        totals.
        """
        passed_ms = now_ms - self._checked_ms
        if abs(passed_ms) >= DEMAND_MS_MIN:
            asked = commands - self._commands
            is_quiet = asked * 1000 < QUIET_RATE * passed_ms
            self._allows = is_quiet or asked >= QUEUED_COMMANDS * (turns - self._turns)
            self._checked_ms, self._commands, self._turns = now_ms, commands, turns
        return self._allows


def touched_bytes() -> int:
    """Return the memory that this process has faulted in, including memory that it released and reused."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt * PAGE_BYTES


async def collapse_periodically(
    pages: HugePages, may_copy: Callable[[], bool], period_s: float = PERIOD_S
) -> None:
    """Collapse full ranges for the life of the process, whenever `may_copy` allows."""
    loop = asyncio.get_running_loop()
    while pages.is_possible:
        await asyncio.sleep(period_s)
        if not may_copy() or not pages.is_scan_due(touched_bytes()):
            continue
        addresses = await loop.run_in_executor(None, pages.candidates)
        while addresses and may_copy():
            took_s = await loop.run_in_executor(None, pages.collapse, addresses)
            await asyncio.sleep(PAUSES * took_s)
        if addresses:
            pages.seen_bytes = 0  # scan again in the next period
