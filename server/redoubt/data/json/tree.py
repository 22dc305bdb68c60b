"""The immutable B-tree that holds the members of a large array or object. `nodes.py` is the interface.

A leaf holds consecutive members as the text of a small container, such as `{"a":1,"b":2}`. A large member has
a leaf of its own, such as `{"c":0}`, in which the zero stands for `Piece.nested`. A change copies one leaf
and its ancestors, and shares everything else with the previous version. The builder packs a long run of
floats into one binary leaf (`packed_floats.py`), which a change turns into text.

The leaves of an object have ascending tags, by which `NameIndex` refers to them. The parts of a split leaf
keep its tag, so a split does not change the index.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.data.json.name_index import NameIndex
from redoubt.data.json.packed_floats import is_packed, unpacked
from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.object_sizes import size_of_length
from redoubt.data.native.text import json_scan

# A value up to this length is stored as text. Searching such a text takes a few microseconds.
TEXT_BYTES_MAX: Final = 4096
# A new leaf ends with the member that reaches this length.
LEAF_BYTES: Final = 1024
CHILDREN_MAX: Final = 24
# The objects without their text: a leaf, an inner piece with its list, and a tree with its index.
LEAF_OVERHEAD_BYTES: Final = 88
INNER_OVERHEAD_BYTES: Final = 144
TREE_OVERHEAD_BYTES: Final = 160

# The first byte of a value, which determines its type.
OBJECT: Final = 0x7B
ARRAY: Final = 0x5B
STRING: Final = 0x22


class Piece:
    """A leaf, or an inner piece that has children and no text."""

    __slots__ = ("children", "count", "length", "nested", "size_bytes", "tag", "text")

    def __init__(self, text: bytes, count: int, tag: int, nested: Node | None = None) -> None:
        self.text = text
        self.nested = nested
        self.children: list[Piece] | None = None
        # The number of members, and the highest tag.
        self.count = count
        self.tag = tag
        # The length of the members' text, each with the bracket or comma before it.
        self.length = len(text) - 1
        self.size_bytes = LEAF_OVERHEAD_BYTES + size_of_length(len(text))
        if nested is not None:
            self.length += length_of(nested) - 1
            self.size_bytes += memory_of(nested)


class Tree:
    """An array or an object with at least one member."""

    def __init__(self, root: Piece, names: NameIndex | None, additions: int = 0) -> None:
        self.root = root
        # None for an array.
        self.names = names
        # The number of members that were added one by one.
        self.additions = additions


# A JSON value.
Node = bytes | Tree
# A quoted name, which is empty in an array, and a value.
Member = tuple[bytes, Node]


def length_of(node: Node) -> int:
    """Return the length of a value's text."""
    return len(node) if isinstance(node, bytes) else node.root.length + 1


def memory_of(node: Node) -> int:
    """Return the memory that a value takes as a separate object."""
    if isinstance(node, bytes):
        return size_of_length(len(node))
    return TREE_OVERHEAD_BYTES + node.root.size_bytes + (0 if node.names is None else node.names.size_bytes())


def depths_in(node: Node) -> Iterator[int]:
    """Yield the nesting depth that each leaf reaches within a value."""
    if isinstance(node, bytes):
        yield json_scan.depth(node)
        return
    waiting = [(node.root, 0)]
    while waiting:
        piece, above = waiting.pop()
        if piece.children is not None:
            waiting.extend([(child, above) for child in piece.children])
        elif isinstance(piece.nested, Tree):
            waiting.append((piece.nested.root, above + 1))
        elif is_packed(piece.text):
            yield above + 1
        else:
            yield above + (
                json_scan.depth(piece.text) if piece.nested is None else 1 + json_scan.depth(piece.nested)
            )


def items_per_member(container: bytes) -> int:
    """Return 2 for an object, whose members have names, and 1 for an array."""
    return 2 if container[0] == OBJECT else 1


