"""Indexes follow whole slots that arrive, that fail to arrive, or that are deleted."""

from __future__ import annotations

from redoubt.cluster.slots import key_slot
from redoubt.resp.replies import OK
from redoubt.search.loader import service_of
from redoubt.search.service.live_index import LiveIndex
from tests.sim.searching import Searching

TAG = "{b}"
SLOT = key_slot(TAG.encode())  # in shard 0


def indexed(cluster: Searching, shard: int) -> list[int]:
    """Count the indexed documents on each member of a shard."""
    services = [service_of(cluster.cluster(address).state) for address in cluster.members[shard]]
    return [sum(len(live.index) for live in service.indexes.all()) for service in services]


def stage(cluster: Searching) -> None:
    """Start a migration, and stop its source when the target has indexed a staged key."""
    cluster.move(0, 1, [(SLOT, SLOT)])
    database = cluster.cluster(cluster.head_of(1)).state.keyspaces[0]
    cluster.world.run_until(lambda: any(map(len, database.arriving)), 1000, "keys are staged")
    cluster.world.freeze(cluster.head_of(0))
    cluster.world.run(20)
    assert indexed(cluster, 1)[0] and not database.key_count


def test_imported_keys_need_no_backfill_on_the_target_or_its_replica() -> None:
    cluster = Searching(shards=2, replicas=1, search_build_wait="0")
    keys = cluster.fill(20, TAG)
    cluster.move(0, 1, [(SLOT, SLOT)])
    cluster.wait_moved(1, 1 << SLOT)
    assert cluster.found(1) == keys
    cluster.world.run(500)
    assert (indexed(cluster, 0), indexed(cluster, 1)) == ([0, 0], [20, 20])
    assert cluster.ask(1, "CLUSTER", "FLUSHSLOT", SLOT) == OK
    assert cluster.found(0) == []


def test_an_aborted_import_leaves_no_documents() -> None:
    cluster = Searching(shards=2, search_build_wait="0")
    keys, source = cluster.fill(20, TAG), cluster.head_of(0)
    stage(cluster)
    cluster.ask(1, "CLIENT", "KILL", "TYPE", "normal")
    cluster.world.thaw(source)
    assert cluster.found(1) == keys
    cluster.world.run(500)
    assert (indexed(cluster, 0), indexed(cluster, 1)) == ([20], [0])


def test_a_backfill_finds_staged_keys_that_move_into_an_empty_database() -> None:
    cluster = Searching(shards=2)
    keys, source = cluster.fill(20, TAG), cluster.head_of(0)
    stage(cluster)
    state = cluster.cluster(cluster.head_of(1)).state
    existing = service_of(state).find(0, b"things")
    late = LiveIndex(state, existing.record, existing.definition)
    late.backfill()
    cluster.world.thaw(source)
    cluster.wait_moved(1, 1 << SLOT)
    while late.is_building:
        late.scan_step()
    assert sorted(map(late.index.key_of, late.index.ids)) == keys
