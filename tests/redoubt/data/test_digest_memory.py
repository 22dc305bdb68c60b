"""DEBUG DIGEST reads a large value in portions, because a copy could exceed the memory limit."""

import tracemalloc

import pytest

from tests.redoubt.harness import Harness

COUNT = 5000
ELEMENT_BYTES = 60
# The digests are those of Redis 8.8.
WRITES = {
    "RPUSH k {1}": "8e6c3fedba2dd32590bf954dee9fe221887456f4",
    "SADD k {1}": "9015ca3586ab6db50102d9de6c7a7f353a642d84",
    "HSET k {0} {1}": "02f52af98bf49b4db215d227d5278113692eac24",
    "ZADD k {0} {1}": "02b0444eb497c44dca6170e0d3873c30fd980fb4",
    "XADD k 1-{0} f {1}": "7033d4dc45d6d899543a1d2b8ff80462413c607b",
}


@pytest.mark.parametrize("write", WRITES)
def test_a_digest_does_not_copy_the_value(write):
    client = Harness("--enable-debug-command", "yes").connect()
    for at in range(COUNT):
        client.ask(*write.format(at, str(at).rjust(ELEMENT_BYTES, "v")).split())
    tracemalloc.start()
    try:
        digest, peak_bytes = client.ask("DEBUG", "DIGEST"), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert digest.text.decode() == WRITES[write] and peak_bytes < COUNT * ELEMENT_BYTES // 2
