"""HyperLogLog commands: PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST.

A HyperLogLog is a string, which PFADD changes in place. As in Redis, PFCOUNT on one key caches the
cardinality in the string. That write counts as a change for the save points but is not propagated, because
replicas can compute the cardinality themselves.

Reference: the "hyperloglog" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_STRING
from redoubt.command_table.declare import (
    ACCESS,
    ADMIN,
    DENYOOM,
    FAST,
    HYPERLOGLOG,
    INSERT,
    MAY_REPLICATE,
    READONLY,
    RO,
    RW,
    WRITE,
    KeySpec,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import is_keyword
from redoubt.commands.lookup import read_text, writable_text
from redoubt.data.algorithms import hyperloglog as hll
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.native.probabilistic import hll_ops
from redoubt.data.types.string import buffer_of
from redoubt.data.types.value import GrowableText, Text
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.state.server import Session

_NOT_HYPERLOGLOG: Final = b"WRONGTYPE Key is not a valid HyperLogLog string value."
_CORRUPT: Final = b"INVALIDOBJ Corrupted HLL object detected"
_NOT_SPARSE: Final = b"ERR HLL encoding is not sparse"
# Small enough that PFSELFTEST does not block the server noticeably.
_TESTED_ELEMENTS: Final = 1000
# Five standard errors of 0.81 %.
_TESTED_ERROR: Final = 0.0405
# The widths of the vector instructions that PFDEBUG SIMD selects.
_PORTABLE_BITS: Final = 128
_WIDEST_BITS: Final = 512
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_form_of: Final = hll_ops.form_of
_add: Final = hll_ops.add
_cached_cardinality: Final = hll_ops.cached_cardinality
_refresh_cardinality: Final = hll_ops.refresh_cardinality
_merge_into: Final = hll_ops.merge_into


def _checked_form(text: bytes | bytearray) -> int:
    """Return DENSE or SPARSE, or raise CommandError if the string is not a HyperLogLog."""
    form = _form_of(text)
    if form < 0:
        raise CommandError(_NOT_HYPERLOGLOG)
    return form


def _editable(value: Text | None) -> GrowableText:
    """Return the value if it can change in place. Otherwise return a new string, which is not stored yet."""
    text = hll.EMPTY if value is None else buffer_of(value)
    _checked_form(text)
    return value if isinstance(value, GrowableText) else GrowableText(text)


def _begin_edit(ctx: Session, key: bytes, value: Text | None, editable: GrowableText) -> int:
    """Return the size for `_end_edit`, or -1 if `editable` is a new string."""
    return ctx.db.begin_change(key, editable) if editable is value else -1


def _end_edit(ctx: Session, key: bytes, editable: GrowableText, size_before: int) -> None:
    if size_before < 0:
        ctx.db.store(key, editable)
    else:
        ctx.db.end_change(editable, size_before)


@command(
    "PFADD",
    "key [element [element ...]]",
    group=HYPERLOGLOG,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="2.8.9",
    complexity="O(1) for each element",
    summary="Add elements to a HyperLogLog. A missing key is created.",
)
def pfadd(ctx: Session, argv: list[bytes]) -> Reply:
    changes = fast_paths.add_to_hyperloglog(ctx.db, argv, ctx.state.config.hll_sparse_max_bytes, ctx.now_ms)
    if changes == NOT_HANDLED:
        changes = _add_elements(ctx, argv)
    if changes == 0:
        return 0
    ctx.elements = changes
    ctx.notify(EVENT_STRING, b"pfadd", argv[1])
    return 1


def _add_elements(ctx: Session, argv: list[bytes]) -> int:
    """Return the number of raised registers, plus one for a new key."""
    key = argv[1]
    value = writable_text(ctx, key)
    editable = _editable(value)
    size_before = _begin_edit(ctx, key, value, editable)
    changed = _add(editable.writable(), argv, 2, ctx.state.config.hll_sparse_max_bytes)
    if changed < 0:
        raise CommandError(_CORRUPT)
    if changed == 0 and value is not None:
        return 0
    _end_edit(ctx, key, editable, size_before)
    return changed + 1 if value is None else changed


@command(
    "PFCOUNT",
    "key [key ...]",
    group=HYPERLOGLOG,
    flags=READONLY | MAY_REPLICATE,
    key_flags=RW | ACCESS,
    memory=Memory.READS,
    since="2.8.9",
    complexity="O(1) for one key, O(N) for N keys",
    summary="Estimate the number of distinct elements in the union of HyperLogLogs.",
)
def pfcount(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 2:
        return hll_ops.estimate(_union(ctx, argv)[0])
    key = argv[1]
    value = read_text(ctx, key)
    if value is None:
        return 0
    cardinality = _cached_cardinality(buffer_of(value))
    if cardinality is None:
        editable = _editable(value)
        size_before = _begin_edit(ctx, key, value, editable)
        cardinality = _refresh_cardinality(editable.writable(0, hll.HEADER_BYTES))
        if cardinality is None:
            raise CommandError(_CORRUPT)
        _end_edit(ctx, key, editable, size_before)
        ctx.state.dispatcher.elements_changed += 1
    return cardinality


def _union(ctx: Session, argv: list[bytes]) -> tuple[bytearray, bool]:
    """Return the merged registers of all keys of a call, and whether any key is dense."""
    registers = bytearray(hll.REGISTERS)
    is_dense = False
    for index in range(1, len(argv)):
        value = read_text(ctx, argv[index])
        if value is not None:
            text = buffer_of(value)
            is_dense = _checked_form(text) == hll.DENSE or is_dense
            if not _merge_into(registers, text):
                raise CommandError(_CORRUPT)
    return registers, is_dense


@command(
    "PFMERGE",
    "destkey:key [sourcekey:key [sourcekey:key ...]]",
    group=HYPERLOGLOG,
    flags=WRITE | DENYOOM,
    memory=Memory.STORES,
    since="2.8.9",
    complexity="O(N) for N HyperLogLogs",
    key_specs=[KeySpec(RW | ACCESS | INSERT, index=1), KeySpec(RO | ACCESS, index=2, last=-1)],
    summary="Merge HyperLogLogs into a destination key. A missing destination is created.",
)
def pfmerge(ctx: Session, argv: list[bytes]) -> Reply:
    registers, is_dense = _union(ctx, argv)
    key = argv[1]
    value = writable_text(ctx, key)
    editable = _editable(value)
    size_before = _begin_edit(ctx, key, value, editable)
    merged = editable.writable()
    if is_dense:
        hll_ops.store_dense(merged, registers)
    else:
        hll_ops.raise_registers(merged, registers, ctx.state.config.hll_sparse_max_bytes)
    merged[hll.OUTDATED_AT] |= hll.OUTDATED
    _end_edit(ctx, key, editable, size_before)
    ctx.notify(EVENT_STRING, b"pfadd", key)
    return OK


@command(
    "PFDEBUG",
    "subcommand key",
    group=HYPERLOGLOG,
    flags=WRITE | DENYOOM | ADMIN,
    key_flags=RW | ACCESS,
    memory=Memory.STORES,
    since="2.8.9",
    complexity="O(N) for N registers",
    summary="Inspect or convert a HyperLogLog for tests: ENCODING, DECODE, GETREG, TODENSE or SIMD.",
)
def pfdebug(ctx: Session, argv: list[bytes]) -> Reply:
    word, key = argv[1].upper(), argv[2]
    if word == b"SIMD":
        return _switch_vectors(argv[2])
    value = writable_text(ctx, key)
    if value is None:
        raise CommandError(b"ERR The specified key does not exist")
    text = buffer_of(value)
    is_sparse = _checked_form(text) == hll.SPARSE
    if word == b"ENCODING":
        return SimpleString(b"sparse" if is_sparse else b"dense")
    if word not in (b"DECODE", b"GETREG", b"TODENSE"):
        raise CommandError(b"ERR Unknown PFDEBUG subcommand '%s'" % argv[1])
    try:
        if word == b"DECODE":
            return b" ".join(hll.opcodes(text)) if is_sparse else ErrorReply(_NOT_SPARSE)
        if is_sparse:
            ctx.db.store(key, GrowableText(bytes(hll.to_dense(text))))
        return list(hll.registers_of(text)) if word == b"GETREG" else int(is_sparse)
    except hll.InvalidHyperLogLog:
        raise CommandError(_CORRUPT) from None


def _switch_vectors(word: bytes) -> Reply:
    is_on = is_keyword(word, b"ON")
    if not is_on and not is_keyword(word, b"OFF"):
        raise CommandError(b"ERR Argument must be ON or OFF")
    hll_ops.limit_vectors(_WIDEST_BITS if is_on else _PORTABLE_BITS)
    return SimpleString(b"enabled" if is_on else b"disabled")


@command(
    "PFSELFTEST",
    group=HYPERLOGLOG,
    flags=ADMIN,
    memory=Memory.BOUNDED,
    since="2.8.9",
    complexity="O(1)",
    summary="Test the sparse and dense HyperLogLog encodings and the accuracy of estimates.",
)
def pfselftest(ctx: Session, argv: list[bytes]) -> Reply:
    random = ctx.db.random
    registers = bytes([random.randrange(hll.REGISTER_MAX + 1) for _ in range(hll.REGISTERS)])
    dense = bytearray(hll.EMPTY)
    hll_ops.store_dense(dense, registers)
    if hll.registers_of(dense) != registers:
        return ErrorReply(b"ERR TESTFAILED The dense encoding returned wrong register values")
    sparse = bytearray(hll.EMPTY)
    dense = hll.to_dense(sparse)
    salt = b"%d:" % random.getrandbits(64)
    for number in range(_TESTED_ELEMENTS):
        elements = [salt + b"%d" % number]
        _add(dense, elements, 0, 0)
        _add(sparse, elements, 0, hll.DENSE_BYTES)
        if number & number + 1 == 0 and hll.registers_of(sparse) != hll.registers_of(dense):
            return ErrorReply(
                b"ERR TESTFAILED The sparse and dense encodings differ after %d elements" % (number + 1)
            )
    found = hll_ops.estimate(hll.registers_of(dense))
    if abs(found - _TESTED_ELEMENTS) > _TESTED_ERROR * _TESTED_ELEMENTS:
        return ErrorReply(b"ERR TESTFAILED %d elements are estimated as %d" % (_TESTED_ELEMENTS, found))
    return OK
