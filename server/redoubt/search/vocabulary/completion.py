"""FT.SUGGET: rank the completions of a prefix.

As in Redis, an exact match comes first. Otherwise a score falls with the number of characters that remain to
be typed, and with the edit distance of a fuzzy match.
"""

from __future__ import annotations

from heapq import nsmallest
from math import exp, sqrt
from typing import Final

from redoubt.commands.arguments import Arguments
from redoubt.data.algorithms.edit_distance import TARGET_BYTES_MAX, words_near
from redoubt.data.types.suggestions import Suggestion, Suggestions, folded
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Double, Reply
from redoubt.search.languages import characters, shown

EXACT_SCORE: Final = float(1 << 31)
# The ranking sorts up to twice this many entries in one step.
COMPLETIONS_MAX: Final = 10_000


class Completion:
    """One call of FT.SUGGET."""

    def __init__(self, argv: list[bytes]) -> None:
        self._prefix = folded(argv[2])
        self._length = len(characters(argv[2]))
        self._count = 5
        self._flags: set[bytes] = set()
        arguments = Arguments(argv, 3)
        while arguments.has_more():
            if arguments.skip(b"MAX"):
                error = b"MAX: expected an integer from 1 to %d" % COMPLETIONS_MAX
                self._count = arguments.integer_between(1, COMPLETIONS_MAX, error)
            elif arguments.peek() in (b"FUZZY", b"WITHSCORES", b"WITHPAYLOADS"):
                self._flags.add(arguments.keyword())
            else:
                raise CommandError(b"Unrecognized argument: " + shown(arguments.word()))
        if b"FUZZY" in self._flags and len(self._prefix) > TARGET_BYTES_MAX:
            raise CommandError(b"A fuzzy prefix is longer than %d bytes" % TARGET_BYTES_MAX)

    def reply(self, suggestions: Suggestions) -> Work[Reply]:
        reply: list[Reply] = []
        for negated_score, entry in (yield from self._best(suggestions)):
            reply.append(entry.string)
            if b"WITHSCORES" in self._flags:
                reply.append(Double(-negated_score))
            if b"WITHPAYLOADS" in self._flags:
                reply.append(entry.payload or None)
        return reply

    def _best(self, suggestions: Suggestions) -> Work[list[tuple[float, Suggestion]]]:
        prefixes = [] if b"\0" in self._prefix else [(self._prefix, 0)]
        if b"FUZZY" in self._flags:
            near = yield from words_near(suggestions.first_folded_from, self._prefix, 1, is_prefix=True)
            prefixes = [(word + b"\0", distance) for word, distance in near]
        best: list[tuple[float, Suggestion]] = []
        for prefix, distance in prefixes:
            for block in suggestions.entries.with_prefix(prefix):
                best += [(-self._score(entry, distance), entry) for _, entry in block]
                if len(best) > 2 * self._count:
                    best = nsmallest(self._count, best)
                    yield
        return nsmallest(self._count, best)

    def _score(self, entry: Suggestion, distance: int) -> float:
        remaining = abs(len(characters(entry.string)) - self._length)
        return (
            entry.score * exp(-2 * distance) / sqrt(1 + remaining) if remaining or distance else EXACT_SCORE
        )
