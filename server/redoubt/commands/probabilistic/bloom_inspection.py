"""Describe a Bloom filter or move it in chunks: BF.INFO, BF.DEBUG, BF.SCANDUMP and BF.LOADCHUNK.

The first chunk is the header, and has the iterator 1. The other chunks are the bit arrays in order. The
iterator of such a chunk is 1 plus the offset of the chunk's end.

Reference: the "bf" commands of Redis 8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from redoubt.clients.keyspace_events import EVENT_MODULE
from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    FAST,
    READONLY,
    RO,
    RW,
    UPDATE,
    WRITE,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import (
    integer,
    upper,
)
from redoubt.commands.lookup import read
from redoubt.commands.probabilistic.bloom import BLOOM, NOT_FOUND, as_filter, writable_filter
from redoubt.commands.probabilistic.bloom_sizing import check_memory
from redoubt.data.types.bloom import (
    FILTER_RECORD,
    NONSCALING,
    SUB_FILTER_RECORD,
    BloomFilter,
    SubFilter,
)
from redoubt.resp.replies import OK, CommandError, MapReply, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Copying a chunk takes less than a millisecond. RedisBloom returns up to 16 MiB, and accepts any size.
CHUNK_BYTES_MAX: Final = 1024 * 1024
BAD_DATA: Final = b"ERR received bad data"
# The overhead that BF.INFO reports in RedisBloom. MEMORY USAGE reports the real size.
_FILTER_BYTES: Final = 32
_SUB_FILTER_BYTES: Final = 64


@command(
    "BF.INFO",
    "key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]",
    group=BLOOM,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.0.0",
    complexity="O(1)",
    summary="Describe a Bloom filter.",
)
def bf_info(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        raise CommandError(WRONG_ARITY % b"bf.info")
    bloom = _existing(ctx, argv[1])
    parts = bloom.sub_filters
    fields = {
        b"CAPACITY": (b"Capacity", sum(part.capacity for part in parts)),
        b"SIZE": (b"Size", _FILTER_BYTES + _SUB_FILTER_BYTES * len(parts) + bloom.byte_count),
        b"FILTERS": (b"Number of filters", len(parts)),
        b"ITEMS": (b"Number of items inserted", bloom.count()),
        b"EXPANSION": (b"Expansion rate", None if bloom.options & NONSCALING else bloom.expansion),
    }
    if len(argv) == 2:
        return MapReply([(SimpleString(name), value) for name, value in fields.values()])
    if upper(argv[2]) not in fields:
        raise CommandError(b"Invalid information value")
    name, value = fields[upper(argv[2])]
    return [value] if ctx.resp == 2 else MapReply([(SimpleString(name), value)])


@command(
    "BF.DEBUG",
    "key",
    group=BLOOM,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.0.0",
    complexity="O(N) for N sub-filters",
    summary="Describe each sub-filter of a Bloom filter.",
)
def bf_debug(ctx: Session, argv: list[bytes]) -> Reply:
    bloom = _existing(ctx, argv[1])
    return [b"size:%d" % bloom.count()] + [
        f"bytes:{part.byte_count} bits:{part.bit_count} hashes:{part.hash_count} hashwidth:64 "
        f"capacity:{part.capacity} size:{part.item_count} ratio:{part.error_rate:g}".encode()
        for part in bloom.sub_filters
    ]


@command(
    "BF.SCANDUMP",
    "key iterator:integer",
    group=BLOOM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.0.0",
    complexity="O(N) for N bytes",
    summary="Read the next chunk of a Bloom filter, for BF.LOADCHUNK.",
)
def bf_scandump(ctx: Session, argv: list[bytes]) -> Reply:
    bloom = _existing(ctx, argv[1])
    iterator = integer(argv[2], b"Second argument must be numeric")
    if iterator == 0:
        return [1, bloom.header()]
    part, first = _locate(bloom, iterator - 1)
    if part is None:
        return [0, b""]
    chunk = part.bits.slice(first, first + CHUNK_BYTES_MAX)
    return [iterator + len(chunk), chunk]


@command(
    "BF.LOADCHUNK",
    "key iterator:integer data",
    group=BLOOM,
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(N) for N bytes",
    summary="Restore a chunk of a Bloom filter from BF.SCANDUMP.",
)
def bf_loadchunk(ctx: Session, argv: list[bytes]) -> Reply:
    key, iterator, chunk = argv[1], integer(argv[2], b"ERR Second argument must be numeric"), argv[3]
    bloom = writable_filter(ctx, key)
    if bloom is not None:
        _load_bits(ctx, key, bloom, iterator - 1 - len(chunk), chunk)
    elif iterator == 1:
        ctx.db.set(key, _from_header(ctx, chunk))
    else:
        raise CommandError(NOT_FOUND)
    ctx.notify(EVENT_MODULE, b"bf.loadchunk", key)
    return OK


def _existing(ctx: Session, key: bytes) -> BloomFilter:
    bloom = as_filter(read(ctx, key))
    if bloom is None:
        raise CommandError(NOT_FOUND)
    return bloom


def _locate(bloom: BloomFilter, offset: int) -> tuple[SubFilter | None, int]:
    """Return the sub-filter that holds a byte of the concatenated bit arrays, and the offset within it."""
    for part in bloom.sub_filters:
        if 0 <= offset < part.byte_count:
            return part, offset
        offset -= part.byte_count
    return None, 0


def _load_bits(ctx: Session, key: bytes, bloom: BloomFilter, offset: int, chunk: bytes) -> None:
    part, first = _locate(bloom, offset)
    if part is None:
        raise CommandError(BAD_DATA if offset < 0 else b"ERR invalid offset - no link found")
    if first + len(chunk) > part.byte_count:
        raise CommandError(b"ERR invalid chunk - Too big for current filter")
    size_before = ctx.db.begin_change(key, bloom)
    part.bits.overwrite(first, chunk)
    ctx.db.end_change(bloom, size_before)


def _from_header(ctx: Session, header: bytes) -> BloomFilter:
    """Return a filter whose bits are all 0, or raise CommandError."""
    if len(header) < FILTER_RECORD.size:
        raise CommandError(BAD_DATA)
    item_count, count, options, expansion = FILTER_RECORD.unpack_from(header)
    bloom = BloomFilter(options, expansion)
    if not bloom.is_valid(count) or len(header) != FILTER_RECORD.size + count * SUB_FILTER_RECORD.size:
        raise CommandError(BAD_DATA)
    parts = [_sub_filter(record) for record in SUB_FILTER_RECORD.iter_unpack(header[FILTER_RECORD.size :])]
    if not all(part.is_valid() for part in parts) or sum(part.item_count for part in parts) != item_count:
        raise CommandError(BAD_DATA)
    check_memory(ctx, 0, parts)
    for part in parts:
        bloom.append(part)
    return bloom


def _sub_filter(record: tuple[Any, ...]) -> SubFilter:
    byte_count, bit_count, item_count, error_rate, bits_per_item, hash_count, capacity, power = record
    part = SubFilter(capacity, error_rate, hash_count, bits_per_item, bit_count, power)
    part.byte_count, part.item_count = byte_count, item_count
    return part
