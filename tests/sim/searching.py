"""A simulated cluster with a search index, a cluster client and a key-by-key migration in the background."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

from redoubt.cluster.slots import key_slot
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import OK, ErrorReply, encode_command
from testbed.processes import as_bytes
from testbed.simulator.world import CLIENT_PORT
from tests.sim.moving import Moving

SCHEMA = "color TAG rank NUMERIC SORTABLE body TEXT point VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
CREATE = ("FT.CREATE", "things", "PREFIX", 1, "thing:", "SCHEMA", *SCHEMA.split())
ATTEMPTS_MAX = 500
# Yields (address, word, ...), and receives the reply.
Script = Generator[tuple[Any, ...], Any]


class Searching(Moving):
    def __init__(self, seed: int = 0, shards: int = 3, replicas: int = 0, **config: str) -> None:
        super().__init__(seed, shards, replicas, **config)
        self.running_scripts = 0

    def ask(self, shard: int, *words: Any) -> Any:
        return self.client.ask(self.head_of(shard), *words, limit_ms=60_000)

    def fill(self, count: int, tag: str = "") -> list[bytes]:
        """Create the index and documents. Return the sorted keys."""
        assert self.ask(0, *CREATE) == OK
        keys = [f"thing:{tag}{number}".encode() for number in range(count)]
        for number, key in enumerate(keys):
            self.on_key("HSET", key, "rank", number)
        return sorted(keys)

    def found(self, shard: int) -> Any:
        """Return the sorted keys of all documents, or the error."""
        reply = self.ask(shard, "FT.SEARCH", "things", "*", "LIMIT", 0, 10_000)
        if not isinstance(reply, list):
            return reply
        assert reply[0] == len(reply) // 2
        return sorted(reply[1::2])

    def index_counts(self) -> list[int]:
        """Count the definitions of each node. FT._LIST would make a node fetch those that it lacks."""
        reports = [self.client.ask(address, "INFO", "search") for address in self.addresses()]
        return [int(report.split(b"search_number_of_indexes:")[1].split()[0]) for report in reports]

    def on_key(self, command: str, key: bytes, *words: Any) -> Any:
        """Repeat an idempotent command until a node acknowledges it."""
        for _ in range(ATTEMPTS_MAX):
            reply = self.client.ask(self.owner_of(key_slot(key)), command, key, *words)
            if isinstance(reply, ErrorReply) and reply.text.startswith(b"ASK "):
                target = reply.text.split()[2].decode().split(":")[0]
                self.client.ask(target, "ASKING")
                reply = self.client.ask(target, command, key, *words)
            if reply is not None and not isinstance(reply, ErrorReply):
                return reply
            self.world.run(20)
        raise AssertionError(f"{command} {key!r} failed: {reply}")

    def key_by_key(self, slot: int, target: str) -> Script:
        """Migrate a slot as redis-cli does."""
        source = self.owner_of(slot)
        assert (yield target, "CLUSTER", "SETSLOT", slot, "IMPORTING", self.node_id(source)) == OK
        assert (yield source, "CLUSTER", "SETSLOT", slot, "MIGRATING", self.node_id(target)) == OK
        while keys := (yield source, "CLUSTER", "GETKEYSINSLOT", slot, 1):
            yield source, "MIGRATE", target, CLIENT_PORT, keys[0], 0, 5_000
        for address in (target, source):
            assert (yield address, "CLUSTER", "SETSLOT", slot, "NODE", self.node_id(target)) == OK

    def in_background(self, script: Script) -> None:
        self.running_scripts += 1
        self._continue(script, None)

    def wait_for_scripts(self) -> None:
        self.world.run_until(lambda: not self.running_scripts, 60_000, "the scripts have ended")

    def _continue(self, script: Script, reply: Any) -> None:
        try:
            address, *words = script.send(reply)
        except StopIteration:
            self.running_scripts -= 1
            return
        end, decoder = self.world.connect(address), ReplyDecoder()

        def arrived() -> None:
            data, end.inbox = end.inbox, b""
            decoder.feed(data)
            if not isinstance(reply := decoder.next(), NeedMore):
                self.world.hang_up(end)
                self._continue(script, reply)

        end.on_arrival = arrived
        self.world.send(end, encode_command([as_bytes(word) for word in words]))
