"""Parses and evaluates VSIM's FILTER expressions, such as `.year >= 1980 and .genre in ["drama", "crime"]`.

An expression becomes a postfix program, so no depth of nesting can exhaust the call stack. An element matches
only if its attributes have every selected field.

Reference: https://redis.io/docs/latest/develop/data-types/vector-sets/filtered-search/
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

import orjson

from redoubt.data.vector_sets.filter_operators import OPERATORS, Operand, Operator, is_true
from redoubt.resp.replies import CommandError

# Parsing cannot pause, and takes up to a microsecond per byte.
EXPRESSION_BYTES_MAX: Final = 64 * 1024

_SPACE: Final = re.compile(r"\s*", re.ASCII)
_LITERAL: Final = re.compile(
    r"""-?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?|"(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'""", re.ASCII | re.DOTALL
)
_ESCAPE: Final = re.compile(r"""\\(["'\\])""")
_SELECTOR: Final = re.compile(r"\.[\w-]*", re.ASCII)
_PREFIX: Final = re.compile(r"not|[!(]")
_INFIX: Final = re.compile(r"and|or|in|&&|\|\||\*\*|[=!<>]=|[-+*/%<>]")
_SYNONYMS: Final = {"&&": "and", "||": "or", "!": "not"}


class Selector(NamedTuple):
    """A top-level field of the attributes."""

    name: str


class Filter:
    """A parsed expression. The constructor raises CommandError."""

    def __init__(self, text: bytes) -> None:
        if len(text) > EXPRESSION_BYTES_MAX:
            raise CommandError(b"ERR FILTER expression is longer than %d bytes" % EXPRESSION_BYTES_MAX)
        self.size_bytes = len(text)
        self.program = _Parser(text.decode("utf-8", "surrogateescape")).parse()

    def matches(self, attributes: bytes) -> bool:
        if not attributes:
            return False
        try:
            fields = orjson.loads(attributes)
        except orjson.JSONDecodeError:
            fields = None
        stack: list[Operand] = []
        for step in self.program:
            if isinstance(step, Selector):
                if not isinstance(fields, dict) or step.name not in fields:
                    return False
                field = fields[step.name]
                if isinstance(field, dict):  # An object counts as a missing field.
                    return False
                stack.append(field)
            elif callable(step):
                right = stack.pop()
                stack[-1] = step(stack[-1], right)
            else:
                stack.append(step)
        return is_true(stack[0])


class _Parser:
    """The shunting-yard algorithm."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.at = 0
        self.program: list[Operand | Selector | Operator] = []
        self.waiting: list[str] = []  # operators and opening parentheses

    def parse(self) -> list[Operand | Selector | Operator]:
        self._term()
        while symbol := self._take(_INFIX):
            self._emit_down_to(OPERATORS[symbol][0] + (symbol == "**"))  # only ** groups to the right
            self.waiting.append(symbol)
            self._term()
        self._emit_down_to(0)
        if self.waiting or self.at < len(self.text):
            raise self._error()
        return self.program

    def _term(self) -> None:
        """Parse an operand with the negations and parentheses around it."""
        while symbol := self._take(_PREFIX):
            self.waiting.append(symbol)
            if symbol == "not":
                self.program.append(None)
        self.program.append(self._operand())
        while self._skip(")"):
            self._emit_down_to(0)
            if not self.waiting:
                raise self._error()
            self.waiting.pop()

    def _operand(self) -> Operand | Selector:
        if selector := self._take(_SELECTOR):
            return Selector(selector[1:])
        if not self._skip("["):
            return None if self._skip("null") else self._literal()
        items = []
        while not self._skip("]"):
            items.append(self._literal())
            if not self._skip(",") and not self.text.startswith("]", self.at):
                raise self._error()
        return items

    def _literal(self) -> float | str:
        if not (literal := self._take(_LITERAL)):
            raise self._error()
        return _ESCAPE.sub(r"\1", literal[1:-1]) if literal[0] in "'\"" else float(literal)

    def _emit_down_to(self, precedence: int) -> None:
        while self.waiting and self.waiting[-1] != "(" and OPERATORS[self.waiting[-1]][0] >= precedence:
            self.program.append(OPERATORS[self.waiting.pop()][1])

    def _take(self, pattern: re.Pattern[str]) -> str:
        """Consume a token, or return an empty string."""
        match = pattern.match(self.text, self._token_start())
        token = match[0] if match else ""
        self.at += len(token)
        return _SYNONYMS.get(token, token)

    def _skip(self, token: str) -> bool:
        if is_next := self.text.startswith(token, self._token_start()):
            self.at += len(token)
        return is_next

    def _token_start(self) -> int:
        if space := _SPACE.match(self.text, self.at):
            self.at = space.end()
        return self.at

    def _error(self) -> CommandError:
        rest = (self.text[self.at :] or self.text).encode("utf-8", "surrogateescape")
        return CommandError(b"ERR syntax error in FILTER expression near: " + rest)
