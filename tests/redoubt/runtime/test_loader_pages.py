"""Only pages that equal their file may be unmapped."""

from redoubt.runtime.system.loader_pages import loader_tables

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
