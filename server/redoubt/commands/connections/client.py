"""CLIENT subcommands that inspect and manage connections.

CLIENT LIST and CLIENT KILL scan all sessions, of which there are at most maxclients. Their filters are in
`client_list`, and the tracking subcommands are in `client_tracking`. `redoubt.clients` implements pausing and
unblocking.

Reference: the CLIENT pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import blocking, pauses
from redoubt.clients.client_info import client_line
from redoubt.command_table.declare import (
    ADMIN,
    ALLOW_BUSY,
    CONNECTION,
    LOADING,
    NOSCRIPT,
    STALE,
    command,
    container,
    wrong_subcommand_arity,
)
from redoubt.command_table.gates import GATE_NO_TOUCH, GATE_REDIRECT
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC, TO_ALL_NODES
from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.commands.connections.client_list import VALKEY_USAGE, Filter, parse_filter
from redoubt.commands.connections.connection import checked_name
from redoubt.commands.timeouts import deadline_of_ms
from redoubt.resp.replies import OK, ErrorReply, Reply, Verbatim
from redoubt.state.server import REPLIES_OFF, REPLIES_ON, REPLIES_SKIP_NEXT
from redoubt.state.wait_reasons import PAUSE, UNBLOCKABLE

if TYPE_CHECKING:
    from redoubt.state.server import Session

CLIENT_FLAGS: Final = NOSCRIPT | LOADING | STALE
ADMIN_FLAGS: Final = ADMIN | CLIENT_FLAGS

container(
    "CLIENT",
    group=CONNECTION,
    since="2.4.0",
    summary="Inspect and manage client connections.",
)


@command(
    "CLIENT ID",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(1)",
    summary="Return the client ID of this connection.",
)
def client_id(ctx: Session, argv: list[bytes]) -> Reply:
    return ctx.session_id


@command(
    "CLIENT GETNAME",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="2.6.9",
    complexity="O(1)",
    summary="Return the name of this connection.",
)
def client_getname(ctx: Session, argv: list[bytes]) -> Reply:
    return ctx.name or None


@command(
    "CLIENT SETNAME",
    "connection-name",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="2.6.9",
    complexity="O(1)",
    summary="Set the name of this connection. An empty name removes the current name.",
    tips=TO_ALL_NODES,
)
def client_setname(ctx: Session, argv: list[bytes]) -> Reply:
    ctx.name = checked_name(argv[2])
    return OK


@command(
    "CLIENT SETINFO",
    "<LIB-NAME libname | LIB-VER libver>",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Record the name or version of the client library that uses this connection.",
    tips=TO_ALL_NODES,
)
def client_setinfo(ctx: Session, argv: list[bytes]) -> Reply:
    attribute = argv[2].lower()
    if attribute == b"lib-name":
        ctx.introduction.library_name = checked_name(argv[3], attribute)
    elif attribute == b"lib-ver":
        ctx.introduction.library_version = checked_name(argv[3], attribute)
    else:
        return ErrorReply(b"ERR Unrecognized option '%s'" % argv[2][:128])
    return OK


@command(
    "CLIENT CAPA",
    "capability [capability ...]",
    group=CONNECTION,
    flags=CLIENT_FLAGS | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N capabilities",
    summary="Announce capabilities. With `redirect`, a standalone replica redirects to its master.",
)
def client_capa(ctx: Session, argv: list[bytes]) -> Reply:
    """Ignore unknown capabilities, as Valkey does."""
    if b"redirect" in [word.lower() for word in argv[2:]]:
        ctx.set_own_gate(GATE_REDIRECT, True)
    return OK


@command(
    "CLIENT INFO",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="6.2.0",
    complexity="O(1)",
    summary="Return the CLIENT LIST line of this connection.",
    tips=NONDETERMINISTIC,
)
def client_info(ctx: Session, argv: list[bytes]) -> Reply:
    return Verbatim(client_line(ctx) + b"\n")


@command(
    "CLIENT LIST",
    "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id:integer [client-id:integer ...]]"
    " [USER username] [ADDR addr] [LADDR laddr] [SKIPME <YES | NO>] [MAXAGE maxage:integer] " + VALKEY_USAGE,
    group=CONNECTION,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.4.0",
    complexity="O(N) for N connections",
    summary="List client connections, optionally only those that match the filters.",
    tips=NONDETERMINISTIC,
)
def client_list(ctx: Session, argv: list[bytes]) -> Reply:
    """List the matching clients, oldest first."""
    client_filter = parse_filter(ctx, argv, False)
    return Verbatim(b"".join([client_line(session) + b"\n" for session in client_filter.select(ctx.state)]))


@command(
    "CLIENT KILL",
    "<old-format:string | ([ID client-id:integer...] "
    "[TYPE <NORMAL | MASTER | PRIMARY | SLAVE | REPLICA | PUBSUB>]"
    " [USER username] [ADDR addr] [LADDR laddr] [SKIPME <YES | NO>]"
    f" [MAXAGE maxage:integer] {VALKEY_USAGE})>",
    group=CONNECTION,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.4.0",
    complexity="O(N) for N connections",
    arity=-3,
    summary="Close the connection from an address, or all connections that match the filters.",
)
def client_kill(ctx: Session, argv: list[bytes]) -> Reply:
    """Reply OK or an error in the old form, and the number of killed clients in the filter form."""
    if len(argv) == 3:
        client_filter = Filter()
        client_filter.required[b"ADDR"] = argv[2]
        return OK if _kill(ctx, client_filter) else ErrorReply(b"ERR No such client")
    return _kill(ctx, parse_filter(ctx, argv, True))


def _kill(ctx: Session, client_filter: Filter) -> int:
    """Close the matching connections. The caller gets its reply first."""
    killed = client_filter.select(ctx.state)
    for session in killed:
        if session is ctx:
            ctx.state.close_after_flush(ctx)
        else:
            ctx.state.close(session)
    return len(killed)


@command(
    "CLIENT NO-EVICT",
    "<ON | OFF>",
    group=CONNECTION,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(1)",
    summary="Exempt this connection from client eviction (maxmemory-clients).",
)
def client_no_evict(ctx: Session, argv: list[bytes]) -> Reply:
    word = argv[2].upper()
    if word not in (b"ON", b"OFF"):
        return ErrorReply(SYNTAX_ERROR)
    ctx.buffers.is_eviction_exempt = word == b"ON"
    return OK


@command(
    "CLIENT IMPORT-SOURCE",
    "<ON | OFF>",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="8.1.0",
    complexity="O(1)",
    summary="Mark this connection as the import source in import mode. The source controls expiration.",
)
def client_import_source(ctx: Session, argv: list[bytes]) -> Reply:
    """Mark an import connection. In a cluster, its commands may span slots that this node serves."""
    word = argv[2].upper()
    if word not in (b"ON", b"OFF"):
        return ErrorReply(SYNTAX_ERROR)
    if not ctx.state.config.import_mode:
        return ErrorReply(b"ERR Server is not in import mode")
    ctx.is_import_source = word == b"ON"
    ctx.now_ms = 0 if ctx.is_import_source else ctx.state.unix_ms()
    return OK


@command(
    "CLIENT NO-TOUCH",
    "<ON | OFF>",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    summary="Stop this connection's commands from updating the LRU and LFU data of keys.",
)
def client_no_touch(ctx: Session, argv: list[bytes]) -> Reply:
    """Stop updating LRU and LFU data for this client's commands, except for TOUCH."""
    word = argv[2].upper()
    if word not in (b"ON", b"OFF"):
        return ErrorReply(SYNTAX_ERROR)
    ctx.set_own_gate(GATE_NO_TOUCH, word == b"ON")
    return OK


