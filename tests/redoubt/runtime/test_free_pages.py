"""Returning glibc's free pages never makes released pages resident again."""

import subprocess
import sys

import pytest

from tests.redoubt.twins import needs_system_allocator

pytestmark = pytest.mark.process

# Free a large block without resident pages while the release is borrowing its smallest blocks.
PROGRAM = """
import os
from redoubt.runtime.system.free_pages import BORROWED_BYTES, FreePages
from testbed.processes import anonymous_bytes

def watched_malloc(size):
    while size == BORROWED_BYTES[-1] and large:
        system.free(large.pop())
    return malloc(size)

pages = FreePages()
system = pages._system
small = [system.malloc(20_000) for _ in range(40)]
large = [system.malloc(4 << 20) for _ in range(16)]
system.malloc(4 << 20)
for address in small[::2]:
    system.free(address)
malloc, system.malloc = system.malloc, watched_malloc
before = anonymous_bytes(os.getpid())
while pages.give_some():
    pass
assert not large
print(anonymous_bytes(os.getpid()) - before)
"""


@needs_system_allocator
def test_a_large_block_that_is_freed_during_a_release_stays_unused():
    assert int(subprocess.check_output([sys.executable, "-c", PROGRAM])) < 2 << 20
