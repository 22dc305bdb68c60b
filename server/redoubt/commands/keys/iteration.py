"""Key iteration: SCAN, KEYS and RANDOMKEY, and the option parser for all SCAN variants.

The keyspace cursor guarantees that SCAN returns every key that exists throughout the iteration. This module
filters the keys and drops expired keys.

Reference: "Scan guarantees" in the Redis documentation.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import GENERIC, READONLY, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.reply_size import CheckedReply
from redoubt.data.algorithms.glob import Glob
from redoubt.data.encodings.integers import parse_integer
from redoubt.data.keyspace.random_key import random_key
from redoubt.data.keyspace.scan import matching_portions, scan_keys
from redoubt.data.types.value import type_name
from redoubt.resp.long_reply import PORTION_ITEMS
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

SCAN_COUNT: Final = 10  # Redis's default
# A replica cannot delete expired keys, so RANDOMKEY must give up if all keys have expired.
RANDOM_KEY_TRIES_MAX: Final = 100
# The syntax that C's strtoul accepts. A value beyond 64 bits is an error.
_CURSOR: Final = re.compile(rb"(?:[+-]?\d+)?\Z")
_CURSOR_PAST: Final = 1 << 64


class ScanOptions:
    """The options of SCAN, HSCAN, SSCAN or ZSCAN. Only SCAN has `type_name`."""

    def __init__(self) -> None:
        self.count = SCAN_COUNT
        self.glob: Glob | None = None
        self.type_name = b""
        # HSCAN NOVALUES or ZSCAN NOSCORES.
        self.omits_values = False

    def take_portion(self) -> int:
        """Return the next part of COUNT, or 0. A large COUNT is scanned and encoded in portions."""
        count = min(self.count, PORTION_ITEMS)
        self.count -= count
        return count

    def matches(self, word: bytes) -> bool:
        """Return whether a key, field or member passes the MATCH option."""
        return self.glob is None or self.glob.matches(word)


def parse_cursor(word: bytes) -> int:
    """Parse a cursor as Redis does. A negative cursor wraps around."""
    cursor = parse_integer(word)
    if cursor is not None and cursor >= 0:
        return cursor
    if not _CURSOR.match(word) or len(word) > 4000:
        raise CommandError(b"ERR invalid cursor")
    cursor = int(word or b"0")
    if abs(cursor) >= _CURSOR_PAST:
        raise CommandError(b"ERR invalid cursor")
    return cursor % _CURSOR_PAST


def parse_scan_options(arguments: Arguments, extra_option: bytes = b"") -> ScanOptions:
    """Parse MATCH, COUNT and the command's `extra_option`, which is TYPE, NOVALUES or NOSCORES."""
    options = ScanOptions()
    while arguments.has_more():
        parse_scan_option(arguments, options, extra_option)
    return options


def parse_scan_option(arguments: Arguments, options: ScanOptions, extra_option: bytes) -> None:
    """Parse the next option into `options`."""
    if arguments.skip_with_value(b"COUNT"):
        options.count = arguments.integer()
        if options.count < 1:
            raise arguments.syntax_error()
    elif arguments.skip_with_value(b"MATCH"):
        options.glob = Glob(arguments.word())
    elif extra_option == b"TYPE" and arguments.skip_with_value(extra_option):
        options.type_name = arguments.word().lower()
    elif extra_option in (b"NOVALUES", b"NOSCORES") and arguments.skip(extra_option):
        options.omits_values = True
    else:
        raise arguments.syntax_error()


@command(
    "SCAN",
    "cursor [MATCH pattern] [COUNT count] [TYPE type]",
    group=GENERIC,
    flags=READONLY,
    memory=Memory.READS,
    since="2.8.0",
    complexity="O(1) per call, O(N) for a whole iteration over N keys",
    summary="Iterate over the keys of the selected database with a cursor.",
    tips=("nondeterministic_output", "request_policy:special", "response_policy:special"),
)
def scan(ctx: Session, argv: list[bytes]) -> Reply:
    cursor = parse_cursor(argv[1])
    options = parse_scan_options(Arguments(argv, 2), b"TYPE")
    reply = CheckedReply(ctx)
    while count := options.take_portion():
        cursor, keys = scan_keys(ctx.db, cursor, count, options.glob)
        reply.extend(selected_keys(ctx, keys, options.type_name))
        if not cursor:
            break
    return [b"%d" % cursor, reply.as_array()]


def selected_keys(ctx: Session, keys: list[bytes], wanted_type: bytes) -> list[bytes]:
    """Return the keys that have not expired and, unless `wanted_type` is empty, have that type."""
    if not wanted_type:
        return _live_keys(ctx, keys)
    found: list[bytes] = []
    for key in keys:
        value = ctx.db.peek(key, ctx.now_ms)
        if value is not None and type_name(value).lower() == wanted_type:
            found.append(key)
    return found


def _live_keys(ctx: Session, keys: list[bytes]) -> list[bytes]:
    db = ctx.db
    return [key for key in keys if db.exists(key, ctx.now_ms)] if db.expiring_count else keys


@command(
    "KEYS",
    "pattern",
    group=GENERIC,
    flags=READONLY,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Return all keys that match a glob pattern.",
    categories=("keyspace", "dangerous"),
    tips=("request_policy:all_shards", "nondeterministic_output_order"),
)
def keys(ctx: Session, argv: list[bytes]) -> Reply:
    db, reply = ctx.db, CheckedReply(ctx)
    expired: list[bytes] = []
    for portion in matching_portions(db, Glob(argv[1]), PORTION_ITEMS):
        if not db.expiring_count:
            reply.extend(portion)
            continue
        for key in portion:
            if not 0 < db.expire_at(key) <= ctx.now_ms:
                reply.add(key)
            else:
                expired.append(key)  # Deleting the key now could merge the buckets under the iteration.
    reply.extend(_live_keys(ctx, expired))
    return reply.as_array()


@command(
    "RANDOMKEY",
    group=GENERIC,
    flags=READONLY,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(1)",
    tips=("request_policy:all_shards", "response_policy:special", "nondeterministic_output"),
    summary="Return a random key.",
)
def randomkey(ctx: Session, argv: list[bytes]) -> Reply:
    for _ in range(RANDOM_KEY_TRIES_MAX):
        key = random_key(ctx.db)
        if key is None or not ctx.db.expiring_count or ctx.db.exists(key, ctx.now_ms):
            return key
    return random_key(ctx.db)
