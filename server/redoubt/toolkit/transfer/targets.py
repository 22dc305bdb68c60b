"""The target of a restore or a migration: a cluster with any number of shards, or a standalone server.

Commands go to the master of their slot in pipelined batches. The next batch is built while a server works on
the previous one, so at most two batches per master are in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from redoubt.data.json.tree import depths_in
from redoubt.data.key_slot import SLOTS
from redoubt.data.types.array import SparseArray
from redoubt.data.types.hash import Hash
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import VERSION_ARRAYS
from redoubt.persist.codec.formats import NEWEST, format_of_server
from redoubt.persist.rdb.payload import dump
from redoubt.persist.value_types.json_document import REDIS_DEPTH_MAX, TOO_DEEP_FOR_REDIS
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import UNREACHABLE_FLAGS, ClusterError, Node
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import info_fields, node_at, text_of, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TargetFull, TransferError

BATCH_BYTES: Final = 512 * 1024
BATCH_COMMANDS: Final = 1000
RESTORE_MARKER_KEY: Final = b"redoubt:restore"
"""The key that marks a target during a restore. See `backup/restore/marker.py`."""
KEY_TEXT_BYTES_MAX: Final = 100


class Master:
    """A pipelined connection to one master of the target."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.address = node.client.address
        self.rdb_format = NEWEST  # The format of the payloads that the server reads. Set by `connect`.
        self.is_redis = False  # Neither Redoubt nor Valkey. Set by `connect`.
        self._batch: list[bytes] = []
        self._batch_bytes = 0
        self._unanswered = 0
        self._database = 0
        self._has_selected = False

    def send(self, database: int, command: list[bytes]) -> None:
        """Queue a command. Raises TransferError if the server refused an earlier command."""
        self._select(database)
        self._add(command)
        if self._batch_bytes >= BATCH_BYTES or len(self._batch) >= BATCH_COMMANDS:
            self.flush()

    def payload(self, key: bytes, value: Value) -> bytes:
        """Serialize a value for RESTORE. Raises TransferError if the server cannot hold the value."""
        self.check_value(key, value)
        return dump(value, True, self.rdb_format)

    def check_value(self, key: bytes, value: Value) -> None:
        """Raise TransferError if the server's version cannot hold a value."""
        if not self.rdb_format.has_field_ttls and isinstance(value, Hash) and value.next_due_ms():
            raise TransferError(
                Reason.TARGET_REFUSES,
                f"{self.address} cannot read the value of key {key_text(key)}, which has hash field TTLs: "
                "choose Redoubt, Redis 7.4 or later, or Valkey 9 or later as the target",
            )
        if isinstance(value, SparseArray) and self.rdb_format.version_max < VERSION_ARRAYS:
            raise TransferError(
                Reason.TARGET_REFUSES,
                f"{self.address} cannot read the value of key {key_text(key)}, which is an array: "
                "choose Redoubt, or Redis 8.8 or later, as the target",
            )
        if self.is_redis and isinstance(value, JsonDocument) and max(depths_in(value.root)) > REDIS_DEPTH_MAX:
            raise TransferError(
                Reason.TARGET_REFUSES, f"{self.address}: key {key_text(key)} {TOO_DEEP_FOR_REDIS}"
            )

    def flush(self) -> None:
        """Read the replies to the previous batch, then send the next batch."""
        client = self.node.client
        try:
            self._read_replies()
            if self._batch:
                client.send_bytes(b"".join(self._batch))
        except LinkError as error:
            raise self._unreachable(error) from None
        self._unanswered = len(self._batch)
        self._batch, self._batch_bytes = [], 0

    def finish(self) -> None:
        """Wait for the replies to all commands. Raises TransferError."""
        self.flush()
        self.flush()

    def query(self, database: int, commands: list[list[bytes]]) -> list[Any]:
        """Run commands now and return their replies, including errors. Raises TransferError."""
        self._select(database)
        self.finish()
        client = self.node.client
        try:
            client.send_bytes(b"".join(map(encode_command, commands)))
            return [client.read_reply() for _ in commands]
        except LinkError as error:
            raise self._unreachable(error) from None

    def info(self) -> dict[str, str]:
        """Return the fields of all default INFO sections. Raises TransferError."""
        self.finish()
        try:
            return info_fields(self.node, "default")
        except ClusterError as error:
            raise transfer_error(error, Reason.TARGET_UNAVAILABLE) from None

    def abandon(self) -> None:
        """Drop the unsent commands and wait for the replies to the sent commands. Raises TransferError."""
        self._batch, self._batch_bytes = [], 0
        if self.node.client.socket is None:
            self._unanswered = 0  # The replies were lost with the connection.
        try:
            while self._unanswered:
                self._unanswered -= 1
                self.node.client.read_reply()
        except LinkError as error:
            raise self._unreachable(error) from None
        if self._has_selected:
            self._database = -1  # A dropped command may have been a SELECT.

    def _select(self, database: int) -> None:
        if database != self._database:
            self._add([b"SELECT", b"%d" % database])
            self._database, self._has_selected = database, True

    def _unreachable(self, error: LinkError) -> TransferError:
        return transfer_error(LinkError(f"{self.address}: {error}"), Reason.TARGET_UNAVAILABLE)

    def _add(self, command: list[bytes]) -> None:
        data = encode_command(command)
        self._batch.append(data)
        self._batch_bytes += len(data)

    def _read_replies(self) -> None:
        while self._unanswered:
            self._unanswered -= 1
            reply = self.node.client.read_reply()
            if isinstance(reply, list):  # The reply to EXEC.
                reply = next((one for one in reply if isinstance(one, ErrorReply)), None)
            if isinstance(reply, ErrorReply):
                raise self._refusal(text_of(reply))

    def _refusal(self, text: str) -> TransferError:
        return refusal(self.address, text)


