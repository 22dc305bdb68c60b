"""VADD, and VLOAD, which restores an element exactly when an AOF without an RDB preamble is loaded.

As in Redis, every VADD must repeat the REDUCE, M and quantization of its set.
"""

from __future__ import annotations

from typing import Final

from redoubt.commands.arguments import Arguments, integer
from redoubt.data.knn.decoding import InvalidVector
from redoubt.data.vector_sets.quantization import quantize, to_stored
from redoubt.data.vector_sets.shape import (
    BIN,
    DIMENSIONS_MAX,
    M_DEFAULT,
    M_MAX,
    M_MIN,
    NOQUANT,
    PROJECTION_ENTRIES_MAX,
    Q8,
    Element,
    Shape,
)
from redoubt.data.vector_sets.value import VectorSet
from redoubt.resp.replies import OK, Boolean, CommandError, Reply
from redoubt.search.commands.vector_argument import (
    EF_ARGUMENT_MAX,
    INVALID_EF,
    INVALID_VECTOR,
    NOT_FINITE,
    WRONG_DIMENSIONS,
    parse_vector,
    projected,
)
from redoubt.search.commands.vector_set_access import changing, writable_set, wrong_arity
from redoubt.state.server import Session

EF_DEFAULT: Final = 200
_QUANTIZATIONS: Final = {b"NOQUANT": NOQUANT, b"Q8": Q8, b"BIN": BIN}
_LARGE_PROJECTION: Final = b"ERR REDUCE is limited to %d input times output dimensions"


def add(ctx: Session, argv: list[bytes]) -> Reply:
    """Run VADD."""
    request = _Addition(argv)
    vector_set = writable_set(ctx, argv[1]) or VectorSet(request.shape())
    shape, members = vector_set.shape, vector_set.members
    request.check(shape)
    try:
        blob, scales = quantize(
            shape, projected(shape, request.vector) if request.reduced else request.vector
        )
    except InvalidVector:
        raise CommandError(NOT_FINITE) from None
    member_id, attributes = members.id_of(request.name), request.attributes
    if attributes is None:
        attributes = b"" if member_id is None else members.attributes[member_id]
    with changing(ctx, argv[1], vector_set, b"vadd"):
        members.store.ef_construction = request.ef
        vector_set.put(Element(request.name, attributes, blob, scales))
    return Boolean(member_id is None)


def load(ctx: Session, argv: list[bytes]) -> Reply:
    """Run VLOAD."""
    shape, element = Shape(*map(integer, argv[2:6])), Element(*argv[6:])
    vector_set = writable_set(ctx, argv[1])
    if not shape.is_valid() or (vector_set is not None and vector_set.shape != shape):
        raise CommandError(b"ERR the dimensions, quantization or M are invalid for this vector set")
    try:
        to_stored(shape, element)
    except InvalidVector as error:
        raise CommandError(f"ERR cannot load {error}".encode()) from None
    vector_set = vector_set or VectorSet(shape)
    with changing(ctx, argv[1], vector_set, b"vadd"):
        vector_set.put(element)
    return OK


class _Addition:
    """The arguments of VADD. The class attributes are the defaults."""

    reduced = 0
    quantization = Q8
    m = M_DEFAULT
    ef = EF_DEFAULT
    attributes: bytes | None = None

    def __init__(self, argv: list[bytes]) -> None:
        arguments = Arguments(argv, 2)
        if arguments.skip(b"REDUCE"):
            self.reduced = arguments.integer_between(1, DIMENSIONS_MAX, INVALID_VECTOR)
        self.vector = parse_vector(arguments)
        if self.reduced > len(self.vector):
            raise CommandError(INVALID_VECTOR)
        if self.reduced * len(self.vector) > PROJECTION_ENTRIES_MAX:
            raise CommandError(_LARGE_PROJECTION % PROJECTION_ENTRIES_MAX)
        if not arguments.has_more():
            raise wrong_arity(b"VADD")
        self.name = arguments.word()
        while arguments.has_more():
            self._parse_option(arguments)

    def shape(self) -> Shape:
        given = len(self.vector)
        return Shape(self.reduced or given, self.quantization, self.m, given if self.reduced else 0)

    def check(self, shape: Shape) -> None:
        """Raise CommandError unless the options are those of the set."""
        if self.quantization != shape.quantization:
            raise CommandError(b"ERR asked quantization mismatch with existing vector set")
        if self.m != shape.m:
            raise CommandError(b"ERR asked M value mismatch with existing vector set")
        if (self.reduced if shape.input_dimensions else len(self.vector)) != shape.dimensions:
            raise CommandError(WRONG_DIMENSIONS % (len(self.vector), shape.dimensions))
        if self.reduced and not shape.input_dimensions:
            raise CommandError(b"ERR cannot add projection to existing set without projection")

    def _parse_option(self, arguments: Arguments) -> None:
        if arguments.skip_with_value(b"SETATTR"):
            self.attributes = arguments.word()
        elif arguments.skip_with_value(b"EF"):
            self.ef = arguments.integer_between(1, EF_ARGUMENT_MAX, INVALID_EF)
        elif arguments.skip_with_value(b"M"):
            self.m = arguments.integer_between(M_MIN, M_MAX, b"ERR invalid M")
        elif (option := arguments.keyword()) in _QUANTIZATIONS:
            self.quantization = _QUANTIZATIONS[option]
        elif option != b"CAS":  # CAS requests linking on another thread, which always happens
            raise CommandError(b"ERR invalid option after element")
