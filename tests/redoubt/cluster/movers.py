"""A fake source and a fake target for slot migration tests against one real node (`peers.Stage`).

`Source` sends CLUSTER SYNCSLOTS to the node over a client connection. `Target` accepts the node's connection
to its client port, records the commands and sends arbitrary replies.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from redoubt.data.key_slot import key_slot
from redoubt.data.types.value import Value
from redoubt.interfaces import Dial, Link
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.resp.replies import MapReply, Reply, encode_command
from redoubt.resp.requests import RequestParser
from testbed.processes import as_bytes
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.harness import Client, Harness

ME, OTHER, THIRD, COPY = "a" * 40, "b" * 40, "d" * 40, "c" * 40
NAME = "e" * 40
# Three masters. The first and the second have a replica each.
NODES = (
    f"{ME} 10.0.0.1:6379@16379,,shard-id={ME} myself,master - 0 0 1 connected 0-5460\n"
    f"{OTHER} 10.0.0.2:6379@16379,,shard-id={OTHER} master - 0 1 2 connected 5461-10922\n"
    f"{THIRD} 10.0.0.4:6379@16379,,shard-id={THIRD} master - 0 1 3 connected 10923-16383\n"
    f"{COPY} 10.0.0.3:6379@16379,,shard-id={OTHER} slave {OTHER} 0 1 2 connected\n"
    "vars currentEpoch 3 lastVoteEpoch 0\n"
)


def stage_of(*words: str) -> Stage:
    """Return a serving node with fake peers."""
    stage = Stage(NODES, *words)
    stage.talk(300)
    assert stage.cluster.availability.is_ok
    return stage


def keys_in(first: int, last: int, count: int) -> list[bytes]:
    """Return keys whose slots are in first..last."""
    found: list[bytes] = []
    number = 0
    while len(found) < count:
        key = b"k%d" % number
        if first <= key_slot(key) <= last:
            found.append(key)
        number += 1
    return found


def batch_of(items: Sequence[tuple[bytes, Value, int]]) -> bytes:
    """Encode (key, value, expiry) items as a key batch."""
    writer = RdbWriter(is_compressed=False, is_checksummed=False)
    for key, value, expires_ms in items:
        writer.entry(key, value, expires_ms)
    return writer.take()


def migrations_at(client: Client) -> list[dict[str, Reply]]:
    """Return a node's migrations, newest first."""
    reply = client.ask("CLUSTER", "GETSLOTMIGRATIONS")
    assert isinstance(reply, list)
    rows = []
    for row in reply:
        pairs = row.pairs if isinstance(row, MapReply) else list(zip(row[::2], row[1::2], strict=True))
        rows.append({key.decode(): value for key, value in pairs})
    return rows


class Source(Client):
    """A fake source that migrates slots to the node."""

    def __init__(self, stage: Stage, node_id: str = OTHER, name: str = NAME) -> None:
        link = stage.connect("127.0.0.1:50001").link
        super().__init__(stage, link)
        link.handle = self
        self.stage = stage
        self.node_id = node_id
        self.name = name
        self.sent_bytes = 0

    def say(self, *words: bytes | str | int) -> list[Any]:
        """Send a SYNCSLOTS message and return the immediate replies."""
        self.replies()
        self.send(encode_command([b"CLUSTER", b"SYNCSLOTS", *[as_bytes(word) for word in words]]))
        return self.replies()

    def establish(self, *ranges: int) -> list[Any]:
        return self.say("ESTABLISH", "SOURCE", self.node_id, "NAME", self.name, "SLOTSRANGE", *ranges)

    def keys(self, items: Sequence[tuple[bytes, Value, int]]) -> list[Any]:
        return self.say("KEYS", self.name, batch_of(items))

    def changes(self, *commands: list[bytes]) -> list[Any]:
        return self.say("STREAM", self.name, b"".join([encode_command(argv) for argv in commands]))


class Target(Client):
    """A fake target that the node has dialled."""

    def __init__(self, harness: Harness, link: Link) -> None:
        super().__init__(harness, link)
        self.parser = RequestParser()
        self.got: list[list[bytes]] = []

    def take(self, data: bytes) -> None:
        self.parser.feed(data)
        while (argv := self.parser.next()) is not None:
            self.got.append(argv)

    def say(self, data: bytes) -> None:
        """Send bytes to the node."""
        self.harness.node.received(self.link, data, self.harness.now_ms)
        self.harness.turn()

    def tell(self, *words: bytes | str | int) -> None:
        """Send a SYNCSLOTS message."""
        self.say(encode_command([b"CLUSTER", b"SYNCSLOTS", *[as_bytes(word) for word in words]]))

    def words(self) -> list[bytes]:
        """Return the received subcommands, except ACK."""
        return [argv[2] if argv[0] == b"CLUSTER" else argv[0] for argv in self.got if argv[-1] != b"ACK"]

    def acknowledge(self) -> None:
        """Acknowledge all received batches."""
        batches = [argv[4] for argv in self.got if argv[2:3] in ([b"KEYS"], [b"STREAM"])]
        self.tell("ACK", sum(map(len, batches)))


def dialled_target(stage: Stage, host: str = "10.0.0.2") -> Target:
    """Accept the node's pending connection to a peer's client port."""
    dials = [dial for dial in stage.dials if (dial.host, dial.port) == (host, 6379)]
    assert len(dials) == 1, stage.dials
    return connect(stage, dials[0])


def connect(stage: Stage, dial: Dial) -> Target:
    stage.dials.remove(dial)
    target = Target(stage, dial.link)
    dial.link.handle = target
    stage.node.opened(dial.link, stage.now_ms)
    stage.turn()
    assert target.got.pop(0) == [b"REDOUBT", b"RESERVE"]
    target.say(b"-ERR unknown subcommand 'RESERVE'\r\n")  # as an older release answers
    return target
