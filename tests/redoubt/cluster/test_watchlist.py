"""One replica among 120 Redoubt masters: which nodes it watches, and how it reacts to gossip."""

from __future__ import annotations

import pytest

from redoubt.cluster.bus.gossip_entries import DISCOVERY_MS
from redoubt.cluster.model.nodes import MASTER, PFAIL
from redoubt.cluster.slots import format_ranges, spread_evenly
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import ENTRY_OVERDUE, GossipEntry
from tests.redoubt.cluster.peers import Peer, Stage

IDS = [f"{number:040x}" for number in range(1, 121)]
MY_MASTER, TELLER, SOMEBODY, REDIS, EARLIER = IDS[:5]


@pytest.fixture
def made() -> Stage:
    lines = [
        f"{node_id} 10.0.1.{number}:6379@16379 master - 0 1 {number} connected {format_ranges([slots])}"
        for number, (node_id, slots) in enumerate(zip(IDS, spread_evenly(len(IDS)), strict=True), 1)
    ]
    lines += [
        f"{'f' * 40} 10.0.0.1:6379@16379 myself,slave {MY_MASTER} 0 1 1 connected",
        "vars currentEpoch 120",
    ]
    stage = Stage("\n".join(lines), "--cluster-node-timeout", "3000")
    for node_id in set(IDS) - {REDIS, EARLIER}:
        stage.peers[node_id].mark_flags |= messages.MARK_LIGHT
    stage.peers[REDIS].is_redoubt = False
    stage.talk(DISCOVERY_MS + 700)
    for peer in stage.peers.values():
        peer.got.clear()
    return stage


def pinged(made: Stage) -> set[str]:
    return {one for one, peer in made.peers.items() if messages.PING in peer.got_kinds()}


def tell(teller: Peer, about: Peer, flags: int, ip: str = "") -> None:
    message = teller.message(messages.PING)
    message.known_nodes = len(IDS) + 1
    message.gossip = [GossipEntry(about.node_id, 0, 0, ip or about.ip, 6379, 16379, MASTER | flags)]
    teller.say(message)


def test_its_shard_and_other_kinds_of_nodes_are_watched_and_the_rest_pinged_in_turn(made: Stage) -> None:
    made.talk(1700)
    assert {MY_MASTER, REDIS, EARLIER} <= pinged(made)
    assert 17 <= len(pinged(made)) <= 21
    made.talk(10_500)
    assert pinged(made) == set(IDS)


def test_light_headers_go_only_where_they_were_asked_for_on_the_same_stream(made: Stage) -> None:
    made.connect().ask("PUBLISH", "channel", "text")
    assert set(made.peers[REDIS].signatures) == set(made.peers[EARLIER].signatures) == {b"RCmb"}
    somebody = made.peers[SOMEBODY]
    assert (somebody.signatures[0], somebody.signatures[-1]) == (b"RCmb", b"RDlt")
    somebody.die()
    somebody.listens, somebody.mark_flags, somebody.signatures = True, 0, []
    made.talk(2000)
    assert set(somebody.signatures) == {b"RCmb"}, "it has come back in an earlier version"


def test_overdue_gossip_triggers_a_ping_and_only_a_timeout_causes_pfail(made: Stage) -> None:
    by_silence = sorted(IDS[5:], key=lambda one: made.cluster.topology.nodes[one].heard_ms)
    well, silent = (made.peers[one] for one in by_silence[:2])
    silent.answers = False
    for peer in (well, silent):
        tell(made.peers[TELLER], peer, ENTRY_OVERDUE)
    assert pinged(made) == {well.node_id, silent.node_id}
    made.talk(2900)
    assert not made.cluster.topology.suspected
    told = made.peers[MY_MASTER].got[-1].gossip
    assert [one.node_id for one in told if one.flags & ENTRY_OVERDUE] == [silent.node_id]
    assert not any(one.flags & ENTRY_OVERDUE for got in made.peers[REDIS].got for one in got.gossip)
    made.talk(300)
    assert [node.node_id for node in made.cluster.topology.suspected] == [silent.node_id]


def test_a_partitioned_node_marks_the_cluster_down_without_gossip(made: Stage) -> None:
    for peer in made.peers.values():
        peer.answers = False
    assert made.cluster.availability.is_ok
    made.talk(4700)
    assert not made.cluster.availability.is_ok


def test_fail_is_resent_to_a_node_that_still_gossips_pfail(made: Stage) -> None:
    made.peers[SOMEBODY].die()
    verdict = made.peers[MY_MASTER].message(messages.FAIL)
    verdict.about = SOMEBODY
    made.peers[MY_MASTER].say(verdict)
    made.talk(700)
    tell(made.peers[TELLER], made.peers[SOMEBODY], PFAIL)
    assert [one.about for one in made.peers[TELLER].got if one.kind == messages.FAIL] == [SOMEBODY]


def test_gossip_with_an_outdated_address_is_answered_with_the_new_address(made: Stage) -> None:
    tell(made.peers[TELLER], made.peers[SOMEBODY], PFAIL, ip="10.9.9.9")
    told = made.peers[TELLER].got[-1].gossip[-1]
    assert (told.node_id, told.ip, told.flags) == (SOMEBODY, "10.0.1.3", MASTER)


def test_a_replica_of_an_unknown_master_is_pinged_repeatedly(made: Stage) -> None:
    somebody = made.peers[SOMEBODY]
    somebody.master_id = "e" * 40
    somebody.say(somebody.message(messages.PONG))
    made.talk(5000)
    assert somebody.got_kinds().count(messages.PING) >= 3
