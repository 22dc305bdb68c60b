"""Only pages that equal their file may be unmapped."""

import ctypes
from pathlib import Path

import pytest

from redoubt.runtime.system.loader_pages import loader_tables, unmodified_code

MAPS = b"""\
1000-3000 r--p 00000000 fe:00 7 /lib/a b.so.1
3000-4000 r-xp 00002000 fe:00 7 /lib/a b.so.1
4000-5000 r--p 00003000 fe:00 7 /lib/a b.so.1
5000-6000 r-xp 00000000 fe:00 8 /lib/tiny.so
6000-7000 r--p 00000000 fe:00 8 /lib/tiny.so
7000-8000 r--p 00000000 00:00 0
"""


def test_relocated_data_and_anonymous_memory_stay_mapped():
    assert loader_tables(MAPS) == [(0x1000, 0x3000)]


def segment(addresses, access="r-xp", path="/lib/a b.so.1", anonymous=0, swap=0):
    return (
        f"{addresses} {access} 00002000 fe:00 7   {path}\n"
        f"Rss:  40 kB\nAnonymous:  {anonymous} kB\nLazyFree:  0 kB\nSwap:  {swap} kB\nSwapPss:  0 kB\n"
    ).encode()


@pytest.mark.parametrize(
    "difference", [{"anonymous": 40}, {"swap": 40}, {"access": "rwxp"}, {"access": "r--p"}, {"path": ""}]
)
def test_code_that_may_differ_from_its_file_stays_mapped(difference):
    smaps = segment("1000-2000") + segment("2000-a000", **difference) + segment("a000-b000")
    assert unmodified_code(smaps) == [(0x1000, 0x2000), (0xA000, 0xB000)]


def test_the_code_of_the_c_library_is_found_in_this_process():
    address = ctypes.cast(ctypes.CDLL(None).madvise, ctypes.c_void_p).value
    segments = unmodified_code(Path("/proc/self/smaps").read_bytes())
    assert any(start <= address < end for start, end in segments)
