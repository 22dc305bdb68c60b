"""Turn JSON text of any size into a `Node`, in steps of about one leaf.

The builder cuts a large container at its commas and validates each run of members as a small container. A
large document therefore never exists as Python objects, and a loader can pause between any two steps.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from redoubt.data.encodings.json_text import (
    DEPTH_MAX,
    TOO_DEEP,
    JsonError,
    decoded,
    encoded,
    has_rounded_number,
)
from redoubt.data.json import nodes, tree
from redoubt.data.json.packed_floats import packed
from redoubt.data.json.query import UNCHECKED_BYTES_MAX
from redoubt.data.json.tree import LEAF_BYTES, OBJECT, TEXT_BYTES_MAX, Member, Node, Piece, length_of
from redoubt.data.native.text import json_scan

# An RDB file stores a document as one string, and this is the limit of such a string.
DOCUMENT_BYTES_MAX: Final = 512 * 1024 * 1024
TOO_LARGE: Final = f"a JSON document can have at most {DOCUMENT_BYTES_MAX} bytes"
# A packed leaf has the floats of this much text, which is enough for a vector of 512 doubles.
PACKED_TEXT_BYTES_MAX: Final = 12 * 1024
PACKED_TEXT_BYTES_MIN: Final = 256

_COMMA: Final = 0x2C
_COLON: Final = 0x3A
_NOT_SPACE: Final = re.compile(rb"[^ \t\r\n]")
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_canonical: Final = json_scan.canonical
_item_end: Final = json_scan.item_end


def parse(text: bytes, require: Callable[[int], None] | None = None) -> Node:
    """Return the value of a JSON text, or raise JsonError. `require` can refuse each large allocation."""
    if len(text) <= TEXT_BYTES_MAX:
        return _canonical(text)
    builder = Builder(text, require)
    while builder.result is None:
        builder.step()
    return builder.result


def check_length(length: int) -> None:
    """Raise JsonError if a document with a text of this length is too large."""
    if length > DOCUMENT_BYTES_MAX:
        raise JsonError(TOO_LARGE)


class Builder:
    """Call `step` until `result` is set. The constructor and each step may raise JsonError."""

    def __init__(
        self, text: bytes, require: Callable[[int], None] | None = None, watches_numbers: bool = False
    ) -> None:
        check_length(len(text))
        self._watches_numbers = watches_numbers
        # Whether the value of a number has changed so far. Set only with `watches_numbers`.
        self.has_rounded = False
        self._require = require
        self._unchecked_bytes = 0
        self.result: Node | None = None
        # The unfinished containers, outermost first, and the name of each in its parent.
        self.containers: list[Node] = []
        self._names: list[bytes] = []
        self._text = text
        self._at = 0
        # The text before this offset is known not to be worth packing.
        self._unpacked_until = 0
        if self._open(b""):
            self._allocate(len(text) + len(text) // 4)
        else:
            self._allocate(nodes.SCALAR_EXPANSION * len(text))
            self.result = self._canonical_of(text)

    def step(self) -> None:
        """Read a run of small members or one large scalar, or enter a large container."""
        self._peek()  # Whitespace alone must not count as a large member.
        if (floats := self._read_floats()) is not None:
            self._add(floats)
        elif (end := self._run_end()) >= 0:
            self._read_run(end)
        else:
            name = self._read_name() if self._brackets() == b"{}" else b""
            if self._open(name):
                return
            self._add(tree.leaves_of([(name, self._read_item())], 0)[0])
        while self.containers and self._peek() != b",":
            self._close()
        self._at += 1

    def consumed_bytes(self) -> int:
        """Return the length of the text that no later step reads."""
        return self._at

    def _read_floats(self) -> Piece | None:
        """Consume the next elements if they are many floats that take less memory when packed."""
        text, start = self._text, self._at
        if start < self._unpacked_until or text[start : start + 1] not in b"-0123456789":
            return None
        end = text.find(b"]", start, start + PACKED_TEXT_BYTES_MAX)
        if end < 0:
            end = text.rfind(b",", start, start + PACKED_TEXT_BYTES_MAX)
        self._unpacked_until = end
        if (
            end - start < PACKED_TEXT_BYTES_MIN
            or text.find(b".", start, end) < 0
            or self._brackets() != b"[]"
        ):
            return None
        self._allocate(nodes.SCALAR_EXPANSION * (end - start))
        try:
            values = decoded(b"[%b]" % text[start:end])
        except JsonError:  # The run has other values, or an error that the caller locates.
            return None
        if set(map(type, values)) != {float}:
            return None
        content, run = packed(values), encoded(values)
        if len(content) >= len(run):
            return None
        if self._watches_numbers and run[1:-1] != text[start:end]:
            rewritten = set(text[start:end].split(b",")) - set(run[1:-1].split(b","))
            self.has_rounded = self.has_rounded or has_rounded_number(b",".join(rewritten))
        self._at = end
        return tree.packed_leaf(content, len(values), len(run))

    def _run_end(self) -> int:
        """Return the end of the members that form the next leaf, or -1 if the next member is large."""
        text, end = self._text, -1
        limit = min(self._at + TEXT_BYTES_MAX, len(text))
        at = _item_end(text, self._at, limit)
        while at < limit:
            if text[at] != _COLON:
                end = at
                if text[at] != _COMMA or at - self._at >= LEAF_BYTES:
                    break
            at = _item_end(text, at + 1, limit)
        return end

    def _read_run(self, end: int) -> None:
        brackets = self._brackets()
        run = self._read(end, brackets)
        if len(self.containers) - 1 + json_scan.depth(run) > DEPTH_MAX:
            raise JsonError(TOO_DEEP)
        if run != brackets:
            self._add(tree.leaf_of(run, 0))
        elif self.containers[-1] != brackets or self._peek() == b",":
            raise JsonError("expected value", end)

    def _read_name(self) -> bytes:
        if self._peek() != b'"':
            raise JsonError("key must be a string", self._at)
        name = self._read_item()
        self._expect(b":", "expected `:`")
        return name

    def _read_item(self) -> bytes:
        return self._read(_item_end(self._text, self._at, len(self._text)), b"")

    def _read(self, end: int, brackets: bytes) -> bytes:
        """Consume the text up to `end`. Return its canonical form, inside the brackets if there are any."""
        start, self._at = self._at, end
        # The canonical form of a run of numbers can be this much longer, too.
        self._allocate(nodes.SCALAR_EXPANSION * (end - start))
        try:
            return self._canonical_of(brackets[:1] + self._text[start:end] + brackets[1:])
        except JsonError as error:
            if error.offset >= 0:
                error.offset += start - len(brackets) // 2
            raise

    def _canonical_of(self, text: bytes) -> bytes:
        result: bytes = _canonical(text)
        if self._watches_numbers and result != text and has_rounded_number(text):
            self.has_rounded = True
        return result

    def _allocate(self, size_bytes: int) -> None:
        self._unchecked_bytes += size_bytes
        if self._require is not None and self._unchecked_bytes > UNCHECKED_BYTES_MAX:
            self._require(self._unchecked_bytes)
            self._unchecked_bytes = 0

    def _add(self, leaf: Piece) -> None:
        """Append a leaf. A repeated name keeps its first position and gets its last value."""
        container, leaves = self.containers[-1], [leaf]
        if leaf.text[0] == OBJECT:
            new: list[Member] = []
            for name, value in tree.members_in(leaf):
                if nodes.position_of(container, name) < 0:
                    new.append((name, value))
                else:
                    container = nodes.with_member(container, name, value)
            if len(new) < leaf.count:
                leaves = tree.leaves_of(new, 0) if new else []
        for each in leaves:
            container = nodes.with_leaf(container, each)
        check_length(length_of(container))
        self.containers[-1] = container

    def _open(self, name: bytes) -> bool:
        """Enter the next value if the value is a container."""
        opening = self._peek()
        if opening not in (b"[", b"{"):
            return False
        if len(self.containers) == DEPTH_MAX:
            raise JsonError(TOO_DEEP)
        self.containers.append(b"[]" if opening == b"[" else b"{}")
        self._names.append(name)
        self._at += 1
        return True

    def _close(self) -> None:
        closing = self._brackets()[1:]
        self._expect(closing, f"expected `,` or `{closing.decode()}`")
        name, container = self._names.pop(), nodes.compacted(self.containers.pop())
        if self.containers:
            self._add(tree.leaves_of([(name, container)], 0)[0])
        else:
            self._expect(b"", "trailing characters")
            self.result = container

    def _brackets(self) -> bytes:
        return b"{}" if nodes.first_byte(self.containers[-1]) == OBJECT else b"[]"

    def _expect(self, wanted: bytes, reason: str) -> None:
        if self._peek() != wanted:
            raise JsonError(reason, self._at)
        self._at += 1

    def _peek(self) -> bytes:
        """Skip whitespace. Return the next byte, or nothing at the end."""
        found = _NOT_SPACE.search(self._text, self._at)
        self._at = len(self._text) if found is None else found.start()
        return self._text[self._at : self._at + 1]
