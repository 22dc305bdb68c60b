"""Copy and compare function libraries, which SCAN and notifications miss because they are not keys.

Every master of the target gets the libraries of all source masters. The replicators copy the libraries, and
`compare.py` checks them during the write pause.
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from redoubt.follow.reader import Reader
from redoubt.follow.target_shards import FollowTarget
from redoubt.follow.values import EXTRA, MISSING

Libraries = dict[bytes, bytes]
"""The code of each library, by name."""


def libraries_of(sources: Iterable[Reader]) -> Libraries | None:
    """Return the libraries of all source masters, or None if any master refuses. Raises TransferError."""
    found: Libraries = {}
    for source in sources:
        own = source.libraries()
        if own is None:
            return None
        found |= own
    return found


def library_differences(wanted: Libraries, target: FollowTarget) -> list[str]:
    """Describe each library that differs on some master of the target. Raises TransferError."""
    texts: dict[bytes, str] = {}
    for shard in target.shards:
        found = shard.reader.libraries() or {}
        for name in sorted(wanted | found):
            if wanted.get(name) != found.get(name):
                texts[name] = (
                    MISSING if name not in found else "has different code" if name in wanted else EXTRA
                )
    return [f"function library {str(name)[1:]} {text}" for name, text in texts.items()]


def copy_libraries(
    wanted: Libraries, target: FollowTarget, deletable: Container[bytes] | None = None
) -> None:
    """Queue the commands that give every shard these libraries. Raises TransferError.

    `deletable` lists the other libraries that may be deleted. None means all.
    """
    for shard in target.shards:
        found = shard.reader.libraries() or {}
        for name, code in found.items():
            # A changed library is deleted first, because one of its functions may have moved to another.
            if wanted.get(name) != code and (name in wanted or deletable is None or name in deletable):
                shard.apply(0, [b"FUNCTION", b"DELETE", name])
        for name, code in wanted.items():
            if found.get(name) != code:
                shard.apply(0, [b"FUNCTION", b"LOAD", b"REPLACE", code])
