"""Handshakes and address changes: which nodes are dialled after a MEET, and what nodes.conf records."""

from __future__ import annotations

import pytest

from redoubt.cluster.wire import messages
from redoubt.cluster.wire.framing import PacketReader
from redoubt.cluster.wire.messages import Message
from redoubt.interfaces import LISTEN_BUS
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.cluster.test_routing import ALONE
from tests.redoubt.harness import Client


@pytest.mark.parametrize(
    ("ip", "port", "tls_port", "bus_port", "dialled"),
    [
        ("10.0.0.9", 6379, 0, 17000, ("10.0.0.9", 17000)),
        ("", 6379, 0, 17000, ("10.0.0.7", 17000)),
        ("", 6380, 0, 0, ("10.0.0.7", 16380)),
        ("", 0, 6390, 0, ("10.0.0.7", 16390)),
    ],
    ids=["announced", "where it spoke from", "very old", "very old, with TLS only"],
)
def test_the_sender_of_a_meet_is_dialed_at_its_announced_address(
    ip: str, port: int, tls_port: int, bus_port: int, dialled: tuple[str, int]
) -> None:
    stage = Stage(ALONE)
    message = Message(messages.MEET, "b" * 40)
    message.flags = 1
    message.ip, message.port, message.tls_port, message.bus_port = ip, port, tls_port, bus_port
    link = stage.node.accepted(LISTEN_BUS, "10.0.0.7:40000", "10.0.0.1:16379", stage.now_ms)
    link.handle = Client(stage, link)
    stage.node.received(link, messages.encode(message), stage.now_ms)
    stage.advance(200)
    assert [(dial.host, dial.port) for dial in stage.dials] == [dialled]


def test_meet_is_repeated_until_the_peer_knows_this_node() -> None:
    stage = Stage(ALONE)
    stage.connect().ask("CLUSTER", "MEET", "10.0.0.9", 6379)
    stage.advance(200)
    [dial] = stage.dials
    stream, reader, kinds = Client(stage, dial.link), PacketReader(), []
    dial.link.handle = stream
    stage.node.opened(dial.link, stage.now_ms)

    def answer_for(duration_ms: int) -> set[int]:
        """Answer the node's pings for a while, and return their message types."""
        kinds.clear()
        for _ in range(duration_ms // 100):
            for packet in reader.feed(stream.received):
                message = messages.decode(packet)
                assert message is not None
                kinds.append(message.kind)
                stage.node.received(dial.link, messages.encode(said(messages.PONG)), stage.now_ms)
            stream.received = b""
            stage.advance(100)
        return set(kinds)

    assert answer_for(5000) == {messages.MEET}
    assert b"b" * 40 in stage.connect().ask("CLUSTER", "NODES")
    link = stage.node.accepted(LISTEN_BUS, "10.0.0.9:40000", "10.0.0.1:16379", stage.now_ms)
    link.handle = Client(stage, link)
    stage.node.received(link, messages.encode(said(messages.PING)), stage.now_ms)
    assert answer_for(5000) == {messages.PING}


def said(kind: int) -> Message:
    """Return a message of a node without slots."""
    message = Message(kind, "b" * 40)
    message.flags = 1
    message.ip, message.port, message.bus_port = "10.0.0.9", 6379, 16379
    return message


def test_a_master_whose_address_is_not_known_is_followed_as_soon_as_it_speaks() -> None:
    me, master = "a" * 40, "b" * 40
    stage = Stage(
        f"{me} 10.0.0.1:6379@16379 myself,slave {master} 0 0 1 connected\n"
        f"{master} :0@0 master,noaddr - 0 0 1 disconnected 0-16383\nvars currentEpoch 1 lastVoteEpoch 0\n"
    )
    stage.talk(300)
    replication = stage.node.state.replication
    assert replication.master_address() == ("", 0)
    assert replication.is_replica and not replication.is_synced  # Its data must not win an election.
    peer = stage.peers[master]
    peer.ip, peer.port, peer.bus_port = "10.0.0.2", 6379, 16379
    peer.say(peer.message(messages.PING))
    assert replication.master_address() == ("10.0.0.2", 6379)
