"""Client-side caching commands: CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR.

`redoubt.clients.tracking` records reads and sends the invalidation messages.

Reference: the CLIENT pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.access.check import DENIED_COMMAND
from redoubt.access.selector import READ
from redoubt.clients import tracking
from redoubt.clients.permissions import log_denial
from redoubt.command_table.declare import CONNECTION, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, Arguments
from redoubt.commands.connections.client import CLIENT_FLAGS
from redoubt.resp.replies import OK, CommandError, ErrorReply, MapReply, Reply, SetReply
from redoubt.state.clients import TrackingMode

if TYPE_CHECKING:
    from redoubt.state.server import Session


@command(
    "CLIENT TRACKING",
    "<ON | OFF> [REDIRECT client-id:integer] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN]"
    " [OPTOUT] [NOLOOP]",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(N) for N prefixes",
    summary="Turn invalidation messages for client-side caching on or off.",
)
def client_tracking(ctx: Session, argv: list[bytes]) -> Reply:
    """Enable or disable tracking. A repeated ON replaces the options and adds to the prefixes."""
    mode = TrackingMode()
    prefixes: list[bytes] = []
    arguments = Arguments(argv, 3)
    while arguments.has_more():
        _parse_option(ctx, arguments, mode, prefixes)
    word = argv[2].upper()
    if word == b"ON":
        _check_option_conflicts(ctx, mode, prefixes)
        for prefix in prefixes:
            mode.prefixes[prefix] = None
        tracking.enable(ctx, mode)
    elif word == b"OFF":
        tracking.disable(ctx)
    else:
        raise CommandError(SYNTAX_ERROR)
    return OK


def _parse_option(ctx: Session, arguments: Arguments, mode: TrackingMode, prefixes: list[bytes]) -> None:
    if arguments.skip_with_value(b"REDIRECT"):
        if mode.redirect_id:
            raise CommandError(b"ERR A client can only redirect to a single other client")
        mode.redirect_id = arguments.integer()
        if mode.redirect_id not in ctx.state.sessions:
            raise CommandError(b"ERR The client ID you want redirect to does not exist")
        _check_redirect(ctx, ctx.state.sessions[mode.redirect_id])
    elif arguments.skip(b"BCAST"):
        mode.is_broadcast = True
    elif arguments.skip(b"OPTIN"):
        mode.is_opt_in = True
    elif arguments.skip(b"OPTOUT"):
        mode.is_opt_out = True
    elif arguments.skip(b"NOLOOP"):
        mode.ignores_own = True
    elif arguments.skip_with_value(b"PREFIX"):
        prefixes.append(arguments.word())
    else:
        raise arguments.syntax_error()


def _check_redirect(ctx: Session, target: Session) -> None:
    """Keep a user with key patterns from filling the connection of another user with messages."""
    if target.user is not ctx.user and not any(one.may_use_every_key(READ) for one in ctx.user.selectors()):
        log_denial(ctx, DENIED_COMMAND, b"client|tracking")
        raise CommandError(b"NOPERM The client ID you want redirect to belongs to another user")


def _check_option_conflicts(ctx: Session, mode: TrackingMode, prefixes: list[bytes]) -> None:
    """Reject options that conflict with each other or with the client's current tracking mode."""
    before = ctx.tracking
    if prefixes and not mode.is_broadcast:
        raise CommandError(b"ERR PREFIX option requires BCAST mode to be enabled")
    if before is not None and before.is_broadcast != mode.is_broadcast:
        raise CommandError(
            b"ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then "
            b"re-enabling it with a different mode."
        )
    if mode.is_broadcast and (mode.is_opt_in or mode.is_opt_out):
        raise CommandError(b"ERR OPTIN and OPTOUT are not compatible with BCAST")
    if mode.is_opt_in and mode.is_opt_out:
        raise CommandError(b"ERR You can't specify both OPTIN mode and OPTOUT mode")
    if before is not None and (
        (mode.is_opt_in and before.is_opt_out) or (mode.is_opt_out and before.is_opt_in)
    ):
        raise CommandError(
            b"ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then "
            b"re-enabling it with a different mode."
        )
    if mode.is_broadcast:
        collision = tracking.prefix_collision(before, prefixes)
        if collision:
            raise CommandError(b"ERR %b. Prefixes for a single client must not overlap." % collision)


@command(
    "CLIENT CACHING",
    "<YES | NO>",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(1)",
    summary="Track (OPTIN mode) or do not track (OPTOUT mode) the keys of the next command.",
)
def client_caching(ctx: Session, argv: list[bytes]) -> Reply:
    mode = ctx.tracking
    if mode is None:
        return ErrorReply(
            b"ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT "
            b"mode enabled"
        )
    word = argv[2].upper()
    if word == b"YES":
        if not mode.is_opt_in:
            return ErrorReply(b"ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
    elif word == b"NO":
        if not mode.is_opt_out:
            return ErrorReply(b"ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
    else:
        raise CommandError(SYNTAX_ERROR)
    mode.is_exception = mode.is_exception_new = True
    return OK


@command(
    "CLIENT GETREDIR",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="6.0.0",
    complexity="O(1)",
    summary="Return the ID of the client that receives this connection's invalidation messages.",
)
def client_getredir(ctx: Session, argv: list[bytes]) -> Reply:
    """Return the redirect client ID, 0 without redirection, or -1 if tracking is off."""
    return -1 if ctx.tracking is None else ctx.tracking.redirect_id


@command(
    "CLIENT TRACKINGINFO",
    group=CONNECTION,
    flags=CLIENT_FLAGS,
    memory=Memory.BOUNDED,
    since="6.2.0",
    complexity="O(1)",
    summary="Show the client-side caching settings of this connection.",
)
def client_trackinginfo(ctx: Session, argv: list[bytes]) -> Reply:
    mode = ctx.tracking
    if mode is None:
        return MapReply([(b"flags", SetReply([b"off"])), (b"redirect", -1), (b"prefixes", [])])
    flag_states = (
        (b"on", True),
        (b"bcast", mode.is_broadcast),
        (b"optin", mode.is_opt_in),
        (b"caching-yes", mode.is_opt_in and mode.is_exception),
        (b"optout", mode.is_opt_out),
        (b"caching-no", mode.is_opt_out and mode.is_exception),
        (b"noloop", mode.ignores_own),
        (b"broken_redirect", mode.is_redirect_broken),
    )
    flags: list[Reply] = [name for name, is_set in flag_states if is_set]
    prefixes = sorted(mode.prefixes)
    return MapReply([(b"flags", SetReply(flags)), (b"redirect", mode.redirect_id), (b"prefixes", prefixes)])
