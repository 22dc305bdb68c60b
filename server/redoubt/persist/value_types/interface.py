"""The interface of a value type: everything that generic code needs to know about the type.

A `ValueType` names the type's row in the catalog and its in-memory class, and implements the RDB format, the
AOF rewrite and the comparison of two values. The in-memory class is a `Structure`
(`redoubt.data.types.value`), which implements size, copy, digest, snapshot view and incremental freeing as
methods, because the keyspace calls them on its hot path. `redoubt.persist.value_types.registry` checks both.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.command_table.type_catalog import TypeInfo
from redoubt.data.types.value import SnapshotView, Structure, Value, snapshot_view_of, value_digest
from redoubt.persist.codec.constants import VERSION_WRITTEN
from redoubt.persist.codec.formats import RdbFormat
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import Steps

# Redis: AOF_REWRITE_ITEMS_PER_CMD.
ELEMENTS_PER_COMMAND: Final = 64
# An estimate between the one argument of a set member and the dozen of a pending stream entry.
WORDS_PER_ELEMENT: Final = 8


@mypyc_attr(allow_interpreted_subclasses=True)
class ValueType:
    """One value type. A single instance serves all values and all servers, so it keeps no state."""

    def __init__(self, info: TypeInfo, classes: list[type]) -> None:
        """`classes` are the exact classes of the type's values."""
        self.info = info
        self.classes = classes

    @abstractmethod
    def readers(self) -> dict[int, ValueReader]:
        """Return a reader for each RDB type byte that holds this type."""
        raise AssertionError

    @abstractmethod
    def type_byte(self, value: Value) -> int:
        """Return the RDB type byte under which `write` writes the value."""
        raise AssertionError

    @abstractmethod
    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        """Append the RDB form of a value of any size, yielding wherever the work may pause."""
        raise AssertionError

    @abstractmethod
    def unpacked_count(self, value: Value) -> int:
        """Return how many strings `write` writes one by one. A snapshot estimates its work from this."""
        raise AssertionError

    @abstractmethod
    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[Sequence[bytes | memoryview]]:
        """Yield the commands that recreate the value in an AOF. An empty command only ends a step.

        A long argument that lies within a larger object is a memoryview, because a copy may not fit.
        """
        raise AssertionError

    @abstractmethod
    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        """Return what redoubt-follow compares between two servers, or nothing if all of it has expired.

        The main content is under "value". Any other key is a plural noun, which a report of a difference
        quotes. Leave out the encoding and all state that Redis does not replicate exactly.
        """
        raise AssertionError

    def write(self, value: Value, is_compressed: bool, out: list[bytes]) -> None:
        """Append the RDB form of a value at once. Override this to speed up small values."""
        view = snapshot_view_of(value)
        try:
            for _ in self.write_in_steps(view, Steps(is_compressed, out)):
                pass
        finally:
            view.close()

    def view_type_byte(self, view: SnapshotView) -> int:
        """Return the type byte for `write_in_steps`. Override this if a live value can change its byte."""
        return self.type_byte(view.value)

    def rdb_version(self, value: Value) -> int:
        """Return the RDB version that the value needs. It matches `TYPE_VERSIONS` for the type byte."""
        return VERSION_WRITTEN

    def older_type_byte(self, view: SnapshotView, version_max: int) -> int:
        """Return the type byte for `write_in_steps` if `Steps.version_max` has this value.

        Override this if the type has a form for older servers. Otherwise such a server refuses the value.
        """
        return self.view_type_byte(view)

    def valkey_type_byte(self, view: SnapshotView) -> int:
        """Return the type byte for `write_in_steps` if `Steps.is_valkey` is set."""
        return self.older_type_byte(view, VERSION_WRITTEN)

    def adapt(self, view: SnapshotView, rdb_format: RdbFormat, steps: Steps) -> int:
        """Make `write_in_steps` use this format with these steps, and return the type byte."""
        steps.version_max = rdb_format.version_max
        steps.is_valkey = rdb_format.is_valkey
        steps.has_short_back_lengths = rdb_format.has_short_back_lengths
        if rdb_format.is_valkey:
            return self.valkey_type_byte(view)
        return self.older_type_byte(view, rdb_format.version_max)

    def export_problems(self, view: SnapshotView) -> Iterator[str]:
        """Yield why another server may refuse the value, as a predicate. An empty text only ends a step."""
        return iter(())

    def rewrite_word_count(self, value: Structure) -> int:
        """Estimate the number of arguments in `rewrite_commands`."""
        return WORDS_PER_ELEMENT * value.count()

    def fingerprint(self, value: Value) -> int:
        """Return a hash of the content, by which a restore is verified. It is valid only in this process."""
        return hash(value_digest(value, False))


@mypyc_attr(allow_interpreted_subclasses=True)
class ValueReader:
    """Parses the RDB form of one value.

    Underrun or Pause may interrupt `read` at any point. `read` is then called again on the same object, with
    the input rewound to the last `source.commit()`. A reader of an aggregate stores its progress and commits
    after each element, so that a huge value is parsed only once. A stateless reader never commits.
    """

    def begin(self) -> ValueReader:
        """Return the reader for the next value. A stateful reader must return a new instance."""
        return self

    @abstractmethod
    def read(self, source: RdbSource) -> Value:
        """Continue reading, and return the value once it is complete."""
        raise AssertionError

    def unfinished(self) -> Value | None:
        """Return the partial value of an aborted read, if it may be large, so that it can be freed lazily."""
        return None


def batched_commands(command: list[bytes], words: list[bytes], width: int = 1) -> Iterator[list[bytes]]:
    """Yield the command with at most ELEMENTS_PER_COMMAND elements at a time, each of `width` words."""
    step = ELEMENTS_PER_COMMAND * width
    for start in range(0, len(words), step):
        yield command + words[start : start + step]
