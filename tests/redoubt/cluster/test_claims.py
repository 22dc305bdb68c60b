"""A node that missed two migrations: a master gave slots away, then took other slots under a new epoch."""

from __future__ import annotations

import pytest

from redoubt.cluster.model import nodes_conf
from redoubt.cluster.slots import mask_of_ranges
from redoubt.cluster.wire import messages
from tests.redoubt.cluster.peers import Peer, Stage
from tests.redoubt.cluster.test_failure_detector import SECOND, THIRD, stage

GIVEN = mask_of_ranges([(9000, 10000)])


def after_the_moves(told_by: str) -> tuple[Stage, Peer, Peer]:
    """Announce the source's new epoch to the node, but not the target's."""
    made = stage()
    source, target = made.peers[SECOND], made.peers[THIRD]
    source.slots, source.config_epoch = source.slots & ~GIVEN, 7
    if told_by == "itself":
        source.say(source.message(messages.PING))
    else:
        update = target.message(messages.UPDATE)
        update.about, update.about_epoch, update.about_slots = SECOND, 7, source.slots
        target.say(update)
    assert made.cluster.topology.nodes[SECOND].config_epoch == 7
    return made, source, target


def claim(made: Stage, peer: Peer, slots: int, epoch: int) -> list[int]:
    """Claim more slots, and return the slots of the resulting UPDATE messages."""
    peer.got.clear()
    peer.slots, peer.config_epoch = peer.slots | slots, epoch
    peer.say(peer.message(messages.PING))
    made.exchange()
    return [message.about_slots for message in peer.got if message.kind == messages.UPDATE]


@pytest.mark.parametrize("told_by", ["itself", "another"])
def test_a_new_epoch_does_not_hold_slots_that_it_does_not_claim(told_by: str) -> None:
    made, _, target = after_the_moves(told_by)
    assert claim(made, target, GIVEN, 6) == []
    assert made.cluster.topology.nodes[THIRD].slots == target.slots


def test_an_update_lists_only_the_slots_claimed_under_its_epoch() -> None:
    made, source, target = after_the_moves("itself")
    assert set(claim(made, target, 1 << 6000, 6)) == {source.slots}


def test_slots_that_are_not_claimed_keep_their_old_epoch() -> None:
    made, source, target = after_the_moves("itself")
    claim(made, target, GIVEN, 1)
    assert made.cluster.topology.nodes[SECOND].slots == source.slots | GIVEN


def test_slots_that_are_claimed_again_have_the_new_epoch() -> None:
    made, source, target = after_the_moves("another")
    claim(made, source, GIVEN, 7)
    assert set(claim(made, target, GIVEN, 6)) == {source.slots}
    assert made.cluster.topology.nodes[SECOND].slots == source.slots


def test_which_slots_are_not_claimed_is_known_after_a_restart() -> None:
    before, _, _ = after_the_moves("another")
    made = Stage(before.files["nodes.conf"].decode())
    source = made.cluster.topology.nodes[SECOND]
    assert (source.unclaimed, source.unclaimed_epoch) == (GIVEN, 2)
    made.peers[SECOND].slots &= ~GIVEN
    assert claim(made, made.peers[THIRD], GIVEN, 6) == []
    assert made.cluster.topology.nodes[THIRD].slots & GIVEN == GIVEN
    assert b"redoubt-unclaimed" not in made.files["nodes.conf"]


@pytest.mark.parametrize("number", [1, int(SECOND, 16) << 96 | 16_384, int(SECOND, 16) << 96 | 1 << 16])
def test_nodes_conf_with_invalid_unclaimed_slots_is_refused(number: int) -> None:
    text = nodes_conf.render(stage().cluster.topology).decode().rstrip()
    with pytest.raises(nodes_conf.CorruptNodes, match="redoubt-unclaimed lists no slots of a known node"):
        nodes_conf.parse(f"{text} redoubt-unclaimed {number}\n", 1)


@pytest.mark.parametrize("is_failed", [False, True])
def test_an_update_with_a_known_epoch_takes_our_slots_only_for_a_failed_node(is_failed: bool) -> None:
    made, source, teller = after_the_moves("itself")
    if is_failed:
        message = teller.message(messages.FAIL)
        message.about = SECOND
        teller.say(message)
    update = teller.message(messages.UPDATE)
    update.about, update.about_epoch, update.about_slots = SECOND, 7, source.slots | 1
    teller.say(update)
    assert made.cluster.topology.myself.slots & 1 == (not is_failed)
