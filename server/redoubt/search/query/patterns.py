"""Prefix, suffix, infix and wildcard patterns over sorted terms.

A pattern reads only the terms that start with its literal prefix. Each `*` becomes an atomic group, so
matching never backtracks into an earlier part.

The lower case of a Greek sigma depends on whether the letter ends a word, which a part of a word cannot
show. A pattern that ignores case therefore matches both forms.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from redoubt.data.storage.sorted_terms import SortedTerms
from redoubt.resp.replies import CommandError
from redoubt.search.languages import as_bytes, characters
from redoubt.search.query.lexer import unescaped
from redoubt.search.query.syntax import Form

# Compiling a wildcard pattern cannot pause.
WILDCARD_BYTES_MAX: Final = 512
_ELEMENT: Final = re.compile(r"\\?.", re.DOTALL)
_SIGMA: Final = "\N{GREEK SMALL LETTER SIGMA}".encode()
_FINAL_SIGMA: Final = "\N{GREEK SMALL LETTER FINAL SIGMA}".encode()


class Pattern:
    """A pattern. An affix that is shorter than `length_min` characters matches nothing, as in Redis."""

    def __init__(self, form: Form, text: bytes, length_min: int, ignores_case: bool = True) -> None:
        self._form = form
        self._literal = unescaped(text)
        self._prefix = self._literal if form is Form.PREFIX else b""
        self._is_too_short = form is not Form.WILDCARD and len(characters(self._literal)) < length_min
        self._expression: re.Pattern[str] | None = None
        if form is Form.WILDCARD:
            self._prefix, self._expression = _compiled(text)
        self.label = b"%b{%b}" % (form.name.encode(), form.value % self._literal)
        self._folds_sigma = ignores_case and (_SIGMA in text or _FINAL_SIGMA in text)
        if self._folds_sigma:
            self._literal = self._literal.replace(_FINAL_SIGMA, _SIGMA)
            if form is Form.WILDCARD:
                self._expression = _compiled(text.replace(_FINAL_SIGMA, _SIGMA))[1]

    def scan[V](self, terms: SortedTerms[V], suffix_bytes: int = 0) -> Iterator[list[V]]:
        """Yield the values of the matching terms, block by block. Ignore the last bytes of each term."""
        if not self._is_too_short:
            end = -suffix_bytes or None
            for prefix in self._prefixes():
                for block in terms.with_prefix(prefix):
                    yield [value for term, value in block if self._matches(term[:end])]

    def _prefixes(self) -> list[bytes]:
        if self._folds_sigma and self._prefix.endswith((_FINAL_SIGMA, _SIGMA)):
            return [self._prefix[: -len(sigma)] + sigma for sigma in (_FINAL_SIGMA, _SIGMA)]
        return [self._prefix]

    def _matches(self, term: bytes) -> bool:
        if self._folds_sigma:
            term = term.replace(_FINAL_SIGMA, _SIGMA)
        if self._expression is not None:
            return self._expression.fullmatch(characters(term)) is not None
        return term.endswith(self._literal) if self._form is Form.SUFFIX else self._literal in term


def _compiled(text: bytes) -> tuple[bytes, re.Pattern[str]]:
    """Return the literal prefix and the regular expression of a wildcard pattern."""
    if len(text) > WILDCARD_BYTES_MAX:
        raise CommandError(b"A wildcard pattern is longer than %d bytes" % WILDCARD_BYTES_MAX)
    parts = [""]
    prefix = ""
    is_literal = True
    for element in _ELEMENT.findall(characters(text)):
        if is_literal := is_literal and element not in ("*", "?"):
            prefix += element[-1]
        if element == "*":
            parts.append("")
        else:
            parts[-1] += "." if element == "?" else re.escape(element[-1])
    middle = "".join(f"(?>.*?{part})" for part in parts[1:-1])
    end = f".*{parts[-1]}" if len(parts) > 1 else ""
    return as_bytes(prefix), re.compile(parts[0] + middle + end, re.DOTALL)
