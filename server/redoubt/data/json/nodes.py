"""Read JSON values and derive changed values, whether a value is text or a `Tree`.

Finished values never change. A failed command therefore changes nothing, and COPY and snapshots only keep
a reference. A member is an element of an array or a name with its value, and is addressed by its position.
Names are in canonical form, with their quotes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.encodings.integers import parse_integer
from redoubt.data.encodings.json_text import decoded, with_sorted_names
from redoubt.data.json import tree
from redoubt.data.json.name_index import NameIndex
from redoubt.data.json.packed_floats import element_at, is_packed
from redoubt.data.json.tree import ARRAY, OBJECT, STRING, TEXT_BYTES_MAX, Member, Node, Piece, Tree, length_of
from redoubt.data.native.text import json_scan

# After this many additions to an object, a new tag begins. That bounds the leaves that a lookup searches.
ADDITIONS_PER_TAG: Final = 64
# Rebuilding this many members of a small object takes as long as changing one member.
REBUILT_RATIO: Final = 8
# For each byte of text, the parser and the Python objects take up to this much memory.
CONTAINER_EXPANSION: Final = 40
SCALAR_EXPANSION: Final = 4
_TYPE_NAMES: Final = {
    OBJECT: b"object", ARRAY: b"array", STRING: b"string",
    ord("t"): b"boolean", ord("f"): b"boolean", ord("n"): b"null",
}  # fmt: skip


def first_byte(node: Node) -> int:
    """Return the first byte of a value's text."""
    if isinstance(node, bytes):
        return node[0]
    return ARRAY if node.names is None else OBJECT


def is_container(node: Node) -> bool:
    """Return whether a value is an array or an object."""
    return first_byte(node) in (ARRAY, OBJECT)


def is_number(node: Node) -> bool:
    """Return whether a value is an integer or a float."""
    return first_byte(node) not in _TYPE_NAMES


def json_type(node: Node) -> bytes:
    """Return the name of a value's type, as in JSON.TYPE."""
    if is_number(node):
        return b"integer" if text_of(node).lstrip(b"-").isdigit() else b"number"
    return _TYPE_NAMES[first_byte(node)]


def number_of(node: Node) -> int | float:
    """Return the value of a number. As in Redis, arithmetic uses signed 64-bit integers or doubles."""
    integer = parse_integer(text_of(node))
    if integer is None:
        return float(text_of(node))
    return integer


def content_of(string: Node) -> bytes:
    """Return a string or a name without its quotes and escapes."""
    text = text_of(string)
    return str(decoded(text)).encode() if b"\\" in text else text[1:-1]


def text_of(node: Node) -> bytes:
    """Return the canonical text of a value."""
    return node if isinstance(node, bytes) else text_between(node, 0, length_of(node))


def text_between(node: Node, first: int, past: int) -> bytes:
    """Return the range [first, past) of a value's text, without visiting the rest."""
    parts = []
    pending: list[Node | Piece] = [node]
    offset = opened_at = 0
    while pending and offset < past:
        part = pending.pop()
        length = part.length if isinstance(part, Piece) else length_of(part)
        if offset + length <= first:
            offset += length
        elif isinstance(part, bytes):
            parts.append(part[max(first - offset, 0) : past - offset])
            offset += length
        elif isinstance(part, Tree):
            pending += [b"]" if part.names is None else b"}", part.root]
            opened_at = offset
        elif part.children is not None:
            pending += part.children[::-1]
        else:
            text = tree.text_in(part)
            pending += [text[1:-1]] if part.nested is None else [part.nested, text[1:-2]]
            pending.append(text[:1] if offset == opened_at else b",")
    return b"".join(parts)


def decoding_bytes(node: Node) -> int:
    """Estimate the memory that a value takes as Python objects, as in `are_equal`."""
    return length_of(node) * (CONTAINER_EXPANSION if is_container(node) else SCALAR_EXPANSION)


def are_equal(left: Node, right: Node) -> bool:
    """Compare two values. The order of names does not matter, and an integer never equals a float."""
    if length_of(left) != length_of(right) or not is_container(left):
        return left == right
    one, other = text_of(left), text_of(right)
    return one == other or (b"{" in one and with_sorted_names(one) == with_sorted_names(other))


def member_count(container: Node) -> int:
    """Return the length of an array or an object."""
    return _root(container).count


def members_of(container: Node) -> list[Member]:
    """Return all members in order."""
    return tree.members_in(_root(container))


def members_from(container: Node, position: int) -> list[Member]:
    """Return the next few members. Start at 0 and continue after them, to visit a large container leanly."""
    return tree.members_in(tree.locate(_root(container), position)[0])


def members_until(container: Node, past: int) -> tuple[int, list[Member]]:
    """Return the last few members before a position, and the position of the first of them."""
    leaf, offset = tree.locate(_root(container), past - 1)
    return past - 1 - offset, tree.members_in(leaf)[: offset + 1]


def member_at(container: Node, position: int) -> Member:
    """Return the member at a valid position."""
    if isinstance(container, Tree):
        leaf, position = tree.locate(container.root, position)
        if is_packed(leaf.text):
            return b"", element_at(leaf.text, position)
        return member_at(leaf.text, position) if leaf.nested is None else tree.members_in(leaf)[0]
    start = json_scan.item_start(container, position * tree.items_per_member(container))
    end = json_scan.item_end(container, start, len(container))
    if container[0] == ARRAY:
        return b"", container[start:end]
    return container[start:end], container[end + 1 : json_scan.item_end(container, end + 1, len(container))]


