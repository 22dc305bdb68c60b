"""A shard whose AOF has filled its volumes returns to snapshots, and always has one copy on disk."""

from __future__ import annotations

from tests.sim.life.volumes import SizedWorld
from tests.sim.shards import Shards

MASTER, REPLICA = "10.0.0.1", "10.0.0.2"
VALUE_BYTES = 20_000


def test_only_a_replica_removes_its_aof_before_it_has_a_snapshot():
    with SizedWorld(0) as world:
        shards = Shards(0, 1, 1, world, save="3600 1", appendonly="yes")

        def kinds(address):
            paths = shards.host(address).disk
            return [one for one in ("incr.aof", "dump.rdb") if any(path.endswith(one) for path in paths)]

        for _ in range(10):
            shards.must(MASTER, "SET", "key", value := world.random.randbytes(VALUE_BYTES))
        world.run(2_000)
        size = sum(map(len, shards.host(MASTER).disk.values())) + VALUE_BYTES // 2
        world.size_of = lambda host: size
        for address in (MASTER, REPLICA):
            shards.must(address, "CONFIG", "SET", "appendonly", "no")
        world.run(20_000)
        assert (kinds(MASTER), kinds(REPLICA)) == (["incr.aof"], ["dump.rdb"])
        assert not shards.host(REPLICA).node.state.persistence.write_error()
        shards.must(REPLICA, "CLUSTER", "FAILOVER")
        world.run(20_000)
        assert (shards.master_of(0), kinds(MASTER)) == (REPLICA, ["dump.rdb"])
        assert shards.client.ask(REPLICA, "GET", "key") == value
        shards.write(0)
