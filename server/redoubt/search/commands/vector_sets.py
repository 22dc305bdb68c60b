"""The commands of vector sets. The handlers that need numpy are in `vadd` and `vsim`.

Reference: https://redis.io/docs/latest/develop/data-types/vector-sets/
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from importlib import import_module
from itertools import islice
from typing import Final

from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    DENYOOM,
    FAST,
    READONLY,
    RO,
    RW,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.type_catalog import VECTOR_SET_INFO
from redoubt.commands.arguments import integer
from redoubt.commands.reply_size import check_random_count, check_reply_size, size_of
from redoubt.data.knn import libraries
from redoubt.data.vector_sets.shape import QUANTIZATION_NAMES
from redoubt.resp.replies import NULL_ARRAY, Boolean, CommandError, MapReply, Reply, SimpleString
from redoubt.search.commands.vector_set_access import (
    changing,
    find_member,
    read_set,
    writable_set,
    wrong_arity,
)
from redoubt.state.server import Session

type Handler = Callable[[Session, list[bytes]], Reply]

vector_command: Final = partial(
    command,
    group=VECTOR_SET_INFO.command_group,
    flags=READONLY,
    key_flags=RO | ACCESS,
    since="8.0.0",
    complexity="O(1)",
)
_VECTOR: Final = "FP32 blob | VALUES num:integer value:double [value:double ...]"


@vector_command(
    "VADD",
    f"key [REDUCE dim:integer] <{_VECTOR}> element [CAS] [NOQUANT | Q8 | BIN] [EF effort:integer] "
    "[SETATTR attributes] [M links:integer]",
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    complexity="O(log N)",
    memory=Memory.STORES,
    summary="Add an element to a vector set, or replace its vector. A missing key is created.",
)
def vadd(ctx: Session, argv: list[bytes]) -> Reply:
    return _run("vadd", "add", ctx, argv)


@vector_command(
    "VLOAD",
    "key dim:integer quantization:integer links:integer input-dim:integer element attributes blob scales",
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    complexity="O(log N)",
    memory=Memory.STORES,
    summary="Restore a quantized element of a vector set. Only Redoubt's AOF rewrite uses this command.",
)
def vload(ctx: Session, argv: list[bytes]) -> Reply:
    return _run("vadd", "load", ctx, argv)


@vector_command(
    "VSIM",
    f"key <ELE element | {_VECTOR}> [WITHSCORES] [WITHATTRIBS] [COUNT count:integer] [EPSILON delta:double] "
    "[EF effort:integer] [FILTER expression] [FILTER-EF filter-effort:integer] [TRUTH] [NOTHREAD]",
    complexity="O(log N), or O(N) with TRUTH or a selective filter",
    memory=Memory.BOUNDED,
    summary="Return the elements that are most similar to a vector or to an element.",
)
def vsim(ctx: Session, argv: list[bytes]) -> Reply:
    return _run("vsim", "similar", ctx, argv)


@vector_command(
    "VLINKS",
    "key element [WITHSCORES]",
    flags=READONLY | FAST,
    memory=Memory.BOUNDED,
    summary="Return an element's neighbors in each graph layer.",
)
def vlinks(ctx: Session, argv: list[bytes]) -> Reply:
    return _run("vsim", "links", ctx, argv)


@vector_command(
    "VEMB",
    "key element [RAW]",
    flags=READONLY | FAST,
    memory=Memory.BOUNDED,
    summary="Return the approximate vector of an element.",
)
def vemb(ctx: Session, argv: list[bytes]) -> Reply:
    return _run("vsim", "embedding", ctx, argv)


@vector_command(
    "VREM",
    "key element",
    flags=WRITE,
    key_flags=RW | DELETE,
    complexity="O(log N)",
    memory=Memory.BOUNDED,
    summary="Remove an element from a vector set. An empty set is deleted.",
)
def vrem(ctx: Session, argv: list[bytes]) -> Reply:
    if found := find_member(writable_set(ctx, argv[1]), argv[2]):
        vector_set, member_id = found
        with changing(ctx, argv[1], vector_set, b"vrem"):
            vector_set.remove(member_id)
    return Boolean(found is not None)


@vector_command(
    "VSETATTR",
    "key element attributes",
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    summary="Set the JSON attributes of an element. An empty string removes the attributes.",
)
def vsetattr(ctx: Session, argv: list[bytes]) -> Reply:
    if found := find_member(writable_set(ctx, argv[1]), argv[2]):
        vector_set, member_id = found
        with changing(ctx, argv[1], vector_set, b"vsetattr"):
            vector_set.set_attributes(member_id, argv[3])
    return Boolean(found is not None)


@vector_command(
    "VGETATTR",
    "key element",
    flags=READONLY | FAST,
    memory=Memory.BOUNDED,
    summary="Return the JSON attributes of an element.",
)
def vgetattr(ctx: Session, argv: list[bytes]) -> Reply:
    if (found := find_member(read_set(ctx, argv[1]), argv[2])) is None:
        return None
    vector_set, member_id = found
    return vector_set.members.attributes[member_id] or None


@vector_command(
    "VISMEMBER",
    "key element",
    since="8.2.0",
    memory=Memory.BOUNDED,
    summary="Return whether an element is in a vector set.",
)
def vismember(ctx: Session, argv: list[bytes]) -> Reply:
    return Boolean(find_member(read_set(ctx, argv[1]), argv[2]) is not None)


@vector_command(
    "VCARD",
    "key",
    flags=READONLY | FAST,
    memory=Memory.BOUNDED,
    summary="Return the number of elements in a vector set.",
)
def vcard(ctx: Session, argv: list[bytes]) -> Reply:
    vector_set = read_set(ctx, argv[1])
    return 0 if vector_set is None else vector_set.count()


@vector_command(
    "VDIM",
    "key",
    flags=READONLY | FAST,
    memory=Memory.BOUNDED,
    summary="Return the number of dimensions that a vector set stores.",
)
def vdim(ctx: Session, argv: list[bytes]) -> Reply:
    if (vector_set := read_set(ctx, argv[1])) is None:
        raise CommandError(b"ERR key does not exist")
    return vector_set.shape.dimensions


@vector_command(
    "VINFO",
    "key",
    flags=READONLY | FAST,
    memory=Memory.BOUNDED,
    summary="Return the properties of a vector set.",
)
def vinfo(ctx: Session, argv: list[bytes]) -> Reply:
    if (vector_set := read_set(ctx, argv[1])) is None:
        return NULL_ARRAY
    shape, members = vector_set.shape, vector_set.members
    fields = {
        b"quant-type": SimpleString(QUANTIZATION_NAMES[shape.quantization]),
        b"hnsw-m": shape.m,
        b"vector-dim": shape.dimensions,
        b"projection-input-dim": shape.input_dimensions,
        b"size": vector_set.count(),
        b"max-level": max((graph.top_layer for graph in members.store.table.graphs), default=0),
        b"attributes-count": members.attribute_count,
        b"vset-uid": vector_set.uid,
        b"hnsw-max-node-uid": members.last_serial,
    }
    return MapReply([(SimpleString(name), value) for name, value in fields.items()])


@vector_command(
    "VRANDMEMBER",
    "key [count:integer]",
    complexity="O(M log N) for M returned elements",
    memory=Memory.BOUNDED,
    summary="Return random elements of a vector set. A negative count allows repetition.",
)
def vrandmember(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        raise wrong_arity(b"VRANDMEMBER")
    count = integer(argv[2], b"ERR COUNT value is not an integer") if len(argv) == 3 else None
    if count == 0 or (vector_set := read_set(ctx, argv[1])) is None:
        return None if count is None else []
    names, random = vector_set.members.sorted_names, ctx.db.random
    if count is None:
        return bytes(random.choice(names))
    if count >= 0:
        return random.sample(names, min(count, len(names)))
    check_random_count(-count, len(names))
    chosen = random.choices(list(names) if -count > len(names) else names, k=-count)
    check_reply_size(ctx, size_of(chosen))
    return chosen


@vector_command(
    "VRANGE",
    "key start end [count:integer]",
    since="8.4.0",
    complexity="O(log N + M) for M returned elements",
    memory=Memory.BOUNDED,
    summary="Return the elements of a vector set within a lexicographic range.",
)
def vrange(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 5:
        raise wrong_arity(b"VRANGE")
    count = integer(argv[4], b"ERR invalid COUNT value") if len(argv) == 5 else -1
    start, end = argv[2:4]
    for name, bound in ((b"start", start), (b"end", end)):
        if bound not in (b"-", b"+") and not (len(bound) > 1 and bound.startswith((b"[", b"("))):
            raise CommandError(b"ERR invalid %b range format" % name)
    if start == b"+" or end == b"-":
        raise CommandError(b"ERR '-' can only be used as first argument, '+' only as second")
    if (vector_set := read_set(ctx, argv[1])) is None:
        return []
    inclusive = (start.startswith(b"["), end.startswith(b"["))
    names = vector_set.members.sorted_names.irange(start[1:] or None, end[1:] or None, inclusive)
    return list(islice(names, count if count >= 0 else None))


def _run(module: str, name: str, ctx: Session, argv: list[bytes]) -> Reply:
    if size_bytes := libraries.unloaded_bytes():
        ctx.require_growth(size_bytes)
    return _handler(module, name)(ctx, argv)


@cache
def _handler(module: str, name: str) -> Handler:
    libraries.load()
    handler: Handler = getattr(import_module(f"redoubt.search.commands.{module}"), name)
    return handler