class TransferTarget:
    """All masters of the target and their slots."""

    def __init__(self, masters: list[Master], owners: list[Master]) -> None:
        self.masters = masters
        self.owners = owners  # Indexed by slot. Empty for a standalone server.
        self.databases: frozenset[int] | None = None  # The databases to copy. None means all.
        self.cluster_databases = 1  # The lowest `cluster-databases` of the masters.

    @property
    def is_cluster(self) -> bool:
        return bool(self.owners)

    def includes_database(self, database: int) -> bool:
        """Return whether the keys of a database are copied."""
        return self.databases is None or database in self.databases

    def lacks_database(self, database: int) -> bool:
        """Return whether the target is a cluster in which some master does not have this database."""
        return database >= self.cluster_databases and self.is_cluster

    def missing_database(
        self, database: int, hint: str = "choose a target without cluster mode"
    ) -> TransferError:
        """Return the error for keys in a database that the cluster lacks."""
        count = self.cluster_databases
        has = (
            "a cluster has only database 0 by default" if count == 1 else f"the cluster has {count} databases"
        )
        return TransferError(
            Reason.TARGET_REFUSES,
            f"there are keys in database {database}, and {has}. Set `cluster-databases {database + 1}` or "
            f"more on every node of the target, or {hint}",
        )

    def owner(self, slot: int) -> Master:
        """Return the master of a slot."""
        return self.owners[slot] if self.owners else self.masters[0]

    def finish(self) -> None:
        """Wait for the replies to all commands. Raises TransferError."""
        for master in self.masters:
            master.finish()

    def disconnect(self) -> None:
        """Close the connections before a pause, which could exceed the server's idle timeout.

        The next command reconnects. Raises TransferError.
        """
        for master in self.masters:
            master.query(0, [])  # A new connection starts in database 0.
            master.node.client.close()


def connect(
    options: ConnectionOptions, address: str, make: Callable[[Node], Master] = Master
) -> TransferTarget:
    """Find the masters behind HOST:PORT. Raises TransferError if a slot has no master."""
    entry = node_at(options, address, Reason.TARGET_UNAVAILABLE)
    try:
        if info_fields(entry, "cluster").get("cluster_enabled") != "1":
            if info_fields(entry, "replication").get("role") != "master":
                # Temporary, like a READONLY reply: the address may have been the master's a moment ago.
                raise TransferError(
                    Reason.TARGET_UNAVAILABLE, f"{entry.address} is a replica. Use its master as the target"
                )
            target = TransferTarget([make(entry)], [])
        else:
            target = _cluster(entry, make)
        for master in target.masters:
            info = info_fields(master.node, "server")
            master.rdb_format = format_of_server(info)
            master.is_redis = "redis_version" in info and not {"redoubt_version", "valkey_version"} & set(
                info
            )
    except ClusterError as error:
        raise transfer_error(error, Reason.TARGET_UNAVAILABLE) from None
    return target


