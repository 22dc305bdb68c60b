"""Bitmap commands: SETBIT, GETBIT, BITCOUNT, BITPOS and BITOP.

SETBIT makes the string mutable, so later calls change one byte instead of copying the string. Setting a bit
to its current value is not a change and is not propagated. BITOP propagates an operator of Redis 8.2 as a SET
or DEL of the destination, which older replicas understand. BITFIELD is in `bitfield`.

Reference: the "bitmap" commands of Redis 8.8 and Valkey 9.1.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_STRING
from redoubt.command_table.declare import (
    ACCESS,
    BITMAP,
    DENYOOM,
    FAST,
    OW,
    READONLY,
    RO,
    RW,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, integer, is_keyword, upper
from redoubt.commands.lookup import count_hit, editable_text, read_text
from redoubt.commands.strings.string_range import overwrite
from redoubt.data.encodings.integers import INTEGER_MAX, parse_integer
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.native.strings import bit_ops
from redoubt.data.types.string import buffer_of, text_slice
from redoubt.data.types.value import GrowableText, Text
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_BAD_OFFSET: Final = b"ERR bit offset is not an integer or out of range"
_BAD_BIT: Final = b"ERR bit is not an integer or out of range"
_NUMBER_SIGN: Final = 0x23
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_count: Final = bit_ops.count
_find: Final = bit_ops.find
_combine: Final = bit_ops.combine
_set_field: Final = bit_ops.set_field
read_field: Final = bit_ops.field


def write_field(ctx: Session, key: bytes, value: Text, offset: int, width: int, number: int) -> Text:
    """Write an integer at a bit offset, and extend the string if necessary. Return the key's value."""
    first, past = offset >> 3, (offset + width + 7) >> 3
    if isinstance(value, GrowableText) and past <= len(value.buffer):
        size_before = ctx.db.begin_change(key, value)
        _set_field(value.writable(first, past), offset, width, number)
        ctx.db.end_change(value, size_before)
        return value
    patch = bytearray(text_slice(value, first, past).ljust(past - first, b"\0"))
    _set_field(patch, offset & 7, width, number)
    return overwrite(ctx, key, value, first, bytes(patch))


def bit_offset(ctx: Session, word: bytes, width: int = 0) -> int:
    """Parse a bit offset. With a `width`, also accept `#n` for the n-th field of that width."""
    is_counted = width > 0 and len(word) > 0 and word[0] == _NUMBER_SIGN
    number = parse_integer(word[1:] if is_counted else word)
    if number is None:
        raise CommandError(_BAD_OFFSET)
    if is_counted:
        number *= width
    is_too_far = number >> 3 >= ctx.state.config.proto_max_bulk_len and not ctx.is_master_link
    if number < 0 or is_too_far or number > INTEGER_MAX:
        raise CommandError(_BAD_OFFSET)
    return number


