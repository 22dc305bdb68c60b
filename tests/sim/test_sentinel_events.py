"""Subscribers on every member's Sentinel port receive each change of master."""

from __future__ import annotations

import pytest

from redoubt.interfaces import LISTEN_SENTINEL
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import Reply
from testbed.simulator.hosts import End
from tests.sim.seeds import seeds
from tests.sim.shards import Shards

SEEDS = seeds(2)


def listen(shards: Shards, address: str) -> End:
    """Subscribe to all of a member's Sentinel events."""
    end = shards.world.connect(address, LISTEN_SENTINEL)
    assert end is not None
    shards.world.send(end, b"PSUBSCRIBE *\r\n")
    shards.world.run(10)
    return end


def heard(end: End) -> list[tuple[bytes, bytes]]:
    """Return the received messages as (channel, text)."""
    decoder = ReplyDecoder()
    decoder.feed(end.inbox)
    found: list[Reply] = []
    while not isinstance(reply := decoder.next(), NeedMore):
        found.append(reply)
    rows = [row for row in found if isinstance(row, list) and row[0] == b"pmessage"]
    return [(bytes(row[2]), bytes(row[3])) for row in rows]  # type: ignore[arg-type]


@pytest.mark.parametrize("protocol", ["yes", "no"])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_switchover_is_published_once_by_each_member(seed: int, protocol: str) -> None:
    shards = Shards(seed, 1, 1, cluster_protocol=protocol, sentinel_port="26379")
    before = shards.master_of(0)
    (heir,) = shards.replicas_of(0)
    ends = [listen(shards, address) for address in shards.members[0]]
    shards.must(before, "REDOUBT", "HANDOVER")
    shards.world.run(300)
    news = (b"+switch-master", f"mymaster {before} 6379 {heir} 6379".encode())
    assert [heard(end) for end in ends] == [[news], [news]]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_failover_is_published_with_the_death_before_it(seed: int) -> None:
    shards = Shards(seed, 1, 1, cluster_protocol="no", sentinel_port="26379")
    before = shards.master_of(0)
    (heir,) = shards.replicas_of(0)
    end = listen(shards, heir)
    shards.world.kill(before)
    shards.world.run(200)
    shards.world.start(before)
    shards.wait_healthy()
    shards.world.run(500)
    channels = [channel for channel, _ in heard(end)]
    assert channels.index(b"+sdown") < channels.index(b"+switch-master")
    assert channels.count(b"+switch-master") == 1
    assert heard(end)[0] == (b"+sdown", f"master mymaster {before} 6379".encode())
