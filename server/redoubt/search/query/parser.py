"""Parse a query into a syntax tree, by recursive descent.

From dialect 2 on, `-`, `~` and `@field:` apply to one operand, and an intersection binds more tightly than a
union. In dialect 1, adjacent words bind most tightly, then unions, then `@field:`, then intersections, and
`-` and `~` extend to the right. Dialect 1 also lacks parameters, comparisons and vector queries.

A tree depends on neither the index nor the values of parameters. Trees are cached and shared, so callers must
not change them. The grammar from dialect 2 on, in outline:

    query         ("*" | union) ["=>" "[" KNN count @field $vector option... "]" [attributes]]
    union         intersection ("|" intersection)...
    intersection  unary...
    unary         ("-" | "~") unary | primary [attributes]
    primary       "(" ("*" | union) ")" | field | comparison | ismissing(@field) | %fuzzy% | term
    field         @field ":" ("{" tags "}" | "[" bracketed "]") | @field ("|" name)... ":" unary
    attributes    "=>" "{" $name ":" value ";" ... "}"
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from typing import Final

from redoubt.resp.replies import CommandError
from redoubt.search import caches
from redoubt.search.languages import shown
from redoubt.search.query import syntax
from redoubt.search.query.lexer import END, Tokens, leading_word, unescaped
from redoubt.search.query.syntax import Bound, FieldName, Form, Node, Operand, Parameter, Query, Term

# Every pass over a tree is recursive, and must stay well below Python's limit of 1,000 frames.
DEPTH_MAX: Final = 100
FUZZY_DISTANCE_MAX: Final = 3
CACHED_BYTES_MAX: Final = 512
_SIMPLE: Final = ("word", "number", "parameter")
_SEQUENCE_ENDS: Final = (END, ")", "|", "=>")


def parse(text: bytes, dialect: int) -> Query:
    """Return the syntax tree of a query, or raise CommandError."""
    return _cached(text, dialect) if len(text) <= CACHED_BYTES_MAX else _Parser(text, dialect).query()


@lru_cache(maxsize=256)
def _cached(text: bytes, dialect: int) -> Query:
    return _Parser(text, dialect).query()


caches.register(lambda: _cached.cache_info().currsize, _cached.cache_clear)


class _Parser:
    """Each method reads the grammar rule of its name."""

    def __init__(self, text: bytes, dialect: int) -> None:
        self._tokens = Tokens(text, dialect)
        self._dialect = dialect
        self._depth = 0
        self._is_in_text_field = False
        self._vector_ranges: list[syntax.Similarity] = []

    def query(self) -> Query:
        tokens = self._tokens
        if tokens.kind == END:
            return Query(syntax.And(()), self._dialect)
        root = syntax.Everything() if tokens.skip("*") else self._expression()
        knn = self._knn() if tokens.kind == "=>" else None
        if tokens.kind != END:
            raise tokens.error()
        return Query(root, self._dialect, knn, tuple(self._vector_ranges))

    def _expression(self) -> Node:
        return self._intersection() if self._dialect == 1 else self._union(self._intersection)

    def _union(self, operand: Callable[[], Node]) -> Node:
        children = [operand()]
        while self._tokens.skip("|"):
            children.append(operand())
        return children[0] if len(children) == 1 else syntax.Or(tuple(children))

    def _intersection(self, ends: tuple[str, ...] = _SEQUENCE_ENDS) -> Node:
        """Read operands up to a token in `ends`. One operand is required, so `()` is a syntax error."""
        children: list[Node] = []
        while not children or self._tokens.kind not in ends:
            children.append(self._union(self._unary) if self._dialect == 1 else self._unary())
        return children[0] if len(children) == 1 else syntax.And(tuple(children))

    def _unary(self) -> Node:
        """Read one operand. Every cycle of the grammar passes through this rule, which limits the depth."""
        tokens = self._tokens
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise CommandError(b"The query is nested more than %d levels deep" % DEPTH_MAX)
        node: Node
        if tokens.kind in ("-", "~"):
            wrapper = syntax.Not if tokens.take("-", "~").kind == "-" else syntax.Maybe
            ends = (*_SEQUENCE_ENDS, "-", "~", "quoted")
            node = wrapper(self._intersection(ends) if self._dialect == 1 else self._unary())
        else:
            node = self._attributed(self._primary())
        self._depth -= 1
        return node

    def _primary(self) -> Node:
        tokens = self._tokens
        if tokens.skip("("):
            node = syntax.Everything() if self._dialect > 1 and tokens.skip("*") else self._expression()
            tokens.take(")")
            return node
        if tokens.kind in ("field", "comparison"):
            if self._is_in_text_field:
                raise tokens.error(b"a field cannot be nested in another field")
            return self._field_expression() if tokens.kind == "field" else self._comparison()
        if tokens.peek(1).kind == "(" and tokens.skip_keyword(b"ISMISSING"):
            self._require_dialect_2(b"ismissing")
            tokens.take("(")
            node = syntax.IsMissing(self._field_name())
            tokens.take(")")
            return node
        if tokens.kind == "%":
            return self._fuzzy_term()
        terms = self._adjacent_terms() if self._dialect == 1 else (self._term(),)
        return terms[0] if len(terms) == 1 else syntax.And(terms)

    # Terms.

    def _adjacent_terms(self) -> tuple[Term, ...]:
        """Read plain words that belong together, as in the tag `{new york}`. Any other form stands alone."""
        terms = [self._term()]
        while terms[0].form is Form.PLAIN and self._tokens.kind in _SIMPLE:
            terms.append(self._term())
        return tuple(terms)

    def _term(self) -> Term:
        """Read a term and keep its escapes, which a pattern needs to tell a literal star from a wildcard."""
        if self._tokens.is_at_apostrophe():
            raise self._tokens.error(b"escape each apostrophe with a backslash")
        kind, text, _ = self._tokens.take(*_SIMPLE, "quoted", "wildcard", "affix")
        if kind == "quoted":
            return Term(text[1:-1], Form.QUOTED)
        if kind == "wildcard":
            pattern = text[2:-1]  # Further quotes are part of the pattern.
            return Term(self._operand_of(pattern) if pattern.startswith(b"$") else pattern, Form.WILDCARD)
        if kind != "affix":
            return Term(self._operand_of(text))
        if not text.startswith(b"*"):
            return Term(self._operand_of(text[:-1]), Form.PREFIX)
        # After an odd number of backslashes, the final star is part of the word.
        backslashes = len(text) - 1 - len(text[:-1].rstrip(b"\\"))
        if text.endswith(b"*") and backslashes % 2 == 0:
            return Term(self._operand_of(text[1:-1]), Form.INFIX)
        return Term(self._operand_of(text[1:]), Form.SUFFIX)

    def _fuzzy_term(self) -> Term:
        distance = 0
        while distance < FUZZY_DISTANCE_MAX and self._tokens.skip("%"):
            distance += 1
        text = self._operand(*_SIMPLE)
        for _ in range(distance):
            self._tokens.take("%")
        return Term(text, Form.FUZZY, distance)

    def _operand(self, *kinds: str) -> Operand:
        return self._operand_of(self._tokens.take(*kinds).text)

    def _operand_of(self, text: bytes) -> Operand:
        if text.startswith(b"$"):
            self._require_dialect_2(b"a parameter")
            return Parameter(text[1:])
        return text[1:-1] if text[:1] == text[-1:] and text.startswith((b'"', b"'")) else text

    # Fields.

    def _field_name(self, kind: str = "field") -> FieldName:
        token = self._tokens.take(kind)
        return FieldName(unescaped(token.text.removeprefix(b"@")), token.offset)

    def _field_expression(self) -> Node:
        """Read `@field:` and its operand. The bracket selects the type, which the planner checks."""
        tokens = self._tokens
        fields = [self._field_name()]
        while tokens.skip("|"):
            fields.append(self._field_name("word"))
        tokens.take(":")
        if len(fields) == 1 and tokens.skip("{"):
            alternatives = [self._adjacent_terms()]
            while tokens.skip("|"):
                alternatives.append(self._adjacent_terms())
            tokens.take("}")
            return syntax.Tags(fields[0], tuple(alternatives))
        if len(fields) == 1 and tokens.skip("["):
            node = self._bracketed(fields[0])
            tokens.take("]")
            return node
        self._is_in_text_field = self._dialect > 1
        child = self._union(self._unary) if self._dialect == 1 else self._unary()
        self._is_in_text_field = False
        return syntax.InFields(tuple(fields), child)

    def _bracketed(self, field: FieldName) -> Node:
        """Read a vector range, a shape relation, a range of one or two numbers, or `lon lat radius unit`."""
        tokens = self._tokens
        if tokens.skip_keyword(b"VECTOR_RANGE"):
            self._require_dialect_2(b"VECTOR_RANGE")
            return syntax.Similarity(field, self._number(), self._parameter(), {})
        if tokens.peek().text.upper() in (b"WITHIN", b"CONTAINS", b"INTERSECTS", b"DISJOINT"):
            return syntax.Spatial(field, tokens.take("word").text.upper(), self._parameter())
        first = self._bound()
        if tokens.kind == "]" and not first.is_exclusive:
            self._require_dialect_2(b"a range of one number")
            return syntax.Range(field, first, first)
        second = self._bound()
        if tokens.kind == "]" or first.is_exclusive or second.is_exclusive:
            return syntax.Range(field, first, second)
        return syntax.Circle(field, first.value, second.value, self._number(), self._operand(*_SIMPLE))

    def _comparison(self) -> Node:
        """Rewrite a comparison as a range. `!=` is a negation, so it matches documents without the field."""
        self._require_dialect_2(b"a comparison")
        _, text, offset = self._tokens.take("comparison")
        sign = text[-2:] if text.endswith(b"=") else text[-1:]
        field = FieldName(unescaped(leading_word(text[1:])), offset)
        bound = Bound(self._number(), is_exclusive=len(sign) == 1)
        low = Bound(b"-inf") if sign.startswith(b"<") else bound
        high = Bound(b"inf") if sign.startswith(b">") else bound
        node = syntax.Range(field, low, high)
        return syntax.Not(node) if sign == b"!=" else node

    def _bound(self) -> Bound:
        is_exclusive = self._tokens.skip("(")
        return Bound(self._number(), is_exclusive)

    def _number(self) -> Operand:
        """Read a number as text, or a parameter. The value of `-$name` is negated when it is bound."""
        if self._tokens.skip_keyword(b"INF") or self._tokens.skip_keyword(b"INFINITY"):
            return b"inf"
        if self._tokens.skip("-"):
            if self._tokens.kind == "number" and self._tokens.peek().text[:1] not in b"+-":
                return b"-" + self._tokens.take("number").text
            return replace(self._parameter(), is_negated=True)
        return self._operand("number", "parameter")

    def _parameter(self) -> Parameter:
        self._require_dialect_2(b"a parameter")
        return Parameter(self._tokens.take("parameter").text[1:])

    # Attributes and KNN.

    def _attributed(self, node: Node) -> Node:
        """Attach any attributes. A vector range takes them itself, because they configure its search."""
        attributes = self._attributes({})
        if isinstance(node, syntax.Similarity) and attributes and not node.attributes:
            self._vector_ranges.append(replace(node, attributes=attributes))
            return self._vector_ranges[-1]
        return syntax.Attributed(node, attributes) if attributes else node

    def _attributes(self, attributes: dict[bytes, Operand]) -> dict[bytes, Operand]:
        """Add each `=>{...}` to the given dict. An arrow before "[" is left for the KNN rule."""
        tokens = self._tokens
        while tokens.peek(1).kind == "{" and tokens.skip("=>"):
            tokens.take("{")
            while tokens.kind == "parameter":
                name = tokens.take("parameter").text[1:]
                tokens.take(":")
                self._attribute(attributes, name)
                if not tokens.skip(";"):
                    break
            tokens.take("}")
        return attributes

    def _attribute(self, attributes: dict[bytes, Operand], name: bytes) -> None:
        if name.lower() in attributes:
            raise CommandError(b"Duplicate parameter `%b`" % shown(name))
        value = self._operand(*_SIMPLE, "quoted")
        attributes[name.lower()] = unescaped(value) if isinstance(value, bytes) else value

    def _knn(self) -> syntax.Similarity:
        tokens = self._tokens
        self._require_dialect_2(b"KNN")
        tokens.take("=>")
        tokens.take("[")
        if not tokens.skip_keyword(b"KNN"):
            raise tokens.error()
        count, field, vector = self._operand("number", "parameter"), self._field_name(), self._parameter()
        attributes: dict[bytes, Operand] = {}
        while not tokens.skip("]"):
            name = b"yield_distance_as" if tokens.skip_keyword(b"AS") else tokens.take("word").text
            self._attribute(attributes, name)
        return syntax.Similarity(field, count, vector, self._attributes(attributes))

    def _require_dialect_2(self, feature: bytes) -> None:
        if self._dialect == 1:
            raise self._tokens.error(feature + b" needs DIALECT 2 or higher")