def _cluster(entry: Node, make: Callable[[Node], Master]) -> TransferTarget:
    owners: list[Master | None] = [None] * SLOTS
    masters = []
    for node in _master_nodes(entry):
        node.refresh()
        if node.is_master and node.slots:
            masters.append(make(node))
            for slot in node.slots:
                owners[slot] = masters[-1]
    served = [owner for owner in owners if owner is not None]
    if len(served) != SLOTS:
        slot = owners.index(None)
        raise TransferError(Reason.TARGET_UNAVAILABLE, f"slot {slot} of the target has no master yet")
    target = TransferTarget(masters, served)
    target.cluster_databases = min(_cluster_databases(master.node) for master in masters)
    return target


def _master_nodes(entry: Node) -> list[Node]:
    """Return the reachable masters under their own addresses.

    The entry may be a Service, which leads to another node with each connection. A single master keeps the
    entry's address, because a forwarded port may be the only way to reach that master.
    """
    addresses = {}
    for words in sorted(entry.refresh(), key=lambda words: words[0] != entry.id):
        flags = set(words[2].split(","))
        if "master" in flags and not flags & UNREACHABLE_FLAGS:
            # A node learns its own IP from the first message of a peer.
            addresses[words[0]] = entry.address if words[1].startswith(":") else words[1]
    if list(addresses) == [entry.id]:
        return [entry]
    entry.client.close()
    return [node_at(entry.client.options, one, Reason.TARGET_UNAVAILABLE) for one in addresses.values()]


def _cluster_databases(node: Node) -> int:
    """Return `cluster-databases`, or 1 if the server lacks the directive or does not allow CONFIG GET."""
    reply = node.execute("CONFIG", "GET", "cluster-databases")
    return int(reply[1]) if isinstance(reply, list) and reply else 1


def key_count(node: Node) -> int:
    """Return the number of keys in all databases of a server."""
    return sum(keys for keys, _ in keyspace_of(info_fields(node, "keyspace")).values())


def key_counts(master: Master) -> dict[int, int]:
    """Return the number of keys in each database that has any. Raises TransferError."""
    return {database: keys for database, (keys, _) in keyspace_of(master.info()).items()}


def keyspace_of(info: dict[str, str]) -> dict[int, tuple[int, int]]:
    """Return the number of keys, and of keys with a TTL, for each database in the fields of INFO."""
    found = {}
    for name, text in info.items():
        if name.startswith("db") and name[2:].isdigit():
            counts = dict(pair.partition("=")[::2] for pair in text.split(","))
            found[int(name[2:])] = (int(counts["keys"]), int(counts["expires"]))
    return found


def refusal(address: str, text: str) -> TransferError:
    """Convert an error reply of a target to a TransferError."""
    if text.startswith("BUSYKEY"):
        cause = "a key of the backup already exists: stop other clients from writing to the target"
        return TransferError(Reason.TARGET_NOT_EMPTY, f"{address}: {cause}")
    if text.startswith("OOM"):
        limit = "its memory limit" if "memory limit" in text else "maxmemory"
        cause = f"the data does not fit in {limit}. Give the target more memory or more shards"
        return TargetFull(Reason.TARGET_REFUSES, f"{address}: {cause}")
    if text.startswith(("MOVED", "CLUSTERDOWN", "READONLY", "LOADING", "MASTERDOWN", "TRYAGAIN", "ASK")):
        return TransferError(Reason.TARGET_UNAVAILABLE, f"{address}: the target's masters changed: {text}")
    return TransferError(Reason.TARGET_REFUSES, f"{address}: {text}")


def key_text(key: bytes) -> str:
    """Quote a key for a message."""
    return repr(key[:KEY_TEXT_BYTES_MAX])[1:] + ("..." if len(key) > KEY_TEXT_BYTES_MAX else "")


def batches[Group, Item](
    pairs: Iterable[tuple[Group, Item]], size: int
) -> Iterator[tuple[Group, list[Item]]]:
    """Collect (group, item) pairs into lists of at most `size` items of one group."""
    pending: dict[Group, list[Item]] = {}
    for group, item in pairs:
        pending.setdefault(group, []).append(item)
        if len(pending[group]) == size:
            yield group, pending.pop(group)
    yield from pending.items()
