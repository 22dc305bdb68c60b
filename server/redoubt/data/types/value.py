"""The in-memory interface of values: `Structure`, its `SnapshotView`, and functions that accept any `Value`.

A value is a string or a `Structure`. Strings are the hot path and have no common class: a string is bytes, an
int, a `GrowableText` or a `CompressedText`. Every other type subclasses `Structure` and is registered with a
`ValueType` (`redoubt.persist.value_types.interface`), which adds the file formats.

A structure keeps its size current, and each change happens between `Keyspace.begin_change` and `end_change`.
A command that removes the last element deletes the key, except for a stream.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings.integers import INTEGER_MAX, parse_integer
from redoubt.data.native.buckets import entries
from redoubt.data.native.memory.object_sizes import FLOAT_BYTES, INTEGER_BYTES, size_of_length
from redoubt.data.native.memory.page_release import with_capacity
from redoubt.data.native.strings.text_buffer import read_range, write_range
from redoubt.data.storage.compression import CompressedText
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.sizes import PACKED, PACKED_NUMBER_BYTES, SHORT_MAX, size_of_text
from redoubt.data.types.digest import OBJECT_STRING, Digest
from redoubt.resp.doubles import integer_text

# The header and attributes of a structure object. The interpreted build adds a GC header.
STRUCTURE_BYTES: Final = 80 if __file__.endswith((".py", ".pyc")) else 64
# A listpack or intset up to this length is stored inline, in the compiled build only.
INLINE_MAX: Final = int(entries.INLINE_MAX)
# Each change copies an inline string twice. Above this length, the objects of a `GrowableText` add under 14%.
INLINE_TEXT_MAX: Final = min(INLINE_MAX, 1024)
# The type bytes of the inline forms. See `redoubt.data.types.inline`.
NOT_INLINE: Final = 0
INLINE_HASH: Final = ord("h")
INLINE_PACKED_TABLE: Final = ord("t")
INLINE_TIMED_HASH: Final = ord("H")
INLINE_TIMED_TABLE: Final = ord("T")
INLINE_SORTED_SET: Final = ord("z")
INLINE_LIST: Final = ord("l")
INLINE_INTEGERS: Final = ord("i")
INLINE_MEMBERS: Final = ord("s")
INLINE_JSON: Final = ord("j")
INLINE_GROWABLE: Final = ord("g")

# The copy-on-write unit of a growable string. A shorter string is copied whole for a snapshot.
PAGE_BYTES: Final = 4096
# The margins of the memory limit cover the copy that a shorter string can make as it grows.
MOVED_BYTES_MIN: Final = 4 << 20
# Redis reports strings of up to 44 bytes as embstr, and OBJECT ENCODING must match.
EMBSTR_LENGTH_MAX: Final = 44
# The position of the element in a typical command: HGET key field.
ELEMENT_ARGUMENT: Final = 2
# Bound once, because compiled code would otherwise look up these functions on every call.
_read_range: Final = read_range
_write_range: Final = write_range
_allocated_bytes: Final[Callable[[bytearray], int]] = bytearray.__sizeof__


# A structure cannot refer to itself, so the garbage collector need not track it. That saves 16 bytes per key
# and the collector's visit to each new value. Each subclass repeats `acyclic`. This class must have no
# attributes, because `prefetch.pyx` expects the listpack in the first one.
@mypyc_attr(acyclic=True, allow_interpreted_subclasses=True)
class Structure:
    """A value that is not a string.

    The class has no metaclass, because ABCMeta slows every isinstance test. mypy and the registration of a
    type enforce the abstract methods.
    """

    @abstractmethod
    def type_name(self) -> bytes:
        """Return the reply of TYPE."""
        raise AssertionError

    @abstractmethod
    def encoding_name(self) -> bytes:
        """Return the reply of OBJECT ENCODING."""
        raise AssertionError

    @abstractmethod
    def size_bytes(self) -> int:
        """Return the memory that the value occupies, in O(1)."""
        raise AssertionError

    @abstractmethod
    def count(self) -> int:
        """Return the number of elements."""
        raise AssertionError

    @abstractmethod
    def copy(self) -> Structure:
        """Return a value that changes independently of this one."""
        raise AssertionError

    @abstractmethod
    def add_to_digest(self, digest: Digest) -> None:
        """Add the type and the content, in a way that does not depend on the encoding."""
        raise AssertionError

    @abstractmethod
    def snapshot_view(self) -> SnapshotView:
        """Return a view of the value as it is now, without a noticeable pause.

        A small value returns a view of its copy. A large value returns a live view, notifies the view before
        each change, and overrides `open_views` and `close_view`.
        """
        raise AssertionError

    @abstractmethod
    def free_some(self, pieces: int) -> bool:
        """Free this many pieces of a discarded value. Return whether more remain.

        The lazy-free queue frees the `element_table` itself.
        """
        raise AssertionError

    def open_views(self) -> list[SnapshotView]:
        """Return the live views of this object."""
        return []

    def close_view(self, view: SnapshotView) -> None:
        """Stop notifying a live view. Replace the list of views, because a change may be iterating it."""

    def element_table(self) -> Table | None:
        """Return the hash table of the elements, if there is one, for prefetching and lazy freeing."""
        return None

    def may_hold_compressed(self) -> bool:
        """Return whether elements may be compressed, so that `size_bytes` understates their length."""
        return False

    def inline_kind(self) -> int:
        """Return the type byte if the bucket stores `inline_content` instead of this object.

        `size_bytes` must then equal `size_of_packed` for the length of that content.
        """
        return NOT_INLINE

    def inline_content(self) -> bytes:
        """Return the bytes from which `redoubt.data.types.inline` recreates the value."""
        raise AssertionError


@mypyc_attr(allow_interpreted_subclasses=True)
class SnapshotView:
    """A value as it was at one moment, which a snapshot reads in steps while commands change the original.

    This base class holds an immutable value or a private copy. A subclass that sets `is_live` holds the
    original, and saves each unread part before the part changes.
    """

    def __init__(self, value: Value) -> None:
        self.value = value
        # Whether commands can change `value`. If so, read it only through the subclass.
        self.is_live = False
        # Whether the key has dropped a live value, which its last view must then free.
        self.is_abandoned = False
        # False if only Redoubt reads the output, so that parts which only Redis needs can be left out.
        self.is_portable = True
        # The memory that exists only for this view, and a callback that receives each change of it.
        self.held_bytes = 0
        self.on_held: Callable[[int], None] | None = None

    def hold(self, size_bytes: int) -> None:
        """Account for memory that the view takes, or releases if the size is negative."""
        self.held_bytes += size_bytes
        if self.on_held is not None:
            self.on_held(size_bytes)

    def abandon(self) -> None:
        """Record that no key holds the value any more."""
        if not self.is_abandoned:
            self.is_abandoned = True
            self.hold(size_of(self.value))

    def close(self) -> None:
        """Stop reading. Call this once."""
        value = self.value
        if self.is_live and isinstance(value, (Structure, GrowableText)):
            value.close_view(self)
        self.hold(-self.held_bytes)

    def owned_values(self) -> list[Value]:
        """Return the values that exist only for this view and are freed after `close`."""
        return [self.value] if self.is_abandoned or not self.is_live else []


@mypyc_attr(acyclic=True)
class GrowableText:
    """A string that is changed in place. The keyspace owns the buffer, and readers receive copies."""

    def __init__(self, content: bytes | bytearray) -> None:
        self.buffer = bytearray(content)
        self.views: list[TextView] | None = None

    def writable(self, first: int = 0, past: int = INTEGER_MAX) -> bytearray:
        """Return the buffer for a write to the range [first, past), after notifying the live views."""
        if self.views is not None:
            for view in self.views:
                view.before_change(first, past)
        return self.buffer

    def close_view(self, view: SnapshotView) -> None:
        """Stop notifying a view."""
        self.views = [other for other in self.views or [] if other is not view] or None

    def append(self, tail: bytes) -> int:
        """Append `tail` and return the new length. Amortized O(len(tail))."""
        self.buffer += tail
        return len(self.buffer)

    def overwrite(self, offset: int, patch: bytes) -> int:
        """Write `patch` at `offset`, pad any gap with zero bytes, and return the new length."""
        if MOVED_BYTES_MIN <= len(self.buffer) < offset + len(patch):
            self.buffer = with_capacity(self.buffer, offset + len(patch))
        buffer = self.writable(offset, offset + len(patch))
        _write_range(buffer, offset, patch)
        return len(buffer)

    def slice(self, first: int, past: int) -> bytes:
        """Return the bytes in the range [first, past)."""
        return _read_range(self.buffer, first, past)

    def content(self) -> bytes:
        """Return a copy of the whole string, O(n)."""
        return bytes(self.buffer)

    def inline_kind(self) -> int:
        return INLINE_GROWABLE if len(self.buffer) <= INLINE_TEXT_MAX else NOT_INLINE

    def size_bytes(self) -> int:
        """Return the allocated size, including spare capacity."""
        if self.inline_kind():
            return size_of_packed(len(self.buffer))
        return 80 + _allocated_bytes(self.buffer)


class TextView(SnapshotView):
    """A view of a long string. For a `GrowableText`, it saves each page before its first change."""

    def __init__(self, text: bytes | GrowableText) -> None:
        super().__init__(text)
        self.length = len(text.buffer) if isinstance(text, GrowableText) else len(text)
        self._pages: dict[int, bytes] = {}
        self.attach(text)

    def attach(self, text: bytes | GrowableText) -> None:
        """Read from this object. The content of bytes can move into a `GrowableText`."""
        self.value = text
        if isinstance(text, GrowableText):
            self.is_live = True
            text.views = [*(text.views or []), self]

    def before_change(self, first: int, past: int) -> None:
        """Save the pages of the range [first, past), which is about to change."""
        for at in range(first - first % PAGE_BYTES, min(past, self.length), PAGE_BYTES):
            if at not in self._pages:
                self._pages[at] = self._page(at)
                self.hold(PAGE_BYTES)

    def slice(self, first: int, past: int) -> bytes:
        """Return the bytes in the range [first, past). Both bounds must be page-aligned."""
        past = min(past, self.length)
        if not self._pages:
            return self._current(first, past)
        return b"".join([self._pages.get(at) or self._page(at) for at in range(first, past, PAGE_BYTES)])

    def _page(self, at: int) -> bytes:
        return self._current(at, min(at + PAGE_BYTES, self.length))

    def _current(self, first: int, past: int) -> bytes:
        text = self.value
        if isinstance(text, GrowableText):
            return text.slice(first, past)
        assert isinstance(text, bytes)
        return text[first:past]


# Commands work with `Text`. The keyspace and hashes hold `StoredText`.
Text = bytes | int | GrowableText
StoredText = Text | CompressedText
# Any value of a key.
Value = StoredText | Structure


def text_bytes(value: StoredText) -> bytes:
    """Return the bytes of a string in any of its four representations."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, int):
        return integer_text(value)
    return value.content()