@command(
    "CLIENT REPLY",
    "<ON | OFF | SKIP>",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="3.2.0",
    complexity="O(1)",
    summary="Turn replies on or off for this connection, or skip the next reply.",
)
def client_reply(ctx: Session, argv: list[bytes]) -> Reply:
    """Set the reply mode. The dispatcher drops the replies, starting with the reply to OFF or SKIP."""
    word = argv[2].upper()
    if word == b"ON":
        ctx.replies = REPLIES_ON
    elif word == b"OFF":
        ctx.replies = REPLIES_OFF
    elif word == b"SKIP":
        if ctx.replies != REPLIES_OFF:
            ctx.replies = REPLIES_SKIP_NEXT
    else:
        return ErrorReply(SYNTAX_ERROR)
    return OK


@command(
    "CLIENT PAUSE",
    "timeout:integer [WRITE | ALL]",
    group=CONNECTION,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Pause all client commands, or only writes, for a number of milliseconds.",
)
def client_pause(ctx: Session, argv: list[bytes]) -> Reply:
    """Pause clients. A second pause can extend the first but never shortens it."""
    end_ms = deadline_of_ms(ctx, argv[2]) or ctx.state.now_ms  # a timeout of 0 ends immediately
    if len(argv) > 4:
        raise wrong_subcommand_arity(argv)
    mode = argv[3].upper() if len(argv) == 4 else b"ALL"
    if mode not in (b"WRITE", b"ALL"):
        return ErrorReply(b"ERR CLIENT PAUSE mode must be WRITE or ALL")
    before = ctx.state.blocking.pauses.get("client")
    until_ms = max(end_ms, before.until_ms if before else 0)
    pauses.pause(
        ctx.state, "client", mode == b"ALL" or (before is not None and before.holds_reads), until_ms, PAUSE
    )
    return OK


@command(
    "CLIENT UNPAUSE",
    group=CONNECTION,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="6.2.0",
    complexity="O(N) for N paused clients",
    summary="Resume the clients that CLIENT PAUSE paused.",
)
def client_unpause(ctx: Session, argv: list[bytes]) -> Reply:
    """End CLIENT PAUSE. Pauses for other reasons, such as a switchover, continue."""
    pauses.unpause(ctx.state, "client")
    return OK


@command(
    "CLIENT UNBLOCK",
    "client-id:integer [TIMEOUT | ERROR]",
    group=CONNECTION,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(1)",
    summary="Unblock a client that waits in a blocking command, with a timeout reply or an error.",
)
def client_unblock(ctx: Session, argv: list[bytes]) -> Reply:
    """Return 1 if the client was in a blocking command, otherwise 0."""
    if len(argv) > 4:
        raise wrong_subcommand_arity(argv)
    reason = argv[3].upper() if len(argv) == 4 else b"TIMEOUT"
    if reason not in (b"TIMEOUT", b"ERROR"):
        return ErrorReply(b"ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    session = ctx.state.blocking.waiting.get(integer(argv[2]))
    if session is None or session.wait.waiter is None or not session.holds & UNBLOCKABLE:
        return 0
    if reason == b"ERROR":
        blocking.unblock(session, ErrorReply(b"UNBLOCKED client unblocked via CLIENT UNBLOCK"))
    else:
        blocking.expire(session, session.wait.waiter)
    return 1
