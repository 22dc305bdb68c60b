"""The connection filters of CLIENT LIST and CLIENT KILL.

Both commands accept all filters of Valkey 9.1, which include those of Redis. A connection must pass every
filter, and a repeated filter replaces the earlier one. The handlers are in `client`.
Reference: the pages of both commands in the Valkey documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.client_info import TYPES, capabilities, client_type, flags
from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.data.encodings.integers import parse_integer
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

NOT: Final = b"NOT-"
# The filters that compare one property. Each also has a form with NOT.
PROPERTIES: Final = (
    b"TYPE", b"USER", b"ADDR", b"LADDR", b"IP", b"NAME", b"LIB-NAME", b"LIB-VER", b"DB", b"FLAGS", b"CAPA",
)  # fmt: skip
# The usage of the filters that Redis lacks in both commands.
VALKEY_USAGE: Final = (
    "[NAME name] [IDLE idle:integer] [FLAGS flags] [LIB-NAME lib-name] [LIB-VER lib-ver] [DB db:integer] "
    "[CAPA capa] [IP ip] [NOT-TYPE not-type] [NOT-ID not-client-id:integer...] [NOT-USER not-username] "
    "[NOT-ADDR not-addr] [NOT-LADDR not-laddr] [NOT-NAME not-name] [NOT-FLAGS not-flags] "
    "[NOT-LIB-NAME not-lib-name] [NOT-LIB-VER not-lib-ver] [NOT-DB not-db:integer] [NOT-CAPA not-capa] "
    "[NOT-IP not-ip]"
)
# Valkey's letters. Redoubt never shows some of them.
LETTERS: Final = {b"FLAGS": b"ABEIMNOPRSTUbcdeirtux", b"CAPA": b"r"}
TYPE_ALIASES: Final = {b"slave": b"replica", b"primary": b"master"}
BAD_KILLED_ID: Final = b"ERR client-id should be greater than 0"


class Filter:
    """Criteria that select connections. An unset criterion matches every connection."""

    def __init__(self) -> None:
        self.ids: set[int] = set()
        self.excluded_ids: set[int] = set()
        # By the names in PROPERTIES.
        self.required: dict[bytes, bytes] = {}
        self.excluded: dict[bytes, bytes] = {}
        self.age_ms_min = 0
        self.idle_ms_min = 0
        # The connection that SKIPME excludes.
        self.skipped: Session | None = None

    def select(self, state: ServerState) -> list[Session]:
        """Return the matching connections, oldest first."""
        ids = sorted(self.ids) if self.ids else list(state.sessions)
        sessions = [state.sessions[session_id] for session_id in ids if session_id in state.sessions]
        return [session for session in sessions if self._matches(session, state.now_ms)]

    def _matches(self, session: Session, now_ms: int) -> bool:
        return (
            session is not self.skipped
            and session.session_id not in self.excluded_ids
            and now_ms - session.created_ms >= self.age_ms_min
            and session.idle_ms() >= self.idle_ms_min
            and all(_has(session, name, value) for name, value in self.required.items())
            and not any(_has(session, name, value) for name, value in self.excluded.items())
        )


def parse_filter(ctx: Session, argv: list[bytes], is_kill: bool) -> Filter:
    """Parse the filters of a call. CLIENT KILL skips the caller unless SKIPME is no."""
    found = Filter()
    found.skipped = ctx if is_kill else None
    at = 2
    while at + 1 < len(argv):
        option, word = argv[at].upper(), argv[at + 1]
        name = option.removeprefix(NOT)
        at += 2
        if name == b"ID":
            ids = found.ids if option == name else found.excluded_ids
            ids.add(_id(word, is_kill))
            # In Redis, all remaining arguments of CLIENT LIST ID are IDs, and an invalid one is named so.
            while at < len(argv) and (parse_integer(argv[at]) is not None or _is_last(argv, at, is_kill)):
                ids.add(_id(argv[at], is_kill))
                at += 1
        elif name in PROPERTIES:
            (found.required if option == name else found.excluded)[name] = _value(ctx, option, word)
        elif option == b"MAXAGE":
            found.age_ms_min = _seconds(b"maxage", word) * 1000
        elif option == b"IDLE":
            found.idle_ms_min = _seconds(b"idle", word) * 1000
        elif option == b"SKIPME" and word.lower() in (b"yes", b"no"):
            found.skipped = ctx if word.lower() == b"yes" else None
        else:
            raise CommandError(SYNTAX_ERROR)
    if at < len(argv):
        raise CommandError(SYNTAX_ERROR)
    return found


def _is_last(argv: list[bytes], at: int, is_kill: bool) -> bool:
    return not is_kill and at == len(argv) - 1


def _id(word: bytes, is_kill: bool) -> int:
    number = integer(word, BAD_KILLED_ID if is_kill else b"ERR Invalid client ID")
    if is_kill and number < 1:
        raise CommandError(BAD_KILLED_ID)
    return number


def _seconds(name: bytes, word: bytes) -> int:
    seconds = integer(word, b"ERR %b is not an integer or out of range" % name)
    if seconds < 1:
        raise CommandError(b"ERR %b should be greater than 0" % name)
    return seconds


def _value(ctx: Session, option: bytes, word: bytes) -> bytes:
    """Validate the argument of a filter, and return it in the form that `_has` compares."""
    name = option.removeprefix(NOT)
    if name == b"TYPE":
        kind = TYPE_ALIASES.get(word.lower(), word.lower())
        if kind not in TYPES:
            raise CommandError(b"ERR Unknown client type '%s'" % word[:128])
        return kind
    if name == b"USER" and word not in ctx.state.users.by_name:
        raise CommandError(b"ERR No such user '%s'" % word[:128])
    if name == b"DB":
        count = len(ctx.state.keyspaces)
        if not 0 <= integer(word, b"ERR %b is not an integer or out of range" % option) < count:
            raise CommandError(b"ERR %b number should be between 0 and %d" % (option, count - 1))
    if name in LETTERS:
        if word.strip(LETTERS[name]):
            which = b"provided" if option == name else option
            raise CommandError(
                b"ERR Unknown %b found in the %b filter: %b" % (name.lower(), which, word[:128])
            )
        return bytes(sorted(set(word)))
    return word


def _has(session: Session, name: bytes, value: bytes) -> bool:
    """Return whether a connection has a property. An unset name or version equals nothing."""
    if name in LETTERS:
        letters = (flags(session) if name == b"FLAGS" else capabilities(session)).encode()
        return all(letter in letters for letter in value)
    return bool(value) and value == _property(session, name)


def _property(session: Session, name: bytes) -> bytes:
    if name == b"TYPE":
        return client_type(session)
    if name == b"USER":
        return session.user.name
    if name == b"NAME":
        return session.name
    if name == b"LIB-NAME":
        return session.introduction.library_name
    if name == b"LIB-VER":
        return session.introduction.library_version
    if name == b"DB":
        return b"%d" % session.database
    address = (session.local if name == b"LADDR" else session.peer).encode("latin-1", "replace")
    return address.rpartition(b":")[0].strip(b"[]") if name == b"IP" else address