@command(
    "SETBIT",
    "key offset value:integer",
    group=BITMAP,
    flags=WRITE | DENYOOM,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="2.2.0",
    complexity="O(1)",
    summary="Set or clear one bit of a string and return the previous bit.",
)
def setbit(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    offset = bit_offset(ctx, argv[2])
    bit = integer(argv[3], _BAD_BIT)
    if bit not in (0, 1):
        raise CommandError(_BAD_BIT)
    old = fast_paths.set_bit(ctx.db, key, offset, bit, ctx.now_ms)
    if old != NOT_HANDLED:
        if old != bit:
            ctx.notify(EVENT_STRING, b"setbit", key)
        return old
    found = editable_text(ctx, key)
    buffer = buffer_of(found)
    old = read_field(buffer, offset, 1, False)
    if bit == old and offset >> 3 < len(buffer):
        return old
    write_field(ctx, key, b"" if found is None else found, offset, 1, bit)
    ctx.notify(EVENT_STRING, b"setbit", key)
    return old


@command(
    "GETBIT",
    "key offset",
    group=BITMAP,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.2.0",
    complexity="O(1)",
    summary="Return one bit of a string value.",
)
def getbit(ctx: Session, argv: list[bytes]) -> Reply:
    offset = bit_offset(ctx, argv[2])
    bit = fast_paths.get_bit(ctx.db, argv[1], offset, ctx.now_ms)
    if bit != NOT_HANDLED:
        count_hit(ctx, argv[1])
        return bit
    return read_field(buffer_of(read_text(ctx, argv[1])), offset, 1, False)


def _is_in_bits(word: bytes) -> bool:
    """Parse the range unit, BIT or BYTE."""
    if is_keyword(word, b"BIT"):
        return True
    if not is_keyword(word, b"BYTE"):
        raise CommandError(SYNTAX_ERROR)
    return False


@mypyc_attr(acyclic=True)
class _BitRange:
    """A range argument converted to inclusive bit offsets. The range is empty if first > last."""

    def __init__(self, start: int, end: int, is_in_bits: bool, length: int) -> None:
        total = length * 8 if is_in_bits else length
        start = max(0, start + total if start < 0 else start)
        end = min(max(0, end + total if end < 0 else end), total - 1)
        self.first = start if is_in_bits else start * 8
        self.last = end if is_in_bits else end * 8 + 7


@command(
    "BITCOUNT",
    "key [start [end [BYTE | BIT]]]",
    group=BITMAP,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.6.0",
    complexity="O(N) for N bytes",
    summary="Count the set bits in a string or in a range of the string.",
)
def bitcount(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 5:
        raise CommandError(SYNTAX_ERROR)
    start = integer(argv[2]) if len(argv) > 2 else 0
    end = integer(argv[3]) if len(argv) > 3 else -1
    is_in_bits = len(argv) == 5 and _is_in_bits(argv[4])
    value = read_text(ctx, argv[1])
    if value is None or (start < 0 and end < 0 and start > end):
        return 0
    buffer = buffer_of(value)
    bit_range = _BitRange(start, end, is_in_bits, len(buffer))
    return _count(buffer, bit_range.first, bit_range.last) if bit_range.first <= bit_range.last else 0


@command(
    "BITPOS",
    "key bit [start [end [BYTE | BIT]]]",
    group=BITMAP,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.7",
    complexity="O(N) for N bytes",
    summary="Find the position of the first set or clear bit in a string.",
)
def bitpos(ctx: Session, argv: list[bytes]) -> Reply:
    bit = integer(argv[2])
    if bit not in (0, 1):
        raise CommandError(b"ERR The bit argument must be 1 or 0.")
    if len(argv) > 6:
        raise CommandError(SYNTAX_ERROR)
    start = integer(argv[3]) if len(argv) > 3 else 0
    is_in_bits = len(argv) == 6 and _is_in_bits(argv[5])
    end = integer(argv[4]) if len(argv) > 4 else -1
    value = read_text(ctx, argv[1])
    if value is None:
        return -1 if bit else 0
    buffer = buffer_of(value)
    length = len(buffer)
    bit_range = _BitRange(start, end, is_in_bits, length)
    if bit_range.first > bit_range.last:
        return -1
    offset = _find(buffer, bit, bit_range.first, bit_range.last)
    # Without an explicit end, the string counts as padded with zeros.
    return length * 8 if offset < 0 and bit == 0 and len(argv) < 5 else offset


@command(
    "BITOP",
    "<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey:key key [key ...]",
    group=BITMAP,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="2.6.0",
    complexity="O(N) for N bytes of all keys",
    summary="Combine strings with a bitwise operator and store the result.",
)
def bitop(ctx: Session, argv: list[bytes]) -> Reply:
    operator, target = upper(argv[1]), argv[2]
    is_classic = operator in (b"AND", b"OR", b"XOR", b"NOT")
    if operator == b"NOT" and len(argv) != 4:
        raise CommandError(b"ERR BITOP NOT must be called with a single source key.")
    if not is_classic and operator != b"ONE":
        if operator not in (b"DIFF", b"DIFF1", b"ANDOR"):
            raise CommandError(SYNTAX_ERROR)
        if len(argv) < 5:
            raise CommandError(b"ERR BITOP %b must be called with at least two source keys." % operator)
    # Of two strings, ONE equals XOR, which is faster and which every replica can apply.
    is_xor = operator == b"ONE" and len(argv) == 5
    if is_xor:
        operator = b"XOR"
    result = _combine(operator, [buffer_of(read_text(ctx, argv[index])) for index in range(3, len(argv))])
    ctx.begin_writing()
    if result:
        ctx.overwrite(target, result)
        ctx.notify(EVENT_STRING, b"set", target)
    elif ctx.db.delete(target):
        ctx.notify(EVENT_GENERIC, b"del", target)
    else:
        return 0
    if is_xor:
        ctx.rewrite([b"BITOP", operator, target, argv[3], argv[4]])
    elif not is_classic:
        ctx.rewrite([b"SET", target, result] if result else [b"DEL", target])
    return len(result)