def leaf_of(container: bytes, tag: int) -> Piece:
    """Return a leaf with all members of a container's text."""
    return Piece(container, json_scan.item_count(container) // items_per_member(container), tag)


def packed_leaf(content: bytes, count: int, text_length: int) -> Piece:
    """Return a leaf with packed floats, whose text as an array has this length."""
    leaf = Piece(content, count, 0)
    leaf.length = text_length - 1
    return leaf


def text_in(leaf: Piece) -> bytes:
    """Return a leaf as the text of a container."""
    return unpacked(leaf.text) if is_packed(leaf.text) else leaf.text


def members_in(piece: Piece) -> list[Member]:
    """Return the members of all leaves of a piece."""
    if piece.children is not None:
        return [member for child in piece.children for member in members_in(child)]
    items = json_scan.items(text_in(piece))
    if piece.nested is not None:
        return [(items[0] if len(items) == 2 else b"", piece.nested)]
    if piece.text[0] != OBJECT:
        return [(b"", item) for item in items]
    return [(items[at], items[at + 1]) for at in range(0, len(items), 2)]


def locate(piece: Piece, position: int) -> tuple[Piece, int]:
    """Return the leaf of a member, and the member's position in that leaf."""
    if piece.children is not None:
        for child in piece.children:
            if position < child.count:
                return locate(child, position)
            position -= child.count
    return piece, position


def find_tagged(piece: Piece, name: bytes, tag: int) -> int:
    """Return the position of a name that is in a leaf with this tag, or -1."""
    if piece.children is None:
        return json_scan.find_name(piece.text, name) if piece.tag == tag else -1
    before = 0
    for child in piece.children:
        if child.tag >= tag and (position := find_tagged(child, name, tag)) >= 0:
            return before + position
        if child.tag > tag:
            break
        before += child.count
    return -1


def splice(piece: Piece, first: int, past: int, members: list[Member]) -> list[Piece]:
    """Return the pieces that result from replacing the range [first, past) with other members."""
    if first == 0 and past == piece.count and not members:
        return []
    if piece.children is None:
        return _splice_leaf(piece, first, past, members)
    pieces: list[Piece] = []
    for child in piece.children:
        is_reached = first < child.count or (first == child.count and child is piece.children[-1])
        if is_reached and (past > 0 or members):
            pieces += splice(child, max(first, 0), min(past, child.count), members)
            members = []
        else:
            pieces.append(child)
        first -= child.count
        past -= child.count
    return _parents(pieces)


def extend(piece: Piece, leaves: list[Piece]) -> list[Piece]:
    """Return the pieces that result from appending leaves."""
    if piece.children is None:
        return [piece, *leaves]
    return _parents(piece.children[:-1] + extend(piece.children[-1], leaves))


def root_of(pieces: list[Piece]) -> Piece:
    """Join one or more pieces of the same height into a tree."""
    while len(pieces) > 1:
        pieces = _parents(pieces)
    children = pieces[0].children
    return root_of(children) if children is not None and len(children) == 1 else pieces[0]


def leaves_of(members: list[Member], tag: int) -> list[Piece]:
    """Pack at least one member into new leaves."""
    template = b"{%b}" if members[0][0] else b"[%b]"
    leaves = []
    run: list[bytes] = []
    length = 0
    for position, (name, value) in enumerate(members):
        text = _small_text(name, value)
        if text:
            run.append(text)
            length += len(text) + 1
        if run and (not text or length >= LEAF_BYTES or position == len(members) - 1):
            leaves.append(Piece(template % b",".join(run), len(run), tag))
            run, length = [], 0
        if not text:
            leaves.append(Piece(template % _small_text(name, b"0"), 1, tag, value))
    return leaves


def splice_text(container: bytes, first: int, past: int, members: list[Member]) -> bytes:
    """Replace the range [first, past) in a container's text. Return nothing if a new member is large."""
    parts = [_small_text(name, value) for name, value in members]
    if b"" in parts:
        return b""
    width = items_per_member(container)
    if first:
        parts.insert(0, container[1 : json_scan.item_start(container, first * width) - 1])
    if rest := container[json_scan.item_start(container, past * width) : -1]:
        parts.append(rest)
    return b"%b%b%b" % (container[:1], b",".join(parts), container[-1:])


def _splice_leaf(leaf: Piece, first: int, past: int, members: list[Member]) -> list[Piece]:
    is_text = leaf.nested is None and not is_packed(leaf.text)
    text = splice_text(leaf.text, first, past, members) if is_text else b""
    if 0 < len(text) <= LEAF_BYTES + TEXT_BYTES_MAX:
        return [Piece(text, leaf.count + len(members) - (past - first), leaf.tag)]
    old = members_in(leaf)
    return leaves_of(old[:first] + members + old[past:], leaf.tag)


def _small_text(name: bytes, value: Node) -> bytes:
    if isinstance(value, Tree) or len(value) > TEXT_BYTES_MAX:
        return b""
    return b"%b:%b" % (name, value) if name else value


def _parents(pieces: list[Piece]) -> list[Piece]:
    if len(pieces) > CHILDREN_MAX:
        half = len(pieces) // 2
        return _parents(pieces[:half]) + _parents(pieces[half:])
    parent = Piece(b"", 0, pieces[-1].tag)
    parent.children = untracked(pieces)
    parent.length, parent.size_bytes = 0, INNER_OVERHEAD_BYTES
    for piece in pieces:
        parent.count += piece.count
        parent.length += piece.length
        parent.size_bytes += piece.size_bytes
    return [parent]
