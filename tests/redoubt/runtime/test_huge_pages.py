"""Large pages: what is put together and when, on the kernel of this machine and in a running server."""

from __future__ import annotations

import asyncio
import ctypes
import mmap
from pathlib import Path

import pytest

from redoubt.runtime.system import huge_pages
from redoubt.runtime.system.huge_pages import HUGE_PAGE_BYTES, HugePages
from redoubt.runtime.system.thp_switch import ThpSwitch
from testbed.processes import Connection, ServerProcess, server_process, until

needs_kernel = pytest.mark.skipif(
    not HugePages().is_possible, reason="this kernel cannot put pages together (Linux 6.1), or must not"
)


def mapped(size: int) -> tuple[mmap.mmap, int]:
    """Map private memory as the heap is; return it with its address."""
    memory = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    return memory, ctypes.addressof(ctypes.c_char.from_buffer(memory))


def huge_bytes(pid: int | str) -> int:
    """Return how much of a process lies in large pages."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith("AnonHugePages:"))


@needs_kernel
def test_full_stretches_become_large_pages_and_empty_ones_stay_empty() -> None:
    pages = HugePages()
    memory, address = mapped(8 * HUGE_PAGE_BYTES)
    first = -(-address // HUGE_PAGE_BYTES) * HUGE_PAGE_BYTES
    begin = first - address
    memory[begin : begin + 3 * HUGE_PAGE_BYTES] = b"x" * (3 * HUGE_PAGE_BYTES)
    memory[begin + 4 * HUGE_PAGE_BYTES] = 1  # one small page of the fifth
    ours = [at for at in pages.candidates() if first <= at < address + len(memory)]
    assert ours[:5] == [first + number * HUGE_PAGE_BYTES for number in range(5)]
    before = huge_bytes("self")
    while ours:
        pages.collapse(ours)
    assert huge_bytes("self") - before == 3 * HUGE_PAGE_BYTES
    assert memory[begin : begin + 3 * HUGE_PAGE_BYTES] == b"x" * (3 * HUGE_PAGE_BYTES)


@needs_kernel
def test_the_page_that_is_prepared_for_the_kernel_is_touched_and_not_kept() -> None:
    pages = HugePages()
    before, touched = huge_bytes("self"), huge_pages.touched_bytes()
    assert [pages.prepare_page() for _ in range(20)] == [True] * 20
    assert huge_pages.touched_bytes() - touched >= 20 * mmap.PAGESIZE
    assert huge_bytes("self") == before


def test_no_range_is_collapsed_without_a_prepared_huge_page() -> None:
    class Exhausted(HugePages):
        def prepare_page(self) -> bool:
            return False

    addresses = [HUGE_PAGE_BYTES]
    assert Exhausted().collapse(addresses) == 0
    assert addresses == []


@needs_kernel
def test_a_collapse_skips_pages_released_since_the_scan() -> None:
    pages = HugePages()
    memory, address = mapped(4 * HUGE_PAGE_BYTES)
    memory[:] = b"x" * len(memory)
    ours = [at for at in pages.candidates() if address <= at < address + len(memory)]
    assert len(ours) >= 3
    memory.madvise(mmap.MADV_DONTNEED)
    for at in ours:
        memory[at - address] = 1  # something is always left
    before = huge_bytes("self")
    while ours:
        pages.collapse(ours)
    assert huge_bytes("self") == before


@pytest.mark.parametrize(
    ("size", "enabled"),
    [(HUGE_PAGE_BYTES, "always madvise [never]"), (512 << 20, "[always] madvise never")],
)
def test_the_settings_of_the_kernel_are_respected(tmp_path: Path, size: int, enabled: str) -> None:
    (tmp_path / "hpage_pmd_size").write_text(f"{size}\n")
    (tmp_path / "enabled").write_text(f"{enabled}\n")
    assert HugePages(str(tmp_path)).is_possible is False
    assert not HugePages(str(tmp_path / "absent")).is_possible


def test_a_scan_is_due_after_page_faults_of_a_sixty_fourth_of_the_heap() -> None:
    pages = HugePages()
    mib = 1 << 20
    assert [pages.is_scan_due(size * mib) for size in (40, 41, 42, 43)] == [True, False, True, False]
    pages.heap_bytes = 640 * mib
    assert [pages.is_scan_due(size * mib) for size in (51, 52, 61, 62)] == [False, True, False, True]


def test_collapsing_pauses_while_a_child_shares_the_heap() -> None:
    class Watched(HugePages):
        def __init__(self) -> None:
            super().__init__()
            self.is_possible = True
            self.taken: list[int] = []

        def candidates(self) -> list[int]:
            return [1, 2, 3]

        def collapse(self, addresses: list[int]) -> float:
            self.taken.append(addresses.pop())
            return 0.0

    pages = Watched()
    permissions = iter([False, False, True, True, False, True, True, True, True, True])

    def may_copy() -> bool:
        allowed = next(permissions, None)
        if allowed is None:
            pages.is_possible = False
        return bool(allowed)

    asyncio.run(huge_pages.collapse_periodically(pages, may_copy, period_s=0.001))
    # Interrupted after the first page, and begun again later.
    assert pages.taken == [3, 3, 2, 1]


@pytest.mark.parametrize(
    ("commands", "turns", "is_allowed"),
    [(0, 10, True), (99, 109, True), (100, 110, False), (75_000, 15_000, False), (160_000, 10_000, True)],
)
def test_pages_are_copied_while_hardly_anybody_asks_or_clients_queue_up(commands, turns, is_allowed) -> None:
    demand = huge_pages.Demand()
    demand.allows_copying(500, 500, 5000)
    assert demand.allows_copying(500 + commands, 500 + turns, 6000) == is_allowed
    assert demand.allows_copying(500 + commands, 500 + turns, 6001) == is_allowed
    assert demand.allows_copying(500 + commands, 501 + turns, 6100)


def fill(server: ServerProcess) -> None:
    """Write 30 MB of strings."""
    connection = Connection(server.port)
    for number in range(300):
        connection.ask("SET", f"key:{number}", b"x" * 100_000)
    connection.close()


def wait_for_large_pages(server: ServerProcess) -> None:
    until(lambda: huge_bytes(server.process.pid) >= 20 << 20, "the heap uses huge pages")


@needs_kernel
@pytest.mark.process
def test_a_refilled_heap_gets_huge_pages_again() -> None:
    with server_process() as server:
        for _ in range(3):
            server.connect().ask("FLUSHALL")
            fill(server)
            wait_for_large_pages(server)


@needs_kernel
@pytest.mark.process
def test_the_heap_uses_huge_pages_unless_they_are_disabled() -> None:
    with server_process() as server, server_process("--huge-pages", "no") as other:
        fill(server)
        fill(other)
        wait_for_large_pages(server)
        assert huge_bytes(other.process.pid) < 20 << 20


def allows_thp(pid: int | str) -> bool:
    return "THP_enabled:\t1" in Path(f"/proc/{pid}/status").read_text(encoding="ascii")


@needs_kernel
@pytest.mark.process
def test_disable_thp_applies_by_default_and_again_after_a_collapse() -> None:
    with server_process() as server, server_process("--disable-thp", "no") as other:
        fill(server)
        wait_for_large_pages(server)
        until(lambda: not allows_thp(server.process.pid), "THP is disabled")
        assert allows_thp(other.process.pid)


@needs_kernel
def test_low_memory_forbids_huge_pages_even_during_a_collapse() -> None:
    switch = ThpSwitch()
    switch.set_memory_low(True)
    switch.set_collapsing(True)
    was_allowed = allows_thp("self")
    switch.set_memory_low(False)
    assert (was_allowed, allows_thp("self")) == (False, True)
