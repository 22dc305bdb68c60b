"""Connection commands: PING, ECHO, QUIT, RESET, SELECT, AUTH and HELLO.

A connection starts as the user `default`. AUTH and HELLO AUTH switch the user, and RESET restores the initial
state. `redoubt.clients.authentication` checks the credentials.

Reference: the "connection" commands in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.users import DEFAULT
from redoubt.clients import authentication, early_logins, keepalives, monitors, pubsub, tracking
from redoubt.clients.pubsub import update_subscriber_gate
from redoubt.clients.transaction import end_transaction
from redoubt.command_table.built_in_modules import modules_reply
from redoubt.command_table.declare import (
    ALLOW_BUSY,
    CONNECTION,
    FAST,
    LOADING,
    NO_AUTH,
    NOSCRIPT,
    STALE,
    STOPS_ON_DISK_ERROR,
    SUBSCRIBED,
    UNQUEUED,
    command,
)
from redoubt.command_table.gates import GATE_ASKING, GATE_AUTH, GATE_NO_TOUCH, GATE_SUBSCRIBER
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_SHARDS
from redoubt.commands.arguments import SYNTAX_ERROR, Arguments, integer
from redoubt.commands.lookup import database_of
from redoubt.persist.replay.markers import catalog_records
from redoubt.resp.replies import NO_REPLY, OK, PONG, CommandError, ErrorReply, MapReply, Reply, SimpleString
from redoubt.state.server import REPLIES_ON

if TYPE_CHECKING:
    from redoubt.state.server import Session

RESET_DONE: Final = SimpleString(b"RESET")
NO_PASSWORD_SET: Final = ErrorReply(
    b"ERR AUTH <password> called without any password configured for the default user. "
    b"Are you sure your configuration is correct?"
)
HELLO_NEEDS_AUTH: Final = ErrorReply(
    b"NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH "
    b"<user> <pass> option can be used to authenticate the client and select the RESP protocol version at "
    b"the same time"
)
BEFORE_AUTH: Final = NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY


@command(
    "PING",
    "[message]",
    group=CONNECTION,
    flags=FAST | SUBSCRIBED | STOPS_ON_DISK_ERROR,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Test the connection. The reply is PONG or the given message.",
    tips=TO_ALL_SHARDS,
)
def ping(ctx: Session, argv: list[bytes]) -> Reply:
    """Reply PONG. A RESP2 subscriber gets an array in the format of a Pub/Sub message."""
    if len(argv) > 2:
        return ErrorReply(b"ERR wrong number of arguments for 'ping' command")
    if ctx.is_master_link and not ctx.is_script_session and catalog_records(argv):
        problem = ctx.state.search.merge_catalog(catalog_records(argv))
        return ErrorReply(b"ERR " + problem.encode()) if problem else PONG
    if ctx.gates & GATE_SUBSCRIBER and ctx.resp == 2:
        return [b"pong", argv[1] if len(argv) == 2 else b""]
    if ctx.cluster_mode.idle_before_exit_ms and len(argv) == 1 and keepalives.close_at_keepalive(ctx):
        return NO_REPLY
    return argv[1] if len(argv) == 2 else PONG


@command(
    "ECHO",
    "message",
    group=CONNECTION,
    flags=LOADING | STALE | FAST,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Reply with the given message.",
)
def echo(ctx: Session, argv: list[bytes]) -> Reply:
    return argv[1]


@command(
    "QUIT",
    group=CONNECTION,
    flags=BEFORE_AUTH | SUBSCRIBED | UNQUEUED,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    arity=-1,
    summary="Close the connection after all pending replies are sent.",
)
def quit_connection(ctx: Session, argv: list[bytes]) -> Reply:
    ctx.state.close_after_flush(ctx)
    return OK


@command(
    "RESET",
    group=CONNECTION,
    flags=BEFORE_AUTH | SUBSCRIBED | UNQUEUED,
    memory=Memory.BOUNDED,
    since="6.2.0",
    complexity="O(1)",
    summary="Reset this connection to the state of a new connection.",
)
def reset(ctx: Session, argv: list[bytes]) -> Reply:
    end_transaction(ctx)
    tracking.disable(ctx)
    monitors.stop(ctx)
    ctx.replies = REPLIES_ON
    ctx.resp = 2
    pubsub.unsubscribe_all(ctx.state.pubsub, ctx)
    ctx.set_own_gate(GATE_NO_TOUCH, False)
    ctx.name = b""
    ctx.buffers.is_eviction_exempt = False
    ctx.cluster_mode.is_readonly = False
    ctx.cluster_mode.is_asking = False
    ctx.set_own_gate(GATE_ASKING, False)
    ctx.cluster_mode.is_cluster_aware = False
    ctx.cluster_mode.knows_redoubt = False
    ctx.introduction.waits_at_login = True
    select_database(ctx, 0)
    authentication.reset_login(ctx)
    return RESET_DONE


@command(
    "SELECT",
    "index",
    group=CONNECTION,
    flags=LOADING | STALE | FAST,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Switch this connection to another database.",
)
def select(ctx: Session, argv: list[bytes]) -> Reply:
    index = integer(argv[1])
    if ctx.state.config.is_cluster_mode:
        count = len(ctx.state.keyspaces)
        ctx.cluster_mode.has_failed_select = not 0 <= index < count
        if ctx.cluster_mode.has_failed_select and count == 1:
            return ErrorReply(b"ERR SELECT is not allowed in cluster mode")
        if ctx.is_script_session and ctx.cluster_mode.is_asking and index != ctx.database:
            # The keys of the other database may still be on the source of the slot.
            return ErrorReply(b"TRYAGAIN A script cannot change the database during rehashing of slot")
        ctx.cluster_mode.knows_databases = (
            ctx.cluster_mode.knows_databases or not ctx.cluster_mode.has_failed_select
        )
    database_of(ctx, index)
    select_database(ctx, index)
    return OK


def select_database(ctx: Session, index: int) -> None:
    """Switch the session to a database, which must exist."""
    ctx.database = index
    ctx.db = ctx.state.keyspaces[index]


@command(
    "AUTH",
    "[username] password",
    group=CONNECTION,
    flags=BEFORE_AUTH,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Authenticate with a password, or with a user name and a password.",
)
def auth(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        return ErrorReply(SYNTAX_ERROR)
    if len(argv) == 2 and ctx.state.users.default.is_nopass:
        return NO_PASSWORD_SET
    username = argv[1] if len(argv) == 3 else DEFAULT
    if authentication.log_in(ctx, username, argv[-1], argv[0]):
        return OK
    return early_logins.reject(ctx, username, argv[-1], argv)


@command(
    "HELLO",
    "[protover:integer [AUTH username password] [SETNAME clientname]]",
    group=CONNECTION,
    flags=BEFORE_AUTH,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(1)",
    summary="Select the RESP version, optionally authenticate, and return server properties.",
)
def hello(ctx: Session, argv: list[bytes]) -> Reply:
    """Negotiate the protocol. Nothing changes unless all options are valid."""
    arguments = Arguments(argv)
    version = ctx.resp
    if arguments.has_more():
        version = arguments.integer(b"ERR Protocol version is not an integer or out of range")
        if version not in (2, 3):
            return ErrorReply(b"NOPROTO unsupported protocol version")
    credentials: list[bytes] = []
    name: bytes | None = None
    while arguments.has_more():
        option = arguments.word()
        if option.upper() == b"AUTH" and arguments.left() >= 2:
            credentials = [arguments.word(), arguments.word()]
        elif option.upper() == b"SETNAME" and arguments.has_more():
            name = checked_name(arguments.word())
        else:
            return ErrorReply(b"ERR Syntax error in HELLO option '%s'" % option[:128])
    if credentials and not authentication.log_in(ctx, credentials[0], credentials[1], argv[0]):
        return early_logins.reject(ctx, credentials[0], credentials[1], argv)
    if ctx.gates & GATE_AUTH:
        return HELLO_NEEDS_AUTH
    if name is not None:
        ctx.name = name
    ctx.resp = version
    update_subscriber_gate(ctx)
    return hello_reply(ctx)


def checked_name(name: bytes, subject: bytes = b"Client names") -> bytes:
    """Return `name`, or raise CommandError if it would break a CLIENT LIST line."""
    if any(byte < 0x21 or byte > 0x7E for byte in name):
        raise CommandError(b"ERR %s cannot contain spaces, newlines or special characters." % subject)
    return name


def is_permitted(ctx: Session, permission: str) -> bool:
    """Evaluate a `no`, `yes` or `local` directive. `local` allows loopback and Unix socket clients."""
    is_local = ctx.peer.startswith(("127.", "[::1]", "/")) or not ctx.peer
    return permission == "yes" or (permission == "local" and is_local)


def hello_reply(ctx: Session) -> MapReply:
    """Build the server description that HELLO returns."""
    state = ctx.state
    zone = state.config.availability_zone
    return MapReply(
        [
            (b"server", b"redis"),
            (b"version", state.config.reported_version().encode()),
            (b"proto", ctx.resp),
            (b"id", ctx.session_id),
            (b"mode", b"cluster" if state.config.is_cluster_mode else b"standalone"),
            (b"role", b"replica" if state.replication.is_replica else b"master"),
            (b"modules", modules_reply()),
            *([(b"availability_zone", zone.encode("utf-8", "surrogateescape"))] if zone else []),
        ]
    )
