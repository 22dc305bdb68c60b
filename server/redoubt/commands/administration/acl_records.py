"""ACL LOG, ACL LOAD and ACL SAVE: the log of denials and the ACL file.

`redoubt.clients.permissions` writes the log. The ACL file has one line per user, in ACL LIST format. ACL LOAD
reads the file synchronously. ACL SAVE writes a temporary file and renames it over the old file.

Reference: the ACL pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.log import REASONS, AclLogEntry
from redoubt.clients import users
from redoubt.clients.deferred_replies import DeferredReply
from redoubt.command_table.declare import SERVER, command, wrong_subcommand_arity
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_NODES
from redoubt.commands.administration.acl import ADMIN_FLAGS
from redoubt.commands.arguments import integer
from redoubt.interfaces import FileJob, SaveFile
from redoubt.resp.replies import NO_REPLY, OK, Double, ErrorReply, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

LOG_COUNT_DEFAULT: Final = 10
NO_FILE: Final = ErrorReply(
    b"ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the "
    b"ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file "
    b"set) in order to store users in the Redis configuration."
)
NOT_SAVED: Final = ErrorReply(
    b"ERR There was an error trying to save the ACLs. Please check the server logs for more information"
)


@command(
    "ACL LOG",
    "[count:integer | RESET]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N entries",
    summary="List recent denied commands and failed authentications, or clear the list.",
)
def acl_log(ctx: Session, argv: list[bytes]) -> Reply:
    """Return the newest entries first, ten by default."""
    acl_log = ctx.state.users.log
    if len(argv) > 3:
        raise wrong_subcommand_arity(argv)
    if len(argv) == 3 and argv[2].lower() == b"reset":
        acl_log.entries = []
        return OK
    count = max(integer(argv[2]), 0) if len(argv) == 3 else LOG_COUNT_DEFAULT
    return [_entry_reply(entry, ctx.now_ms) for entry in acl_log.entries[:count]]


def _entry_reply(entry: AclLogEntry, now_ms: int) -> MapReply:
    return MapReply(
        [
            (b"count", entry.count),
            (b"reason", REASONS[entry.reason]),
            (b"context", entry.context),
            (b"object", entry.subject),
            (b"username", entry.username),
            (b"age-seconds", Double((now_ms - entry.updated_ms) / 1000)),
            (b"client-info", entry.client),
            (b"entry-id", entry.number),
            (b"timestamp-created", entry.created_ms),
            (b"timestamp-last-updated", entry.updated_ms),
        ]
    )


@command(
    "ACL LOAD",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N users",
    summary="Replace all users with the users in the ACL file. An invalid file changes nothing.",
)
def acl_load(ctx: Session, argv: list[bytes]) -> Reply:
    """Reload the users and disconnect all but `default`. The caller gets its reply first."""
    if not ctx.state.config.aclfile:
        return NO_FILE
    errors = users.load_acl_file(ctx.state, ctx)
    return ErrorReply(b"ERR " + errors.encode("utf-8", "surrogateescape")) if errors else OK


class _SaveJob(FileJob):
    """Replies to ACL SAVE when the file is durable or the write fails."""

    def __init__(self, ctx: Session) -> None:
        self.reply = DeferredReply(ctx)

    def done(self, error: str, now_ms: int) -> None:
        self.reply.send(NOT_SAVED if error else OK)


@command(
    "ACL SAVE",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N users",
    summary="Write all users to the ACL file.",
    tips=TO_ALL_NODES,
)
def acl_save(ctx: Session, argv: list[bytes]) -> Reply:
    path = ctx.state.config.aclfile
    if not path:
        return NO_FILE
    chunks = [line + b"\n" for line in ctx.state.users.lines(for_file=True)]
    ctx.state.effects.append(SaveFile(_SaveJob(ctx), path, chunks))
    return NO_REPLY
