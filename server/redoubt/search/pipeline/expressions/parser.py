"""Compile an expression to a Python function of a row.

`_LEVELS` lists the binary operators from the weakest to the strongest, as in Redis 8. Above them come `^`,
which groups from the right, and then `!` and the signs. `&&`, `||` and `case` evaluate only the operands that
they need, so that `exists(@a) && @a > 1` works for a row without `a`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.expressions.functions import FUNCTIONS
from redoubt.search.pipeline.expressions.operators import OPERATORS, Operator, operand
from redoubt.search.pipeline.values import Fields, Value

type Evaluator = Callable[[Fields], Value]

# The hidden property in which the loader passes a document's terms to `matched_terms`.
MATCHED_TERMS: Final = b"__matched_terms"
MATCHED_TERMS_MAX: Final = 100
# Parsing and one evaluation cannot pause, and both recurse.
EXPRESSION_BYTES_MAX: Final = 16 * 1024
DEPTH_MAX: Final = 50

_LEVELS: Final = (
    (b"||",),
    (b"&&",),
    (b"==", b"!="),
    (b"<", b"<=", b">", b">="),
    (b"+", b"-"),
    (b"*", b"/", b"%"),
)
_CONDITION_LEVELS: Final = 4  # The first levels are the logical operators and the comparisons.
_TOKEN: Final = re.compile(
    rb"""(?sx)
      (?P<number> (?:\d++\.?\d*+|\.\d++)(?:[eE][-+]?\d++)? | inf\b )
    | (?P<property> @(?:[\w\x80-\xff]|\\.)++ )
    | (?P<string> "(?:[^"\\]|\\.)*+" | '(?:[^'\\]|\\.)*+' )
    | (?P<name> [A-Za-z_]\w*+ )
    | (?P<symbol> [=!<>]= | && | \|\| | ["'].* | \S )
    """
)
_ESCAPE: Final = re.compile(rb"\\([^A-Za-z0-9])")
_MISSING: Final = b"Could not find the value for a parameter name, consider using EXISTS if applicable for "
# The value of a missing property in a lenient condition. It is false, and is recognized by its identity.
_ABSENT: Final[list[Value]] = []


@dataclass(frozen=True, slots=True)
class Expression:
    """A compiled expression, the properties that it reads, and its cost in units of work."""

    evaluate: Evaluator
    properties: tuple[bytes, ...]
    units: int


def parse_expression(text: bytes, is_lenient: bool = False) -> Expression:
    """Compile an expression, or raise CommandError.

    Reading a missing property is an error. In a lenient expression, a comparison with a missing property is
    false instead, and so is a missing operand of `&&` or `||`.
    """
    if len(text) > EXPRESSION_BYTES_MAX:
        raise CommandError(b"The expression exceeds %d bytes" % EXPRESSION_BYTES_MAX)
    parser = _Parser(text, is_lenient)
    root = parser.binary()
    parser.expect(b"")

    def evaluate(row: Fields) -> Value:
        try:
            return root(row)
        except _MissingProperty as missing:
            raise CommandError(_MISSING + missing.name) from None

    return Expression(evaluate, tuple(dict.fromkeys(parser.properties)), parser.units)


class _MissingProperty(Exception):
    """A row lacks a property. Unless `exists` catches this exception, the client gets an error."""

    def __init__(self, name: bytes) -> None:
        self.name = name


class _Token(NamedTuple):
    kind: str | None
    text: bytes
    offset: int

    def error(self) -> CommandError:
        return CommandError(b"Syntax error at offset %d near '%b'" % (self.offset, self.text[:64]))


class _Parser:
    """A recursive-descent parser. `tokens` is a stack with the next token on top."""

    def __init__(self, text: bytes, is_lenient: bool) -> None:
        tokens = [_Token(found.lastgroup, found[0], found.start()) for found in _TOKEN.finditer(text)]
        self.tokens = [_Token(None, b"", len(text)), *reversed(tokens)]
        self.properties: list[bytes] = []
        self.units = len(self.tokens) // 2
        self.depth = 0
        self.is_lenient = is_lenient
        self.lenient_forms: dict[Evaluator, Evaluator] = {}  # For each reference to a property.

    def accept(self, *symbols: bytes) -> bytes | None:
        return self.tokens.pop().text if self.tokens[-1].text in symbols else None

    def expect(self, symbol: bytes) -> None:
        if self.accept(symbol) is None:
            raise self.tokens[-1].error()

    def nested(self, parse: Callable[[], Evaluator]) -> Evaluator:
        """Run a rule one level deeper. Every recursion that the input controls must pass through here."""
        self.depth += 1
        if self.depth > DEPTH_MAX:
            raise CommandError(b"The expression is nested more than %d levels deep" % DEPTH_MAX)
        inner = parse()
        self.depth -= 1
        return inner

    def binary(self, level: int = 0) -> Evaluator:
        """Read the operators of one entry of `_LEVELS`, whose operands are of the next stronger level."""
        if level == len(_LEVELS):
            return self.power()
        symbols, operands = [], [self.binary(level + 1)]
        while symbol := self.accept(*_LEVELS[level]):
            symbols.append(symbol)
            operands.append(self.binary(level + 1))
        if not symbols:
            return operands[0]
        if self.is_lenient and level < _CONDITION_LEVELS:
            return _chain(symbols, [self.lenient_forms.get(each, each) for each in operands], _lenient)
        return _chain(symbols, operands)

    def power(self) -> Evaluator:
        """Read `a ^ b ^ c` as `a ^ (b ^ c)`. A sign belongs to the base, so `-2 ^ 2` is 4."""
        base = self.unary()
        return _chain([b"^"], [base, self.nested(self.power)]) if self.accept(b"^") else base

    def unary(self) -> Evaluator:
        symbol = self.accept(b"!", b"-", b"+")
        if symbol is None:
            return self.primary()
        inner = self.nested(self.unary)
        if symbol == b"!":
            return lambda row: float(not inner(row))
        sign = -1.0 if symbol == b"-" else 1.0
        return lambda row: sign * operand(inner(row))

    def primary(self) -> Evaluator:
        token = self.tokens.pop()
        match token.kind:
            case "number":
                return _constant(float(token.text))
            case "string":
                return _constant(_ESCAPE.sub(rb"\1", token.text[1:-1]))
            case "property":
                return self.reference(_ESCAPE.sub(rb"\1", token.text[1:]))
            case "name" if self.accept(b"("):
                return self.call(token.text.lower())
            case "name" if token.text == b"NULL":
                return _constant(None)
            case "name":
                raise CommandError(b"Unknown symbol '%b'" % token.text)
            case "symbol" if token.text == b"(":
                inner = self.nested(self.binary)
                self.expect(b")")
                return inner
        raise token.error()

    def reference(self, name: bytes) -> Evaluator:
        """Return the strict reader of a property, and register a lenient reader for `binary`."""
        self.properties.append(name)

        def read(row: Fields) -> Value:
            if name not in row:
                raise _MissingProperty(name)
            return row[name]

        self.lenient_forms[read] = lambda row: row.get(name, _ABSENT)
        return read

    def call(self, name: bytes) -> Evaluator:
        """Read a call after its "(". Functions that need the row or lazy arguments are not in `FUNCTIONS`."""
        arguments: list[Evaluator] = []
        while not self.accept(b")"):
            if arguments:
                self.expect(b",")
            arguments.append(self.nested(self.binary))
        if name == b"exists":
            return _exists(*_counted(name, arguments, 1, 1))
        if name == b"case":
            condition, if_true, if_false = _counted(name, arguments, 3, 3)
            return lambda row: if_true(row) if condition(row) else if_false(row)
        if name == b"matched_terms":
            return _matched_terms(self.reference(MATCHED_TERMS), *_counted(name, arguments, 0, 1))
        if name not in FUNCTIONS:
            raise CommandError(b"Unknown function name '%b'" % name)
        compute, least, most, units = FUNCTIONS[name]
        _counted(name, arguments, least, most)
        self.units += units
        return lambda row: compute(*[argument(row) for argument in arguments])


def _counted(name: bytes, arguments: list[Evaluator], least: int, most: int) -> list[Evaluator]:
    count = len(arguments)
    if not least <= count <= most:
        expected = b"%d" % least if least == most else b"between %d and %d" % (least, most)
        raise CommandError(b"Function '%b' expects %b arguments, but got %d" % (name, expected, count))
    return arguments


def _constant(value: Value) -> Evaluator:
    return lambda row: value


def _lenient(symbol: bytes) -> Operator:
    compare = OPERATORS[symbol]
    return lambda left, right: 0.0 if left is _ABSENT or right is _ABSENT else compare(left, right)


def _chain(
    symbols: list[bytes],
    operands: list[Evaluator],
    operator_of: Callable[[bytes], Operator] = OPERATORS.__getitem__,
) -> Evaluator:
    """Combine operands of one precedence from left to right. A long chain does not recurse."""
    if symbols[0] in (b"&&", b"||"):
        holds = all if symbols[0] == b"&&" else any
        return lambda row: float(holds(evaluate(row) for evaluate in operands))
    rest = [(operator_of(symbol), right) for symbol, right in zip(symbols, operands[1:], strict=True)]

    def evaluate(row: Fields) -> Value:
        value = operands[0](row)
        for combine, right in rest:
            value = combine(value, right(row))
        return value

    return evaluate


def _exists(argument: Evaluator) -> Evaluator:
    def evaluate(row: Fields) -> float:
        try:
            return float(argument(row) is not None)
        except _MissingProperty:
            return 0.0

    return evaluate


def _matched_terms(read: Evaluator, limit: Evaluator | None = None) -> Evaluator:
    def evaluate(row: Fields) -> Value:
        terms, count = read(row), operand(limit(row)) if limit else 0
        if not isinstance(terms, list) or not terms:
            return None
        return terms[: int(count) if 1 <= count < MATCHED_TERMS_MAX else MATCHED_TERMS_MAX]

    return evaluate
