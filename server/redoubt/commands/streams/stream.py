"""Stream commands: XADD, XSETID and XLEN.

XADD propagates with the assigned ID. `stream_trimming` and `stream_idempotency` describe how its options
propagate. An empty stream keeps its key, because its counters and consumer groups still matter.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_STREAM
from redoubt.command_table.declare import (
    DENYOOM,
    ENQUEUES,
    FAST,
    READONLY,
    RO,
    RW,
    STREAM,
    UPDATE,
    WRITE,
    KeySpec,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import NO_SUCH_KEY
from redoubt.commands.streams.stream_arguments import id_text, read_stream, strict_id, writable_stream
from redoubt.commands.streams.stream_idempotency import (
    IdempotencyKey,
    count_duplicate,
    parse_idempotency_key,
    require_support,
)
from redoubt.commands.streams.stream_propagation import StreamEffects
from redoubt.commands.streams.stream_trimming import TrimOptions, exact_trim
from redoubt.data.encodings.stream_id import (
    ID_MAX,
    SEQUENCE_BITS,
    SEQUENCE_MAX,
    milliseconds_of,
    parse_milliseconds,
)
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_producers import NOT_FOUND, content_id
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

TOO_LOW: Final = b"ERR The ID specified in XADD is equal or smaller than the target stream top item"
EXHAUSTED: Final = b"ERR The stream has exhausted the last possible ID, unable to add more items"
ONLY_GENERATED: Final = b"ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs"
# Redis: STREAM_LISTPACK_MAX_SIZE.
ENTRY_BYTES_MAX: Final = 1 << 30
# The forms of XADD's ID argument: `*`, `ms-*` and a complete ID.
GENERATED: Final = 0
GENERATED_SEQUENCE: Final = 1
EXPLICIT: Final = 2
# Every option starts with a letter, and no ID does.
FIRST_LETTER: Final = 0x41


@mypyc_attr(acyclic=True)
class Addition:
    """The arguments of one XADD."""

    def __init__(self, ctx: Session, argv: list[bytes]) -> None:
        self.creates_stream = True
        self.trimming = TrimOptions()
        self.idempotency_key: IdempotencyKey | None = None
        self.id_form = GENERATED
        self.given = 0  # The ID, or only its milliseconds.
        self.items = self._parse(ctx, argv)

    def _parse(self, ctx: Session, argv: list[bytes]) -> list[bytes]:
        """Parse and validate the options and the ID, and return the fields and values."""
        arguments = Arguments(argv, 2)
        while arguments.has_more() and self._parse_option(arguments):
            pass
        if arguments.has_more():
            self._parse_id(arguments.word())
        if self.idempotency_key is not None and self.id_form != GENERATED and not ctx.is_master_link:
            raise CommandError(ONLY_GENERATED)
        self.trimming.finalize(ctx)
        items = arguments.rest()
        if len(items) < 2 or len(items) % 2:
            raise CommandError(b"ERR wrong number of arguments for 'xadd' command")
        if self.id_form == EXPLICIT and self.given == 0:
            raise CommandError(b"ERR The ID specified in XADD must be greater than 0-0")
        if self.idempotency_key is not None and not self.idempotency_key.iid:
            self.idempotency_key.iid = content_id(items)
        return items

    def _parse_option(self, arguments: Arguments) -> bool:
        """Parse one option. Return False if the next argument must be the entry ID."""
        word = arguments.argv[arguments.at]
        if not word or word[0] < FIRST_LETTER:
            return False
        if self.trimming.parse_option(arguments):
            return True
        if arguments.skip(b"NOMKSTREAM"):
            self.creates_stream = False
            return True
        idempotency_key = parse_idempotency_key(arguments, self.idempotency_key)
        if idempotency_key is not None:
            self.idempotency_key = idempotency_key
        return idempotency_key is not None

    def _parse_id(self, word: bytes) -> None:
        if word == b"*":
            return
        milliseconds = parse_milliseconds(word) if word.endswith(b"*") else None
        self.id_form = EXPLICIT if milliseconds is None else GENERATED_SEQUENCE
        self.given = strict_id(word) if milliseconds is None else milliseconds

    def new_id(self, stream: Stream, now_ms: int) -> int:
        """Return the ID of the new entry, or raise CommandError if the entry cannot be added."""
        if stream.last_id == ID_MAX:
            raise CommandError(EXHAUSTED)
        entry_id = self.given
        if self.id_form == GENERATED:
            entry_id = stream.next_id(now_ms)
        elif self.id_form == GENERATED_SEQUENCE:
            entry_id = self.given << SEQUENCE_BITS
            if milliseconds_of(stream.last_id) == self.given:
                if stream.last_id & SEQUENCE_MAX == SEQUENCE_MAX:
                    raise CommandError(TOO_LOW)
                entry_id = stream.last_id + 1
        if entry_id <= stream.last_id:
            raise CommandError(TOO_LOW)
        size = 0
        for text in self.items:
            size += len(text)
        if size > ENTRY_BYTES_MAX:
            raise CommandError(b"ERR Elements are too large to be stored")
        return entry_id

    def trim_inline(self, ctx: Session, key: bytes, stream: Stream, reply: bytes) -> int:
        """Trim the stream, propagate a single XADD, and return the number of removed entries."""
        trim = self.trimming.trim
        removed = 0 if trim is None else trim.apply(stream)
        if ctx.state.replication.is_feeding and (self.id_form != EXPLICIT or self.trimming.needs_rewrite()):
            argv = [b"XADD", key]
            if trim is not None:
                argv.extend(exact_trim(trim, stream))
            argv.append(reply)
            argv.extend(self.items)
            ctx.rewritten = [argv]
        return removed

    def trim_separately(self, ctx: Session, key: bytes, stream: Stream, reply: bytes) -> int:
        """Like `trim_inline`, for the options that an older replica would reject."""
        effects = StreamEffects(ctx)
        effects.add([b"XADD", key, reply, *self.items])
        if self.idempotency_key is not None:
            effects.add(self.idempotency_key.record_command(key, stream.last_id))
        removed = self.trimming.apply(key, stream, effects)
        ctx.rewritten = effects.commands
        return removed


@command(
    "XADD",
    "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP (pid iid)]"
    " [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> (field value)...",
    group=STREAM,
    flags=WRITE | DENYOOM | ENQUEUES | FAST,
    memory=Memory.STORES,
    since="5.0.0",
    tips=NONDETERMINISTIC,
    key_specs=[KeySpec(RW | UPDATE, index=1)],
    complexity="O(1), plus O(N) for N trimmed entries",
    summary="Append an entry to a stream and optionally trim the stream. A missing key is created.",
)
def xadd(ctx: Session, argv: list[bytes]) -> Reply:
    addition = Addition(ctx, argv)
    key = argv[1]
    idempotency_key = addition.idempotency_key
    if idempotency_key is not None:
        require_support(ctx, "XADD with IDMP or IDMPAUTO")
    found = writable_stream(ctx, key)
    if found is None and not addition.creates_stream:
        return None
    if idempotency_key is not None and addition.id_form == GENERATED:
        original_id = NOT_FOUND if found is None else idempotency_key.find(ctx, found)
        if found is not None and original_id != NOT_FOUND:
            count_duplicate(ctx, key, found)
            ctx.rewrite(idempotency_key.record_command(key, original_id))
            return id_text(original_id)
        if ctx.is_master_link:
            return None  # Redis propagates `*` only for a duplicate, even if the IID has expired here.
    stream = Stream() if found is None else found
    entry_id = addition.new_id(stream, ctx.state.unix_ms())
    reply = id_text(entry_id)
    size_before = 0 if found is None else ctx.db.begin_change(key, stream)
    stream.append(entry_id, addition.items, ctx.state.limits)
    if stream.producers is not None:
        stream.producers.expire(ctx.state.unix_ms())
    if idempotency_key is not None:
        idempotency_key.record(ctx, stream, entry_id)
    if idempotency_key is None and not addition.trimming.is_by_entry():
        removed = addition.trim_inline(ctx, key, stream, reply)
    else:
        removed = addition.trim_separately(ctx, key, stream, reply)
    if found is None:
        ctx.db.set(key, stream)
    else:
        ctx.db.end_change(stream, size_before)
    ctx.notify(EVENT_STREAM, b"xadd", key)
    if removed:
        ctx.notify(EVENT_STREAM, b"xtrim", key)
    return reply


@command(
    "XLEN",
    "key",
    group=STREAM,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(1)",
    summary="Return the number of entries of a stream.",
)
def xlen(ctx: Session, argv: list[bytes]) -> Reply:
    stream = read_stream(ctx, argv[1])
    return 0 if stream is None else stream.length


@command(
    "XSETID",
    "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
    group=STREAM,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="5.0.0",
    complexity="O(1)",
    summary="Set the last ID of a stream, and optionally its other counters.",
)
def xsetid(ctx: Session, argv: list[bytes]) -> Reply:
    last_id = strict_id(argv[2])
    entries_added = -1
    max_deleted_id = -1
    arguments = Arguments(argv, 3)
    while arguments.has_more():
        if arguments.skip_with_value(b"ENTRIESADDED"):
            entries_added = arguments.integer()
            if entries_added < 0:
                raise CommandError(b"ERR entries_added must be positive")
        elif arguments.skip_with_value(b"MAXDELETEDID"):
            max_deleted_id = strict_id(arguments.word())
            if last_id < max_deleted_id:
                raise CommandError(
                    b"ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
                )
        else:
            raise arguments.syntax_error()
    stream = writable_stream(ctx, argv[1])
    if stream is None:
        raise CommandError(NO_SUCH_KEY)
    _check_counters(stream, last_id, entries_added)
    size_before = ctx.db.begin_change(argv[1], stream)
    stream.set_last_id(last_id)
    if entries_added >= 0:
        stream.entries_added = entries_added
    # A client's 0-0 means "unchanged". From a master, 0-0 undoes the XDEL that stands for an ACKED trim.
    if max_deleted_id > 0 or (max_deleted_id == 0 and ctx.is_master_link):
        stream.max_deleted_id = max_deleted_id
    elif max_deleted_id == 0:
        ctx.rewrite([*argv, b"MAXDELETEDID", id_text(stream.max_deleted_id)])
    ctx.db.end_quietly(stream, size_before, True)
    ctx.notify(EVENT_STREAM, b"xsetid", argv[1])
    return OK


def _check_counters(stream: Stream, last_id: int, entries_added: int) -> None:
    """Reject XSETID values that contradict the stream's entries."""
    if last_id < stream.max_deleted_id:
        raise CommandError(b"ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
    if stream.length == 0:
        return
    if last_id < stream.last_valid_id():
        raise CommandError(b"ERR The ID specified in XSETID is smaller than the target stream top item")
    if 0 <= entries_added < stream.length:
        raise CommandError(
            b"ERR The entries_added specified in XSETID is smaller than the target stream length"
        )
