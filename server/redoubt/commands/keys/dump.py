"""DUMP and RESTORE: serialize a value and recreate it, on this server or another.

`redoubt.persist.rdb.payload` encodes and decodes the payload. RESTORE propagates with an absolute expiry time
and with the payload in an RDB version that all replicas read. MIGRATE sends RESTORE-ASKING to a node that
imports the slot.

Reference: DUMP and RESTORE in the Redis documentation. The checks follow the order of `restoreCommand`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.command_table.declare import (
    ACCESS,
    ASKING,
    DENYOOM,
    GENERIC,
    OW,
    READONLY,
    RO,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.replica_guard import NEEDS_MODULES
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import Arguments, integer
from redoubt.commands.hash_replicas import admit_field_ttls
from redoubt.commands.lookup import read
from redoubt.data.encodings.back_lengths import LONG_FORM, SHORT_FORM
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.keyspace.access_hints import apply_access_hints
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.native.buckets.ranks import COUNTER_MAX
from redoubt.data.types.array import SparseArray
from redoubt.data.types.hash import Hash
from redoubt.data.types.stream import Stream
from redoubt.data.types.value import Value, size_of
from redoubt.hooks.memory import UNCHECKED_BYTES, NoRoom
from redoubt.persist.codec.constants import VERSION_ARRAYS, VERSION_WRITTEN
from redoubt.persist.codec.formats import FORMATS, NEEDS_LONG_BACK_LENGTHS, NEEDS_SHORT_BACK_LENGTHS, NEWEST
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.rdb.loader import log_rounded
from redoubt.persist.rdb.payload import (
    BadPayload,
    UntrustedPayload,
    allows_guard,
    dump,
    dump_in_pieces,
    empty_source_for,
    is_large,
    read_in_steps,
    read_value,
    source_of,
    stated_version,
    with_checksum,
)
from redoubt.persist.rdb.replicated_restore import field_ttl_commands, restore_commands, without_field_ttls
from redoubt.persist.value_types.module_type import ModuleType
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.large_arguments import bulk_pieces
from redoubt.resp.replies import OK, CommandError, ErrorReply, Pieces, Reply, encode_command

if TYPE_CHECKING:
    from redoubt.state.server import Session

BUSY_KEY: Final = b"BUSYKEY Target key name already exists."
INVALID_TTL: Final = b"ERR Invalid TTL value, must be >= 0"
UNTRUSTED: Final = b"ERR DUMP payload version or checksum are wrong"
BAD_FORMAT: Final = b"ERR Bad data format"
INVALID_IDLE: Final = b"ERR Invalid IDLETIME value, must be >= 0"
INVALID_FREQUENCY: Final = b"ERR Invalid FREQ value, must be >= 0 and <= 255"


@command(
    "DUMP",
    "key",
    group=GENERIC,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.6.0",
    complexity="O(N) for N bytes",
    summary="Serialize the value of a key in the format that RESTORE reads.",
    tips=NONDETERMINISTIC,
)
def dump_(ctx: Session, argv: list[bytes]) -> Reply:
    value = read(ctx, argv[1])
    config = ctx.state.config
    if value is None:
        return None
    if ctx.is_script_session or not is_large(value):  # Lua needs one string.
        return dump(value, config.rdbcompression, FORMATS[config.rdb_format])
    pieces = bulk_pieces(dump_in_pieces(value, config.rdbcompression, FORMATS[config.rdb_format]))
    return Pieces(pieces, sum([len(piece) for piece in pieces]))


class RestoreOptions:
    """The options of RESTORE. A number that was not given is -1."""

    def __init__(self, argv: list[bytes]) -> None:
        self.is_replacing = False
        self.is_absolute = False
        self.idle_s = -1
        self.frequency = -1
        arguments = Arguments(argv, 4)
        while arguments.has_more():
            if arguments.skip(b"REPLACE"):
                self.is_replacing = True
            elif arguments.skip(b"ABSTTL"):
                self.is_absolute = True
            elif self.frequency < 0 and arguments.skip_with_value(b"IDLETIME"):
                self.idle_s = arguments.integer()
                if self.idle_s < 0:
                    raise CommandError(INVALID_IDLE)
            elif self.idle_s < 0 and arguments.skip_with_value(b"FREQ"):
                self.frequency = arguments.integer()
                if not 0 <= self.frequency <= COUNTER_MAX:
                    raise CommandError(INVALID_FREQUENCY)
            else:
                raise arguments.syntax_error()

    def words(self, is_expiring: bool) -> list[bytes]:
        """Return the options to propagate. The propagated expiry time is always absolute."""
        words = [b"REPLACE"] if self.is_replacing else []
        if is_expiring:
            words.append(b"ABSTTL")
        if self.idle_s >= 0:
            words += [b"IDLETIME", b"%d" % self.idle_s]
        if self.frequency >= 0:
            words += [b"FREQ", b"%d" % self.frequency]
        return words


_USAGE: Final = (
    "key ttl:integer serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency:integer]"
)


@command(
    "RESTORE",
    _USAGE,
    group=GENERIC,
    flags=WRITE | DENYOOM,
    key_flags=OW | UPDATE,
    memory=Memory.BUILDS,
    since="2.6.0",
    complexity="O(N) for N bytes",
    categories=("keyspace", "dangerous"),
    summary="Create a key from a DUMP payload.",
)
def restore_(ctx: Session, argv: list[bytes]) -> Reply:
    options = RestoreOptions(argv)
    key, payload = argv[1], argv[3]
    if not options.is_replacing and ctx.db.touch(key, ctx.now_ms):
        return ErrorReply(BUSY_KEY)
    due_ms = integer(argv[2])
    if due_ms < 0:
        return ErrorReply(INVALID_TTL)
    if ctx.is_master_link:
        payload = with_checksum(payload)
    value, disputed_forms = _value_of(ctx, key, payload)
    if due_ms and not options.is_absolute:
        due_ms = min(due_ms + ctx.origin_ms(), INTEGER_MAX)
    words = options.words(due_ms > 0)
    commands: list[list[bytes]] = []
    pieces: list[bytes] = []
    if ctx.state.replication.is_feeding:  # A converted payload must fit in memory too.
        is_portable = stated_version(payload) <= VERSION_WRITTEN and not disputed_forms
        plain = without_field_ttls(value)
        if is_portable or isinstance(value, SparseArray):
            commands = [[b"RESTORE", key, b"%d" % due_ms, payload, *words]]
        elif is_large(value) and type_of(plain).rdb_version(plain) == VERSION_WRITTEN:
            ctx.state.memory.compact_with(value, 2 * len(payload))  # For the pieces and their joined form.
            pieces = dump_in_pieces(
                plain, True, NEWEST, None if allows_guard(payload) else ctx.require_growth
            )
            ctx.require_growth(max(_conversion_bytes(key, value, pieces) - len(payload), 0))
        else:
            commands = restore_commands(key, value, due_ms, words)
    ctx.begin_writing()
    if due_ms and due_ms <= ctx.now_ms and not ctx.is_master_link:
        if options.is_replacing and ctx.db.delete(key):
            ctx.notify(EVENT_GENERIC, b"del", key)
            ctx.rewrite([b"DEL", key])
        return OK
    _require_replica_support(ctx, value)
    if disputed_forms:
        _require_readers_of_forms(ctx, value, disputed_forms)
    is_converted = len(pieces) > 0
    if is_converted:
        payload = b""  # `argv` now has the only reference.
        commands = [[b"RESTORE", key, b"%d" % due_ms, _replace_payload(ctx, argv, pieces), *words]]
    replaced: Value | None = None
    if ctx.state.event_classes and not 0 < ctx.db.expire_at(key) < ctx.now_ms:
        replaced = ctx.db.get(key)  # an expired key is replaced without the event `expired`, as in Redis
    if options.is_replacing:
        ctx.db.delete(key)  # so that the key counts as new, as in Redis
    ctx.db.set_until(key, value, due_ms)
    index_field_expiry(ctx.db, key, value)
    apply_access_hints(ctx.db, key, options.idle_s, options.frequency)
    if is_converted and isinstance(value, Hash) and value.next_due_ms():
        _propagate_with_field_ttls(ctx, commands[0], value)
    elif commands:
        ctx.rewrite(*commands)
    ctx.notify(EVENT_GENERIC, b"restore", key)
    if replaced is not None:
        ctx.state.events.notify_replaced(ctx.database, key, replaced, value)
    return OK


@command(
    "RESTORE-ASKING",
    _USAGE,
    group="server",
    flags=WRITE | DENYOOM | ASKING,
    key_flags=OW | UPDATE,
    memory=Memory.BUILDS,
    since="3.0.0",
    complexity="O(N) for N bytes",
    categories=("keyspace", "dangerous"),
    summary="Run RESTORE in a slot that this node is importing. Used by MIGRATE.",
)
def restore_asking(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.cluster_mode.has_failed_select:
        # MIGRATE pipelines SELECT and RESTORE-ASKING, so the key belongs in a database that this node lacks.
        raise CommandError(b"ERR The previous SELECT failed. Raise cluster-databases on this node")
    return restore_(ctx, argv)


def _conversion_bytes(key: bytes, value: Value, pieces: list[bytes]) -> int:
    """Return the peak beside `pieces`: first their joined form, then the field TTLs in their place."""
    ttl_bytes = 0
    for words in field_ttl_commands(key, value):
        ttl_bytes += len(encode_command(words))
    return max(sum([len(piece) for piece in pieces]), ttl_bytes)


def _propagate_with_field_ttls(ctx: Session, restore: list[bytes], value: Hash) -> None:
    """Propagate a large hash as one transaction, which encodes each command before the next is built."""
    ctx.rewrite()
    if ctx.is_unpropagated:
        return
    replication = ctx.state.replication
    replication.begin_unit()
    try:
        replication.feed(ctx.database, restore)
        for words in field_ttl_commands(restore[1], value):
            ctx.state.memory.fits_growth(sum([len(word) for word in words]))  # This returns freed pages.
            replication.feed(ctx.database, words)
    finally:
        replication.end_unit()


def _replace_payload(ctx: Session, argv: list[bytes], pieces: list[bytes]) -> bytes:
    """Free the payload of a RESTORE that can no longer fail, and then join its converted form."""
    argv[3] = b""
    ctx.state.memory.fits_growth(sum([len(piece) for piece in pieces]))  # This returns the pages if needed.
    argv[3] = b"".join(pieces)
    pieces.clear()
    return argv[3]


def _require_replica_support(ctx: Session, value: Value) -> None:
    replication = ctx.state.replication
    if isinstance(type_of(value), ModuleType):
        replication.admit_newer("RESTORE of this type", NEEDS_MODULES, ctx.is_master_link)
    elif isinstance(value, SparseArray):
        replication.admit_newer("RESTORE of an array", VERSION_ARRAYS, ctx.is_master_link)
    elif isinstance(value, Hash) and value.next_due_ms():
        admit_field_ttls(ctx, "RESTORE of a hash with field TTLs")


def _require_readers_of_forms(ctx: Session, value: Value, disputed_forms: int) -> None:
    replication = ctx.state.replication
    if ctx.is_master_link and (replication.is_replica or replication.is_standby):
        # A replica relays its master's payload unchanged.
        if disputed_forms & LONG_FORM:
            replication.admit_newer("RESTORE of this value", NEEDS_LONG_BACK_LENGTHS, True)
        if disputed_forms & SHORT_FORM:
            replication.admit_newer("RESTORE of this value", NEEDS_SHORT_BACK_LENGTHS, True)
    elif isinstance(value, Stream):
        # All replicas receive the same payload, and no form of such a stream suits all servers.
        replication.admit_newer("RESTORE of this stream", NEEDS_LONG_BACK_LENGTHS, ctx.is_master_link)


def _value_of(ctx: Session, key: bytes, payload: bytes) -> tuple[Value, int]:
    """Return the value of a payload, and the forms of the listpack entries that some servers misread."""
    is_checked = _needs_sanitizing(ctx)
    ctx.state.statistics.payloads_checked += is_checked
    try:
        if allows_guard(payload):
            source = source_of(payload, ctx.state.limits, is_checked)
            value = read_value(source)
        else:
            source = empty_source_for(payload, ctx.state.limits, is_checked)
            value = _read_unguarded(ctx, source, payload)
        if source.has_rounded_number:
            log_rounded(key)
        return value, source.disputed_forms
    except UntrustedPayload:
        raise CommandError(UNTRUSTED) from None
    except BadPayload as error:
        found = str(error).encode()
        raise CommandError(b"%s: found %s" % (BAD_FORMAT, found) if found else BAD_FORMAT) from None


def _read_unguarded(ctx: Session, source: RdbSource, payload: bytes) -> Value:
    """Read a value, and measure the memory after each step. Its size does not follow from the payload's."""

    def require_room() -> None:
        ctx.require_growth(UNCHECKED_BYTES + 1 + source.bytes_to_finish())

    ctx.begin_writing()
    try:
        value = read_in_steps(source, payload, require_room)
        ctx.require_growth(min(size_of(value), UNCHECKED_BYTES + 1))
    except NoRoom as refusal:
        # The value itself has filled the memory, so waiting for room would repeat the command forever.
        raise CommandError(refusal.text) from None
    return value


def _needs_sanitizing(ctx: Session) -> bool:
    """Return whether to validate every entry. The master and trusted users can skip the check."""
    limits = ctx.state.limits
    if limits.checks_files:
        return True
    return limits.checks_payloads and not ctx.is_master_link and not ctx.user.skips_sanitizing