def size_of(value: Value | float) -> int:
    """Return the size of a value or a score in its bucket."""
    if isinstance(value, bytes):
        return size_of_text(len(value))
    if isinstance(value, int):
        return PACKED_NUMBER_BYTES if PACKED else INTEGER_BYTES
    if isinstance(value, float):
        return PACKED_NUMBER_BYTES if PACKED else FLOAT_BYTES
    return value.size_bytes()


def size_of_packed(length: int) -> int:
    """Return the size of a value that consists of one listpack, intset or text of this length."""
    if length < SHORT_MAX:
        return 1 + length
    return size_of_length(length) + (0 if length <= INLINE_MAX else STRUCTURE_BYTES)


def is_inline(value: Value) -> bool:
    """Return whether each lookup of the value creates a temporary object."""
    return isinstance(value, (Structure, GrowableText)) and value.inline_kind() != NOT_INLINE


def copy_of(value: Value) -> Value:
    """Return a value that changes independently of this one."""
    if isinstance(value, Structure):
        return value.copy()
    return GrowableText(value.buffer) if isinstance(value, GrowableText) else value


def type_name(value: Value) -> bytes:
    """Return the type name for TYPE and SCAN."""
    return value.type_name() if isinstance(value, Structure) else b"string"


def encoding_name(value: Value) -> bytes:
    """Return the reply of OBJECT ENCODING."""
    if isinstance(value, bytes):
        # A numeric string stays bytes until it is used as a number. Redis converts it immediately, so clients
        # expect "int".
        if parse_integer(value) is not None:
            return b"int"
        return b"embstr" if len(value) <= EMBSTR_LENGTH_MAX else b"raw"
    if isinstance(value, int):
        return b"int"
    return value.encoding_name() if isinstance(value, Structure) else b"raw"


def snapshot_view_of(value: Value) -> SnapshotView:
    """Return a view of the value as it is now. The caller must close the view."""
    if isinstance(value, Structure):
        return value.snapshot_view()
    if isinstance(value, GrowableText) and len(value.buffer) > PAGE_BYTES:
        return TextView(value)
    return SnapshotView(copy_of(value))


def open_views_of(value: Value) -> list[SnapshotView]:
    """Return the live views of this object."""
    if isinstance(value, Structure):
        return value.open_views()
    if isinstance(value, GrowableText) and value.views is not None:
        return [*value.views]
    return []


def value_digest(value: Value, is_expiring: bool) -> bytes:
    """Return the reply of DEBUG DIGEST-VALUE."""
    digest = Digest()
    add_value(digest, value, is_expiring)
    return digest.hex()


def add_value(digest: Digest, value: Value, is_expiring: bool) -> None:
    """Add a value and whether its key has a TTL. The expiry time is left out: it shifts between servers."""
    if isinstance(value, Structure):
        value.add_to_digest(digest)
    else:
        digest.mix_type(OBJECT_STRING)
        digest.mix(text_bytes(value))
    if is_expiring:
        digest.add(b"!!expire!!")
