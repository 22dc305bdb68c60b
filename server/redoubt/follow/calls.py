"""Find the keys of a replicated command, and decide where the command goes on the target.

Most commands have their keys on one master of the target and are replayed unchanged. The exceptions:

- DEL, UNLINK and MSET are split by key.
- SCRIPT and FUNCTION go to every master. Pub/Sub messages are dropped.
- `applier.py` handles the commands that empty or swap databases.
- Other commands with keys on several masters (SUNIONSTORE, RENAME, ...) cannot run on the target. The keys
  that they write are copied from the source instead. For a Redis Cluster or Valkey Cluster, that also applies
  to keys in several slots of one master.

The functions are pure. Source: the commands that Redis 2.8 to 8 and Valkey 9 send to replicas.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from redoubt import node as _node  # noqa: F401 - registers the commands
from redoubt.command_table.call_keys import key_references
from redoubt.command_table.declare import MOVABLE_KEYS, TABLE, Row, find, keys_of
from redoubt.command_table.keyspecs import OW, RM, RW

Key = bytes
Call = list[bytes]
KeyRef = tuple[int, bytes]
"""A database number and a key."""

# TRIMSLOTS deletes the copies of migrated keys, which live on in another shard.
NOTHING: Final = frozenset((b"PING", b"REPLCONF", b"PUBLISH", b"SPUBLISH", b"TRIMSLOTS"))
EVERYWHERE: Final = frozenset((b"SCRIPT", b"FUNCTION"))
EMPTYING: Final = frozenset((b"FLUSHALL", b"FLUSHDB", b"SWAPDB"))
RESTORING: Final = frozenset((b"RESTORE", b"RESTORE-ASKING"))
BY_KEY: Final = frozenset((b"DEL", b"UNLINK"))
BY_PAIR: Final = frozenset((b"MSET", b"MSETNX"))
# These commands read keys that are not among their arguments and may be on any shard.
READS_ANYWHERE: Final = frozenset((b"SORT",))
# The words that can precede the entry ID of XADD, each with the number of words that follow it. A
# trimming threshold follows the optional `=` or `~`.
XADD_OPTIONS: Final = {
    **dict.fromkeys((b"NOMKSTREAM", b"KEEPREF", b"DELREF", b"ACKED"), 0),
    **dict.fromkeys((b"MAXLEN", b"MINID", b"LIMIT", b"IDMPAUTO"), 1),
    b"IDMP": 2,
}


class Keys(NamedTuple):
    """The keys of a call."""

    all: list[Key]
    written: list[Key]


def keys_in(call: Call) -> Keys | None:
    """Return the keys of a call, or None for an unknown or malformed command."""
    row = TABLE.get(call[0]) or find(call[:])
    if not isinstance(row, Row):
        return None
    if row.first_key == row.last_key and row.first_key and not row.flags & MOVABLE_KEYS:
        return Keys([call[row.first_key]], [call[row.first_key]]) if len(call) > row.first_key else None
    used = key_references(row, call)
    if used is None:
        return None
    written = [one.key for one in used if one.flags & (OW | RM | RW)]
    return Keys(keys_of(row, call) or [], written or [one.key for one in used])


def other_database(call: Call) -> int | None:
    """Return the destination database of MOVE or COPY, or None."""
    name = call[0].upper()
    if name == b"MOVE":
        return int(call[2])
    if name == b"COPY":
        words = [word.upper() for word in call]
        return int(call[words.index(b"DB", 3) + 1]) if b"DB" in words[3:] else None
    return None


def located(database: int, call: Call, keys: Keys) -> tuple[list[KeyRef], list[KeyRef]]:
    """Return all keys of a call and its written keys, each with its database."""
    other = other_database(call)
    if other is None:
        return [(database, key) for key in keys.all], [(database, key) for key in keys.written]
    both = [(database, keys.all[0]), (other, keys.all[-1])]
    return both, both if call[0].upper() == b"MOVE" else both[1:]


def swapped(refs: Iterable[KeyRef], call: Call) -> list[KeyRef]:
    """Return where SWAPDB moves these keys. Keys of other databases are left out."""
    one, other = int(call[1]), int(call[2])
    return [(one + other - database, key) for database, key in refs if database in (one, other)]


def moves_slots(call: Call) -> bool:
    """Return whether a CLUSTER command in the stream belongs to a slot migration."""
    words = [word.upper() for word in call[1:3]]
    return words[:1] == [b"SYNCSLOTS"] and words[1:] != [b"EPOCH"]


def flushes_slot(call: Call, slots: Iterable[tuple[int, int]]) -> bool:
    """Return whether a CLUSTER command in the stream deletes all keys of one of these slots."""
    is_flush = len(call) > 2 and call[1].upper() == b"FLUSHSLOT" and call[2].isdigit()
    return is_flush and any(first <= int(call[2]) <= last for first, last in slots)


def is_duplicate_entry(call: Call) -> bool:
    """Return whether an XADD in the stream added nothing, because its idempotent ID was known.

    Redis replicates such a command with the entry ID `*`. The target may not know the idempotent ID, and
    would then add an entry.
    """
    at = 2
    while at + 1 < len(call) and (option := call[at].upper()) in XADD_OPTIONS:
        has_operator = option in (b"MAXLEN", b"MINID") and call[at + 1] in (b"=", b"~")
        at += 1 + has_operator + XADD_OPTIONS[option]
    return call[at : at + 1] == [b"*"]


def clears_deleted_id(call: Call) -> bool:
    """Return whether an XSETID sets the highest deleted ID to 0-0, which from a client means "unchanged".

    Redoubt replicates this command after an ACKED trim that has left older entries in place.
    """
    return call[-2:] == [b"MAXDELETEDID", b"0-0"]


def without_foreign_keys(call: Call, is_served: Callable[[Key], bool]) -> Call | None:
    """Drop the keys of other masters from DEL or UNLINK. Return None if no key is left.

    A master deletes its copies of migrated keys after the migration. The keys live on in another shard.
    """
    keys = [key for key in call[1:] if is_served(key)]
    return [call[0], *keys] if keys else None


def name_of(call: Call) -> str:
    """Return the command name for a message."""
    return call[0].upper().decode(errors="replace")


def parts(call: Call) -> list[Call] | None:
    """Split a multi-key call into one call per key. Return None if the command cannot be split."""
    name = call[0].upper()
    if name in BY_KEY:
        return [[name, key] for key in call[1:]]
    if name in BY_PAIR:  # The source replicates only a successful MSETNX.
        return [[b"SET", *call[at : at + 2]] for at in range(1, len(call), 2)]
    return None
