"""Parse a JSONPath or a legacy path.

    path       = "$" step*
    step       = ("." | "..") (name | "*") | ["." | ".."] "[" selector ("," selector)* "]"
    selector   = "*" | string | index | [index] ":" [index] [":" [stride]] | "?" any
    any        = all ("||" all)*
    all        = test ("&&" test)*
    test       = "(" any ")" | operand [("==" | "!=" | "<" | "<=" | ">" | ">=" | "=~") operand]
    operand    = ("@" | "$") step* | string | number | "true" | "false" | "null"

A legacy path has the same steps without the leading "$", and its first dot is optional.
Reference: https://redis.io/docs/latest/develop/data-types/json/path/
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from redoubt.data.encodings.json_text import JsonError, decoded, encoded
from redoubt.data.json import filters
from redoubt.data.json.query import Filter, Path, Selector, Step
from redoubt.data.native.text.json_scan import canonical

# These limits bound the time and the recursion of the parser.
PATH_BYTES_MAX: Final = 64 * 1024
NESTING_MAX: Final = 16
# Applications repeat a few short paths.
PATHS_CACHED: Final = 512
CACHED_BYTES_MAX: Final = 256

_NAME: Final = re.compile(r"""[^\s.\[\]()*,'"?<>=!&|]+""")
_STRING: Final = re.compile(r""""(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'""", re.DOTALL)
_ESCAPES: Final = re.compile(r"(?:\\u[0-9a-fA-F]{4})+|\\.", re.DOTALL)
_INDEX: Final = re.compile(r"-?[0-9]{1,20}")
_LITERAL: Final = re.compile(r"-?[0-9][-+.0-9eE]*|true|false|null", re.IGNORECASE)
_SIGN: Final = re.compile(r"[=!<>]=|=~|[<>]")


def parse_path(word: bytes) -> Path:
    """Return the parsed form of a path argument, or raise JsonError."""
    return _cached(word) if len(word) <= CACHED_BYTES_MAX else _parse(word)


def _parse(word: bytes) -> Path:
    if len(word) > PATH_BYTES_MAX:
        raise JsonError(f"a JSON path can have at most {PATH_BYTES_MAX} bytes")
    is_legacy = word[:2] not in (b"$", b"$.", b"$[")
    text = word
    if is_legacy:
        text = b"$" if word == b"." else b"$." + word.removeprefix(b".")
    try:
        return Path(text, _Parser(text.decode(), len(text) - len(word)).path(), is_legacy)
    except UnicodeDecodeError:
        raise JsonError("JSON Path error: the path is not valid UTF-8") from None


_cached: Final = lru_cache(PATHS_CACHED)(_parse)


class _Parser:
    """Each method reads the grammar rule of its name. Whitespace may follow any token."""

    def __init__(self, text: str, prefix_length: int) -> None:
        self._text = text
        # The position in an error does not count the prefix that was added to a legacy path.
        self._prefix_length = prefix_length
        self._at = 1
        self._nesting = 0

    def path(self) -> list[Step]:
        steps = self._steps()
        if self._at < len(self._text):
            raise self._error("'.' or '['")
        return steps

    def _steps(self) -> list[Step]:
        steps = []
        while self._text.startswith((".", "["), self._at):
            is_recursive = self._skip("..")
            if not is_recursive:
                self._skip(".")
            steps.append(Step(self._selectors(), is_recursive))
        return steps

    def _selectors(self) -> list[Selector]:
        if name := self._take(_NAME):
            return [encoded(name)]
        if self._skip("*"):
            return [None]
        if not self._skip("["):
            raise self._error("a name, '*' or '['")
        selectors = [self._selector()]
        while self._skip(","):
            selectors.append(self._selector())
        self._expect("]")
        return selectors

    def _selector(self) -> Selector:
        if self._skip("*"):
            return None
        if self._skip("?"):
            return self._any()
        if string := self._take(_STRING):
            return encoded(_ESCAPES.sub(_unescaped, string[1:-1]))
        start = self._index()
        if self._skip(":"):
            stop = self._index()
            stride = self._index() if self._skip(":") else None
            if stride is not None and stride <= 0:
                raise self._error("a positive slice step")
            return slice(start, stop, stride)
        if start is None:
            raise self._error("a quoted name, an index, a slice, '*' or a filter")
        return start

    def _index(self) -> int | None:
        digits = self._take(_INDEX)
        return int(digits) if digits else None

    def _any(self) -> Filter:
        self._nesting += 1
        if self._nesting > NESTING_MAX:
            raise self._error(f"at most {NESTING_MAX} nested filters and parentheses")
        choices = [self._all()]
        while self._skip("||"):
            choices.append(self._all())
        self._nesting -= 1
        return filters.any_of(choices)

    def _all(self) -> Filter:
        tests = [self._test()]
        while self._skip("&&"):
            tests.append(self._test())
        return filters.all_of(tests)

    def _test(self) -> Filter:
        if self._skip("("):
            inner = self._any()
            self._expect(")")
            return inner
        left, sign = self._operand(), self._take(_SIGN)
        return filters.comparison(left, sign, self._operand()) if sign else filters.exists(left)

    def _operand(self) -> filters.Operand:
        if (is_relative := self._skip("@")) or self._skip("$"):
            return filters.selection(self._steps(), is_relative)
        if string := self._take(_STRING):
            return filters.literal(encoded(_ESCAPES.sub(_unescaped, string[1:-1])))
        try:
            return filters.literal(canonical(self._take(_LITERAL).lower().encode()))
        except JsonError:
            raise self._error("'@', '$', a string, a number, true, false or null") from None

    def _take(self, pattern: re.Pattern[str]) -> str:
        found = pattern.match(self._text, self._at)
        return found[0] if found and self._skip(found[0]) else ""

    def _skip(self, token: str) -> bool:
        if not self._text.startswith(token, self._at):
            return False
        self._at += len(token)
        while self._text[self._at : self._at + 1].isspace():
            self._at += 1
        return True

    def _expect(self, token: str) -> None:
        if not self._skip(token):
            raise self._error(f"'{token}'")

    def _error(self, expected: str) -> JsonError:
        position = self._at + 1 - self._prefix_length
        return JsonError(f"JSON Path error at position {position}: expected {expected}")


def _unescaped(found: re.Match[str]) -> str:
    r"""Resolve an escape. Others, such as `\d` and `\b`, stay as they are for regular expressions."""
    if len(found[0]) > 2 or found[0][1] in '"\\/fnrt':
        return str(decoded(b'"%b"' % found[0].encode()))
    return "'" if found[0] == "\\'" else found[0]
