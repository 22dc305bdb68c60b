"""The syntax tree of a query.

A tree depends on neither an index nor the values of its parameters, so commands share the trees of equal
queries. `planner.py` supplies both.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from redoubt.commands.arguments import integer_between
from redoubt.resp.replies import CommandError
from redoubt.search.languages import shown


@dataclass(frozen=True, slots=True)
class Parameter:
    """`$name`, or `-$name` in place of a number."""

    name: bytes
    is_negated: bool = False


type Operand = bytes | Parameter
type Parameters = Mapping[bytes, bytes]
# The names are in lower case.
type Attributes = Mapping[bytes, Operand]


def value_of(operand: Operand, parameters: Parameters) -> bytes:
    """Return a literal or the value of a parameter."""
    if isinstance(operand, bytes):
        return operand
    if (value := parameters.get(operand.name)) is None:
        raise CommandError(b"No such parameter `%b`" % shown(operand.name))
    return value


class Form(Enum):
    """How a term is written, with the template that turns its text into a wildcard pattern."""

    PLAIN = b"plain"
    QUOTED = b"quoted"
    FUZZY = b"fuzzy"
    PREFIX = b"%b*"
    SUFFIX = b"*%b"
    INFIX = b"*%b*"
    WILDCARD = b"%b"


@dataclass(frozen=True, slots=True)
class FieldName:
    """`@name`, with its offset for error messages."""

    name: bytes
    offset: int


class Node:
    """An expression."""

    __slots__ = ()


class Everything(Node):
    """`*`."""


@dataclass(frozen=True, slots=True)
class Term(Node):
    """A word, a phrase or a pattern, with its escapes."""

    text: Operand
    form: Form = Form.PLAIN
    distance: int = 0


@dataclass(frozen=True, slots=True)
class And(Node):
    """`a b`."""

    children: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Or(Node):
    """`a | b`."""

    children: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Not(Node):
    """`-a`."""

    child: Node


@dataclass(frozen=True, slots=True)
class Maybe(Node):
    """`~a`."""

    child: Node


@dataclass(frozen=True, slots=True)
class InFields(Node):
    """`@title|body:a`."""

    fields: tuple[FieldName, ...]
    child: Node


@dataclass(frozen=True, slots=True)
class Attributed(Node):
    """`a=>{$weight: 2}`."""

    child: Node
    attributes: Attributes


@dataclass(frozen=True, slots=True)
class Predicate(Node):
    """A condition on one field."""

    field: FieldName


@dataclass(frozen=True, slots=True)
class IsMissing(Predicate):
    """`ismissing(@field)`."""


@dataclass(frozen=True, slots=True)
class Tags(Predicate):
    """`@field:{a | b c}`. Each alternative is a sequence of words."""

    alternatives: tuple[tuple[Term, ...], ...]


@dataclass(frozen=True, slots=True)
class Bound:
    """One end of a numeric range."""

    value: Operand
    is_exclusive: bool = False


@dataclass(frozen=True, slots=True)
class Range(Predicate):
    """`@field:[low high]`, or a comparison."""

    low: Bound
    high: Bound


@dataclass(frozen=True, slots=True)
class Circle(Predicate):
    """`@field:[longitude latitude radius unit]`."""

    longitude: Operand
    latitude: Operand
    radius: Operand
    unit: Operand


@dataclass(frozen=True, slots=True)
class Spatial(Predicate):
    """`@field:[WITHIN $shape]`, or another relation."""

    relation: bytes
    shape: Parameter


@dataclass(frozen=True, slots=True)
class Similarity(Predicate):
    """`@field:[VECTOR_RANGE limit $vector]` or `[KNN limit @field $vector]`."""

    limit: Operand
    vector: Parameter
    attributes: Attributes

    def alias(self, parameters: Parameters) -> bytes | None:
        """Return the name that the query gives to the distance."""
        alias = self.attributes.get(b"yield_distance_as")
        return None if alias is None else value_of(alias, parameters)


@dataclass(frozen=True, slots=True)
class Query:
    """A parsed query. With `knn`, `root` is the pre-filter."""

    root: Node
    dialect: int
    knn: Similarity | None = None
    vector_ranges: tuple[Similarity, ...] = ()

    def knn_name(self, parameters: Parameters) -> bytes | None:
        """Return the name of the KNN distance in the results."""
        if self.knn is None:
            return None
        return self.knn.alias(parameters) or b"__%b_score" % self.knn.field.name

    def knn_count(self, parameters: Parameters) -> int | None:
        if self.knn is None:
            return None
        error = b"Invalid K for KNN: expected an integer from 0 to 4294967295"
        return integer_between(value_of(self.knn.limit, parameters), 0, (1 << 32) - 1, error)

    def distance_names(self, parameters: Parameters) -> list[bytes]:
        """Return the names of all distances in the results."""
        names = [self.knn_name(parameters), *[each.alias(parameters) for each in self.vector_ranges]]
        return [name for name in names if name is not None]


def has_scored_text(node: Node) -> bool:
    """Return whether the score of an expression depends on the statistics of the corpus."""
    if isinstance(node, And | Or):
        return any(map(has_scored_text, node.children))
    if isinstance(node, Maybe | InFields | Attributed):
        return has_scored_text(node.child)
    return isinstance(node, Term | Everything)
