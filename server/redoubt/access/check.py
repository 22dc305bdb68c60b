"""Decides whether an ACL user may run a command with its keys, channels and databases.

One selector alone must permit the whole call. If none does, the most specific refusal is reported: a key or
channel before the command, the command before a database, and among those the last argument. AUTH, HELLO,
QUIT and RESET need no command permission.

Source: the Redis documentation of ACLs. The error texts match Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.databases import denied_argument
from redoubt.access.selector import READ, WRITE, Selector
from redoubt.command_table.call_keys import KeyReference, key_references
from redoubt.command_table.declare import MOVABLE_KEYS, NO_AUTH, Row
from redoubt.command_table.keyspecs import ACCESS, DELETE, INSERT, NOT_KEY, UPDATE

if TYPE_CHECKING:
    from redoubt.access.user import User

DENIED_DATABASE: Final = 0
DENIED_COMMAND: Final = 1
DENIED_KEY: Final = 2
DENIED_CHANNEL: Final = 3
DENIED_AUTH: Final = 4

# By command: the first and last channel argument (-1 for the end), and whether they are patterns.
CHANNELS: Final = {
    "publish": (1, 1, False),
    "spublish": (1, 1, False),
    "subscribe": (1, -1, False),
    "ssubscribe": (1, -1, False),
    "psubscribe": (1, -1, True),
}


class Refusal:
    """The reason why a call is denied. `at` is the argument index, which orders refusals of one kind."""

    def __init__(self, reason: int, subject: bytes, at: int) -> None:
        self.reason = reason
        self.subject = subject
        self.at = at

    def text(self, user: User, row: Row, names_key: bool) -> bytes:
        """Return Redis's error text. `names_key` includes the name of the key, channel or database."""
        if self.reason == DENIED_COMMAND:
            return b"User %s has no permissions to run the '%s' command" % (user.name, row.name.encode())
        if self.reason == DENIED_DATABASE:
            if names_key:
                return b"User %s has no permissions to access database %s" % (user.name, self.subject)
            return b"No permissions to access database"
        kind = b"key" if self.reason == DENIED_KEY else b"channel"
        if names_key:
            return b"User %s has no permissions to access the '%s' %s" % (user.name, self.subject, kind)
        return b"No permissions to access a " + kind


class _Call:
    """A call whose keys are extracted on first use."""

    def __init__(self, row: Row, argv: list[bytes], database: int) -> None:
        self.database = database
        self.row = row
        self.argv = argv
        self.used: list[KeyReference] | None = None

    def list_keys(self) -> list[KeyReference]:
        """Return the keys. A malformed call has none, and fails later anyway."""
        if self.used is None:
            self.used = key_references(self.row, self.argv) or []
        return self.used


def denial(user: User, row: Row, argv: list[bytes], database: int) -> Refusal | None:
    """Return why the user may not make this call in the selected database, or None if the user may."""
    if user.root.databases is None and _is_plainly_permitted(user.root, row, argv):
        return None
    call = _Call(row, argv, database)
    worst: Refusal | None = None
    for selector in user.selectors():
        found = _refused_by(selector, call)
        if found is None:
            return None
        if worst is None or (found.reason, found.at) > (worst.reason, worst.at):
            worst = found
    return worst


def _is_plainly_permitted(selector: Selector, row: Row, argv: list[bytes]) -> bool:
    """Permit the common case of one key at a fixed position cheaply. False means undecided."""
    if len(row.key_specs) != 1 or row.first_key == 0 or row.first_key != row.last_key:
        return False
    use = row.key_specs[0].flags
    if use & NOT_KEY or row.flags & MOVABLE_KEYS or not selector.may_run(row, argv):
        return False
    # The key specification is an upper bound for what any call does with the key.
    return selector.may_use_key(argv[row.first_key], permission_for(use))


def may_read_every_key(user: User, row: Row, argv: list[bytes], database: int) -> bool:
    """Return whether one selector permits this call and reading every key, for SORT with BY or GET."""
    return any(
        selector.may_use_every_key(READ) for selector in permitting_selectors(user, row, argv, database)
    )


def permitting_selectors(user: User, row: Row, argv: list[bytes], database: int) -> list[Selector]:
    """Return the selectors that permit a call, for a command that also uses keys that it does not name."""
    call = _Call(row, argv, database)
    return [selector for selector in user.selectors() if _refused_by(selector, call) is None]


def _refused_by(selector: Selector, call: _Call) -> Refusal | None:
    row, argv = call.row, call.argv
    if selector.databases is not None:
        denied_at = denied_argument(selector.databases, row, argv, call.database)
        if denied_at >= 0:
            return Refusal(DENIED_DATABASE, argv[denied_at] if denied_at else row.name.encode(), denied_at)
    if not row.flags & NO_AUTH and not selector.may_run(row, argv):
        return Refusal(DENIED_COMMAND, row.name.encode(), 0)
    if not selector.has_all_keys and row.key_specs:
        for key in call.list_keys():
            if not selector.may_use_key(key.key, permission_for(key.flags)):
                return Refusal(DENIED_KEY, key.key, key.at)
    if not selector.has_all_channels:
        place = CHANNELS.get(row.name)
        if place is not None:
            first, last, is_pattern = place
            for at in range(first, len(argv) if last < 0 else last + 1):
                if not selector.may_use_channel(argv[at], is_pattern):
                    return Refusal(DENIED_CHANNEL, argv[at], at)
    return None


def permission_for(use: int) -> int:
    """Return the permission bits that the flags of a key specification require."""
    return (READ if use & ACCESS else 0) | (WRITE if use & (INSERT | DELETE | UPDATE) else 0)
