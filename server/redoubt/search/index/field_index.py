"""The interface between `Index` and the index of one field.

`Index` parses all fields of a document before it stores any, because one invalid value excludes the whole
document. Only one `store` runs at a time, and it always runs to its end.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.work import Work, finish
from redoubt.resp.replies import CommandError
from redoubt.search.index.columns import Column
from redoubt.search.languages import lowered, shown
from redoubt.search.schema import Field

# Indexing this many values takes about one step of a `Work`.
VALUES_PER_STEP: Final = 96
# A longer value can have too many tags to be stored without a pause.
_QUICK_VALUE_BYTES_MAX: Final = 64
# An image omits a longer tag or sort text, which keeps its records small.
STORED_VALUE_BYTES_MAX: Final = 512


class FieldIndex(ABC):
    """The index of one field. `missing` is maintained only with INDEXMISSING."""

    def __init__(self, field: Field, is_json: bool) -> None:
        self.field = field
        self.is_json = is_json
        self.missing = BitMap()
        self.sort_texts: Column[bytes] = Column()

    @abstractmethod
    def parse(self, values: list[Any]) -> list[Any]:
        """Convert the values at the field's path for `store`, or raise CommandError."""

    @abstractmethod
    def store(self, document_id: int, values: list[Any]) -> Work[None]:
        """Replace the values of a document. A new id is the next one, unless it is reserved."""

    def verify(self, values: dict[int, bytes | None]) -> list[int]:
        """Bring documents from an image up to date with their hash values, without a pause.

        Return the ids that still need `parse` and `store`, because their values are invalid or take long.
        Only texts have fingerprints, so the other field types store the values again.
        """
        remaining = []
        for document_id, value in values.items():
            if value is None:
                finish(self.store(document_id, []))
            elif not self._store_quickly(document_id, value):
                remaining.append(document_id)
        return remaining

    def stored_values(self, rows: NDArray[np.uint32], omitted: BitMap) -> list[Any]:
        """Return what a sealed image adds for some documents. Add the incomplete ones to `omitted`."""
        texts = self.sort_texts.many(rows) if self.sort_texts else []
        for at, text in enumerate(texts):
            if text and len(text) > STORED_VALUE_BYTES_MAX:
                omitted.add(rows[at])
                texts[at] = None
        return [list(self.missing & BitMap(rows.tolist())) if self.missing else [], texts]

    def restore_values(self, ids: list[int], values: list[Any]) -> None:
        """Reverse `stored_values`."""
        missing, texts = values
        self.missing.update(missing)
        if texts:
            self.sort_texts.extend(ids, texts)

    def merge_restored(self) -> Work[None]:
        """Finish the work that `restore_values` has deferred."""
        yield from ()

    def reserve(self, id_count: int) -> None:
        """Let `store` take any id below this count."""
        return

    def sort_value(self, document_id: int) -> float | bytes | None:
        return self.sort_texts.get(document_id)

    def record_count(self) -> int:
        """Return the number of pairs of a value and a document."""
        return 0

    def size_bytes(self) -> int:
        return self.sort_bytes()

    def sort_bytes(self) -> int:
        return self.sort_texts.size_bytes

    def columns(self) -> list[Column[Any]]:
        """Return the columns that have an object for most documents."""
        return [self.sort_texts]

    def free(self) -> Work[None]:
        """Release the memory in steps."""
        yield from self.sort_texts.free()

    def _store_quickly(self, document_id: int, value: bytes) -> bool:
        """Store a short, valid value.

        Otherwise return False, so that `Index.put` pauses or reports the error.
        """
        if len(value) > _QUICK_VALUE_BYTES_MAX:
            return False
        try:
            parsed = self.parse([value])
        except CommandError:
            return False
        finish(self.store(document_id, parsed))
        return True

    def _sort_text(self, texts: list[bytes]) -> bytes | None:
        first = texts[0] if texts else None
        return lowered(first) if first and not self.field.is_unf else first

    def _scalars(self, values: list[Any], *types: type) -> list[Any]:
        """Unpack a single JSON array, drop nulls, and check the types."""
        if not self.is_json:
            return values
        if len(values) == 1 and isinstance(values[0], list):
            values = [value.encode() if isinstance(value, str) else value for value in values[0]]
        values = [value for value in values if value is not None]
        if not set(map(type, values)).issubset(types):
            field = self.field
            raise CommandError(b"Invalid JSON type for %b field `%b`" % (field.type.value, shown(field.name)))
        return values


def batches[T](items: Iterable[T], size: int = VALUES_PER_STEP) -> Iterator[list[T]]:
    """Yield lists of `size` items. The last list can be shorter."""
    iterator = iter(items)
    while batch := list(islice(iterator, size)):
        yield batch
