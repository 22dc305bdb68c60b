"""The list type: a sequence of non-empty listpack chunks, like Redis's quicklist.

An object per element would take four times as much memory as Redis. A list is therefore split into listpacks
of about 8 KiB (list-max-listpack-size). A push or a pop copies at most one chunk. Indexing uses the element
counts of the chunks, and a copy of a list shares all chunks.

With list-compress-depth, inner chunks are compressed when they move inward and after each change. They are
decompressed when they approach an end. The first and last chunks are always plain, so pushes and pops need no
check. A list picks up a new depth when it gains a chunk, and existing chunks keep their form until they
change or move.

Adding or removing the first item of a Python list moves all other items. A list with many chunks therefore
keeps empty slots in front of its first chunk, so that pushes and pops at the head take amortized O(1).

An element with a disputed back length (`redoubt.data.encodings.back_lengths`) never shares its chunk. RDB
output needs a plain chunk for such an element, and states the number of chunks before it has seen them.

Source: Redis `src/quicklist.c` and `src/t_list.c`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import listpack
from redoubt.data.encodings.back_lengths import TEXT_BYTES_MIN, has_disputed_entry, is_disputed
from redoubt.data.encodings.list_chunk import compressed, is_compressed, is_lone_disputed, plain
from redoubt.data.native.listpacks import list_ops, listpack_batch
from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.list_growth import grown
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.digest import OBJECT_LIST, Digest
from redoubt.data.types.snapshot_views import PACKS_AT_ONCE, ChunkView
from redoubt.data.types.value import (
    INLINE_LIST,
    INLINE_MAX,
    NOT_INLINE,
    STRUCTURE_BYTES,
    SnapshotView,
    Structure,
    size_of_packed,
)

# A chunk's slots in `chunks` and `counts`, and the size of those two lists (measured).
CHUNK_BYTES: Final = 16
LISTS_BYTES: Final = 176
# As in Redis, a chunk has a byte limit even if list-max-listpack-size counts elements.
SAFE_BYTES_MAX: Final = 8192
# Twice the largest list-max-listpack-size. Only a long element makes a chunk exceed this size.
OVERSIZED_BYTES: Final = 128 * 1024
# Up to this many chunks, moving all slots is faster than a push, so a list keeps no spare slots.
CHUNKS_MOVED_MAX: Final = 1024
# A longer list gains one spare slot per this many chunks, and drops its spare slots at twice that number.
CHUNKS_PER_SPARE: Final = 32
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_build: Final = listpack_batch.build
_push: Final = list_ops.push
_push_many: Final = list_ops.push_many
_pop: Final = list_ops.pop
_cut: Final = list_ops.cut
_text_at: Final = list_ops.text_at
_texts_at: Final = list_ops.texts_at
_matches: Final = list_ops.matches
_with_text: Final = list_ops.with_text
_without_indexes: Final = list_ops.without_indexes


@mypyc_attr(acyclic=True)
class TextList(Structure):
    """A list of strings."""

    def __init__(self, packed: bytes = b"") -> None:
        """Create an empty list, or a list with the single chunk `packed`."""
        count = listpack.length(packed) if packed else 0
        # Plain or compressed. See `list_chunk`.
        self.chunks: list[bytes] = [packed] if packed else []
        # The number of elements of each chunk.
        self.counts: list[int] = [count] if packed else []
        # The index of the first chunk. The slots before that index are spare, and only a long list has any.
        self.head = 0
        self.total = count
        self.bytes_of_chunks = size_of_bytes(packed) if packed else 0
        # Uncompressed chunks at each end. 0 disables compression.
        self.depth = 0
        self.views: list[ChunkView] | None = None

    def type_name(self) -> bytes:
        return b"list"

    def encoding_name(self) -> bytes:
        return b"listpack" if len(self.chunks) <= 1 else b"quicklist"

    def size_bytes(self) -> int:
        if self.inline_kind():
            return size_of_packed(len(self.chunks[0]))
        return STRUCTURE_BYTES + LISTS_BYTES + self.bytes_of_chunks + CHUNK_BYTES * len(self.chunks)

    def inline_kind(self) -> int:
        return INLINE_LIST if len(self.chunks) == 1 and len(self.chunks[0]) <= INLINE_MAX else NOT_INLINE

    def inline_content(self) -> bytes:
        return self.chunks[0]

    def copy(self) -> TextList:
        clone = TextList()
        clone.chunks = untracked(self.chunks[self.head :])
        clone.counts = untracked(self.counts[self.head :])
        clone.total = self.total
        clone.bytes_of_chunks = self.bytes_of_chunks
        clone.depth = self.depth
        return clone

    def count(self) -> int:
        """Return the number of elements."""
        return self.total

    def free_some(self, pieces: int) -> bool:
        del self.chunks[-pieces:]
        del self.counts[-pieces:]
        return len(self.chunks) > 0

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix_type(OBJECT_LIST)
        for index in range(self.head, len(self.chunks)):
            for text in _texts_at(plain(self.chunks[index]), 0, self.counts[index]):
                digest.mix(text)

    def snapshot_view(self) -> SnapshotView:
        if len(self.chunks) <= PACKS_AT_ONCE:
            clone = self.copy()
            return ChunkView(clone, clone.chunks, [], False)
        view = ChunkView(self, self.chunks, [], True, self.head)
        self.views = [*(self.views or []), view]
        return view

    def open_views(self) -> list[SnapshotView]:
        return list(self.views or [])

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.views or [] if other is not view] or None

    # Operations at the ends.

    def push(self, text: bytes, is_first: bool, limits: Limits) -> None:
        """Add an element at the head or the tail."""
        if self.total and not (limits.list_bytes > TEXT_BYTES_MIN and self._meets_disputed([text], is_first)):
            chunk_index = self.head if is_first else len(self.chunks) - 1
            self._before_change(chunk_index, 1, 1)
            size = size_of_bytes(self.chunks[chunk_index])
            if _push(self.chunks, chunk_index, text, is_first, _bytes_max(self.counts[chunk_index], limits)):
                self._record_edit(chunk_index, size, 1)
                return
        self._start_chunk(text, is_first, limits)

    def push_many(self, texts: list[bytes], is_first: bool, limits: Limits) -> None:
        """Push elements one after the other, with one change for each chunk."""
        if limits.list_bytes > TEXT_BYTES_MIN and self._meets_disputed(texts, is_first):
            for text in texts:
                self.push(text, is_first, limits)
            return
        at = 0
        while at < len(texts):
            if self.total:
                chunk_index = self.head if is_first else len(self.chunks) - 1
                count = self.counts[chunk_index]
                room = max(limits.list_elements - count, 0) if limits.list_elements else len(texts)
                self._before_change(chunk_index, 1, 1)
                size = size_of_bytes(self.chunks[chunk_index])
                added = _push_many(
                    self.chunks, chunk_index, texts, at, is_first, _bytes_max(count, limits), room
                )
                self._record_edit(chunk_index, size, added)
                at += added
            if at < len(texts):
                self._start_chunk(texts[at], is_first, limits)
                at += 1

    def pop(self, is_first: bool) -> bytes:
        """Remove and return the head or the tail. The list must not be empty."""
        chunk_index = self.head if is_first else len(self.chunks) - 1
        if self.counts[chunk_index] == 1:
            text = _text_at(self.chunks[chunk_index], 0)
            self.total -= 1
            self._remove(chunk_index, chunk_index + 1)
            return text
        self._before_change(chunk_index, 1, 1)
        size = size_of_bytes(self.chunks[chunk_index])
        text = _pop(self.chunks, chunk_index, is_first)
        self._record_edit(chunk_index, size, -1)
        return text

    def trim(self, first: int, past: int) -> None:
        """Keep only the range [first, past), which must be within the list."""
        self.drop(self.total - past, False)
        self.drop(first, True)

    # Operations at any position.

    def at(self, index: int) -> bytes | None:
        """Return the element at an index, or None. A negative index counts from the tail."""
        if index < 0:
            index += self.total
        if not 0 <= index < self.total:
            return None
        chunk_index, offset = self._locate(index)
        return _text_at(plain(self.chunks[chunk_index]), offset)

    def put(self, index: int, text: bytes, limits: Limits) -> None:
        """Replace the element at an index, which must exist."""
        chunk_index, offset = self._locate(index)
        self._place(chunk_index, plain(self.chunks[chunk_index]), offset, text, True, limits)

    def slice(self, first: int, past: int) -> list[bytes]:
        """Return the elements in the range [first, past), which must be within the list."""
        if first >= past:
            return []
        chunk_index, offset = self._locate(first)
        wanted = past - first
        count = min(wanted, self.counts[chunk_index] - offset)
        found = _texts_at(plain(self.chunks[chunk_index]), offset, count)
        while len(found) < wanted:
            chunk_index += 1
            count = min(wanted - len(found), self.counts[chunk_index])
            found.extend(_texts_at(plain(self.chunks[chunk_index]), 0, count))
        return found

    def spans(self, first: int, past: int, is_reversed: bool) -> Iterator[tuple[bytes, int, int]]:
        """Yield each plain chunk of a non-empty range, with the offset and the count of its part."""
        first_chunk, first_offset = self._locate(first)
        last_chunk, last_offset = self._locate(past - 1)
        for step in range(last_chunk - first_chunk + 1):
            index = last_chunk - step if is_reversed else first_chunk + step
            start = first_offset if index == first_chunk else 0
            stop = last_offset + 1 if index == last_chunk else self.counts[index]
            yield plain(self.chunks[index]), start, stop - start

    def end_bytes(self, is_first: bool) -> int:
        """Return an upper bound for the size of the head or the tail. The list must not be empty."""
        return len(self.chunks[self.head if is_first else len(self.chunks) - 1])

    def insert_beside(self, pivot: bytes, text: bytes, is_before: bool, limits: Limits) -> bool:
        """Insert before or after the first occurrence of `pivot`. Return whether `pivot` was found."""
        for chunk_index in range(self.head, len(self.chunks)):
            chunk, count = plain(self.chunks[chunk_index]), self.counts[chunk_index]
            offsets = _matches(chunk, pivot, True, count, 1)
            if offsets:
                self._place(
                    chunk_index, chunk, offsets[0] if is_before else offsets[0] + 1, text, False, limits
                )
                self.total += 1
                return True
        return False

    def remove_equal(self, text: bytes, count: int) -> int:
        """Remove `count` occurrences of `text` from the head, from the tail if negative, or all if 0."""
        total = self.total
        left = min(abs(count), total) if count else total
        is_forward = count >= 0
        chunk_index = self.head if is_forward else len(self.chunks) - 1
        # The range of the chunks that became empty. Removing each one separately would take quadratic time.
        empty_first, empty_past = len(self.chunks), 0
        while left and self.head <= chunk_index < len(self.chunks):
            chunk, elements = plain(self.chunks[chunk_index]), self.counts[chunk_index]
            offsets = _matches(chunk, text, is_forward, elements, left)
            if offsets:
                if not is_forward:
                    offsets.reverse()
                self._replace(chunk_index, _without_indexes(chunk, offsets), elements - len(offsets))
                self._compress(chunk_index)
                left -= len(offsets)
                self.total -= len(offsets)
                if len(offsets) == elements:
                    empty_first, empty_past = min(empty_first, chunk_index), max(empty_past, chunk_index + 1)
            chunk_index += 1 if is_forward else -1
        if empty_past:
            self._remove_empty(empty_first, empty_past)
        return total - self.total

    def positions(self, text: bytes, rank: int, count: int, looked_max: int) -> list[int]:
        """Return the indexes of the occurrences of `text`, as LPOS does.

        `rank` selects the first match, and counts from the tail if negative. `count` limits the matches and
        `looked_max` limits the comparisons. For both, 0 means unlimited.
        """
        found: list[int] = []
        is_forward = rank > 0
        skip = min(abs(rank) - 1, self.total)
        wanted = min(count, self.total) if count else self.total
        looked_max = min(looked_max, self.total) if looked_max else self.total
        looked = 0
        chunk_index = self.head if is_forward else len(self.chunks) - 1
        while looked < looked_max and len(found) < wanted:
            chunk, elements = plain(self.chunks[chunk_index]), self.counts[chunk_index]
            base = looked if is_forward else self.total - looked - elements
            for offset in _matches(chunk, text, is_forward, looked_max - looked, skip + wanted - len(found)):
                if skip:
                    skip -= 1
                else:
                    found.append(base + offset)
            looked += elements
            chunk_index += 1 if is_forward else -1
        return found

    def take_chunk(self, chunk: bytes, count: int, limits: Limits) -> None:
        """Append a non-empty listpack as a chunk, for RDB loading."""
        self.total += count
        if count == 1 or not has_disputed_entry(chunk):
            self._insert(len(self.chunks), chunk, count, limits.list_depth)
            return
        for run in _runs_around_disputed(chunk, count):
            self._insert(len(self.chunks), _build(run), len(run), limits.list_depth)

    # Chunks.

    def _locate(self, index: int) -> tuple[int, int]:
        """Return the chunk number and the offset within the chunk for a valid index."""
        if index < self.total - index:
            chunk_index = self.head
            while index >= self.counts[chunk_index]:
                index -= self.counts[chunk_index]
                chunk_index += 1
            return chunk_index, index
        behind = self.total - index
        chunk_index = len(self.chunks) - 1
        while behind > self.counts[chunk_index]:
            behind -= self.counts[chunk_index]
            chunk_index -= 1
        return chunk_index, self.counts[chunk_index] - behind

    def _meets_disputed(self, texts: list[bytes], is_first: bool) -> bool:
        """Return whether any of these elements, or the end at which they are pushed, is disputed."""
        if self.total and is_lone_disputed(self.chunks[self.head if is_first else len(self.chunks) - 1]):
            return True
        return any(is_disputed(text) for text in texts)

    def _before_change(self, chunk_index: int, removed: int, added: int) -> None:
        if self.views is not None:
            for view in self.views:
                view.before_change(chunk_index, removed, added)

    def _record_edit(self, chunk_index: int, size_before: int, added: int) -> None:
        """Account for a chunk that a kernel changed in place."""
        self.bytes_of_chunks += size_of_bytes(self.chunks[chunk_index]) - size_before
        self.counts[chunk_index] += added
        self.total += added

    def _start_chunk(self, text: bytes, is_first: bool, limits: Limits) -> None:
        self._insert(self.head if is_first else len(self.chunks), _build([text]), 1, limits.list_depth)
        self.total += 1

    def drop(self, count: int, is_first: bool) -> None:
        """Remove `count` elements, which must exist, from one end, without decoding them."""
        whole = 0
        while count:
            elements = self.counts[self.head + whole if is_first else len(self.chunks) - 1 - whole]
            if elements > count:
                break
            count -= elements
            self.total -= elements
            whole += 1
        if whole:
            first = self.head if is_first else len(self.chunks) - whole
            self._remove(first, first + whole)
        if count:
            chunk_index = self.head if is_first else len(self.chunks) - 1
            self._before_change(chunk_index, 1, 1)
            size = size_of_bytes(self.chunks[chunk_index])
            _cut(self.chunks, chunk_index, count, is_first)
            self._record_edit(chunk_index, size, -count)

    def _insert(self, chunk_index: int, chunk: bytes, count: int, depth: int) -> None:
        if chunk_index == self.head and len(self.chunks) > CHUNKS_MOVED_MAX:
            if not self.head:
                self._set_spare_slots(len(self.chunks) // CHUNKS_PER_SPARE)
            self.head -= 1
            chunk_index = self.head
            self.chunks[chunk_index] = chunk
            self.counts[chunk_index] = count
        else:
            self._before_change(chunk_index, 0, 1)
            self.chunks.insert(chunk_index, chunk)
            self.counts.insert(chunk_index, count)
        if len(self.chunks) == 2:
            untracked(self.chunks)
            untracked(self.counts)
        elif len(self.chunks) > CHUNKS_MOVED_MAX:
            grown(self.chunks)
            grown(self.counts)
        self.bytes_of_chunks += size_of_bytes(chunk)
        self.depth = depth
        if depth:
            # Compress the new chunk, or the chunk that it pushed out of the uncompressed end.
            self._compress(min(max(chunk_index, self.head + depth), len(self.chunks) - 1 - depth))

    def _remove(self, first: int, past: int) -> None:
        """Remove the chunks [first, past). The caller updates `total`."""
        is_kept_as_spare = first == self.head and len(self.chunks) > CHUNKS_MOVED_MAX
        self._before_change(first, past - first, past - first if is_kept_as_spare else 0)
        for chunk_index in range(first, past):
            self.bytes_of_chunks -= size_of_bytes(self.chunks[chunk_index])
            self.chunks[chunk_index] = b""
            self.counts[chunk_index] = 0
        if is_kept_as_spare:
            self.head = past
        else:
            del self.chunks[first:past]
            del self.counts[first:past]
        self._settle(past - first)

    def _remove_empty(self, first: int, past: int) -> None:
        """Remove the chunks without elements from the range [first, past)."""
        kept = [chunk_index for chunk_index in range(first, past) if self.counts[chunk_index]]
        if not kept:
            self._remove(first, past)
            return
        self._before_change(first, past - first, len(kept))
        self.bytes_of_chunks -= size_of_bytes(listpack.EMPTY) * (past - first - len(kept))
        self.chunks[first:past] = [self.chunks[chunk_index] for chunk_index in kept]
        self.counts[first:past] = [self.counts[chunk_index] for chunk_index in kept]
        self._settle(past - first - len(kept))

    def _settle(self, removed: int) -> None:
        """After a removal, drop surplus spare slots and decompress the chunks that approach an end."""
        count = len(self.chunks) - self.head
        if self.head > 2 * count // CHUNKS_PER_SPARE:
            self._set_spare_slots(0)
        if count:
            last = len(self.chunks) - 1
            self._open(self.head)
            self._open(last)
            for inward in range(max(self.depth - removed, 1), min(self.depth, count)):
                self._open(self.head + inward)
                self._open(last - inward)

    def _set_spare_slots(self, count: int) -> None:
        self._before_change(0, self.head, count)
        self.chunks[: self.head] = [b""] * count
        self.counts[: self.head] = [0] * count
        self.head = count

    def _replace(self, chunk_index: int, chunk: bytes, count: int) -> None:
        self._before_change(chunk_index, 1, 1)
        self.bytes_of_chunks += size_of_bytes(chunk) - size_of_bytes(self.chunks[chunk_index])
        self.chunks[chunk_index] = chunk
        self.counts[chunk_index] = count

    def _compress(self, chunk_index: int) -> None:
        """Compress a chunk if it is plain and far enough from both ends."""
        if self.depth and self.head + self.depth <= chunk_index < len(self.chunks) - self.depth:
            chunk = self.chunks[chunk_index]
            if not is_compressed(chunk):
                self._replace(chunk_index, compressed(chunk), self.counts[chunk_index])

    def _open(self, chunk_index: int) -> None:
        """Store a chunk uncompressed."""
        chunk = self.chunks[chunk_index]
        if is_compressed(chunk):
            self._replace(chunk_index, plain(chunk), self.counts[chunk_index])

    def _place(
        self, chunk_index: int, chunk: bytes, offset: int, text: bytes, replaces: bool, limits: Limits
    ) -> None:
        """Insert or replace an element of a plain chunk. The caller updates `total`."""
        count = self.counts[chunk_index]
        if len(chunk) + len(text) <= OVERSIZED_BYTES:
            changed = _with_text(chunk, offset, text, replaces)
            self._replace_or_split(chunk_index, changed, count if replaces else count + 1, limits)
            return
        # Joining and then splitting would copy a long element three times.
        past = offset + 1 if replaces else offset
        parts = [(_build([text]), 1)]
        if offset:
            parts.insert(0, (chunk if offset == count else _build(_texts_at(chunk, 0, offset)), offset))
        if past < count:
            parts.append((_build(_texts_at(chunk, past, count - past)) if past else chunk, count - past))
        self._replace(chunk_index, parts[0][0], parts[0][1])
        for number in range(1, len(parts)):
            self._insert(chunk_index + number, parts[number][0], parts[number][1], limits.list_depth)
        self._compress(chunk_index)

    def _replace_or_split(self, chunk_index: int, chunk: bytes, count: int, limits: Limits) -> None:
        """Replace a chunk. Split the new chunk around disputed elements, or in two if it is too large."""
        if count > 1 and has_disputed_entry(chunk):
            runs = _runs_around_disputed(chunk, count)
            self._replace(chunk_index, _build(runs[0]), len(runs[0]))
            for number in range(1, len(runs)):
                self._insert(chunk_index + number, _build(runs[number]), len(runs[number]), limits.list_depth)
        elif count == 1 or len(chunk) <= _bytes_max(count - 1, limits):
            self._replace(chunk_index, chunk, count)
        else:
            middle = count // 2
            front, rest = (
                _build(_texts_at(chunk, 0, middle)),
                _build(_texts_at(chunk, middle, count - middle)),
            )
            self._replace(chunk_index, front, middle)
            self._insert(chunk_index + 1, rest, count - middle, limits.list_depth)
        self._compress(chunk_index)


def list_of(text: bytes) -> TextList:
    """Return a new list with one element."""
    return TextList(_build([text]))


def _runs_around_disputed(chunk: bytes, count: int) -> list[list[bytes]]:
    """Divide the elements of a chunk so that each disputed element is alone."""
    runs: list[list[bytes]] = []
    for text in _texts_at(chunk, 0, count):
        if not runs or is_disputed(text) or is_disputed(runs[-1][0]):
            runs.append([])
        runs[-1].append(text)
    return runs


def _bytes_max(count: int, limits: Limits) -> int:
    """Return the maximum size that a chunk of `count` elements may have after one more push."""
    if limits.list_elements:
        return SAFE_BYTES_MAX if count < limits.list_elements else 0
    return limits.list_bytes