def position_of(node: Node, name: bytes) -> int:
    """Return the position of a name, or -1 if the value is not an object that has the name."""
    if isinstance(node, bytes):
        return json_scan.find_name(node, name) if node[0] == OBJECT else -1
    if node.names is not None:
        for tag in node.names.tags(name):
            if (position := tree.find_tagged(node.root, name, tag)) >= 0:
                return position
    return -1


def find_element(array: Node, wanted: Node, first: int, past: int) -> int:
    """Return the position of the first equal element in the range [first, past), or -1."""
    while first < past:
        leaf, skipped = tree.locate(_root(array), first)
        for _, element in tree.members_in(leaf)[skipped : skipped + past - first]:
            if are_equal(element, wanted):
                return first
            first += 1
    return -1


def spliced(container: Node, first: int, past: int, members: list[Member]) -> Node:
    """Replace the range [first, past). To change the names of an object, use `with_member` or `without`."""
    if isinstance(container, Tree):
        pieces = tree.splice(container.root, first, past, members)
        if not pieces:
            return b"[]" if container.names is None else b"{}"
        return compacted(Tree(tree.root_of(pieces), container.names, container.additions))
    text = tree.splice_text(container, first, past, members)
    if 0 < len(text) <= TEXT_BYTES_MAX:
        return text
    old = members_of(container)
    grown: Node = container[:1] + container[-1:]
    for leaf in tree.leaves_of(old[:first] + members + old[past:], 0):
        grown = with_leaf(grown, leaf)
    return grown


def with_member(container: Node, name: bytes, value: Node) -> Node:
    """Set a member of an object. A new member becomes the last."""
    members: list[Member] = [(name, value)]
    if (position := position_of(container, name)) >= 0:
        return spliced(container, position, position + 1, members)
    root = _root(container)
    if isinstance(container, bytes):
        return spliced(container, root.count, root.count, members)
    if container.additions % ADDITIONS_PER_TAG:
        root = tree.root_of(tree.splice(root, root.count, root.count, members))
    else:
        root = tree.root_of(tree.extend(root, tree.leaves_of(members, root.tag + 1)))
    assert container.names is not None
    names = container.names.copy()
    names.add(name, root.tag)
    return Tree(root, names, container.additions + 1)


def without(container: Node, position: int) -> Node:
    """Remove a member of an array or an object."""
    if isinstance(container, Tree) and container.names is not None:
        container = _unindexed(container, position, [member_at(container, position)[0]])
    return spliced(container, position, position + 1, [])


def without_all(container: Node, positions: list[int]) -> Node:
    """Remove members at descending positions, and copy each leaf only once."""
    if len(positions) == 1:
        return without(container, positions[0])
    done = 0
    while done < len(positions):
        past = positions[done] + 1
        first, members = members_until(container, past)
        removed: list[bytes] = []
        while done < len(positions) and positions[done] >= first:
            removed.append(members.pop(positions[done] - first)[0])
            done += 1
        container = spliced(_unindexed(container, first, removed), first, past, members)
    return container


def merged(target: Node, patch: Node, charge: Callable[[int, bool], None] | None = None) -> Node:
    """Apply a merge patch (RFC 7396).

    Before each object, `charge` receives the number of members, and whether they are changed one by one.
    """
    if first_byte(patch) != OBJECT:
        return patch
    if first_byte(target) != OBJECT:
        target = b"{}"
    done, count = 0, member_count(patch)
    if (
        isinstance(target, bytes)
        and isinstance(patch, bytes)
        and member_count(target) <= REBUILT_RATIO * count
    ):
        if charge is not None:
            charge(count, False)
        return _merged_texts(target, patch, charge)
    if charge is not None:
        charge(count, True)
    while done < count:
        for name, value in members_from(patch, done):
            done += 1
            position = position_of(target, name)
            if value != b"null":
                old = member_at(target, position)[1] if position >= 0 else b"null"
                target = with_member(target, name, merged(old, value, charge))
            elif position >= 0:
                target = without(target, position)
    return target


def with_leaf(unfinished: Node, leaf: Piece) -> Tree:
    """Append a new leaf that has only new names. This consumes `unfinished`, which must not be shared."""
    if isinstance(unfinished, Tree):
        leaf.tag = unfinished.root.tag + 1
        grown = Tree(tree.root_of(tree.extend(unfinished.root, [leaf])), unfinished.names)
    elif len(unfinished) > 2:
        return with_leaf(with_leaf(b"", _root(unfinished)), leaf)
    else:
        grown = Tree(leaf, NameIndex([b""], 0) if leaf.text[0] == OBJECT else None)
    if grown.names is not None:
        for name in json_scan.items(leaf.text)[::2]:
            grown.names.add(name, leaf.tag)
    return grown


def compacted(node: Node) -> Node:
    """Turn a small tree into text. The margin keeps a value near the limit from changing back and forth."""
    return text_of(node) if length_of(node) <= TEXT_BYTES_MAX // 2 else node


def _unindexed(container: Node, position: int, removed: list[bytes]) -> Node:
    """Remove names of the leaf at a position from a large object's index. The caller removes the members."""
    if isinstance(container, bytes) or container.names is None:
        return container
    names, tag = container.names.copy(), tree.locate(container.root, position)[0].tag
    for name in removed:
        names.remove(name, tag)
    return Tree(container.root, names, container.additions)


def _merged_texts(target: bytes, patch: bytes, charge: Callable[[int, bool], None] | None) -> Node:
    """Merge two small objects, and build the result only once."""
    values = dict(members_of(target))
    for name, value in members_of(patch):
        if value == b"null":
            values.pop(name, None)
        else:
            values[name] = merged(values.get(name, b"null"), value, charge)
    return spliced(b"{}", 0, 0, list(values.items()))


def _root(container: Node) -> Piece:
    return container.root if isinstance(container, Tree) else tree.leaf_of(container, 0)
