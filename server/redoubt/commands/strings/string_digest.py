"""DIGEST, and the comparisons of IFEQ, IFNE, IFDEQ and IFDNE.

A digest is the XXH3 64-bit hash of a string, as 16 hexadecimal digits. A client can thus compare a long value
without sending the value.

Reference: DIGEST and SET in Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ACCESS, FAST, READONLY, RO, STRING, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.lookup import read_text
from redoubt.commands.strings.string_options import IFDEQ, IFEQ, IFNE
from redoubt.data.types.string import buffer_of
from redoubt.data.types.value import Text
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

DIGEST_LENGTH: Final = 16
INVALID_DIGEST: Final = b"ERR must be exactly 16 hexadecimal characters"


@command(
    "DIGEST",
    "key",
    group=STRING,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.4.0",
    complexity="O(N) for N bytes",
    summary="Return the XXH3 64-bit hash of a string in hexadecimal.",
)
def digest(ctx: Session, argv: list[bytes]) -> Reply:
    value = read_text(ctx, argv[1])
    return None if value is None else _digest_of(value)


def comparison_holds(value: Text, comparison: int, word: bytes) -> bool:
    """Return whether a value satisfies the IFEQ, IFNE, IFDEQ or IFDNE option with this argument."""
    if comparison & (IFEQ | IFNE):
        is_equal = buffer_of(value) == word
    elif len(word) == DIGEST_LENGTH:
        is_equal = _digest_of(value) == word.lower()
    else:
        raise CommandError(INVALID_DIGEST)
    return is_equal == bool(comparison & (IFEQ | IFDEQ))


def _digest_of(value: Text) -> bytes:
    import xxhash  # Most servers never need the library.

    text: str = xxhash.xxh3_64_hexdigest(buffer_of(value))
    return text.encode()
