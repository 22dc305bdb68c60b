"""The autocomplete dictionary of FT.SUGADD: strings with a score and a payload.

Entries are sorted by their lower-case form, so the completions of a prefix are adjacent. Strings that differ
in case are separate entries. A string never contains a zero byte.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from redoubt.data.storage.sorted_terms import SortedTerms
from redoubt.data.types.digest import Digest
from redoubt.data.types.value import SnapshotView, Structure

_EMPTY_BYTES: Final = 720
# The tuple, the score and the headers of the strings.
_ENTRY_BYTES: Final = 160


class Suggestion(NamedTuple):
    """One entry. An empty payload is no payload."""

    string: bytes
    score: float
    payload: bytes


def folded(string: bytes) -> bytes:
    """Return the form in which prefixes are compared."""
    return string.decode(errors="replace").casefold().encode()


class Suggestions(Structure):
    """The value of a key. Change `entries` only through `replace`."""

    def __init__(self) -> None:
        self.entries: SortedTerms[Suggestion] = SortedTerms()
        self._entry_bytes = 0
        self._views: list[SuggestionsView] = []

    def get(self, string: bytes) -> Suggestion | None:
        return self.entries.get(_sort_key(string))

    def replace(self, string: bytes, new: Suggestion | None) -> None:
        """Set the entry of a string, or remove an existing entry."""
        key = _sort_key(string)
        old = self.entries.get(key)
        for view in self._views:
            view.save(key, old)
        self._entry_bytes += _size_of(new) - _size_of(old)
        if new is None:
            self.entries.remove(key)
        else:
            self.entries.put(key, new)

    def in_order(self) -> Iterator[Suggestion]:
        return (entry for block in self.entries.with_prefix(b"") for _, entry in block)

    def first_folded_from(self, start: bytes) -> bytes | None:
        """Return the lower-case form of the first entry that is not below `start`."""
        key = self.entries.first_from(start)
        return None if key is None else key.partition(b"\0")[0]

    def type_name(self) -> bytes:
        return b"trietype0"

    def encoding_name(self) -> bytes:
        return b"raw"

    def size_bytes(self) -> int:
        return _EMPTY_BYTES + self.entries.size_bytes + self._entry_bytes

    def count(self) -> int:
        return self.entries.count

    def copy(self) -> Structure:
        clone = Suggestions()
        clone.entries, clone._entry_bytes = self.entries.copy(), self._entry_bytes
        return clone

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix(self.type_name())
        for entry in self.in_order():
            digest.mix(b"%b\0%r\0%b" % entry)

    def snapshot_view(self) -> SnapshotView:
        self._views = [*self._views, SuggestionsView(self)]
        return self._views[-1]

    def open_views(self) -> list[SnapshotView]:
        return list(self._views)

    def close_view(self, view: SnapshotView) -> None:
        self._views = [other for other in self._views if other is not view]

    def free_some(self, pieces: int) -> bool:
        return all(self.entries.free_block() for _ in range(pieces))


class SuggestionsView(SnapshotView):
    """A live view, which keeps the first version of each entry that changes."""

    def __init__(self, suggestions: Suggestions) -> None:
        super().__init__(suggestions)
        self.is_live = True
        self.count = suggestions.count()
        self._current = suggestions.entries
        self._saved: SortedTerms[Suggestion | None] = SortedTerms()

    def save(self, key: bytes, old: Suggestion | None) -> None:
        if self._saved.first_from(key) != key:
            self._saved.put(key, old)
            self.hold(len(key) + max(_size_of(old), _ENTRY_BYTES))

    def in_order(self) -> Iterator[Suggestion]:
        start = b""
        while True:
            saved, current = self._saved.first_from(start), self._current.first_from(start)
            if (key := min(filter(None, (saved, current)), default=None)) is None:
                return
            if entry := self._saved.get(key) if key == saved else self._current.get(key):
                yield entry
            start = key + b"\0"


def _sort_key(string: bytes) -> bytes:
    return folded(string) + b"\0" + string


def _size_of(entry: Suggestion | None) -> int:
    return 0 if entry is None else _ENTRY_BYTES + len(entry.string) + len(entry.payload)
