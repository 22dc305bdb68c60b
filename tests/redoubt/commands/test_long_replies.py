"""A long reply takes about as much memory as its encoding, and a long delivery reaches the replica whole."""

import tracemalloc

import pytest

from redoubt.resp.replies import encode
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import pair

COUNT = 12_000
NAMES = [b"element:%08d" % number for number in range(COUNT)]
# One portion as objects, and the parts that the interpreted encoder joins.
PORTION_BYTES = 600_000


@pytest.fixture(scope="module")
def client():
    client = Harness().connect()
    client.ask("RPUSH", "list", *NAMES)
    client.ask("SADD", "set", *NAMES)
    client.ask("HSET", "hash", *[word for name in NAMES for word in (name, name)])
    client.ask("ZADD", "sorted", *[word for name in NAMES for word in (1, name)])
    return client


@pytest.mark.parametrize(
    "line",
    [
        "LRANGE list 0 -1",
        "SMEMBERS set",
        "SRANDMEMBER set 11000",
        "SSCAN set 0 COUNT 99999",
        "HGETALL hash",
        "HRANDFIELD hash -12000 WITHVALUES",
        "ZRANGE sorted 0 -1 WITHSCORES",
        "ZRANDMEMBER sorted 11000",
        "LPOP list 11000",
    ],
)
def test_the_elements_of_a_reply_do_not_all_exist_as_objects(client, line):
    tracemalloc.start()
    try:
        size = encode(client.session.execute(line.encode().split()), 2, [])
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert size > 20 * 11_000 and peak < size + PORTION_BYTES


@pytest.mark.parametrize("words", [("SRANDMEMBER", "set"), ("HRANDFIELD", "hash"), ("ZRANDMEMBER", "sorted")])
def test_a_large_sample_is_distinct_and_spread_over_the_collection(client, words):
    first, second = (set(client.ask(*words, COUNT // 2)) for _ in range(2))
    assert len(first) == len(second) == COUNT // 2 and first <= set(NAMES)
    assert 0.22 * COUNT < len(first & second) < 0.28 * COUNT


def test_a_replica_has_the_pending_entries_of_a_long_delivery():
    network, master, replica = pair()
    client = master.connect()
    client.pipeline(*[f"XADD s {number}-1 n 1" for number in range(1300)], "XGROUP CREATE s g 0")
    client.pipeline(
        "XREADGROUP GROUP g a STREAMS s >", "XCLAIM s g a 0 1100-1", "XAUTOCLAIM s g b 0 0 COUNT 1200"
    )
    network.run(100)
    pending = client.ask("XPENDING", "s", "g", "-", "+", 2000)
    assert len(pending) == 1300 and replica.connect().ask("XPENDING", "s", "g", "-", "+", 2000) == pending
