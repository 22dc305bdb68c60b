"""Split a query into tokens.

As in Redis, punctuation that is not an operator only separates words: `a.b` and `a b` are the same query.
A comparison sign is an operator only after a field name, and a single quote only if another one follows.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from redoubt.resp.replies import CommandError
from redoubt.search.languages import shown

# Parsing cannot pause. These limits bound its time, and leave room for a list of 16,000 tags.
QUERY_BYTES_MAX: Final = 1 << 20
TOKENS_MAX: Final = 1 << 15
END: Final = "end"

_ESCAPED: Final = rb"[\s!-/:-@\[-`{-~]"
_WORD: Final = rb"(?:[\w\x80-\xff]+|\\%b)++" % _ESCAPED
_NUMBER: Final = (
    rb"[+-]?(?:\d++(?:\.(?:\d++|(?=[eE][+-]?\d)))?+|(?<![\w\x80-\xff])\.\d++)"
    rb"(?:[eE][+-]?\d++)?+|[+-](?i:inf(?:inity)?)"
)
_SINGLE_QUOTED: Final = rb"'(?:[^'\\]+|\\.)*+'"
_DOUBLE_QUOTED: Final = rb'"(?:[^"\\]+|\\.)*+"'
_ESCAPE: Final = re.compile(rb"\\(%b)" % _ESCAPED)


def _token_pattern(quoted: bytes) -> re.Pattern[bytes]:
    """Build the pattern of one dialect. The first kind that matches wins, so the order matters.

    For example, `12*` is an affix, `12` a number and `12a` a word. Possessive quantifiers prevent exponential
    backtracking on a client's input.
    """
    number = rb"(?:%b)(?![\w\x80-\xff]|\\%b)" % (_NUMBER, _ESCAPED)
    stem = rb"(?:%b|\$?%b|%b)" % (number, _WORD, quoted)
    kinds = {
        b"comparison": rb"@%b\s*+(?:[=!<>]=|[<>])" % _WORD,
        b"field": b"@" + _WORD,
        b"wildcard": b"w" + _SINGLE_QUOTED,
        b"affix": rb"\*%b\*?|%b\*" % (stem, stem),
        b"number": number,
        b"word": _WORD,
        b"parameter": rb"\$" + _WORD,
        b"quoted": quoted,
        b"operator": rb'=>|[-|(){}\[\]:;~*%"]',
        b"ignored": rb"[\s!#&,/<>?^`]+|.",
    }
    return re.compile(b"|".join(b"(?P<%b>%b)" % kind for kind in kinds.items()), re.DOTALL)


_DIALECT_1_TOKEN: Final = _token_pattern(_DOUBLE_QUOTED)
_TOKEN: Final = _token_pattern(_DOUBLE_QUOTED + b"|" + _SINGLE_QUOTED)


class Token(NamedTuple):
    """A part of a query. The kind of an operator is its text."""

    kind: str
    text: bytes
    offset: int


class Tokens:
    """A cursor over the tokens of a query. `kind` is that of the next token."""

    def __init__(self, text: bytes, dialect: int) -> None:
        if len(text) > QUERY_BYTES_MAX:
            raise CommandError(b"The query is longer than %d bytes" % QUERY_BYTES_MAX)
        self._tokens: list[Token] = []
        for count, found in enumerate((_DIALECT_1_TOKEN if dialect == 1 else _TOKEN).finditer(text)):
            if (kind := str(found.lastgroup)) != "ignored":
                kind = found[0].decode() if kind == "operator" else kind
                self._tokens.append(Token(kind, found[0], found.start()))
            if count >= TOKENS_MAX:
                raise CommandError(b"The query has more than %d terms, operators and spaces" % TOKENS_MAX)
        # The second END lets the parser look ahead at the end of the query.
        self._tokens += [Token(END, b"", len(text))] * 2
        self._at = 0
        self.kind = self._tokens[0].kind

    def peek(self, ahead: int = 0) -> Token:
        """Return the next token, or one of its two neighbors."""
        return self._tokens[self._at + ahead]

    def take(self, *kinds: str) -> Token:
        """Consume a token of one of these kinds, or raise a syntax error."""
        if self.kind not in kinds:
            raise self.error()
        self._at += 1
        self.kind = self._tokens[self._at].kind
        return self._tokens[self._at - 1]

    def skip(self, kind: str) -> bool:
        """Consume the next token if it is of this kind."""
        return self.kind == kind and bool(self.take(kind))

    def skip_keyword(self, keyword: bytes) -> bool:
        """Consume the next token if it is the upper-case `keyword`, ignoring case."""
        return self.peek().text.upper() == keyword and self.skip("word")

    def is_at_apostrophe(self) -> bool:
        """Return whether a quote opens inside a word, as in `don't can't`."""
        before, token = self.peek(-1), self.peek()
        return (
            token.text[:1] == b"'"
            and before.kind == "word"
            and before.offset + len(before.text) == token.offset
        )

    def error(self, hint: bytes = b"") -> CommandError:
        """Return a syntax error at the next token."""
        token = self.peek()
        near = shown(token.text or self._tokens[self._at - 1].text)
        return CommandError(
            b"Syntax error at offset %d near %b%b" % (token.offset, near, hint and b": " + hint)
        )


def leading_word(text: bytes) -> bytes:
    """Return the word at the start of a token, including any escaped space at its end."""
    found = re.match(_WORD, text)
    assert found is not None
    return found[0]


def unescaped(text: bytes) -> bytes:
    """Remove the backslashes before punctuation and whitespace."""
    return b"".join(_ESCAPE.split(text)) if b"\\" in text else text
