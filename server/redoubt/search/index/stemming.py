"""Reduce words to their stems with the Snowball stemmers, which Redis also uses.

The lexicon stems the words of documents, and the query planner stems the words of queries.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final

import Stemmer

from redoubt.search.languages import CHINESE, MALAY, TAGALOG

# A longer word is data, such as Base64, and has no stem.
STEMMED_BYTES_MAX: Final = 256
# Snowball has a stemmer of the same name for every other language.
UNSTEMMED_LANGUAGES: Final = (CHINESE, TAGALOG, MALAY)


def stem_of(word: bytes, language: bytes) -> bytes:
    """Return the stem of a normalized word, which can be the word itself."""
    if language in UNSTEMMED_LANGUAGES or len(word) > STEMMED_BYTES_MAX:
        return word
    try:
        stem: str = _stemmer(language).stemWord(word.decode())
    except UnicodeDecodeError:
        return word
    return stem.encode() or word


@cache
def _stemmer(language: bytes) -> Any:
    return Stemmer.Stemmer(language.decode(), 0)
