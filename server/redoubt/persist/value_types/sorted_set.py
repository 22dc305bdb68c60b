"""Sorted sets in RDB: the stored listpack, or a member count followed by members with binary doubles.

Files before RDB 8 hold scores as text (type 3), and files before Redis 7.0 hold ziplists. Loaded sets are
validated, and the current limits determine their encoding.

Source: Redis `src/rdb.c` (RDB_TYPE_ZSET, RDB_TYPE_ZSET_2, _LISTPACK, _ZIPLIST, rdbLoadDoubleValue).
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from math import inf, isnan
from typing import Any, Final

from redoubt.command_table.type_catalog import SORTED_SET_INFO
from redoubt.data.encodings import listpack
from redoubt.data.encodings.back_lengths import has_disputed_entry
from redoubt.data.native.sorted_sets.score_index import ScoreIndexBuilder
from redoubt.data.types.rank_view import RANKS_AT_ONCE, RankView
from redoubt.data.types.sorted_set import (
    PAIR,
    SortedSet,
    indexed_set,
    is_valid_sorted_set,
    sorted_set_of,
)
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import (
    TYPE_SORTED_SET,
    TYPE_SORTED_SET_2,
    TYPE_SORTED_SET_LISTPACK,
    TYPE_SORTED_SET_ZIPLIST,
)
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.codec.rdb_batches import encoded_scores
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import ELEMENT_WORK, Steps
from redoubt.persist.codec.ziplist import read_ziplist
from redoubt.persist.value_types.interface import ValueReader, ValueType, batched_commands
from redoubt.resp.doubles import double_text

# Special length bytes of a text score.
_NAN: Final = 253
_INFINITE: Final = 254
_MINUS_INFINITE: Final = 255
_EXPECTED: Final = "each member once, with a score"


class SortedSetType(ValueType):
    """The sorted set type."""

    def __init__(self) -> None:
        super().__init__(SORTED_SET_INFO, [SortedSet])

    def readers(self) -> dict[int, ValueReader]:
        return {
            TYPE_SORTED_SET: TextScoreReader(),
            TYPE_SORTED_SET_2: SortedSetReader(),
            TYPE_SORTED_SET_LISTPACK: PackedSortedSetReader(),
            TYPE_SORTED_SET_ZIPLIST: ZiplistSortedSetReader(),
        }

    def type_byte(self, value: Value) -> int:
        assert isinstance(value, SortedSet)
        is_packed = value.score_index is None and not has_disputed_entry(value.packed)
        return TYPE_SORTED_SET_LISTPACK if is_packed else TYPE_SORTED_SET_2

    def unpacked_count(self, value: Value) -> int:
        assert isinstance(value, SortedSet)
        return 0 if value.score_index is None else PAIR * value.count()

    def write(self, value: Value, is_compressed: bool, out: list[bytes]) -> None:
        assert isinstance(value, SortedSet)
        if value.score_index is not None:
            super().write(value, is_compressed, out)
        elif has_disputed_entry(value.packed):  # Some servers would misread the listpack.
            clone = value.copy()
            clone.unpack()
            super().write(clone, is_compressed, out)
        else:
            write_text(value.packed, is_compressed, out)

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        """Append the members in descending score order, which Redis loads fastest."""
        if not isinstance(view, RankView):
            assert isinstance(view.value, SortedSet)
            if not steps.is_for_file or has_disputed_entry(view.value.packed):
                self.write(view.value, steps.is_compressed, steps.out)
            elif steps.text(view.value.packed):
                yield from steps.pause()
            return
        write_length(view.count, steps.out)
        while (pairs := view.next()) is not None:
            batch = encoded_scores(pairs, steps.is_compressed)
            if batch is None:
                for member, score in reversed(pairs):
                    if steps.text(member):
                        yield from steps.pause()
                    steps.out.append(struct.pack("<d", score))
            else:
                steps.out.append(batch)
            if steps.add_work(ELEMENT_WORK * (RANKS_AT_ONCE + len(pairs)) + len(batch or b"")):
                yield from steps.pause()

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        if isinstance(view, RankView):
            while (pairs := view.next()) is not None:
                yield from zadd_commands(key, pairs)
                yield []
            return
        assert isinstance(view.value, SortedSet)
        yield from zadd_commands(key, view.value.slice(0, view.value.count()))

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, SortedSet)
        return {"value": value.slice(0, value.count())}

    def fingerprint(self, value: Value) -> int:
        assert isinstance(value, SortedSet)
        return hash((self.info.name, tuple(value.slice(0, value.count()))))


class PackedSortedSetReader(ValueReader):
    """Reads the listpack format."""

    def read(self, source: RdbSource) -> Value:
        packed = source.listpack()
        if not is_valid_sorted_set(packed, source.checks_packs):
            raise source.corrupt("the listpack of a sorted set", f"{len(packed)} invalid bytes")
        value = SortedSet(packed)
        if value.count() > source.limits.zset_members:
            try:
                value.unpack()
            except ValueError:  # The entries were not validated.
                raise source.corrupt("a score", "a non-numeric string") from None
        return value


class ZiplistSortedSetReader(ValueReader):
    """Reads the ziplist format, used before Redis 7.0."""

    def read(self, source: RdbSource) -> Value:
        words = read_ziplist(source, "a sorted set")
        packed = listpack.build(words)
        if not is_valid_sorted_set(packed):
            raise source.corrupt("the ziplist of a sorted set", "invalid bytes")
        value = SortedSet(packed)
        limits = source.limits
        longest = max([len(member) for member in words[::PAIR]])
        if value.count() > limits.zset_members or longest > limits.zset_bytes:
            value.unpack()
        return value


class SortedSetReader(ValueReader):
    """Reads members with binary scores, and commits after each batch."""

    def __init__(self) -> None:
        # The encoding of a small set is known only after all members have been read.
        self._scores: dict[bytes, float] = {}
        # Used instead of `_scores` for a large set.
        self._builder: ScoreIndexBuilder | None = None
        self._left = -1

    def begin(self) -> ValueReader:
        return SortedSetReader()

    def unfinished(self) -> Value | None:
        return None if self._builder is None else indexed_set(self._builder.finish())

    def read(self, source: RdbSource) -> Value:
        if self._left < 0:
            self._left = source.element_count()
            if self._left > source.limits.zset_members:
                self._builder = ScoreIndexBuilder()
            source.commit()
        builder = self._builder
        while self._left:
            items = self._records(source)
            # Only a single record can have an invalid score.
            if isnan(items[1]):
                raise source.corrupt(_EXPECTED, f"{items[0]!r} with nan")
            self._add(source, items)
            self._left -= len(items) // PAIR
            source.commit()
        if builder is None:
            return sorted_set_of(list(self._scores.items()), source.limits)
        made = indexed_set(builder.finish())
        _refuse_duplicate(source, builder.duplicate)
        return made

    def _add(self, source: RdbSource, items: list[Any]) -> None:
        if self._builder is not None:
            self._builder.extend_flat(items)
            _refuse_duplicate(source, self._builder.duplicate)
            return
        for at in range(0, len(items), PAIR):
            _refuse_duplicate(source, items[at] if items[at] in self._scores else None)
            self._scores[items[at]] = items[at + 1]

    def _records(self, source: RdbSource) -> list[Any]:
        return source.records(b"sd", self._left)


def _refuse_duplicate(source: RdbSource, member: bytes | None) -> None:
    if member is not None:
        raise source.corrupt(_EXPECTED, f"{member!r} twice")


class TextScoreReader(SortedSetReader):
    """Reads the old format with scores as text."""

    def begin(self) -> ValueReader:
        return TextScoreReader()

    def _records(self, source: RdbSource) -> list[Any]:
        return [source.text(), self._score(source)]

    def _score(self, source: RdbSource) -> float:
        size = source.byte()
        if size == _NAN:
            return float("nan")
        if size in (_INFINITE, _MINUS_INFINITE):
            return inf if size == _INFINITE else -inf
        try:
            return float(source.take(size))
        except ValueError:
            raise source.corrupt("a score", "a non-numeric string") from None


def zadd_commands(key: bytes, pairs: list[tuple[bytes, float]]) -> Iterator[list[bytes]]:
    """Yield the ZADD commands that add these members, in batches."""
    words = [word for member, score in pairs for word in (double_text(score), member)]
    return batched_commands([b"ZADD", key], words, 2)
