"""Ping scheduling and gossip contents in a cluster of hundreds of nodes."""

from __future__ import annotations

from redoubt.cluster.bus.gossip_entries import DISCOVERY_MS
from redoubt.cluster.slots import format_ranges, spread_evenly
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import GossipEntry
from tests.redoubt.cluster.peers import Peer, Stage

TIMEOUT_MS = 3000
IDS = [f"{number:040x}" for number in range(1, 241)]
ME, TELLER, SOMEBODY = IDS[0], IDS[1], IDS[2]


def nodes_conf() -> str:
    """240 masters."""
    lines = [
        f"{node_id} 10.0.{number // 200}.{number % 200 + 1}:6379@16379 "
        f"{'myself,' * (node_id == ME)}master - 0 1 {number + 1} connected {format_ranges([slots])}\n"
        for number, (node_id, slots) in enumerate(zip(IDS, spread_evenly(len(IDS)), strict=True))
    ]
    return "".join(lines) + f"vars currentEpoch {len(IDS)} lastVoteEpoch 0\n"


def settled() -> Stage:
    made = Stage(nodes_conf(), "--cluster-node-timeout", str(TIMEOUT_MS))
    made.talk(DISCOVERY_MS + 200)
    return made


def pinged(made: Stage, duration_ms: int, *, is_told: bool) -> set[str]:
    """Return the peers pinged within a period. With `is_told`, gossip reports all nodes as healthy."""
    for peer in made.peers.values():
        peer.got.clear()
    for _ in range(duration_ms // 200):
        made.talk(200)
        if is_told:
            tell_of_all(made, made.peers[TELLER])
    return {one for one, peer in made.peers.items() if messages.PING in peer.got_kinds()}


def tell_of_all(made: Stage, teller: Peer) -> None:
    message = teller.message(messages.PING)
    message.gossip = [
        GossipEntry(peer.node_id, 0, made.now_ms, peer.ip, peer.port, peer.bus_port, 1)
        for peer in made.peers.values()
        if peer is not teller
    ]
    teller.say(message)


def test_gossip_saves_pings_but_a_majority_is_still_pinged() -> None:
    made = settled()
    few = pinged(made, TIMEOUT_MS // 3, is_told=True)
    assert len(IDS) // 2 <= len(few) <= len(IDS) * 2 // 3
    assert made.cluster.gate.times_closed <= 1, "at the start"
    assert len(pinged(made, TIMEOUT_MS * 2 // 3, is_told=False)) == len(IDS) - 1


def test_a_small_cluster_pings_every_node_despite_gossip() -> None:
    few = nodes_conf().splitlines()[:6]
    made = Stage(
        "\n".join([*few, "vars currentEpoch 6 lastVoteEpoch 0", ""]), "--cluster-node-timeout", "3000"
    )
    made.talk(DISCOVERY_MS + 200)
    assert len(pinged(made, TIMEOUT_MS * 2 // 3, is_told=True)) == 5


def test_a_changed_hostname_is_broadcast_at_once() -> None:
    made = settled()
    for peer in made.peers.values():
        peer.got.clear()
    made.connect().ask("CONFIG", "SET", "cluster-announce-hostname", "one.example.com")
    made.talk(200)
    assert all(
        "one.example.com" in [message.hostname for message in peer.got] for peer in made.peers.values()
    )


def test_nodes_conf_batches_changes_of_peers_and_saves_own_changes_at_once() -> None:
    made = settled()
    made.talk(len(IDS))
    somebody = made.peers[SOMEBODY]
    for name in ("first", "second", "third"):
        somebody.hostname = f"{name}.example.com"
        somebody.say(somebody.message(messages.PING))
    assert b"first.example.com" in made.files["nodes.conf"]
    assert b"third.example.com" not in made.files["nodes.conf"]
    made.connect().ask("CONFIG", "SET", "cluster-announce-hostname", "one.example.com")
    made.talk(100)
    assert b"one.example.com" in made.files["nodes.conf"]
    assert b"third.example.com" in made.files["nodes.conf"]
    somebody.hostname = "fourth.example.com"
    somebody.say(somebody.message(messages.PING))
    made.talk(len(IDS) + 200)
    assert b"fourth.example.com" in made.files["nodes.conf"]
