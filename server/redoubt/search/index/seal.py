"""The seal of an image: the promise that it equals the keys of its snapshot, apart from the keys it names.

A snapshot shows the keys as they were at its start, and the image follows much later. A `Trace` therefore
collects everything that the index does in between. After the load, the backfill reads only those keys.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from pyroaring import BitMap

from redoubt.search.schema import Definition, FieldType

# About 20,000 names, which the margins below the hard limit cover. More keys cost the seal, and not memory.
KEY_SET_BYTES_MAX: Final = 2 << 20
_KEY_BYTES: Final = 90  # A bytes object and its place in a dict.


class KeySet:
    """The keys that may differ from an image. An incomplete set is empty, and means all keys."""

    def __init__(self, keys: Iterable[bytes] = ()) -> None:
        self.is_complete = True
        self.keys: dict[bytes, None] = {}
        self._size_bytes = 0
        self.update(keys)

    def update(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            if self.is_complete and key not in self.keys:
                self.keys[key] = None
                self._size_bytes += _KEY_BYTES + len(key)
                if self._size_bytes > KEY_SET_BYTES_MAX:
                    self.give_up()

    def give_up(self) -> None:
        self.is_complete, self.keys = False, {}


class Trace:
    """The documents that may differ from a snapshot. Only a key without a document costs its name."""

    def __init__(self, ids: BitMap, pending_keys: Iterable[bytes]) -> None:
        self.ids = ids
        self.names = KeySet(pending_keys)


def is_sealable(definition: Definition) -> bool:
    """Return whether an image can have the whole index. Vectors and shapes always come from the keys."""
    has_all = all(field.type not in (FieldType.VECTOR, FieldType.GEOSHAPE) for field in definition.fields)
    # A load indexes the keys that SKIPINITIALSCAN has left out.
    return has_all and definition.reads_only_schema and not definition.skips_initial_scan
