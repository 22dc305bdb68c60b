"""The operator reads from a real server's metrics what it cannot evict, and which slot stands out."""

import pytest

from redoubt.reports import metrics
from redoubt_operator.model.sample import NO_SLOT, Sample
from redoubt_operator.observe.samples import BUSIEST_SLOT, SERIES, History, read_series
from tests.redoubt.cluster.test_routing import node


def sample_of(text: str) -> Sample:
    history = History()
    history.add(0.0, read_series(text))
    return history.sample()


@pytest.mark.parametrize(("policy", "share"), [("noeviction", 1), ("volatile-lru", 0.75), ("allkeys-lfu", 0)])
def test_the_unevictable_memory_follows_the_policy(policy: str, share: float) -> None:
    client = node()
    client.ask("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", policy)
    client.pipeline("MSET {foo}1 v {foo}2 v {foo}3 v", "SET {bar}1 v EX 100")
    sample = sample_of("".join(metrics.render(client.harness.node.state, set(SERIES))))
    assert sample.unevictable_memory_share == share * sample.memory_share
    assert (sample.largest_slot.slot, sample.largest_slot.share) == (12182, 0.75)


@pytest.mark.parametrize(("slot", "share"), [(16384, 1), (-1, 1), (7, 2), (7, "NaN")])
def test_an_impossible_slot_is_ignored(slot: int, share: object) -> None:
    assert sample_of(f"{BUSIEST_SLOT[0]} {slot}\n{BUSIEST_SLOT[1]} {share}").busiest_slot == NO_SLOT
