"""A member whose final snapshot does not fit its volume exits as soon as its data is safe, and no sooner."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.sim.life.volumes import UNKNOWN, SizedWorld
from tests.sim.shards import Shards

MASTER, REPLICA = "10.0.0.1", "10.0.0.2"
FREE_BYTES = 16_384  # Enough for nodes.conf.


@pytest.fixture
def shards() -> Iterator[Shards]:
    with SizedWorld(0) as world:
        made = Shards(0, 1, 1, world, save="3600 1")
        made.must(MASTER, "SET", "large", world.random.randbytes(2 * FREE_BYTES))
        made.write(0, wait=1)
        yield made


def fill_volume(shards, address):
    full = shards.host(address)
    size = sum(map(len, full.disk.values())) + FREE_BYTES
    shards.world.size_of = lambda host: size if host is full else UNKNOWN


def await_exit(shards, address):
    shards.world.run_until(lambda: not shards.is_running(address), 30_000)


def terminate_a_lone_master_with_a_full_volume(shards):
    """Stop the members in the order of a hibernation."""
    shards.world.terminate(REPLICA)
    await_exit(shards, REPLICA)
    shards.write(0)
    fill_volume(shards, MASTER)
    shards.world.terminate(MASTER)
    shards.world.run(60_000)
    assert shards.is_running(MASTER)
    assert "No space" in shards.host(MASTER).node.state.persistence.write_error()


def test_a_replica_exits_because_its_master_has_the_data(shards):
    fill_volume(shards, REPLICA)
    shards.world.terminate(REPLICA)
    await_exit(shards, REPLICA)


def test_a_replica_without_a_master_keeps_running(shards):
    fill_volume(shards, REPLICA)
    shards.world.kill(MASTER)
    shards.world.terminate(REPLICA)
    shards.world.run(60_000)
    assert shards.is_running(REPLICA)


def test_a_master_saves_and_exits_when_its_volume_has_room(shards):
    terminate_a_lone_master_with_a_full_volume(shards)
    shards.world.size_of = lambda host: UNKNOWN
    await_exit(shards, MASTER)
    shards.world.start(MASTER)
    shards.world.run(1_000)
    assert len(shards.host(MASTER).node.state.keyspaces[0]) == len(shards.acknowledged) + 1


def test_shutdown_nosave_still_stops_a_master(shards):
    terminate_a_lone_master_with_a_full_volume(shards)
    shards.client.ask(MASTER, "SHUTDOWN", "NOSAVE", "NOW")
    await_exit(shards, MASTER)
