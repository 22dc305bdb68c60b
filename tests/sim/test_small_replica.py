"""A replica whose data has outgrown its maxmemory keeps that data when it is promoted."""

import pytest

from tests.sim.managed import Managed

KEYS, VALUE = 100, "x" * 10_000


@pytest.mark.parametrize(("maxmemory", "takes_writes"), [("500kb", False), ("980kb", True)])
def test_a_promotion_evicts_no_key(maxmemory, takes_writes):
    stage = Managed(1, 1, 1, memory={"evictionPolicy": "volatile-lru"})
    master, (replica,) = stage.master_of(0), stage.replicas_of(0)
    stage.operator.stop()  # It would correct the limit.
    config = stage.cluster(replica).state.config
    config.assign([("maxmemory", [maxmemory])])
    stage.world.run(1_000)
    for number in range(KEYS):
        stage.must(master, "SET", number, VALUE, "EX", 3_600)
    stage.must(replica, "CLUSTER", "FAILOVER")
    stage.world.run(3_000)
    assert stage.master_of(0) == replica
    assert stage.cluster(replica).state.keyspaces[0].key_count == KEYS
    assert stage.write_at(replica, 0) == takes_writes
