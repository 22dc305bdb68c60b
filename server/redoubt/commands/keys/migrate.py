"""MIGRATE: parse the arguments and start the transfer, which `key_transfer` runs.

A call has either one positional key, or an empty string there and a KEYS option. The key specifications match
Redis's but cannot express that choice, so `migrate_keys` finds the keys. The reply is asynchronous, except
inside a transaction or script.

Reference: MIGRATE in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import holds
from redoubt.clients.outbound import Route
from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    GENERIC,
    INCOMPLETE,
    RW,
    WRITE,
    KeySpec,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import Arguments, integer
from redoubt.commands.keys.key_transfer import NOT_WRITTEN, MigrateTarget, Transfer, Transfers
from redoubt.commands.lookup import read
from redoubt.resp.replies import NO_REPLY, CommandError, Reply, SimpleString
from redoubt.state import wait_reasons

if TYPE_CHECKING:
    from redoubt.state.server import Session

NO_KEY: Final = SimpleString(b"NOKEY")
KEY_AND_KEYS: Final = b"ERR When using MIGRATE KEYS option, the key argument must be set to the empty string"
TIMEOUT_DEFAULT_MS: Final = 1000
PORT_MAX: Final = 65535
FIRST_OPTION: Final = 6
# The number of arguments of each option. KEYS takes all remaining arguments.
WORDS_AFTER: Final = {b"COPY": 0, b"REPLACE": 0, b"AUTH": 1, b"AUTH2": 2}


def migrate_keys(argv: list[bytes]) -> list[bytes] | None:
    """List the keys of a call. A call that mixes both forms has none, and the handler rejects it."""
    at = FIRST_OPTION
    while at < len(argv):
        word = argv[at].upper()
        if word == b"KEYS":
            return [] if argv[3] else argv[at + 1 :]
        at += 1 + WORDS_AFTER.get(word, 0)
    return [argv[3]]


class MigrateOptions:
    """The keys and options of MIGRATE."""

    def __init__(self, argv: list[bytes]) -> None:
        self.is_copy = False
        self.is_replacing = False
        self.credentials: list[bytes] = []
        self.keys = [argv[3]]
        arguments = Arguments(argv, FIRST_OPTION)
        while arguments.has_more():
            word = arguments.keyword()
            if word == b"COPY":
                self.is_copy = True
            elif word == b"REPLACE":
                self.is_replacing = True
            elif word == b"AUTH":
                self.credentials = [arguments.word()]
            elif word == b"AUTH2":
                self.credentials = [arguments.word(), arguments.word()]
            elif word == b"KEYS":
                if argv[3]:
                    raise CommandError(KEY_AND_KEYS)
                self.keys = arguments.rest()
            else:
                raise arguments.syntax_error()


@command(
    "MIGRATE",
    'host port <key | ""> destination-db:integer timeout:integer [COPY] [REPLACE]'
    " [AUTH password | AUTH2 (username password)] [KEYS key [key ...]]",
    group=GENERIC,
    flags=WRITE,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="O(N) for N bytes",
    categories=("keyspace", "dangerous"),
    find_keys=migrate_keys,
    key_specs=[
        KeySpec(RW | ACCESS | DELETE, index=3),
        KeySpec(RW | ACCESS | DELETE | INCOMPLETE, keyword="KEYS", start_from=-2, last=-1),
    ],
    summary="Move or copy keys to another server.",
    tips=NONDETERMINISTIC,
)
def migrate(ctx: Session, argv: list[bytes]) -> Reply:
    options = MigrateOptions(argv)
    timeout_ms = integer(argv[5])
    database = integer(argv[4])
    keys = [key for key in dict.fromkeys(options.keys) if read(ctx, key) is not None]
    if not keys:
        return NO_KEY
    try:
        port = integer(argv[2])
    except CommandError:
        port = 0
    if not 0 < port <= PORT_MAX:
        return NOT_WRITTEN  # Redis parses an invalid port as 0 and fails to connect
    # Only the operator and the members send REDOUBT CHALLENGE. The operator migrates keys only to members.
    route = Route.REPAIR if ctx.introduction.checks_identity else Route.CLUSTER
    target = MigrateTarget(route, argv[1].decode(errors="replace"), port, database, options.credentials)
    transfer = Transfer(ctx, target, keys, timeout_ms if timeout_ms > 0 else TIMEOUT_DEFAULT_MS)
    transfer.is_copy = options.is_copy
    transfer.is_replacing = options.is_replacing
    transfers = ctx.state.transfers
    assert isinstance(transfers, Transfers)
    if ctx.is_atomic:
        return transfers.run_synchronously(ctx, transfer)
    if transfers.holds:
        holds.postpone(ctx, argv, wait_reasons.MIGRATION)
    else:
        transfers.begin(ctx, transfer)
    return NO_REPLY
