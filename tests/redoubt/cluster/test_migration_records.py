"""The data of a slot migration: grants in nodes.conf, and keys that move between keyspaces."""

from __future__ import annotations

from itertools import pairwise
from random import Random

import pytest

from redoubt.cluster.migration.stream import EntryReader, SlotStream, read_commands
from redoubt.cluster.model.nodes_conf import CorruptNodes, parse, render
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.slots import mask_of_ranges
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.keyspace.random_key import random_key
from redoubt.data.keyspace.slot_tables import HASHES_PER_MERGE, absorb, continue_absorb
from redoubt.data.keyspace.snapshot_cursor import Item, SnapshotCursor
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.types.hash import Hash
from redoubt.data.types.value import Value
from tests.redoubt.cluster.movers import ME, NAME, NODES, OTHER, keys_in
from tests.redoubt.harness import Harness

NOW_MS = 1_700_000_000_000


class Copy(SnapshotCursor):
    """Collects the contents of a snapshot."""

    def __init__(self, keyspace: Keyspace) -> None:
        super().__init__(keyspace)
        self.found: dict[bytes, Value] = {}

    def take(self, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        self.found.update({key: value for key, value, _ in items})


def keyspace_with(keys: list[bytes], value: bytes = b"v") -> Keyspace:
    keyspace = Keyspace(0, Random(1), True)
    for key in keys:
        keyspace.store(key, value)
    return keyspace


def test_grants_and_takings_survive_in_nodes_conf() -> None:
    topology = parse(NODES, NOW_MS)
    mask = mask_of_ranges([(0, 9), (20, 20)])
    topology.grants[NAME] = SlotGrant(NAME, ME, OTHER, 7, mask)
    topology.takings["f" * 40] = SlotGrant("f" * 40, OTHER, ME, 8, 1 << 6000)
    again = parse(render(topology).decode(), NOW_MS)
    (grant,), (taking,) = again.grants.values(), again.takings.values()
    assert (grant.name, grant.source_id, grant.target_id, grant.epoch, grant.mask) == (
        NAME,
        ME,
        OTHER,
        7,
        mask,
    )
    assert (taking.name, taking.epoch, taking.mask) == ("f" * 40, 8, 1 << 6000)
    assert again.granted() == mask


@pytest.mark.parametrize("word", ["x", f"{NAME}:{ME}:{OTHER}:7:9-3", f"{NAME}:{ME}:{OTHER}:seven:0-3"])
def test_a_malformed_slot_grant_makes_nodes_conf_corrupt(word: str) -> None:
    text = NODES.replace("lastVoteEpoch 0", f"lastVoteEpoch 0 redoubt-slot-grants {word}")
    with pytest.raises(CorruptNodes):
        parse(text, NOW_MS)


def test_absorbed_keys_replace_existing_keys_and_update_the_totals() -> None:
    moving, staying = keys_in(100, 110, 200), keys_in(200, 210, 50)
    main = keyspace_with([*staying, *moving[:20]], b"left behind")
    arrived = keyspace_with(moving)
    arrived.set_expire(moving[0], NOW_MS)
    main.arriving.append(arrived)
    absorb(main, arrived)
    main.arriving.clear()
    expected = keyspace_with(staying, b"left behind")
    for key in moving:
        expected.store(key, b"v")
    expected.set_expire(moving[0], NOW_MS)
    assert used_memory([main]) == used_memory([expected])
    assert (main.key_count, main.expiring_count, len(arrived)) == (250, 1, 0)
    assert sorted(main.all_keys()) == sorted(expected.all_keys())
    assert all(main.get(key) == b"v" for key in moving)
    for key in [*moving, *staying]:
        assert main.delete(key)
    assert used_memory([main]) == used_memory([Keyspace(0, Random(1), True)])


def test_a_running_snapshot_excludes_absorbed_keys() -> None:
    staying, moving = keys_in(200, 210, 50), keys_in(100, 110, 50)
    main = keyspace_with(staying)
    copy = Copy(main)
    absorb(main, keyspace_with(moving))
    main.store(moving[0], b"changed")
    while copy.advance():
        pass
    assert sorted(copy.found) == sorted(staying)
    later = Copy(main)
    while later.advance():
        pass
    assert sorted(later.found) == sorted([*staying, *moving])


def test_keys_that_arrive_are_drawn_walked_and_flushed_before_they_have_settled() -> None:
    main = keyspace_with([])
    absorb(main, keyspace_with(keys_in(100, 110, 1000)))
    absorb(main, keyspace_with(keys_in(200, 210, 1)))
    assert random_key(main) in main.all_keys()
    assert len(main.all_keys()) == 1001
    main.flush(at_once=0)
    assert not continue_absorb(main)
    while not main.discarded.is_empty():
        main.release(16)
    assert (main.discarded.pending_objects, main.discarded.released_objects) == (0, 1001)


def test_hashes_that_arrive_become_due_in_slices_as_they_are_by_then() -> None:
    main = keyspace_with([])
    keys = [*keys_in(100, 110, 100), *keys_in(200, 210, 100)]
    for first in (0, 100):
        arrived = keyspace_with([])
        for key in keys[first : first + 100]:
            found = Hash()
            found.put(b"field", b"value", 512)
            found.set_due(b"field", NOW_MS)
            arrived.store(key, found)
            index_field_expiry(arrived, key, found)
        absorb(main, arrived)
    assert len(main.field_deadlines) == 200  # a snapshot chooses its version by this
    main.delete(keys[0])
    main.store(keys[199], b"no hash")
    counts = [0]
    while continue_absorb(main):
        counts.append(len(main.field_deadlines.due(NOW_MS + 1, len(main))))
    assert max(after - before for before, after in pairwise(counts)) <= HASHES_PER_MERGE
    assert sorted(main.field_deadlines.due(NOW_MS + 1, 1000)) == sorted(keys[1:199])
    assert len(main.field_deadlines) == 198


def test_a_stream_holds_its_slots_and_no_others() -> None:
    mine, others = keys_in(100, 110, 300), keys_in(200, 210, 300)
    keyspace = keyspace_with([*mine, *others])
    stream = SlotStream([keyspace], mask_of_ranges([(100, 110)]))
    keyspace.store(others[0], b"early")  # passes the bucket to every snapshot
    stream.changed(0, [b"SET", others[0], b"early"])
    keyspace.store(mine[0], b"new")
    stream.changed(0, [b"SET", mine[0], b"new"])
    stream.advance(10_000, 1 << 20)
    found = {key: value for batch in stream.take_keys() for key, value, _, _ in EntryReader().read(batch)}
    assert found == dict.fromkeys(mine, b"v")  # the values when the stream began
    assert [argv for batch in stream.take_changes() for argv in read_commands(b"".join(batch))] == [
        [b"SET", mine[0], b"new"]
    ]
    assert stream.is_snapshot_done
    assert stream.pending_bytes == 0


def test_ticks_settle_the_buckets_of_absorbed_keys() -> None:
    harness = Harness("--cluster-enabled", "yes")
    main = harness.node.state.keyspaces[0]
    absorb(main, keyspace_with(keys_in(100, 110, 50)))
    assert main.buckets.joined
    harness.advance(100)
    assert not main.buckets.joined
