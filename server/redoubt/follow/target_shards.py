"""Write to the target's shards. Each shard has its own transactions and its own progress key.

Every transaction ends by writing the shard's progress key, a hash named `redoubt:follow:{N}`. The hash holds
two positions in the replication stream of each source shard:

- `place`: the target has executed the commands up to here, so they must not run again.
- `confirmed`: up to here, every reply was read and the keys of every failed command were copied.

A restart resumes at `confirmed`. Commands between the two positions may have failed, so their keys are copied
from the source. No write is skipped or applied twice, whenever the process is killed or a master fails over.

During a full sync over an earlier copy (`refresh.py`), the field `refreshing` replaces both positions.

The field `slots` marks a complete copy of these slots. Resharding the target moves the progress keys like any
other key. Their positions are then useless, but their marks still prove that the target has all keys.

These fields tell a later process what the copy is. Older releases neither read nor write them.

- `origin` names the source and the databases (`origin.py`).
- `keys-max` is an upper bound of the shard's keys. More keys prove that another client has written.
- `current-at` is the last time at which the shard had all writes of the source.
- `dropped-keys` says that the shard may have expired or evicted data by itself (`checks.py`).
- `lost RUN-ID` describes a source process that started without its data (`ownership.py`).

A full sync recreates the progress key, and so removes the last two fields.

The key `redoubt:follow` holds the status and cutover requests (`control.py`). The cutover deletes the
progress keys.

Members run in `import-mode`: an expired key stays until the source deletes it, because a command that extends
its TTL may still be in transit.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import count
from typing import Final

from redoubt.data.key_slot import SLOTS, key_slot
from redoubt.follow import payloads, transactions
from redoubt.follow.calls import Call, KeyRef
from redoubt.follow.origin import Origin, decode_origin
from redoubt.follow.reader import Reader
from redoubt.follow.target_addresses import candidates
from redoubt.follow.transactions import Queued, Result, Sent
from redoubt.follow.values import Dumped, restore_command
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError, Node, SlotRange, ranges
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer import error_hints, targets
from redoubt.toolkit.transfer.connections import (
    info_fields,
    new_connection,
    node_at,
    replica_addresses,
    text_of,
    transfer_error,
)
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import CONTROL
from redoubt.toolkit.transfer.replication_link import StreamPosition

SLOTS_FIELD: Final = b"slots"
NEW_SLOTS_FIELD: Final = b"new-slots"
POSITION_FIELD: Final = b"place "
CONFIRMED_FIELD: Final = b"confirmed "
KEY_FIELD: Final = b"key "
REFRESHING_FIELD: Final = b"refreshing"
ORIGIN_FIELD: Final = b"origin"
KEYS_MAX_FIELD: Final = b"keys-max"
CURRENT_AT_FIELD: Final = b"current-at"
DROPPED_FIELD: Final = b"dropped-keys"
LOST_FIELD: Final = b"lost "
REPLICA_TIMEOUT_S: Final = 2.0
"""A frozen replica must not hold up the writes to its healthy master, or the cutover."""


def own_key(accepts: Callable[[bytes], bool]) -> bytes:
    """Return the first name of the form `redoubt:follow:{N}` that a master accepts."""
    return next(name for n in count() if accepts(name := b"redoubt:follow:{%d}" % n))


class TargetShard(targets.Master):
    """The master of one target shard."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        slots = node.slots
        self.slots: tuple[SlotRange, ...] = tuple(ranges(slots))
        self.is_redoubt = "redoubt_version" in info_fields(node, "server")
        self.needs_script = bool(slots) and not self.is_redoubt
        """Whether the server limits a command and a transaction to one slot. See `cross_slot.py`."""
        self.progress_key = own_key(lambda name: not slots or key_slot(name) in slots)
        self.reader = Reader(lambda: new_connection(node), is_target=True)
        self.positions: dict[str, StreamPosition] = {}
        """By source shard, the position up to which commands were executed."""
        self.confirmed: dict[str, StreamPosition] = {}
        """By source shard, the position up to which commands are known to have succeeded."""
        self.ahead: dict[KeyRef, int] = {}
        """Keys that were copied from the source, with the replication offset of the copy."""
        self.earlier_replids: set[str] | None = None
        """The replication IDs of the copy that an unfinished full sync is overwriting."""
        self.has_new_mark = False
        """Whether `add_new_mark` has vouched for the current slots."""
        self.was_complete = False
        """Whether the progress key has a mark of a complete copy, even for other slots."""
        self.stored_origin: Origin | None = None
        """The origin in the progress key."""
        self.origin: Origin | None = None
        """The origin that the next transaction stores. None leaves the stored origin."""
        self.keys_max: int | None = None
        """The last count of keys, plus all keys that the later transactions may have created."""
        self.current_at_s = 0
        """When the shard last had all writes of the source, in Unix time, or 0."""
        self.may_have_dropped_keys = False
        self.source_losses: dict[str, str] = {}
        """By the run ID of a source master, the description of its data loss."""
        self._queued: list[Queued] = []
        self._sent: Sent | None = None

    def read_progress(self) -> bool:
        """Load the progress key. Return whether the shard has a complete copy of its current slots."""
        self.node.execute("WATCH", self.progress_key)
        found = self.node.execute_checked("HGETALL", self.progress_key)
        fields = dict(zip(found[::2], found[1::2], strict=True))
        self.positions = _parse_positions(fields, POSITION_FIELD)
        self.confirmed = self.positions | _parse_positions(
            fields, CONFIRMED_FIELD
        )  # Older releases wrote only `place`.
        refreshing = fields.get(REFRESHING_FIELD)
        self.earlier_replids = None if refreshing is None else set(refreshing.decode().split())
        self.ahead, self.source_losses = {}, {}
        for name, value in fields.items():
            if name.startswith(KEY_FIELD):
                database, _, key = name.removeprefix(KEY_FIELD).partition(b" ")
                self.ahead[int(database), key] = int(value)
            elif name.startswith(LOST_FIELD):
                self.source_losses[name.removeprefix(LOST_FIELD).decode()] = value.decode()
        self.may_have_dropped_keys = DROPPED_FIELD in fields
        self.stored_origin = decode_origin(fields.get(ORIGIN_FIELD))
        self.current_at_s = int(fields.get(CURRENT_AT_FIELD, 0))
        bound, _, offsets = fields.get(KEYS_MAX_FIELD, b"").partition(b" ")
        self.keys_max = int(bound) if bound and offsets == self._offsets_text() else None
        self.has_new_mark = fields.get(NEW_SLOTS_FIELD) == self._slots_text()
        self.was_complete = SLOTS_FIELD in fields or NEW_SLOTS_FIELD in fields
        return fields.get(SLOTS_FIELD) == self._slots_text()

    def followed_replids(self) -> set[str]:
        """Return the replication IDs of the source that the shard's data came from."""
        replids = {position.replid for position in self.positions.values()} | (self.earlier_replids or set())
        if replids or self.stored_origin is None:
            return replids
        return set(self.stored_origin.replids)  # A copy by SCAN has no positions.

    def is_released(self) -> bool:
        """Return whether the master has the directive `import-mode` and has it off. Raises ClusterError."""
        return bool(self.node.execute("CONFIG", "GET", "import-mode") == [b"import-mode", b"no"])

    def key_count(self) -> int:
        """Count the keys, except for the progress key and the control key. Raises TransferError."""
        self.reader.select(0)
        names = [self.progress_key, *([CONTROL] if self._owns_control() else [])]
        # In this order, a control key that the status thread creates in between cannot lower the count.
        own: list[int] = self.reader.execute_checked([[b"EXISTS", name] for name in names])
        return sum(keys for keys, _ in self.reader.databases().values()) - sum(own)

    def add_new_mark(self) -> None:
        """Mark the current slots as complete, and keep the mark from before a resharding."""
        self._store(NEW_SLOTS_FIELD, self._slots_text())

    def record_dropped_keys(self) -> None:
        """Require a full sync, and keep the positions for `cutover --source-lost`. Raises TransferError."""
        self._store(DROPPED_FIELD, b"1")
        self.may_have_dropped_keys = True

    def record_source_loss(self, run_id: str, text: str) -> None:
        """Warn later processes against a source master that lost its data. Raises TransferError."""
        self._store(LOST_FIELD + run_id.encode(), text.encode())

    def forget_source_losses(self) -> None:
        """Remove those warnings with the next transaction, because the copied source has returned."""
        for run_id in self.source_losses:
            self.apply(0, [b"HDEL", self.progress_key, LOST_FIELD + run_id.encode()])
        self.source_losses = {}

    def _store(self, field: bytes, value: bytes) -> None:
        self.apply(0, [b"HSET", self.progress_key, field, value])
        self._send_queued()
        self.result()

    def begin_refresh(self) -> None:
        """Drop the positions, and keep the mark of a complete copy. Raises TransferError and ClusterError."""
        is_complete = self.read_progress() or self.has_new_mark
        self.earlier_replids = self.followed_replids()
        self.positions, self.confirmed, self.ahead, self.keys_max = {}, {}, {}, None
        self.may_have_dropped_keys = False
        self.apply(0, [b"DEL", self.progress_key])
        mark = [SLOTS_FIELD, self._slots_text()] if is_complete else []
        replids = " ".join(sorted(self.earlier_replids)).encode()
        self.apply(0, [b"HSET", self.progress_key, *mark, REFRESHING_FIELD, replids, *self._about(True)])
        self._send_queued()
        self.result()

    def invalidate(self) -> None:
        """Make the next start copy everything again. Raises ClusterError."""
        self.node.execute("HDEL", self.progress_key, SLOTS_FIELD, NEW_SLOTS_FIELD)

    def _slots_text(self) -> bytes:
        return ",".join(f"{first}-{last}" for first, last in self.slots).encode()

    def _offsets_text(self) -> bytes:
        """Tie `keys-max` to the positions, which an older release advances without updating the bound."""
        return b"%d" % sum(position.offset for position in self.positions.values())

    def _about(self, is_new_key: bool) -> list[bytes]:
        """Return the fields and values that describe the copy."""
        bound = b"" if self.keys_max is None else b"%d %b" % (self.keys_max, self._offsets_text())
        words = [KEYS_MAX_FIELD, bound, CURRENT_AT_FIELD, b"%d" % self.current_at_s]
        origin = self.origin or self.stored_origin
        if origin is not None and (is_new_key or origin is not self.stored_origin):
            self.stored_origin = origin
            words += [ORIGIN_FIELD, origin.encoded()]
        return words

    def _owns_control(self) -> bool:
        return not self.node.slots or key_slot(CONTROL) in self.node.slots

    # Transactions.

    def apply(self, database: int, call: Call, is_replayed: bool = False) -> None:
        """Add a command to the next transaction."""
        self._queued.append(Queued(database, call, is_replayed))

    def record_copied(self, ref: KeyRef, offset: int) -> None:
        """Record that a key already contains the writes up to this offset."""
        self.ahead[ref] = offset
        self.apply(0, [b"HSET", self.progress_key, _key_field(ref), b"%d" % offset])

    def forget_copied(self, refs: list[KeyRef]) -> None:
        """Forget copied keys that the replication stream has caught up with."""
        for ref in refs:
            del self.ahead[ref]
            # A script cannot pass any number of fields to one command.
            self.apply(0, [b"HDEL", self.progress_key, _key_field(ref)])

    def control(self) -> list[bytes]:
        """Return the control key's fields and values if this shard has the key. Raises TransferError."""
        if not self._owns_control():
            return []
        self.reader.select(0)
        found: list[bytes] = self.reader.execute_checked([[b"HGETALL", CONTROL]])[0]
        return found

    def clear(self) -> None:
        """Delete all keys except the control key, and write a new progress key. Raises TransferError."""
        control = self.control()
        self.node.execute("UNWATCH")
        if self.would_refuse([b"HSET", self.progress_key, b"copying", b"1"]).startswith("OOM"):
            # A full server accepts FLUSHALL only outside a transaction.
            self.node.execute_checked("FLUSHALL")
        self.positions, self.confirmed, self.ahead = {}, {}, {}
        self.earlier_replids, self.keys_max, self.current_at_s = None, None, 0
        self.may_have_dropped_keys = False
        self.apply(0, [b"FLUSHALL"])
        if control:
            self.apply(0, [b"HSET", CONTROL, *control])
        self.apply(0, [b"HSET", self.progress_key, b"copying", b"1", *self._about(True)])
        self._send_queued()
        self.result()

    def would_refuse(self, call: Call) -> str:
        """Queue and discard a command. Return the error, if any. Raises TransferError."""
        self.reader.execute_checked([[b"MULTI"]])
        reply = self.reader.execute([call, [b"DISCARD"]])[0]
        self.reader.close()  # ends the transaction even if DISCARD is not allowed
        return text_of(reply) if isinstance(reply, ErrorReply) else ""

    def commit(self, is_complete: bool = True, rewrites_progress: bool = False) -> None:
        """Send the transaction, ending with the progress key. Call `result` next. Raises TransferError.

        `is_complete` means that the full sync has finished. `rewrites_progress` means that the transaction
        deletes the progress key.
        """
        if self.keys_max is not None:  # A command creates at most one key per argument.
            self.keys_max += sum([len(one.call) - 1 for one in self._queued])
        words = [
            b"HSET",
            self.progress_key,
            *([SLOTS_FIELD, self._slots_text()] if is_complete else [b"copying", b"1"]),
            *self._about(rewrites_progress),
        ]
        if is_complete and self.earlier_replids is not None:
            self.earlier_replids = None
            self.apply(0, [b"HDEL", self.progress_key, REFRESHING_FIELD])
        if rewrites_progress:
            for ref, offset in self.ahead.items():
                self.record_copied(ref, offset)
        for prefix, positions in ((POSITION_FIELD, self.positions), (CONFIRMED_FIELD, self.confirmed)):
            for name, position in positions.items():
                words += [
                    prefix + name.encode(),
                    f"{position.replid} {position.offset} {position.database}".encode(),
                ]
        self.apply(0, words)
        self._send_queued()

    def result(self) -> Result:
        """Wait for the transaction that was sent last. Raises TransferError."""
        sent, self._sent = self._sent, None
        assert sent is not None
        return transactions.receive(self.node, sent)

    @property
    def is_open(self) -> bool:
        """Whether the next transaction has commands."""
        return bool(self._queued)

    def _send_queued(self) -> None:
        queued, self._queued = self._queued, []
        self._sent = transactions.send(self.node, queued, self.progress_key, self.needs_script)


