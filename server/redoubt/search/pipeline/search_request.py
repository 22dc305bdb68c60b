"""Parse the arguments of FT.SEARCH.

Reference: https://redis.io/docs/latest/commands/ft.search/
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.arguments import INTEGER_MAX, Arguments
from redoubt.search.pipeline.request import Request, escaped
from redoubt.search.pipeline.values import number_of

# The separator and the tags are repeated in the reply for every fragment and every term.
MARKUP_BYTES_MAX: Final = 1024
# KNN without a filter. The scores say nothing, so the distances give the order.
_PLAIN_KNN: Final = re.compile(rb"[\s(]*\*[\s)]*=>\s*\[")


@dataclass(slots=True)
class Summary:
    """The options of SUMMARIZE. Without `fields`, they apply to all TEXT fields."""

    fields: list[bytes] = field(default_factory=list)
    fragments: int = 3
    length: int = 20
    separator: bytes = b"... "


@dataclass(slots=True)
class Highlight:
    """The options of HIGHLIGHT. Without `fields`, they apply to all TEXT fields."""

    fields: list[bytes] = field(default_factory=list)
    tags: tuple[bytes, bytes] = (b"<b>", b"</b>")


class SearchRequest(Request):
    """A parsed FT.SEARCH."""

    def __init__(self, argv: list[bytes]) -> None:
        super().__init__(argv[2])
        self.offset, self.count = 0, 10
        self.sort_by: bytes | None = None
        self.is_descending = False
        self.returned: list[tuple[bytes, bytes]] | None = None  # None stands for the whole document.
        self.keys: list[bytes] | None = None
        self.filters: list[bytes] = []  # FILTER and GEOFILTER, in the query syntax.
        self.summary: Summary | None = None
        self.highlight: Highlight | None = None
        self.has_content = True
        self.flags: set[bytes] = set()
        arguments = Arguments(argv, 3)
        while arguments:
            self._read_option(arguments.keyword(), arguments)
        if b"EXPLAINSCORE" in self.flags and b"WITHSCORES" not in self.flags:
            raise CommandError(b"EXPLAINSCORE must be accompanied with WITHSCORES")
        self.has_content &= self.returned != []
        self.is_plain_knn = _PLAIN_KNN.match(self.text) is not None
        is_ranked_by_score = self.sort_by is None and not self.is_plain_knn
        self.needs_scores = self.count > 0 and (is_ranked_by_score or b"WITHSCORES" in self.flags)

    def returned_from(self, is_json: bool) -> list[tuple[bytes, bytes]] | None:
        """Return `returned`, or for JSON the FIELDS, because a whole document cannot be highlighted."""
        if self.returned is not None or not is_json:
            return self.returned
        excerpts: list[Summary | Highlight | None] = [self.summary, self.highlight]
        return [(name, name) for part in excerpts if part for name in part.fields] or None

    def is_ordered_by(self, knn_name: bytes) -> bool:
        """Return whether the nearest neighbor comes first, so that the result of KNN needs no sorting."""
        return (
            self.is_plain_knn if self.sort_by is None else self.sort_by == knn_name and not self.is_descending
        )

    def _read_option(self, option: bytes, arguments: Arguments) -> None:
        match option:
            case b"NOCONTENT":
                self.has_content = False
            case b"WITHSCORES" | b"EXPLAINSCORE" | b"WITHPAYLOADS" | b"WITHSORTKEYS":
                self.flags.add(option)
            case b"LIMIT":
                self.offset, self.count = arguments.page()
            case b"SORTBY":
                if self.sort_by is not None:
                    raise CommandError(b"Multiple SORTBY steps are not allowed")
                self.sort_by = arguments.word().removeprefix(b"@")
                self.is_descending = arguments.accept(b"ASC", b"DESC") == b"DESC"
            case b"RETURN":
                self.returned = (self.returned or []) + arguments.counted().aliased()
            case b"INKEYS":
                self.keys = arguments.counted(INTEGER_MAX).words
            case b"FILTER":
                name = escaped(arguments.word())
                self.filters.append(b"@%b:[%b %b]" % (name, _bound(arguments), _bound(arguments)))
            case b"GEOFILTER":
                name = escaped(arguments.word())
                circle = (arguments.number(), arguments.number(), arguments.number(0))
                unit = arguments.expect(b"M", b"KM", b"MI", b"FT").lower()
                self.filters.append(b"@%b:[%a %a %a %b]" % (name, *circle, unit))
            case b"SUMMARIZE":
                self.summary = _summary(arguments)
            case b"HIGHLIGHT":
                self.highlight = _highlight(arguments)
            case _:
                self.read_shared_option(option, arguments)


def _bound(arguments: Arguments) -> bytes:
    bound = arguments.word()
    if number_of(bound.removeprefix(b"(") or None) is None:
        raise arguments.error(b"Could not convert argument to expected type")
    return bound


def _summary(arguments: Arguments) -> Summary:
    summary = Summary()
    while option := arguments.accept(b"FIELDS", b"FRAGS", b"LEN", b"SEPARATOR"):
        if option == b"FIELDS":
            summary.fields = arguments.counted().words
        elif option == b"FRAGS":
            summary.fragments = arguments.integer()
        elif option == b"LEN":
            summary.length = arguments.integer()
        else:
            summary.separator = _markup(arguments)
    return summary


def _highlight(arguments: Arguments) -> Highlight:
    highlight = Highlight()
    while option := arguments.accept(b"FIELDS", b"TAGS"):
        if option == b"FIELDS":
            highlight.fields = arguments.counted().words
        else:
            highlight.tags = (_markup(arguments), _markup(arguments))
    return highlight


def _markup(arguments: Arguments) -> bytes:
    markup = arguments.word()
    if len(markup) > MARKUP_BYTES_MAX:
        raise arguments.error(b"The value exceeds %d bytes" % MARKUP_BYTES_MAX)
    return markup
