"""A JSON document as the value of a key.

The content is an immutable `Node` (`redoubt.data.json`), and a change replaces `root`. A copy or a snapshot
view shares the old root. Each key is accounted with its full size, even if it shares memory with a copy.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.json.nodes import text_of
from redoubt.data.json.tree import Node, Piece, Tree, memory_of
from redoubt.data.storage.sizes import SHORT_MAX
from redoubt.data.types.digest import Digest
from redoubt.data.types.value import (
    INLINE_JSON,
    NOT_INLINE,
    STRUCTURE_BYTES,
    SnapshotView,
    Structure,
    Value,
    size_of_packed,
)

# Freeing this many leaves takes about as long as freeing one bucket, which is the unit of lazy freeing.
LEAVES_PER_PIECE: Final = 8


@mypyc_attr(acyclic=True)
class JsonDocument(Structure):
    """The value of a JSON key."""

    def __init__(self, root: Node) -> None:
        self.root = root
        self.views: list[SnapshotView] | None = None
        # The parts that remain to be freed after the document was discarded.
        self.garbage: list[Node | Piece] | None = None

    def replace_root(self, root: Node, written_bytes: int) -> None:
        """Install a new version, of which about `written_bytes` are not shared with the old version."""
        if self.views is not None:
            dropped_bytes = max(memory_of(self.root) + written_bytes - memory_of(root), 0)
            for view in self.views:
                view.hold(min(dropped_bytes, max(memory_of(root_in(view)) - view.held_bytes, 0)))
        self.root = root

    def type_name(self) -> bytes:
        return b"ReJSON-RL"

    def encoding_name(self) -> bytes:
        return b"raw"

    def size_bytes(self) -> int:
        root = self.root
        if isinstance(root, bytes) and len(root) < SHORT_MAX:
            return size_of_packed(len(root))
        return STRUCTURE_BYTES + memory_of(root)

    def inline_kind(self) -> int:
        root = self.root
        return INLINE_JSON if isinstance(root, bytes) and len(root) < SHORT_MAX else NOT_INLINE

    def inline_content(self) -> bytes:
        assert isinstance(self.root, bytes)
        return self.root

    def count(self) -> int:
        """Return the size in bytes, because the members of the root say little about a document's size."""
        return self.size_bytes()

    def copy(self) -> Structure:
        return JsonDocument(self.root)

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix(self.type_name())
        digest.mix(text_of(self.root))

    def snapshot_view(self) -> SnapshotView:
        if isinstance(self.root, bytes):
            return SnapshotView(self.copy())
        view = JsonView(self)
        self.views = [*self.open_views(), view]
        return view

    def open_views(self) -> list[SnapshotView]:
        return self.views or []

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.open_views() if other is not view] or None

    def free_some(self, pieces: int) -> bool:
        """Drop references from the top down. The parts stay intact, because a copy may share them."""
        if self.garbage is None:
            self.garbage, self.root = [self.root], b"null"
        for _ in range(pieces * LEAVES_PER_PIECE):
            if not self.garbage:
                break
            self.garbage += _parts_of(self.garbage.pop())
        return bool(self.garbage)


class JsonView(SnapshotView):
    """A large document as it was. The view is live so that it is charged only for what changes."""

    def __init__(self, document: JsonDocument) -> None:
        super().__init__(document)
        self.is_live = True
        self.root = document.root

    def owned_values(self) -> list[Value]:
        """Include the old version of a changed document."""
        owned = super().owned_values()
        if isinstance(self.value, JsonDocument) and self.value.root is not self.root:
            owned.append(JsonDocument(self.root))
        return owned


def root_in(view: SnapshotView) -> Node:
    """Return the content that a view of a document shows."""
    if isinstance(view, JsonView):
        return view.root
    assert isinstance(view.value, JsonDocument)
    return view.value.root


def _parts_of(part: Node | Piece) -> Sequence[Node | Piece]:
    if isinstance(part, Tree):
        return [part.root] if part.names is None else [part.root, *part.names.buckets]
    if isinstance(part, Piece):
        return (part.children or []) if part.nested is None else [part.nested]
    return []
