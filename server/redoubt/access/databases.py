"""Finds the databases that a call uses, for the ACL rule `db=`.

A command uses the selected database if it has keys or belongs to a data category. SELECT, SWAPDB, MOVE and
COPY also name databases, and FLUSHALL uses all of them. Source: the behavior of Valkey 9.1. Unlike Valkey,
MOVE and COPY also need access to the database of their source key.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.declare import PUBSUB, READONLY, WRITE, Row

# These commands act on every database.
ALL_DATABASES: Final = (
    "flushall",
    "ft._dump",
    "ft._restore",
    "trimslots",
    "cluster|flushslot",
    "cluster|migrateslots",
    "cluster|cancelslotmigrations",
    "cluster|migration",
)
# Longer numbers are not valid arguments.
DIGITS_MAX: Final = 20


def denied_argument(permitted: frozenset[int], row: Row, argv: list[bytes], selected: int) -> int:
    """Return the index of the argument that uses a database outside `permitted`, or -1.

    Index 0 stands for the selected database. An argument that is not a number fails in the command itself.
    """
    if row.name in ALL_DATABASES:
        return 0
    for at in _database_arguments(row.name, argv):
        database = database_in(argv[at])
        if database >= 0 and database not in permitted:
            return at
    return 0 if selected not in permitted and _uses_selected(row) else -1


def named_database(row: Row, argv: list[bytes], selected: int) -> int:
    """Return the database that SELECT, MOVE or COPY names, or else `selected`."""
    positions = _database_arguments(row.name, argv)
    return database_in(argv[positions[-1]]) if positions else selected


def database_in(word: bytes) -> int:
    """Return the database that an argument names, or -1."""
    return int(word) if word.isdigit() and len(word) <= DIGITS_MAX else -1


def _database_arguments(name: str, argv: list[bytes]) -> list[int]:
    if name in ("select", "swapdb"):
        return list(range(1, len(argv)))
    if name == "move":
        return [2] if len(argv) > 2 else []  # redis.acl_check_cmd does not check the arity
    if name == "copy":
        return [at for at in range(4, len(argv)) if argv[at - 1].upper() == b"DB"]
    return []


def _uses_selected(row: Row) -> bool:
    if row.name == "swapdb" or row.flags & PUBSUB:
        return False
    if row.key_specs or "keyspace" in row.categories:
        return True
    return bool(row.flags & (READONLY | WRITE))
