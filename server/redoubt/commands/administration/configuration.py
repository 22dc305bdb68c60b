"""CONFIG: read and change directives at run time.

`redoubt.config` defines, parses and applies the directives. CONFIG SET is atomic: either all of the given
directives change or none.

Reference: the CONFIG pages of the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.cluster_visibility import is_cluster_hidden
from redoubt.clients.control_sessions import is_control
from redoubt.clients.deferred_replies import DeferredReply
from redoubt.clients.user_limits import current_accounts
from redoubt.command_table.declare import (
    ADMIN,
    LOADING,
    NOSCRIPT,
    SERVER,
    STALE,
    all_rows,
    command,
    container,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_NODES
from redoubt.commands.administration.directive_listing import Listed, matching_directives
from redoubt.commands.connections.connection import is_permitted
from redoubt.config.config import DIRECTIVES, ConfigError
from redoubt.config.rewrite import rewrite_config
from redoubt.interfaces import FileJob, SaveFile
from redoubt.resp.replies import NO_REPLY, OK, ErrorReply, MapReply, Reply
from redoubt.statistics.counters import Statistics

if TYPE_CHECKING:
    from redoubt.state.server import Session

ADMIN_FLAGS: Final = ADMIN | NOSCRIPT | LOADING | STALE

container("CONFIG", group=SERVER, since="2.0.0", summary="Read and change the configuration.")


@command(
    "CONFIG GET",
    "parameter [parameter ...]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N patterns",
    summary="Return the names and values of the directives that match glob patterns.",
)
def config_get(ctx: Session, argv: list[bytes]) -> Reply:
    """Return each matching directive once, in table order."""
    if b"cluster-databases" in argv:
        ctx.cluster_mode.knows_databases = True  # valkey-cli asks before it migrates a slot
    config, found = ctx.state.config, matching_directives(argv[2:])
    if is_cluster_hidden(ctx):
        return MapReply([(one.encoded_name, _standalone_text(ctx, one)) for one in found])
    return MapReply([(one.encoded_name, one.text(config)) for one in found])


def _standalone_text(ctx: Session, directive: Listed) -> bytes:
    if directive.name == "cluster-enabled":
        return b"no"
    if ctx.state.replication.is_replica and directive.name in ("replicaof", "slaveof"):
        host, port = ctx.state.replication.master_address()
        return _encoded(f"{host} {port}")
    return directive.text(ctx.state.config)


@command(
    "CONFIG SET",
    "parameter value [parameter value ...]",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N directives",
    summary="Change directives at runtime. If a value is invalid, no directive changes.",
    tips=TO_ALL_NODES,
)
def config_set(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) % 2:
        return ErrorReply(b"ERR wrong number of arguments for 'config|set' command")
    pairs: list[tuple[str, list[str]]] = []
    seen: set[str] = set()
    for at in range(2, len(argv), 2):
        name = argv[at].decode("utf-8", "surrogateescape").lower()
        directive = DIRECTIVES.get(name)
        if directive is None:
            text = b"ERR Unknown option or number of arguments for CONFIG SET - '%s'"
            return ErrorReply(text % argv[at][:128].replace(b"\r", b" ").replace(b"\n", b" "))
        if directive.name in seen:
            return _failed(name, "duplicate parameter")
        if directive.is_protected and not is_permitted(ctx, ctx.state.config.enable_protected_configs):
            return _failed(name, "can't set protected config")
        seen.add(directive.name)
        pairs.append((name, directive.kind.split(argv[at + 1].decode("utf-8", "surrogateescape"))))
    before = {one: ctx.state.config.show(one) for one in sorted(seen)}
    try:
        ctx.state.config.assign(pairs)
    except ConfigError as error:
        return _failed(error.name, error.text)
    _record_changes(ctx, before)
    # Not a listener of the directive, because a refused CONFIG SET also calls those with the old value.
    if "synchronous-replicas" in seen and not ctx.state.config.synchronous_replicas:
        ctx.state.replication.synchronous.switch_off()
    return OK


def _record_changes(ctx: Session, before: dict[str, str]) -> None:
    """Remember an application's changes for REDOUBT STATUS, because no replica gets them."""
    config = ctx.state.config
    for name, value in before.items():
        original = config.client_changes.pop(name, value)
        if config.show(name) != original and not is_control(ctx):
            config.client_changes[name] = original


def _failed(name: str, reason: str) -> ErrorReply:
    text = f"ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}"
    return ErrorReply(_encoded(text).replace(b"\r", b" ").replace(b"\n", b" "))


def _encoded(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


class _RewriteJob(FileJob):
    """Replies to CONFIG REWRITE when the file is durable or the write fails."""

    def __init__(self, ctx: Session) -> None:
        self.reply = DeferredReply(ctx)

    def done(self, error: str, now_ms: int) -> None:
        self.reply.send(_not_rewritten(error) if error else OK)


@command(
    "CONFIG REWRITE",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.8.0",
    complexity="O(1)",
    summary="Save the current configuration to the configuration file, keeping comments.",
    tips=TO_ALL_NODES,
)
def config_rewrite(ctx: Session, argv: list[bytes]) -> Reply:
    config = ctx.state.config
    if not config.file_path:
        return ErrorReply(b"ERR The server is running without a config file")
    try:
        before = config.read_text(config.file_path)
    except FileNotFoundError:
        before = ""  # Redis recreates a missing file
    except (OSError, UnicodeDecodeError) as error:
        return _not_rewritten(getattr(error, "strerror", None) or str(error))
    users = [] if config.aclfile else ctx.state.users.configured_lines()
    text = rewrite_config(before, config, ctx.state.replication.master_address(), users)
    chunks = [text.encode("utf-8", "surrogateescape")]
    ctx.state.effects.append(SaveFile(_RewriteJob(ctx), config.file_path, chunks))
    return NO_REPLY


def _not_rewritten(reason: str) -> ErrorReply:
    return ErrorReply(b"ERR Rewriting config file: " + _encoded(reason))


@command(
    "CONFIG RESETSTAT",
    group=SERVER,
    flags=ADMIN_FLAGS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(1)",
    summary="Reset the counters that INFO and the metrics endpoint report.",
    tips=TO_ALL_NODES,
)
def config_resetstat(ctx: Session, argv: list[bytes]) -> Reply:
    """Reset the statistics in place, because the runtime holds a reference to the same object."""
    fresh = Statistics()
    for name in dir(fresh):
        value = getattr(fresh, name)
        if not name.startswith("_") and not callable(value):
            setattr(ctx.state.statistics, name, value)
    for row in all_rows():
        row.reset_statistics()
    if ctx.row is not None:
        ctx.row.calls += 1  # count this call, which ends after the reset
    for keyspace in ctx.state.keyspaces:
        keyspace.discarded.released_objects = 0
    for account in current_accounts(ctx.state):
        account.reset_counters()
    ctx.state.dispatcher.reset_meter()
    ctx.state.maintenance.reset_prefixes()
    ctx.state.limits.compression.stats.reset()
    return OK
