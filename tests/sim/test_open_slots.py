"""A person pauses a key-by-key migration until the operator has closed the slot, and then continues."""

from __future__ import annotations

import pytest

from redoubt.data.key_slot import key_slot
from redoubt.data.keyspace.slot_tables import count_in_databases
from redoubt.resp.replies import OK
from redoubt_operator.plan.scaling.open_slots import OPEN_TIMEOUT_S
from tests.sim.managed import Managed
from tests.sim.shards import tag_in

OPENING = ("importing", "migrating", "first key", "second key")
ENDINGS = (("on target", "on source"), ("on source", "on target"), ("stable on target",))


@pytest.mark.parametrize(("giver", "taker"), [(0, 2), (2, 0)], ids=["to a higher epoch", "to a lower epoch"])
@pytest.mark.parametrize(
    ("ending", "pause_after"),
    [*((ENDINGS[0], at) for at in (1, 3, 4, 5)), *((ENDINGS[1], at) for at in (4, 5)), (ENDINGS[2], 5)],
)
def test_no_key_is_lost_and_the_slot_is_served(giver, taker, ending, pause_after) -> None:
    stage = Managed(1, 3, 0)
    source, target = stage.master_of(giver), stage.master_of(taker)
    tag = tag_in(giver * 5500, giver * 5500 + 100)
    keys = [f"{{{tag}}}{number}".encode() for number in range(2)]
    slot = key_slot(keys[0])
    for key in keys:
        stage.must(source, "SET", key, "value")
    setslot = ("CLUSTER", "SETSLOT", slot)
    commands = {
        "importing": (target, *setslot, "IMPORTING", stage.node_id(source)),
        "migrating": (source, *setslot, "MIGRATING", stage.node_id(target)),
        "first key": (source, "MIGRATE", target, 6379, keys[0], 0, 5000),
        "second key": (source, "MIGRATE", target, 6379, keys[1], 0, 5000),
        "stable on target": (target, *setslot, "STABLE"),
        "on target": (target, *setslot, "NODE", stage.node_id(target)),
        "on source": (source, *setslot, "NODE", stage.node_id(target)),
    }

    def check_reachable(world) -> None:
        """Between any two events, the source has each key of its slot, or redirects to the target."""
        node = stage.cluster(source)
        if node.topology.owners[slot] is node.topology.myself and slot not in node.topology.migrating:
            assert count_in_databases(node.state.keyspaces, slot) == len(keys)

    stage.world.watchers.append(check_reachable)

    def check() -> None:
        stage.world.run(int(OPEN_TIMEOUT_S + 15) * 1000)
        assert "openSlots" not in stage.kubernetes.status
        for key in keys:
            assert [stage.client.ask(one, "GET", key) for one in (source, target)].count(b"value") == 1

    steps = (*OPENING, *ending)
    for step in steps[:pause_after]:
        assert stage.client.ask(*commands[step]) == OK, step
    check()
    for step in steps[pause_after:]:
        stage.client.ask(*commands[step])  # The person ignores errors.
    check()


def test_saved_keys_survive_a_crash_of_the_target_after_the_operator_has_moved_them() -> None:
    stage = Managed(1, 3, 0, storage={"size": "1Gi"}, persistence={"mode": "rdb"})
    source, target = stage.master_of(0), stage.master_of(2)
    key = f"{{{tag_in(0, 100)}}}"
    slot = key_slot(key.encode())
    stage.must(source, "SET", key, "value")
    for one in (source, target):
        stage.must(one, "SAVE")
    stage.must(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", stage.node_id(source))
    stage.must(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", stage.node_id(target))
    stage.world.run(int(OPEN_TIMEOUT_S + 15) * 1000)

    stage.fail_power([target])
    stage.world.run(1_000)
    stage.wait_healthy()

    assert stage.client.ask(stage.master_of(2), "GET", key) == b"value"