def advance(positions: dict[str, StreamPosition], name: str, position: StreamPosition) -> None:
    """Move a position forward only. After a restart, a shard can be ahead of the stream."""
    if name not in positions or position.offset >= positions[name].offset:
        positions[name] = position


def _parse_positions(fields: dict[bytes, bytes], prefix: bytes) -> dict[str, StreamPosition]:
    found = {}
    for name, value in fields.items():
        if name.startswith(prefix):
            replid, offset, database = value.decode().split()
            found[name.removeprefix(prefix).decode()] = StreamPosition(replid, int(offset), int(database))
    return found


def _parse_slots(text: bytes) -> set[int]:
    bounds = [one.split(b"-") for one in text.split(b",") if one]
    return {slot for first, last in bounds for slot in range(int(first), int(last) + 1)}


def _key_field(ref: KeyRef) -> bytes:
    return KEY_FIELD + b"%d " % ref[0] + ref[1]


class FollowTarget(targets.TransferTarget):
    """All shards of the target."""

    shards: list[TargetShard]
    last_followed: frozenset[str] = frozenset()
    """The replication IDs that this process followed last. A target that restarts from an older snapshot
    has older IDs in its progress keys, and the source remembers only two."""

    def prepare(self) -> bool:
        """Turn on `import-mode` on the masters. Return False if a master lacks the directive."""
        replies = [shard.node.execute("CONFIG", "SET", "import-mode", "yes") for shard in self.shards]
        replies += [shard.node.execute("CLIENT", "IMPORT-SOURCE", "ON") for shard in self.shards]
        return not any(isinstance(reply, ErrorReply) for reply in replies)

    def replicas(self) -> list[str]:
        """Return the addresses of the connected replicas. Raises ClusterError."""
        return [
            one for shard in self.shards for one in replica_addresses(info_fields(shard.node, "replication"))
        ]

    def release_members(self) -> None:
        """Turn off `import-mode` on the masters, and on the connected replicas that answer."""
        for shard in self.shards:
            shard.node.execute("CONFIG", "SET", "import-mode", "no")
        for address in self.replicas():
            node = replica_at(self.shards[0].node.client.options, address)
            with suppress(ClusterError), closing(node.client):
                node.execute("CONFIG", "SET", "import-mode", "no")

    def is_released(self) -> bool:
        """Return whether every master has the directive `import-mode` and has it off. Raises ClusterError."""
        return all(shard.is_released() for shard in self.shards)

    def may_have_dropped_keys(self) -> bool:
        """Return whether a loaded progress key says that its shard may have expired or evicted data."""
        return any(shard.may_have_dropped_keys for shard in self.shards)

    def origins(self) -> list[Origin]:
        """Return the origins in the loaded progress keys."""
        return [shard.stored_origin for shard in self.shards if shard.stored_origin is not None]

    def stored_replids(self) -> frozenset[str]:
        """Return the source's replication IDs in the loaded progress keys."""
        return frozenset(replid for shard in self.shards for replid in shard.followed_replids())

    def followed_replids(self) -> frozenset[str]:
        """Return the replication IDs of the source that the target's data came from."""
        return self.stored_replids() | self.last_followed

    def has_positions(self) -> bool:
        """Return whether a loaded progress key has a position in a replication stream."""
        return any(shard.positions for shard in self.shards)

    def shard(self, key: bytes) -> TargetShard:
        """Return the shard that owns a key."""
        found = self.owner(key_slot(key)) if self.is_cluster else self.shards[0]
        assert isinstance(found, TargetShard)
        return found

    def can_run_on_one_shard(self, refs: list[KeyRef]) -> bool:
        """Return whether one command may use all these keys."""
        shard, *others = {self.shard(key) for _, key in refs}
        return not others and (not shard.needs_script or len({key_slot(key) for _, key in refs}) == 1)

    def restore(self, database: int, key: bytes, dumped: Dumped | None) -> None:
        """Queue the command that gives a key this state."""
        shard = self.shard(key)
        if dumped is not None:
            payload = payloads.for_copy(dumped.payload, partial(shard.payload, key), shard.is_redoubt)
            dumped = dumped._replace(payload=payload)
        shard.apply(database, restore_command(key, dumped))

    def has_copy(self) -> bool:
        """Load the progress keys. Return whether every shard has a complete copy. Raises ClusterError."""
        return all([shard.read_progress() for shard in self.shards])  # noqa: C419 - loads every shard

    def has_all_keys(self) -> bool:
        """Like `has_copy`, but also true if the target was resharded afterwards. Raises ClusterError."""
        marks = [shard.read_progress() or shard.has_new_mark for shard in self.shards]
        return all(marks) or bool(self.marked_keys())

    def was_complete(self) -> bool:
        """Like `has_all_keys`, but also true if some shards have lost their data. Raises ClusterError."""
        return self.has_all_keys() or any(shard.was_complete for shard in self.shards)

    def incomplete_shards(self) -> list[TargetShard]:
        """Return the shards that may lack keys of the last complete copy. Raises ClusterError."""
        return [] if self.has_all_keys() else [one for one in self.shards if not one.read_progress()]

    def source_losses(self) -> dict[str, str]:
        """Return the descriptions of the source's data losses in the loaded progress keys, by run ID."""
        return {run_id: text for shard in self.shards for run_id, text in shard.source_losses.items()}

    def marked_keys(self) -> list[bytes]:
        """Return the progress keys of a cluster's last complete copy, or nothing if one of them is missing.

        Each former shard used the first name in its slots, so the first name in the slots that are not
        accounted for is the progress key of another former shard. Raises ClusterError.
        """
        keys: list[bytes] = []
        open_slots = set(range(SLOTS)) if self.is_cluster else set()

        def is_open(name: bytes) -> bool:
            return key_slot(name) in open_slots

        while open_slots:
            key = own_key(is_open)
            open_slots -= _parse_slots(self.shard(key).node.execute_checked("HGET", key, SLOTS_FIELD) or b"")
            if is_open(key):
                return []
            keys.append(key)
        return keys

    def begin_refresh(self) -> None:
        """Drop all positions. Raises TransferError and ClusterError.

        All new marks exist before an old one goes, so `has_all_keys` stays true if the process dies.
        """
        former_keys = [] if self.has_copy() else self.marked_keys()
        for shard in self.shards if former_keys else ():
            shard.add_new_mark()
        for shard in self.shards:
            shard.begin_refresh()
        self.delete_keys(set(former_keys) - {shard.progress_key for shard in self.shards})

    def delete_keys(self, keys: set[bytes]) -> None:
        """Delete progress keys outside a transaction. Raises ClusterError."""
        for key in sorted(keys):
            self.shard(key).node.execute_checked("DEL", key)

    def has_progress(self) -> bool:
        """Return whether redoubt-follow has written to this target. Raises ClusterError."""
        return any(shard.node.execute_checked("EXISTS", shard.progress_key) for shard in self.shards)

    def commit(self, everywhere: bool = False, is_complete: bool = True) -> None:
        """Run the open transactions, which must not have replayed commands. Raises TransferError."""
        shards = [shard for shard in self.shards if shard.is_open or everywhere]
        for shard in shards:
            shard.commit(is_complete)
        results(shards)

    def close(self) -> None:
        """Close all connections."""
        for shard in self.shards:
            shard.node.client.close()
            shard.reader.close()


