"""The languages of full-text search, and the default stop words.

`redoubt.search.index.stemming` chooses the stemmer of each language. This module imports no library, so
that a server can validate an index definition without the `search` extra.
"""

from __future__ import annotations

from typing import Final

ENGLISH: Final = b"english"
CHINESE: Final = b"chinese"
TAGALOG: Final = b"tagalog"
MALAY: Final = b"malay"
# Stored indexes refer to a language by its position, so a new language goes at the end.
LANGUAGES: Final = (
    ENGLISH, b"arabic", b"armenian", b"basque", b"catalan", CHINESE, b"danish", b"dutch", b"finnish",
    b"french", b"german", b"greek", b"hindi", b"hungarian", b"indonesian", b"irish", b"italian",
    b"lithuanian", b"nepali", b"norwegian", b"portuguese", b"romanian", b"russian", b"serbian", b"spanish",
    b"swedish", b"tamil", b"turkish", b"yiddish", TAGALOG, MALAY,
)  # fmt: skip
DEFAULT_STOP_WORDS: Final = frozenset(
    b"a an and are as at be but by for if in into is it no not of on or such that the their then there these "
    b"they this to was will with".split()
)


def lowered(text: bytes) -> bytes:
    """Return UTF-8 text in lower case. Invalid bytes stay as they are."""
    return text.lower() if text.isascii() else as_bytes(characters(text).lower())


def characters(text: bytes) -> str:
    """Decode UTF-8 text. `as_bytes` restores any invalid bytes."""
    return text.decode("utf-8", "surrogateescape")


def as_bytes(text: str) -> bytes:
    """Encode the result of `characters`."""
    return text.encode("utf-8", "surrogateescape")


def shown(word: bytes) -> bytes:
    """Return the start of a client's word on one line, for an error message."""
    return b" ".join(word[:128].splitlines()).decode(errors="replace").encode()
