"""HIGHLIGHT and SUMMARIZE: mark the words of a query in a text, and cut out the best fragments.

The text is tokenized again, so the index stores no byte offsets. A fragment is a run of hits that are close
together, plus context. Fragments with more different hits come first.
"""

from __future__ import annotations

import re
from array import array
from typing import Final

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.field_index import VALUES_PER_STEP, batches
from redoubt.search.index.tokenizer import normalized, tokens
from redoubt.search.query.matching import Matches

type Tags = tuple[bytes, bytes]
# As in Redis, LEN is converted to bytes with an average word length, and a fragment ends at a longer gap.
WORD_BYTES: Final = 6
GAP_WORDS_MAX: Final = 8
# Long tags around many hits could otherwise multiply the size of a text.
MARKUP_BYTES_MAX: Final = 16 << 20
_SPACES: Final = re.compile(rb"\s+")


def highlight(matches: Matches, text: bytes, tags: Tags) -> Work[bytes]:
    """Return the text with tags around each hit."""
    words = yield from _scan(matches, text, len(b"".join(tags)))
    return (yield from words.marked(0, len(text), words.hits, tags))


def summarize(
    matches: Matches, text: bytes, fragments: int, length: int, separator: bytes, tags: Tags | None
) -> Work[bytes]:
    """Return the best fragments of about `length` words each. Without a hit, return the start of the text."""
    tags = tags or (b"", b"")
    words = yield from _scan(matches, text, len(b"".join(tags) + separator))
    if not words.hits:
        count = max(fragments * length, 1)
        return _SPACES.sub(b" ", text if count >= len(words.ends) else text[: words.ends[count - 1]])
    runs = yield from words.runs(length)
    best = sorted(sorted(runs, key=words.rank)[:fragments])
    parts = []
    past = 0
    for at, run in enumerate(best):
        limit = words.starts[best[at + 1][0]] if at + 1 < len(best) else len(text)
        first, past = words.with_context(run, length, past, limit)
        parts.append(_SPACES.sub(b" ", (yield from words.marked(first, past, run, tags))) + separator)
    return b"".join(parts)


class _Words:
    """The byte ranges of the words of a text. A hit is the number of a word that the query searched."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.starts = array("I")
        self.ends = array("I")
        self.hits: list[int] = []

    def runs(self, length: int) -> Work[list[list[int]]]:
        runs: list[list[int]] = []
        for batch in batches(self.hits):
            for hit in batch:
                if runs and hit - runs[-1][-1] <= GAP_WORDS_MAX + 1 and hit - runs[-1][0] < length:
                    runs[-1].append(hit)
                else:
                    runs.append([hit])
            yield
        return runs

    def rank(self, run: list[int]) -> int:
        return -len({normalized(self.text[self.starts[hit] : self.ends[hit]]) for hit in run})

    def with_context(self, run: list[int], length: int, low: int, high: int) -> tuple[int, int]:
        """Return the byte range of a run and of whole words around it, between `low` and `high`."""
        first, last = run[0], run[-1]
        reach = max(length - (last - first + 1 - len(run)), 0) // 2 * WORD_BYTES
        low, high = max(low, self.starts[first] - reach), min(high, self.ends[last] + reach + 1)
        while first and self.starts[first - 1] >= low:
            first -= 1
        while last + 1 < len(self.ends) and self.ends[last + 1] < high:
            last += 1
        # As in Redis, a word of context needs a separator behind it, and a final hit keeps its space.
        past = self.ends[last]
        return self.starts[first], past + (last == run[-1] and self.text.startswith(b" ", past))

    def marked(self, first: int, past: int, hits: list[int], tags: Tags) -> Work[bytes]:
        parts: list[bytes] = []
        for count, hit in enumerate(hits, 1):
            start, end = self.starts[hit], self.ends[hit]
            if parts and start == first:  # Chinese words have no space between them, and share their tags.
                parts[-1:] = [self.text[start:end], tags[1]]
            else:
                parts += [self.text[first:start] + tags[0] + self.text[start:end], tags[1]]
            first = end
            if not count % VALUES_PER_STEP:
                yield
        return b"".join(parts) + self.text[first:past]


def _scan(matches: Matches, text: bytes, markup_bytes: int) -> Work[_Words]:
    if b"NOHL" in matches.index.definition.flags:
        raise CommandError(
            b"Cannot use highlight/summarize because NOHL or NOOFFSETS was specified for the index"
        )
    words = _Words(text)
    searched = matches.searched_words
    for batch in batches(tokens(text, matches.language)):
        for token in batch:
            if normalized(token[0]) in searched:
                words.hits.append(len(words.starts))
            words.starts.append(token.start())
            words.ends.append(token.end())
        yield
    if len(words.hits) * markup_bytes > MARKUP_BYTES_MAX:
        raise CommandError(b"The tags and separators of one field exceed %d bytes" % MARKUP_BYTES_MAX)
    return words
