"""Group key names into patterns, so that `user:123:cart` counts as `user:*:cart`.

A name consists of segments between delimiters. A segment is an ID if it has a number, or if it is one of many
rare words that follow the same start, such as user names. The patterns come from the keys of all shards
together, so that the shards agree.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import takewhile
from string import ascii_letters, digits
from typing import Final

SEGMENTS_MAX: Final = 8
# Among more different words than this, a word is an ID unless it has this many keys and this share of them.
WORDS_MAX: Final = 24
WORD_KEYS_MIN: Final = 3
WORD_SHARE_MIN: Final = 0.02
ID: Final = b"*"

_DELIMITER: Final = re.compile(rb"([:/|#{}]+)")
_WORD: Final = re.compile(rb"[^0-9@]*|v[0-9]{1,2}|oauth2|i18n|l10n|s3|2fa")
# The constant start of an ID, as in `sess_8f3a` and `order1042`. Hexadecimal digits are no such start.
_STEM: Final = re.compile(rb"(?![a-fA-F]{4,}-)[A-Za-z]+[_.-](?!.*@)|(?![a-fA-F]+[0-9])[A-Za-z]+(?=[0-9]+$)")
# What the directive key-prefixes accepts (redoubt/config/key_prefixes.py).
_DECLARABLE: Final = re.compile(rb"[A-Za-z0-9_.:/{}@#=|+~-]{1,64}")


def patterns_of(names: Sequence[bytes], notable: frozenset[bytes] = frozenset()) -> list[bytes]:
    """Return the pattern of each name. The first word of a notable name stays, however rare it is."""
    parts = [_parts(name) for name in names]
    kept = {_parts(name)[0] for name in notable}
    for index in range(0, 2 * SEGMENTS_MAX, 2):
        groups: dict[bytes, list[list[bytes]]] = defaultdict(list)
        for one in parts:
            if index < len(one):
                groups[b"".join(one[:index])].append(one)
        for group in groups.values():
            counts = Counter(one[index] for one in group)
            # Many teams can share a cluster, so a first word needs no large share.
            keys_min = max(WORD_KEYS_MIN, WORD_SHARE_MIN * len(group) if index else 0)
            for one in group if len(counts) > WORDS_MAX else ():
                if counts[one[index]] < keys_min and (index or one[0] not in kept):
                    one[index] = ID
    return [b"".join(one) for one in parts]


def literal_prefix(pattern: bytes, names: Sequence[bytes]) -> str:
    """Return the start that a pattern's names share, as a value for `key-prefixes`, or "".

    The prefix can extend past a `*`, such as the constant version in Django's `:1:`. The first characters of
    an ID can agree at random, so the prefix then ends with a whole word.
    """
    equal = takewhile(lambda pair: pair[0] == pair[1], zip(min(names), max(names), strict=False))
    shared = bytes(byte for byte, _ in equal).rstrip((ascii_letters + digits).encode())
    found = _DECLARABLE.match(max(pattern.partition(ID)[0], shared, key=len))
    return found[0].decode() if found else ""


def escaped(name: bytes) -> str:
    """Return a name as printable ASCII, with the escapes that redoubt-cli reads within double quotes."""
    return name.decode("latin-1").encode("unicode_escape").decode().replace('"', '\\"')


def _parts(name: bytes) -> list[bytes]:
    """Return the segments, with the delimiters between them."""
    parts = _DELIMITER.split(name, SEGMENTS_MAX - 1)
    parts[::2] = map(_without_id, parts[::2])
    return parts


def _without_id(segment: bytes) -> bytes:
    if _WORD.fullmatch(segment):
        return segment
    stem = _STEM.match(segment)
    return stem[0] + ID if stem else ID
