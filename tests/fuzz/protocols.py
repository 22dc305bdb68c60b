"""The fuzz targets for the network: RESP and the cluster bus."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

from redoubt.cluster.wire import messages
from redoubt.cluster.wire.framing import PacketReader
from redoubt.cluster.wire.messages import BadPacket, GossipEntry
from redoubt.interfaces import LISTEN_BUS
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ProtocolError, encode_command
from redoubt.resp.requests import RequestParser
from tests.fuzz.target import Server, Target, literals
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.cluster.test_fuzz import AS_REPLICA, FILE, IDS, check
from tests.redoubt.harness import Client, Harness

# Commands that the server runs at once, with memory in proportion to their arguments.
HARMLESS: Final = frozenset(
    b"PING ECHO SET GET MSET MGET DEL INCR APPEND RPUSH LRANGE HSET HGETALL SADD ZADD ZRANGE".split()
)
PACKET_START: Final = re.compile(b"(?=%b|%b)" % (messages.SIGNATURE, messages.LIGHT_SIGNATURE))


class Resp(Target):
    """The input is a fragment size and a stream, which is read as requests and as replies.

    The result must not depend on the fragmentation. Small fragments bypass the native batch parser.
    """

    guides = ("resp",)

    def __init__(self) -> None:
        self.server = Server()

    def seeds(self) -> list[bytes]:
        names = ("requests", "batch", "inline", "replies", "encoder")
        found = literals(*(f"redoubt/resp/test_{name}.py" for name in names))
        lines = [b"SET a 1", b"RPUSH l a 12", b"LRANGE l 0 -1", b"ZADD z 1.5 a", b"ZRANGE z 0 -1 WITHSCORES"]
        pipeline = b"".join(encode_command(line.split()) for line in lines)
        return [b"\x00" + text for text in (pipeline, *found) if b"\n" in text]

    def run(self, data: bytes) -> None:
        stream, size = data[1:], 1 + sum(data[:1]) % 16
        fragments = [stream[at : at + size] for at in range(0, len(stream), size)]
        commands, error = requests_in([stream])
        assert requests_in(fragments) == (commands, error)
        assert requests_in([b"".join(map(encode_command, commands))]) == (commands, "")
        assert replies_in(fragments) == replies_in([stream])
        harmless = [argv for argv in commands if argv[0].upper() in HARMLESS]
        if harmless:
            self.server.client.send(b"".join(map(encode_command, harmless)))
            assert len(self.server.client.replies()) == len(harmless)
            self.server.require("FLUSHALL")


def requests_in(fragments: list[bytes]) -> tuple[list[list[bytes]], str]:
    parser = RequestParser()
    commands = []
    try:
        for fragment in fragments:
            parser.feed(fragment)
            while (argv := parser.next()) is not None:
                commands.append(argv)
    except ProtocolError as error:
        return commands, repr(error)
    return commands, ""


def replies_in(fragments: list[bytes]) -> list[str]:
    decoder = ReplyDecoder()
    replies = []
    try:
        for fragment in fragments:
            decoder.feed(fragment)
            while not isinstance(reply := decoder.next(), NeedMore):
                replies.append(repr(reply))
    except ProtocolError as error:
        replies.append(repr(error))
    return replies


class Bus(Target):
    """The input is a byte of options and packets, which a master or a replica receives on one link.

    The target corrects each packet's length. The topology must stay consistent, and its file must load.
    """

    guides = ("cluster.wire", "cluster.bus", "cluster.failover", "cluster.model", "cluster.message_handler")
    input_bytes_max = 5000

    def seeds(self) -> list[bytes]:
        peer = Stage(FILE).peers[IDS[1]]
        seeds = []
        for kind in range(messages.KINDS):
            message = peer.message(kind)
            message.about, message.about_epoch, message.about_slots = IDS[2], 9, 1
            if kind in (messages.PING, messages.PONG, messages.MEET):
                message.gossip = [GossipEntry(one, 0, 1, "10.0.0.3", 6379, 16379, 1) for one in IDS[2::3]]
                message.hostname, message.shard_id, message.forgotten = "host", IDS[5], [(IDS[4], 60)]
                message.mflags = messages.EXTENSIONS
            light = messages.encode(message, ranges=messages.light_slots(message.slots))
            seeds += [bytes([kind]) + messages.encode(message), bytes([kind + 1]) + light + light]
        return seeds

    def run(self, data: bytes) -> None:
        with suppress(BadPacket):
            PacketReader().feed(data[1:])
        packets = [
            one[:4] + len(one).to_bytes(4, "big") + one[8:] for one in PACKET_START.split(data[1:]) if one
        ]
        if not packets or not is_packet(packets[0]):
            return
        stage = Stage(AS_REPLICA if data[0] & 1 else FILE, "--databases", "1")
        stage.talk(10)
        link = stage.cluster.topology.nodes[IDS[1]].link and stage.peers[IDS[1]]._dialled
        if not link or data[0] & 2:
            link = Sink(stage, stage.node.accepted(LISTEN_BUS, "10.0.0.2:1", "10.0.0.1:16379", stage.now_ms))
            link.link.handle = link
        for packet in packets:
            if not link.is_closed:
                stage.node.received(link.link, packet, stage.now_ms)
                stage.turn()
        stage.advance(100)
        stage.exchange()
        check(stage.cluster)
        assert stage.exit_code is None
        if stage.files["nodes.conf"].decode() not in (FILE, AS_REPLICA):
            assert (
                Harness("--cluster-enabled", "yes", "--databases", "1", files=stage.files).exit_code is None
            )


class Sink(Client):
    """A peer that ignores what the node sends."""

    def take(self, data: bytes) -> None:
        pass


def is_packet(data: bytes) -> bool:
    """Return whether the node would act on these bytes. Starting a node takes much longer than decoding."""
    try:
        return any(messages.decode(packet) for packet in PacketReader().feed(data))
    except BadPacket:
        return False
