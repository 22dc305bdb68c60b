"""A key-by-key migration, as `redis-cli --cluster reshard` makes it, meets a power failure."""

from __future__ import annotations

import pytest

from redoubt.cluster.slots import key_slot
from tests.sim.shards import Shards


@pytest.mark.parametrize("seed", range(6))
def test_a_restarted_target_keeps_the_keys_that_the_source_has_given_up(seed):
    stage = Shards(seed, 2, 0, await_role="no", appendonly="yes", appendfsync="always")
    (source,), (target,) = stage.members
    key, value = stage.key_of(0)
    slot = key_slot(key.encode())
    stage.must(target, "CLUSTER", "SAVECONFIG")
    stage.must(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", stage.node_id(source))
    stage.must(target, "RESTORE-ASKING", key, 0, dumped(stage, source, key, value))

    stage.fail_power([target])
    stage.world.start(target)
    stage.world.run(5_000)

    assert stage.client.ask(target, "CLUSTER", "GETKEYSINSLOT", slot, 1) == [key.encode()]


def dumped(stage, address, key, value):
    """Return the payload that MIGRATE sends, and delete the key as MIGRATE does."""
    stage.must(address, "SET", key, value)
    payload = stage.client.ask(address, "DUMP", key)
    stage.must(address, "DEL", key)
    return payload
