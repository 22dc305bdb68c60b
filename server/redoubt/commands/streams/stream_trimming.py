"""XTRIM, and the trimming options that XADD shares with it.

An approximate trim propagates as the equivalent exact trim. DELREF and ACKED propagate as XACK, XTRIM and
XDEL.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_STREAM
from redoubt.command_table.declare import DELETE, RW, STREAM, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import Arguments
from redoubt.commands.streams.stream_arguments import (
    NO_POLICY,
    id_text,
    reference_policy,
    strict_id,
    writable_stream,
)
from redoubt.commands.streams.stream_propagation import StreamEffects, delete_references
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_trim import DELETE_REFERENCES, ONLY_ACKNOWLEDGED, Trim
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

TWO_STRATEGIES: Final = b"ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
LIMIT_ALONE: Final = b"ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
LIMIT_EXACT: Final = b"ERR syntax error, LIMIT cannot be used without the special ~ option"
# As in Redis, an approximate trim removes at most 100 nodes by default, within these entry limits.
TRIMMED_NODES_MAX: Final = 100
TRIMMED_DEFAULT: Final = 10_000
TRIMMED_MAX: Final = 1_000_000


@mypyc_attr(acyclic=True)
class TrimOptions:
    """The trimming options of XADD and XTRIM."""

    def __init__(self) -> None:
        self.trim: Trim | None = None
        self.limit = -1  # not given
        self.policy = NO_POLICY

    def parse_option(self, arguments: Arguments) -> bool:
        """Parse one trimming option, and return whether there was one."""
        if arguments.skip_with_value(b"MAXLEN"):
            self._read_strategy(arguments, True)
        elif arguments.skip_with_value(b"MINID"):
            self._read_strategy(arguments, False)
        elif arguments.skip_with_value(b"LIMIT"):
            self.limit = arguments.integer()
            if self.limit < 0:
                raise CommandError(b"ERR The LIMIT argument must be >= 0.")
        elif self.policy == NO_POLICY:
            self.policy = reference_policy(arguments)
            return self.policy != NO_POLICY
        else:
            return False
        return True

    def _read_strategy(self, arguments: Arguments, is_by_length: bool) -> None:
        if self.trim is not None:
            raise CommandError(TWO_STRATEGIES)
        is_approximate = arguments.skip_with_value(b"~")
        if not is_approximate:
            arguments.skip_with_value(b"=")
        if is_by_length:
            threshold = arguments.integer()
            if threshold < 0:
                raise CommandError(b"ERR The MAXLEN argument must be >= 0.")
        else:
            threshold = strict_id(arguments.word())
        self.trim = Trim(is_by_length, threshold, is_approximate)

    def finalize(self, ctx: Session) -> None:
        """Validate the combination of options, and set the limit of an approximate trim."""
        trim = self.trim
        if trim is None:
            if self.limit >= 0:
                raise CommandError(LIMIT_ALONE if self.limit else LIMIT_EXACT)
            return
        if ctx.is_master_link:
            return  # the master has already limited the trim
        if self.limit >= 0:
            if not trim.is_approximate:
                raise CommandError(LIMIT_EXACT)
            trim.limit = self.limit
        elif trim.is_approximate:
            limit = TRIMMED_NODES_MAX * ctx.state.limits.stream_entries
            trim.limit = min(limit, TRIMMED_MAX) if limit > 0 else TRIMMED_DEFAULT

    def is_by_entry(self) -> bool:
        """Return whether the trim depends on the consumer groups or changes them."""
        return self.policy in (DELETE_REFERENCES, ONLY_ACKNOWLEDGED)

    def needs_rewrite(self) -> bool:
        """Return whether a replica could misread the options."""
        return self.policy != NO_POLICY or (self.trim is not None and self.trim.is_approximate)

    def apply(self, key: bytes, stream: Stream, effects: StreamEffects) -> int:
        """Trim the stream, record the trim as separate commands, and return the number of removed entries."""
        trim = self.trim
        if trim is None:
            return 0
        if not self.is_by_entry():
            count = trim.apply(stream)
            if count:
                effects.add([b"XTRIM", key, *exact_trim(trim, stream)])
            return count
        while removed := trim.apply_by_entry(stream, self.policy == ONLY_ACKNOWLEDGED):
            self._record_removal(key, stream, removed, effects)
            if not trim.nodes_left:
                break
        return trim.removed_count

    def _record_removal(self, key: bytes, stream: Stream, removed: list[int], effects: StreamEffects) -> None:
        if self.policy == DELETE_REFERENCES:
            delete_references(key, stream, removed, effects)
        if stream.length == 0 or stream.first_id > removed[-1]:
            effects.add([b"XTRIM", key, b"MAXLEN", b"=", integer_text(stream.length)])
        else:
            # Unlike a trim, XDEL raises the highest deleted ID, so XSETID puts that counter back.
            effects.add_deletions(key, removed)
            last_id, max_deleted_id = id_text(stream.last_id), id_text(stream.max_deleted_id)
            effects.add([b"XSETID", key, last_id, b"MAXDELETEDID", max_deleted_id])


def exact_trim(trim: Trim, stream: Stream) -> list[bytes]:
    """Return the arguments of an exact trim that produces the stream's current state."""
    if trim.is_by_length:
        return [b"MAXLEN", b"=", integer_text(stream.length if trim.is_approximate else trim.threshold)]
    if not trim.is_approximate:
        return [b"MINID", b"=", id_text(trim.threshold)]
    return [b"MINID", b"=", id_text(stream.first_id if stream.length else ID_MAX)]


@command(
    "XTRIM",
    "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]",
    group=STREAM,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    tips=NONDETERMINISTIC,
    complexity="O(N) for N entries removed. DELREF and ACKED check each entry in each consumer group",
    summary="Remove the oldest entries of a stream by length or minimum ID.",
)
def xtrim(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 2)
    options = TrimOptions()
    while arguments.has_more():
        if not options.parse_option(arguments):
            raise arguments.syntax_error()
    trim = options.trim
    if trim is None:
        if options.limit > 0:
            raise CommandError(LIMIT_ALONE)
        raise CommandError(b"ERR syntax error, XTRIM must be called with a trimming strategy")
    options.finalize(ctx)
    stream = writable_stream(ctx, argv[1])
    if stream is None:
        return 0
    size_before = ctx.db.begin_change(argv[1], stream)
    if options.needs_rewrite():
        effects = StreamEffects(ctx)
        removed = options.apply(argv[1], stream, effects)
        effects.propagate(ctx)
    else:
        removed = trim.apply(stream)
    if not removed:
        ctx.db.end_quietly(stream, size_before, False)  # nodes without live entries may have been removed
        return 0
    ctx.db.end_change(stream, size_before)
    ctx.elements = removed
    ctx.notify(EVENT_STREAM, b"xtrim", argv[1])
    return removed
