"""LCS: the longest common subsequence of two strings.

The size limit is Redis's: an N by M table must fit in proto-max-bulk-len, although Redoubt needs far less
memory. Without LEN, each string is also limited to 1 MiB.

Reference: LCS in Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ACCESS, READONLY, RO, STRING, KeySpec, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import read
from redoubt.data.algorithms.lcs import longest_length, longest_matches
from redoubt.data.types.value import Structure, text_bytes
from redoubt.resp.replies import CommandError, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The size of one cell in Redis's table.
_NUMBER_BYTES: Final = 4
# Backtracking takes one step per byte of both strings, even if one string is short.
_LENGTH_MAX: Final = 1 << 20


def _texts(ctx: Session, keys: list[bytes]) -> list[bytes]:
    """Look up all keys before checking their types, so that misses are counted and notified as in Redis."""
    texts: list[bytes] = []
    for key in keys:
        value = read(ctx, key)
        if not isinstance(value, Structure):
            texts.append(b"" if value is None else text_bytes(value))
    if len(texts) < len(keys):
        raise CommandError(b"ERR The specified keys must contain string values")
    return texts


@command(
    "LCS",
    "key1:key key2:key [LEN] [IDX] [MINMATCHLEN min-match-len:integer] [WITHMATCHLEN]",
    group=STRING,
    flags=READONLY,
    memory=Memory.READS,
    since="7.0.0",
    key_specs=[KeySpec(RO | ACCESS, index=1, last=1)],
    complexity="O(N*M/64) for strings of N and M bytes",
    summary="Find the longest common subsequence of two strings.",
)
def lcs(ctx: Session, argv: list[bytes]) -> Reply:
    one, other = _texts(ctx, argv[1:3])
    arguments = Arguments(argv, 3)
    wants_length = wants_indexes = has_lengths = False
    shortest = 0
    while arguments.has_more():
        if arguments.skip(b"IDX"):
            wants_indexes = True
        elif arguments.skip(b"LEN"):
            wants_length = True
        elif arguments.skip(b"WITHMATCHLEN"):
            has_lengths = True
        elif arguments.skip_with_value(b"MINMATCHLEN"):
            shortest = arguments.integer()
        else:
            raise arguments.syntax_error()
    if wants_length and wants_indexes:
        raise CommandError(b"ERR If you want both the length and indexes, please just use IDX.")
    is_too_long = not wants_length and max(len(one), len(other)) > _LENGTH_MAX
    table_bytes = (len(one) + 1) * (len(other) + 1) * _NUMBER_BYTES
    if is_too_long or table_bytes > ctx.state.config.proto_max_bulk_len:
        text = b"ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
        raise CommandError(text)
    if wants_length:
        return longest_length(one, other)
    matches = longest_matches(one, other)
    if wants_indexes:
        total = sum([match[2] for match in matches])
        match_replies = [_match_reply(match, has_lengths) for match in matches if match[2] >= shortest]
        return MapReply([(b"matches", match_replies), (b"len", total)])
    matches.reverse()
    return b"".join([one[first : first + length] for first, _, length in matches])


def _match_reply(match: tuple[int, int, int], has_length: bool) -> Reply:
    first, other_first, length = match
    reply: list[Reply] = [[first, first + length - 1], [other_first, other_first + length - 1]]
    if has_length:
        reply.append(length)
    return reply
