"""Real text for the search benchmarks: passages of the GNU Collaborative International Dictionary of English.

The dictionary comes from Debian's `dict-gcide`, and has about 5 million words. A larger corpus reads the text
again with other passage boundaries, so its vocabulary does not grow. Tags and prices are random.
"""

from __future__ import annotations

import gzip
import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from itertools import islice, pairwise
from random import Random
from typing import Final

from bench.support.workloads import Words
from redoubt.search.languages import DEFAULT_STOP_WORDS
from testbed import debian

# A passage has 67 words on average.
LENGTHS: Final = range(20, 115)
CATEGORIES: Final = 100
SCHEMA: Final = ("SCHEMA", "body", "TEXT", "category", "TAG", "SORTABLE", "price", "NUMERIC", "SORTABLE")
_SAMPLE_DOCUMENTS: Final = 20_000


@cache
def _words() -> list[bytes]:
    path = debian.unpack_from_suite("bookworm", "dict-gcide") / "usr/share/dictd/gcide.dict.dz"
    # Brackets enclose etymologies and sources, and backslashes enclose pronunciations.
    text = re.sub(rb"\[[^][]*\]|\\[^\\\n]*\\", b" ", gzip.decompress(path.read_bytes()))
    return re.findall(rb"[A-Za-z]+", text)


def passages(count: int) -> Iterator[bytes]:
    words, random, first = _words(), Random(1), 0
    for _ in range(count):
        past = first + random.choice(LENGTHS)
        yield b" ".join(words[first:past])
        first = past if past + LENGTHS.stop < len(words) else 0


def documents(count: int) -> Iterator[tuple[bytes, Words]]:
    """Yield each key with its fields and values."""
    random = Random(2)
    for number, body in enumerate(passages(count)):
        category, price = b"category%d" % random.randrange(CATEGORIES), b"%.2f" % random.uniform(1, 1000)
        yield b"doc:%d" % number, [b"body", body, b"category", category, b"price", price]


@cache
def common_terms() -> tuple[list[str], list[str]]:
    """Return the words and the pairs of adjacent words that the most passages have, without stop words."""
    words: Counter[bytes] = Counter()
    pairs: Counter[bytes] = Counter()
    for passage in islice(passages(4 * _SAMPLE_DOCUMENTS), 0, None, 4):
        kept = [
            word if len(word) > 2 and word not in DEFAULT_STOP_WORDS else b""
            for word in passage.lower().split()
        ]
        words.update(dict.fromkeys(filter(None, kept), 1))
        pairs.update(dict.fromkeys([b" ".join(pair) for pair in pairwise(kept) if all(pair)], 1))
    return [word.decode() for word, _ in words.most_common(2000)], [
        pair.decode() for pair, _ in pairs.most_common(5)
    ]
