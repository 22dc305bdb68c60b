"""Represent a server together with its own line of CLUSTER NODES.

Only a node itself knows which slots it is migrating or importing, so `Node.refresh` reads that node's reply.

Source: the Redis documentation of CLUSTER NODES.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from redoubt.resp.replies import ErrorReply, SimpleString
from redoubt.toolkit.connection import Client, LinkError

# A node with any of these flags is listed in CLUSTER NODES but cannot be contacted.
UNREACHABLE_FLAGS: Final = frozenset(("noaddr", "fail", "handshake"))

SlotRange = tuple[int, int]  # The first and the last slot.


class ClusterError(Exception):
    """A node is unreachable or refused an operation. The message is meant for the user."""


@dataclass(slots=True, eq=False)
class Node:
    """A connection to a node, and the role and slots that the node last reported."""

    client: Client
    id: str = ""
    flags: list[str] = field(default_factory=list)
    master_id: str = ""
    slots: set[int] = field(default_factory=set)
    migrating: dict[int, str] = field(default_factory=dict)  # By slot, the ID of the other node.
    importing: dict[int, str] = field(default_factory=dict)
    is_redoubt: bool = False
    _databases: list[int] | None = None  # Cached by `keys_in_slot`.

    @property
    def address(self) -> str:
        """The node's `host:port`."""
        return f"{self.client.host}:{self.client.port}"

    @property
    def is_master(self) -> bool:
        return not self.master_id

    def execute(self, *words: str | bytes | int) -> Any:
        """Run a command and return the reply, including an error reply. Connect first if necessary."""
        sent = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        try:
            if self.client.socket is None:
                self.client.connect()
            return self.client.exchange(sent)
        except LinkError as error:
            text = str(error)
            raise ClusterError(text if self.address in text else f"{self.address}: {text}") from None

    def execute_checked(self, *words: str | bytes | int) -> Any:
        """Run a command and return the reply. An error reply raises ClusterError."""
        reply = self.execute(*words)
        if isinstance(reply, ErrorReply):
            text = reply.text.decode(errors="replace")
            raise ClusterError(f"Node {self.address} replied with error:\n{text}")
        return reply

    def text(self, *words: str | bytes | int) -> str:
        """Run a command and decode its string reply."""
        reply = self.execute_checked(*words)
        return (reply.text if isinstance(reply, SimpleString) else bytes(reply)).decode(errors="replace")

    def key_counts(self) -> dict[int, int]:
        """Return the number of keys in each database that has any."""
        found = re.findall(r"^db(\d+):keys=(\d+)", self.text("INFO", "keyspace"), re.MULTILINE)
        return {int(database): int(keys) for database, keys in found}

    def each_database(self, databases: Iterable[int]) -> Iterator[int]:
        """Select database 0 and each of these databases in turn, and then database 0 again."""
        numbers = sorted({0, *databases})
        for database in numbers:
            if len(numbers) > 1:
                self.execute_checked("SELECT", database)
            yield database
        if len(numbers) > 1:
            self.execute_checked("SELECT", 0)

    def keys_in_slot(self, slot: int) -> int:
        """Count the keys of a slot in all databases that had keys at the first call."""
        if self._databases is None:
            self._databases = list(self.key_counts())
        command = ("CLUSTER", "COUNTKEYSINSLOT", slot)
        return sum(int(self.execute_checked(*command)) for _ in self.each_database(self._databases))

    def cluster_nodes(self) -> list[list[str]]:
        """Return the fields of every line of CLUSTER NODES, with all nodes under their own addresses."""
        self.execute("REDOUBT", "NOWAIT")  # Lifts stable-addresses. Redis replies with a harmless error.
        return [line.split() for line in self.text("CLUSTER", "NODES").splitlines() if line]

    def refresh(self) -> list[list[str]]:
        """Update this object from CLUSTER NODES. Return the fields of every line."""
        lines = self.cluster_nodes()
        own = next(words for words in lines if "myself" in words[2].split(","))
        self.id = own[0]
        self.flags = [flag for flag in own[2].split(",") if flag != "myself"]
        self.master_id = "" if own[3] == "-" else own[3]
        self.slots = slots_of(own)
        self.migrating, self.importing = {}, {}
        for word in own[8:]:
            if word.startswith("["):
                slot, arrow, other = word[1:-1].partition("->-")
                if arrow:
                    self.migrating[int(slot)] = other
                else:
                    slot, _, other = word[1:-1].partition("-<-")
                    self.importing[int(slot)] = other
        return lines


def slots_of(words: list[str]) -> set[int]:
    """Return the slots owned by the node in a line of CLUSTER NODES."""
    slots: set[int] = set()
    for word in words[8:]:
        if not word.startswith("["):
            first, _, last = word.partition("-")
            slots.update(range(int(first), int(last or first) + 1))
    return slots


def ranges(slots: set[int]) -> list[SlotRange]:
    """Group slots into sorted, inclusive ranges."""
    found: list[SlotRange] = []
    for slot in sorted(slots):
        if found and found[-1][1] == slot - 1:
            found[-1] = (found[-1][0], slot)
        else:
            found.append((slot, slot))
    return found
