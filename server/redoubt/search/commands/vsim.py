"""VSIM, VLINKS and VEMB.

A search that needs more than one step continues in the time slices of the search service. As in Redis, such a
search has no timeout. NOTHREAD changes nothing, because a long search must not stop the cluster bus.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.commands.arguments import Arguments, is_keyword, number
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.knn.decoding import InvalidVector, Vector
from redoubt.data.knn.store import EXACT
from redoubt.data.vector_sets.filters import Filter
from redoubt.data.vector_sets.quantization import SCALES, approximation, unit_vector
from redoubt.data.vector_sets.shape import Q8, QUANTIZATION_NAMES
from redoubt.data.vector_sets.similarity import Similarity, neighbors, score
from redoubt.data.vector_sets.value import VectorSet
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, MapReply, Reply, SimpleString
from redoubt.search.commands.vector_argument import (
    EF_ARGUMENT_MAX,
    INVALID_EF,
    NOT_FINITE,
    parse_vector,
    projected,
)
from redoubt.search.commands.vector_set_access import find_member, read_set, wrong_arity
from redoubt.search.loader import service_of
from redoubt.state.server import Session

NO_TIMEOUT: Final = 0
# A search in a transaction or a script cannot pause. It fails well before the operator's node timeout of 3 s.
ATOMIC_TIMEOUT_MS: Final = 1_500
_FLAGS: Final = frozenset((b"WITHSCORES", b"WITHATTRIBS", b"TRUTH", b"NOTHREAD"))
_SYNTAX_ERROR: Final = b"ERR syntax error in VSIM command"
_INVALID_EPSILON: Final = b"ERR invalid EPSILON"


def similar(ctx: Session, argv: list[bytes]) -> Reply:
    """Run VSIM."""
    if (vector_set := read_set(ctx, argv[1])) is None:
        return []
    arguments = Arguments(argv, 2)
    search = Similarity(vector_set.members, _parse_query(arguments, vector_set))
    flags = set()
    while arguments.has_more():
        if (option := arguments.keyword()) in _FLAGS:
            flags.add(option)
        else:
            _parse_option(option, arguments, search)
    if b"TRUTH" in flags:
        search.ef = EXACT
    return _respond(ctx, _similar(vector_set, search, flags, ctx.resp))


def links(ctx: Session, argv: list[bytes]) -> Reply:
    """Run VLINKS."""
    has_scores = len(argv) > 3
    if has_scores and (len(argv) > 4 or not is_keyword(argv[3], b"WITHSCORES")):
        raise wrong_arity(b"VLINKS")
    found = find_member(read_set(ctx, argv[1]), argv[2])
    return None if found is None else _respond(ctx, _links(*found, has_scores))


def embedding(ctx: Session, argv: list[bytes]) -> Reply:
    """Run VEMB."""
    if not all(is_keyword(option, b"RAW") for option in argv[3:]):
        raise CommandError(b"ERR invalid option")
    if (found := find_member(read_set(ctx, argv[1]), argv[2])) is None:
        return None
    vector_set, member_id = found
    shape, element = vector_set.shape, vector_set.members.element(member_id)
    if len(argv) == 3:
        return list(approximation(shape, element).tolist())
    scales = SCALES.unpack(element.scales)[: 2 if shape.quantization == Q8 else 1]
    return [SimpleString(QUANTIZATION_NAMES[shape.quantization]), element.blob, *scales]


def _parse_query(arguments: Arguments, vector_set: VectorSet) -> Vector:
    if arguments.skip(b"ELE"):
        if (member_id := vector_set.members.id_of(arguments.word())) is None:
            raise CommandError(b"ERR element not found in set")
        vector = vector_set.members.vector(member_id)
    else:
        vector, shape = parse_vector(arguments), vector_set.shape
        if len(vector) != shape.dimensions or len(vector) == shape.input_dimensions:
            vector = projected(shape, vector)
    try:
        return unit_vector(vector)[0]
    except InvalidVector:
        raise CommandError(NOT_FINITE) from None


def _parse_option(option: bytes, arguments: Arguments, search: Similarity) -> None:
    if not arguments.has_more():
        raise CommandError(_SYNTAX_ERROR)
    if option == b"COUNT":
        search.count = arguments.integer_between(1, INTEGER_MAX, b"ERR invalid COUNT")
    elif option == b"EF":
        search.ef = arguments.integer_between(1, EF_ARGUMENT_MAX, INVALID_EF)
    elif option == b"FILTER":
        search.filter = Filter(arguments.word())
    elif option == b"FILTER-EF":
        search.filter_ef = arguments.integer_between(1, INTEGER_MAX, b"ERR invalid FILTER-EF")
    elif option == b"EPSILON":
        search.epsilon = number(arguments.word(), _INVALID_EPSILON)
        if search.epsilon <= 0:
            raise CommandError(_INVALID_EPSILON)
    else:
        raise CommandError(_SYNTAX_ERROR)


def _respond(ctx: Session, work: Work[Reply]) -> Reply:
    """Run the first step here, because most searches need no second step."""
    try:
        next(work)
    except StopIteration as stop:
        reply: Reply = stop.value
        return reply
    return service_of(ctx.state).respond(ctx, work, ATOMIC_TIMEOUT_MS if ctx.is_atomic else NO_TIMEOUT)


def _similar(vector_set: VectorSet, search: Similarity, flags: set[bytes], resp: int) -> Work[Reply]:
    ids, distances = yield from vector_set.kept_during(search.run())
    members = vector_set.members
    names = [members.names[member_id] for member_id in ids]
    columns: list[list[Any]] = []
    if b"WITHSCORES" in flags:
        columns.append([score(distance) for distance in distances])
    if b"WITHATTRIBS" in flags:
        columns.append([members.attributes[member_id] or None for member_id in ids])
    if not columns:
        return names
    rows = zip(names, *columns, strict=True)
    if resp == 2:
        return [item for row in rows for item in row]
    return MapReply([(name, rest if len(rest) > 1 else rest[0]) for name, *rest in rows])


def _links(vector_set: VectorSet, member_id: int, has_scores: bool) -> Work[Reply]:
    layers = yield from vector_set.kept_during(neighbors(vector_set.members, member_id))
    return [MapReply(list(layer.items())) if has_scores else list(layer) for layer in layers]
