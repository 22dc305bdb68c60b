"""Synchronous replication through power failures, which lose the unsynced disk writes."""

from __future__ import annotations

import pytest

from tests.sim.synchronous_shards import FSYNC, SynchronousShards


@pytest.mark.parametrize("is_fsynced", [True, False])
def test_only_an_fsync_keeps_the_last_write_on_the_masters_disk(is_fsynced: bool) -> None:
    shards = SynchronousShards(
        0, 1, 1, **(FSYNC if is_fsynced else {"appendonly": "yes", "appendfsync": "no"})
    )
    master, value = shards.master_of(0), "v" * 10_000
    shards.must(master, "SET", "key", value)
    shards.fail_power(shards.addresses())
    assert any(value.encode() in data for data in shards.host(master).disk.values()) == is_fsynced


def test_a_topology_change_does_not_expose_the_roster_to_a_power_failure() -> None:
    shards = SynchronousShards(0, 1, 2, **FSYNC)
    members = shards.addresses()
    shards.add_member(0)
    written = [shards.host(one).disk["nodes.conf"] for one in members]
    shards.fail_power(members)
    assert [shards.host(one).disk["nodes.conf"] for one in members] == written
