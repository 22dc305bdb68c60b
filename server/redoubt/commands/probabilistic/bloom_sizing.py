"""The parameters of a new Bloom filter, and the limits on the memory that a filter can reserve.

A short command can ask for gigabytes, so the commands in `bloom` check each allocation before they make it.
The defaults, the ranges and the error texts are those of RedisBloom in Redis 8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    WRONG_ARITY,
)
from redoubt.commands.arguments import (
    Arguments,
    integer,
    number,
    upper,
)
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.types.bloom import (
    BYTES_MAX,
    EXACT_SIZE,
    HALVINGS_MAX,
    HASH_64,
    NONSCALING,
    BloomFilter,
    SubFilter,
    plan_sub_filter,
)
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import Session

CAPACITY_MAX: Final = 1 << 30
EXPANSION_MAX: Final = 32768
# RedisBloom lowers any higher error rate to this one.
ERROR_RATE_MAX: Final = 0.25
# An allocation of this size may exceed maxmemory, as any small write may.
UNCHECKED_BYTES_MAX: Final = 64 * 1024


class Sizing:
    """The parameters for a filter that does not exist yet."""

    def __init__(self) -> None:
        self.error_rate = 0.01
        self.capacity = 100
        self.expansion = 2
        self.is_scaling = True

    def create(self, ctx: Session) -> BloomFilter:
        """Return a new filter, or raise CommandError."""
        is_scaling = self.is_scaling and self.expansion > 0
        error_rate = min(self.error_rate, ERROR_RATE_MAX) / (2.0 if is_scaling else 1.0)
        if not error_rate:
            raise CommandError(b"ERR could not create filter")
        part = plan_sub_filter(self.capacity, error_rate)
        check_memory(ctx, 0, [part])
        bloom = BloomFilter(EXACT_SIZE | HASH_64 | (0 if is_scaling else NONSCALING), self.expansion)
        bloom.append(part)
        return bloom


def parse_reserve(argv: list[bytes]) -> Sizing:
    """Parse the arguments of BF.RESERVE. Like RedisBloom, ignore unknown options."""
    if len(argv) > 7:
        raise CommandError(WRONG_ARITY % b"bf.reserve")
    sizing = Sizing()
    sizing.error_rate = number(argv[2], b"ERR bad error rate")
    if not 0.0 < sizing.error_rate < 1.0:
        raise CommandError(b"ERR error rate must be in the range (0.000000, 1.000000)")
    sizing.capacity = _in_range(argv[3], b"capacity", 1, CAPACITY_MAX)
    options = [upper(word) for word in argv[4:]]
    sizing.is_scaling = b"NONSCALING" not in options
    if b"EXPANSION" in options:
        at = options.index(b"EXPANSION") + 1
        if at == len(options):
            raise CommandError(b"ERR no expansion")
        sizing.expansion = _in_range(options[at], b"expansion", 0, EXPANSION_MAX)
        if sizing.expansion and not sizing.is_scaling:
            raise CommandError(b"Nonscaling filters cannot expand")
    return sizing


def parse_insert(arguments: Arguments) -> Sizing | None:
    """Consume the options of BF.INSERT up to the first item. Return None for NOCREATE."""
    sizing, may_create = Sizing(), True
    while arguments.left() > 1:
        keyword = arguments.keyword()
        if keyword == b"ITEMS":
            return sizing if may_create else None
        if keyword == b"CAPACITY":
            sizing.capacity = arguments.integer_between(1, CAPACITY_MAX, b"Bad capacity")
        elif keyword == b"EXPANSION":
            sizing.expansion = arguments.integer_between(0, EXPANSION_MAX, b"Bad expansion")
        elif keyword == b"ERROR":
            sizing.error_rate = arguments.number(b"Bad error rate")
            if not 0.0 < sizing.error_rate < 1.0:
                raise CommandError(b"Bad error rate")
        elif keyword == b"NOCREATE":
            may_create = False
        elif keyword == b"NONSCALING":
            sizing.is_scaling = False
        else:
            raise CommandError(b"Unknown argument received")
    raise CommandError(WRONG_ARITY % b"bf.insert")


def next_sub_filter(ctx: Session, bloom: BloomFilter) -> SubFilter:
    """Return the sub-filter with which a full filter grows, or raise CommandError."""
    if bloom.options & NONSCALING:
        raise CommandError(b"ERR non scaling filter is full")
    last = bloom.sub_filters[-1]
    error_rate = last.error_rate / 2.0
    if not error_rate or len(bloom.sub_filters) == HALVINGS_MAX:
        raise CommandError(b"ERR the Bloom filter is full and has the maximum number of sub-filters")
    part = plan_sub_filter(last.capacity * bloom.expansion, error_rate)
    check_memory(ctx, bloom.byte_count, [part])
    return part


def check_memory(ctx: Session, present_bytes: int, parts: list[SubFilter]) -> None:
    """Raise CommandError unless a filter of `present_bytes` may allocate these sub-filters.

    A replica and the AOF loader must repeat the master's allocations. They refuse only a sub-filter that
    could not be loaded from an RDB file.
    """
    sizes = [part.byte_count for part in parts]
    added = sum(sizes)
    total = present_bytes + added
    config = ctx.state.config
    limit = min(BYTES_MAX, config.stored_bulk_len if ctx.is_master_link else config.proto_max_bulk_len)
    if (max(sizes) if ctx.is_master_link else total) > limit:
        raise CommandError(b"ERR the Bloom filter would need %d bytes, and the limit is %d" % (total, limit))
    if added > UNCHECKED_BYTES_MAX and config.maxmemory and not ctx.is_master_link:
        can_evict = config.maxmemory_policy.startswith("allkeys")
        if (total if can_evict else used_memory(ctx.state.keyspaces) + added) > config.maxmemory:
            raise CommandError(
                b"OOM the Bloom filter needs %d more bytes, which would exceed maxmemory" % added
            )
    ctx.require_growth(added)


def _in_range(word: bytes, name: bytes, minimum: int, maximum: int) -> int:
    value = integer(word, b"ERR bad " + name)
    if not minimum <= value <= maximum:
        raise CommandError(b"ERR %b must be in the range [%d, %d]" % (name, minimum, maximum))
    return value
