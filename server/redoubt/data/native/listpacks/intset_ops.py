"""Operations on an intset whose members are given and returned as strings.

`redoubt.data.encodings.intset` defines the byte format. A string that is not a canonical 64-bit integer is
never a member. In `intset_ops.pyx`, each operation is one call, and a write makes one new intset.
"""

from __future__ import annotations

from redoubt.data.encodings import intset
from redoubt.data.encodings.integers import parse_integer


def contains(pack: bytes, member: bytes) -> bool:
    """Return whether a member exists."""
    number = parse_integer(member)
    return number is not None and intset.has(pack, number)


def select(pack: bytes, members: list[bytes], is_present: bool) -> list[bytes]:
    """Return those of `members` that the set contains, or those that the set lacks."""
    return [member for member in members if contains(pack, member) == is_present]


def texts_at(pack: bytes, index: int, count: int) -> list[bytes]:
    """Return `count` members from an index on, in ascending order. The members must exist."""
    return [b"%d" % intset.number_at(pack, place) for place in range(index, index + count)]


def add_members(pack: bytes, members: list[bytes], members_max: int) -> bytes | None:
    """Add members. Return None if a member is not an integer, or if a new member exceeds `members_max`."""
    for member in members:
        number = parse_integer(member)
        if number is None:
            return None
        if not intset.has(pack, number):
            if intset.length(pack) >= members_max:
                return None
            pack = intset.added(pack, number)
    return pack


def without(pack: bytes, members: list[bytes]) -> bytes:
    """Remove the members that exist."""
    for member in members:
        number = parse_integer(member)
        if number is not None and intset.has(pack, number):
            pack = intset.removed(pack, number)
    return pack