def results(shards: list[TargetShard]) -> list[Result]:
    """Wait for the transactions of all these shards, even if one fails. Raises the first TransferError."""
    found, errors = [], []
    for shard in shards:
        try:
            found.append(shard.result())
        except TransferError as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return found


def connect(options: ConnectionOptions, addresses: list[str]) -> FollowTarget:
    """Find the masters behind the first address that answers. Raises TransferError if a slot has none."""
    problem: TransferError | None = None
    for address in candidates(addresses):
        try:
            return _connect(options, address)
        except TransferError as error:
            if error.reason is not Reason.TARGET_UNAVAILABLE:
                raise
            problem = problem or error
    assert problem is not None
    raise problem


def _connect(options: ConnectionOptions, address: str) -> FollowTarget:
    found = targets.connect(options, address, TargetShard)
    target = FollowTarget(found.masters, found.owners)
    target.cluster_databases = found.cluster_databases
    target.shards = [master for master in found.masters if isinstance(master, TargetShard)]
    return target


def replica_at(options: ConnectionOptions, address: str) -> Node:
    """Return an unconnected replica of the target."""
    return node_at(options, address, Reason.TARGET_UNAVAILABLE, REPLICA_TIMEOUT_S)


def unavailable(error: ClusterError) -> TransferError:
    """Convert an error reply or a connection error of the target."""
    if "\nOOM " in str(error):
        return transactions.refusal("the target", [], "OOM")
    return transfer_error(error, Reason.TARGET_UNAVAILABLE)


def require_database(target: FollowTarget, database: int) -> None:
    """Raise TransferError if the target is a cluster that lacks a database of the source."""
    if target.lacks_database(database):
        is_single = target.cluster_databases == 1
        hint = error_hints.ONLY_DATABASE_0 if is_single else error_hints.CHOOSE_DATABASES
        if any(shard.is_redis for shard in target.shards):
            text = f"there are keys in database {database}, and a Redis Cluster has only database 0"
            raise TransferError(Reason.TARGET_REFUSES, f"{text}. Choose another target, or {hint}")
        raise target.missing_database(database, hint)
