"""TAG fields: exact strings, each with the ids of its documents.

A hash value is split at the separator and trimmed. A JSON string is one tag, unless the field declares a
separator. A document refers to the stored tags, so a common tag costs the document only a pointer.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.storage.sorted_terms import SortedTerms
from redoubt.data.work import Work
from redoubt.search.index.columns import Column, allocated_bytes
from redoubt.search.index.field_index import STORED_VALUE_BYTES_MAX, VALUES_PER_STEP, FieldIndex
from redoubt.search.index.postings import POSTING_BYTES, Postings, added, contains, extended, removed
from redoubt.search.languages import lowered
from redoubt.search.schema import Field

# The integer that holds the only id of a tag.
_POSTINGS_BYTES: Final = 32
# An image omits the tags of a document that has more, which keeps its records quick to read.
STORED_TAGS_MAX: Final = 16


class TagIndex(FieldIndex):
    """The index of a TAG field."""

    def __init__(self, field: Field, is_json: bool) -> None:
        super().__init__(field, is_json)
        self.tags: SortedTerms[Postings] = SortedTerms()
        self._by_document: Column[bytes | tuple[bytes, ...]] = Column(_own_bytes)
        self._record_count = 0
        # A document with one tag usually sorts by that tag. Sharing the object saves memory, and lets SORTBY
        # and GROUPBY compare a few cached objects. Only the other sort texts count.
        self.sort_texts = Column(lambda _: 0)
        self._sort_bytes = 0

    def normalized(self, tag: bytes) -> bytes:
        """Return the form in which a tag is stored and searched."""
        return tag if b"CASESENSITIVE" in self.field.flags else lowered(tag)

    def parse(self, values: list[Any]) -> list[bytes]:
        scalars = self._scalars(values, bytes, bool)
        return [b"true" if value is True else b"false" if value is False else value for value in scalars]

    def store(self, document_id: int, values: list[bytes]) -> Work[None]:
        is_sortable = self.field.is_sortable
        if is_sortable:
            self._sort_bytes -= self._own_sort_bytes(document_id)
        if self.field.is_indexed:
            yield from self._store_tags(document_id, values)
        if is_sortable:
            text, tag = self._sort_text(values), self._by_document.get(document_id)
            self.sort_texts.put(document_id, tag if isinstance(tag, bytes) and tag == text else text)
            self._sort_bytes += self._own_sort_bytes(document_id)

    def stored_values(self, rows: NDArray[np.uint32], omitted: BitMap) -> list[Any]:
        by_document = self._by_document.many(rows)
        for at, tags in enumerate(by_document):
            if tags and not _is_stored(tags):
                omitted.add(rows[at])
                by_document[at] = None
        return [by_document, *super().stored_values(rows, omitted)]

    def restore_values(self, ids: list[int], values: list[Any]) -> None:
        by_document, missing, texts = values
        by_tag: dict[bytes, list[int]] = {}
        for document_id, tags in zip(ids, by_document, strict=True):
            for tag in (tags,) if isinstance(tags, bytes) else dict.fromkeys(tags or ()):
                by_tag.setdefault(tag, []).append(document_id)
        shared = {tag: self.tags.put(tag, extended(self.tags.get(tag), own)) for tag, own in by_tag.items()}
        self._record_count += sum(map(len, by_tag.values()))
        by_document = [
            shared[tags] if isinstance(tags, bytes) else tags and tuple(shared[tag] for tag in tags)
            for tags in by_document
        ]
        self._by_document.extend(ids, by_document)
        for at, text in enumerate(texts):
            if text == by_document[at]:
                texts[at] = by_document[at]
            elif text is not None:
                self._sort_bytes += allocated_bytes(text)
        super().restore_values(ids, [missing, texts])

    def sort_bytes(self) -> int:
        return super().sort_bytes() + self._sort_bytes

    def _own_sort_bytes(self, document_id: int) -> int:
        """Return the memory of a sort text, which is 0 if the text is the shared tag object."""
        text = self.sort_texts.get(document_id)
        return 0 if text is None or text is self._by_document.get(document_id) else allocated_bytes(text)

    def _store_tags(self, document_id: int, values: list[bytes]) -> Work[None]:
        stored = self._by_document.get(document_id)
        if (
            stored is None and len(values) == 1 and (tag := self._only_tag(values[0]))
        ):  # the usual new document
            self._by_document.put(document_id, self._add(tag, document_id))
            return
        new: list[bytes] = []
        for count, tag in enumerate(self._split(values), 1):
            if tag or b"INDEXEMPTY" in self.field.flags:
                new.append(self.normalized(tag))
            if not count % VALUES_PER_STEP:
                yield
        old = [stored] if isinstance(stored, bytes) else list(stored or ())
        if new == old:
            return
        for count, tag in enumerate(old, 1):
            self._remove(tag, document_id)
            if not count % VALUES_PER_STEP:
                yield
        for count, tag in enumerate(new, 1):
            new[count - 1] = self._add(tag, document_id)
            if not count % VALUES_PER_STEP:
                yield
        self._by_document.put(document_id, new[0] if len(new) == 1 else tuple(new) or None)

    def record_count(self) -> int:
        return self._record_count

    def size_bytes(self) -> int:
        postings = self.tags.count * _POSTINGS_BYTES + self._record_count * POSTING_BYTES
        return super().size_bytes() + self.tags.size_bytes + postings + self._by_document.size_bytes

    def columns(self) -> list[Column[Any]]:
        return [*super().columns(), self._by_document]

    def free(self) -> Work[None]:
        yield from super().free()
        yield from self._by_document.free()
        while self.tags.free_block():
            yield

    def _only_tag(self, value: bytes) -> bytes:
        """Return the tag of a value that needs no splitting, or else an empty string."""
        if not (separator := self.field.separator):
            return self.normalized(value)
        return b"" if separator in value else self.normalized(value.strip())

    def _split(self, values: list[bytes]) -> Iterator[bytes]:
        if not (separator := self.field.separator):
            yield from values
            return
        for value in values:
            first = 0
            while (past := value.find(separator, first)) >= 0:
                yield value[first:past].strip()
                first = past + 1
            yield value[first:].strip()

    def _add(self, tag: bytes, document_id: int) -> bytes:
        """Post a document once, even for a repeated tag. Return the stored tag object for sharing."""
        postings = self.tags.get(tag)
        if not contains(postings, document_id):
            postings = added(postings, document_id)
            self._record_count += 1
        return self.tags.put(tag, postings)

    def _remove(self, tag: bytes, document_id: int) -> None:
        postings = self.tags.get(tag)
        if contains(postings, document_id):
            self._record_count -= 1
            if (rest := removed(postings, document_id)) is None:
                self.tags.remove(tag)
            else:
                self.tags.put(tag, rest)


def _own_bytes(tags: bytes | tuple[bytes, ...]) -> int:
    return 0 if isinstance(tags, bytes) else allocated_bytes(tags)


def _is_stored(tags: bytes | tuple[bytes, ...]) -> bool:
    if isinstance(tags, bytes):
        return len(tags) <= STORED_VALUE_BYTES_MAX
    return len(tags) <= STORED_TAGS_MAX and sum(map(len, tags)) <= STORED_VALUE_BYTES_MAX
