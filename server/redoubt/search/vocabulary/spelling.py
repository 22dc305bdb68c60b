"""FT.SPELLCHECK: suggest corrections for the terms of a query that no document contains.

The score of a suggestion is the share of all documents that contain the word. The shards count documents,
and the coordinating node adds the custom dictionaries, which every node has.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from pyroaring import BitMap

from redoubt.commands.arguments import Arguments
from redoubt.data.algorithms.edit_distance import TARGET_BYTES_MAX, words_near
from redoubt.data.storage.sorted_terms import SortedTerms
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Double, FlatMap, Reply
from redoubt.search.index.field_index import batches
from redoubt.search.languages import lowered, shown
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.query import MatchOptions, parse
from redoubt.search.query.planner import Planner
from redoubt.search.query.text_clauses import Word
from redoubt.search.service.catalog import DICTIONARY, Catalog
from redoubt.search.service.permissions import require_dictionary

if TYPE_CHECKING:
    from redoubt.state.server import Session

DISTANCE_MAX: Final = 4


class SpellCheck(Operation):
    """One call of FT.SPELLCHECK. A partial result is a document count and the nearby words of each term."""

    def __init__(self, argv: list[bytes], catalog: Catalog, dialect: int) -> None:
        self.index_name = argv[1]
        self._catalog = catalog
        self._distance = 1
        self._parameters: dict[bytes, bytes] = {}
        self._dictionaries: dict[bytes, list[bytes]] = {b"INCLUDE": [], b"EXCLUDE": []}
        arguments = Arguments(argv, 3)
        while arguments.has_more():
            if arguments.skip(b"DISTANCE"):
                error = (
                    b"bad distance given, distance must be a natural number between 1 to %d" % DISTANCE_MAX
                )
                self._distance = arguments.integer_between(1, DISTANCE_MAX, error)
            elif arguments.skip(b"DIALECT"):
                dialect = arguments.integer_between(1, 4, b"DIALECT requires an integer from 1 to 4")
            elif arguments.skip(b"PARAMS"):
                error = b"Parameters must be specified in PARAM VALUE pairs"
                if (count := arguments.integer_between(2, len(argv), error)) % 2:
                    raise CommandError(error)
                self._parameters |= {arguments.word(): arguments.word() for _ in range(count // 2)}
            elif not arguments.skip(b"TERMS"):
                raise CommandError(b"Unknown argument `%b`" % shown(arguments.word()))
            elif arguments.peek() in self._dictionaries:
                self._dictionaries[arguments.keyword()].append(arguments.word())
            else:
                raise CommandError(b"TERMS must be followed by INCLUDE or EXCLUDE")
        self._query = parse(argv[2], dialect)

    def on_shard(self, view: ShardView) -> Work[Partial]:
        root = yield from Planner(
            view.index, self._query, MatchOptions(self._parameters, verbatim=True)
        ).root()
        yield from view.index.settle()
        ids = view.index.ids if view.allowed is None else view.allowed
        terms = []
        for leaf in root.leaves():
            if isinstance(leaf, Word) and leaf.word:
                terms.append([leaf.word, (yield from self._counts_near(leaf, ids))])
        return [len(ids), terms]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        for name in self._dictionaries[b"INCLUDE"] + self._dictionaries[b"EXCLUDE"]:
            require_dictionary(ctx, name)
        included = yield from self._words_of(b"INCLUDE", ctx.database)
        excluded = yield from self._words_of(b"EXCLUDE", ctx.database)
        total = max(sum(count for count, _ in partials), 1)
        corrections = {}
        for shards in zip(*[terms for _, terms in partials], strict=False):
            term = shards[0][0]
            counts: Counter[bytes] = Counter()
            for _, near in shards:
                counts.update(dict(near))
            if term not in counts and excluded.get(term) is None:
                for word, _ in (yield from words_near(included.first_from, term, self._distance)):
                    if word not in counts:
                        counts[included.get(word) or word] = 0
                ranked = sorted(counts.items(), key=lambda pair: (-pair[1], pair[0]))
                corrections[term] = [(word, Double(count / total)) for word, count in ranked]
            yield
        return _reply(corrections, ctx.resp == 3)

    def _counts_near(self, term: Word, ids: BitMap) -> Work[Partial]:
        if len(term.word) > TARGET_BYTES_MAX:
            raise CommandError(b"A term to check is longer than %d bytes" % TARGET_BYTES_MAX)
        if found := (yield from term.run(ids)):
            return [[term.word, len(found)]]
        counts = []
        for word, _ in (yield from words_near(term.scope.lexicon.first_word_from, term.word, self._distance)):
            if word and (found := (yield from Word(term.scope, word).run(ids))):
                counts.append([word, len(found)])
            yield
        return counts

    def _words_of(self, use: bytes, database: int) -> Work[SortedTerms[bytes]]:
        """Return the words of some dictionaries by their lower-case forms."""
        words: SortedTerms[bytes] = SortedTerms()
        for name in self._dictionaries[use]:
            if not (members := self._catalog.members(database, DICTIONARY, name)):
                raise CommandError(b"Dict does not exist: " + shown(name))
            for batch in batches(list(members)):
                for word in batch:
                    words.put(lowered(word), word)
                yield
        return words


def _reply(corrections: dict[bytes, list[tuple[bytes, Double]]], is_resp3: bool) -> Reply:
    if not is_resp3:
        return [
            [b"TERM", term, [[score, word] for word, score in near]] for term, near in corrections.items()
        ]
    results: list[Reply] = []
    for term, near in corrections.items():
        results += [term, [FlatMap([word, score]) for word, score in near]]
    return FlatMap([b"results", FlatMap(results)])
