"""The replication commands: REPLICAOF, ROLE, WAIT, WAITAOF, FAILOVER, REPLCONF, PSYNC and SYNC.

Replicas send PSYNC, SYNC and REPLCONF. The response to PSYNC is not an ordinary reply, so it is written
directly to the link. Source: the Redis command reference. The error texts are Redis's.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.clients.cluster_visibility import is_cluster_hidden
from redoubt.clients.deferred_replies import ExecReplies
from redoubt.clients.user_limits import account_if_known
from redoubt.command_table.declare import (
    ADMIN,
    ALLOW_BUSY,
    BLOCKING,
    FAST,
    GENERIC,
    LOADING,
    NEEDS_ROLE,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    SERVER,
    STALE,
    command,
)
from redoubt.command_table.gates import GATE_LOADING
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.replica_guard import NEEDS_MODULES
from redoubt.commands.arguments import SYNTAX_ERROR, Arguments, integer
from redoubt.commands.timeouts import deadline_of_ms
from redoubt.persist.codec.constants import VERSION_ARRAYS
from redoubt.persist.codec.formats import (
    BOTH_FORMS_CAPABILITY,
    CAPABILITY,
    LEVEL_FIELD_TTLS,
    NEEDS_LONG_BACK_LENGTHS,
)
from redoubt.persist.replay.errors import out_of_sync_error
from redoubt.persist.snapshot.forkless import has_field_ttls
from redoubt.replication.coordinator import Replication
from redoubt.replication.history import HISTORY_CAPABILITY
from redoubt.replication.master import WaitForAof
from redoubt.replication.master_link import SENT_PING, SENT_PSYNC, SENT_REPLCONF, STREAMING, MasterLink
from redoubt.replication.peer import ONLINE, Peer
from redoubt.replication.popularity import POPULARITY_CAPABILITY, PopularityWalk
from redoubt.replication.replica_capacity import note_capacity
from redoubt.resp.replies import NO_REPLY, OK, CommandError, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

ALREADY: Final = SimpleString(b"OK Already connected to specified master")
NO_MASTER_LINK: Final = b"NOMASTERLINK Can't SYNC while not connected with my master"
PENDING_OUTPUT: Final = b"ERR SYNC and PSYNC are invalid with pending output"
WAIT_ON_REPLICA: Final = (
    b"ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is "
    b"configured to be writable (which is not the default) writes to replicas are just local and are not "
    b"propagated."
)
WAITAOF_ON_REPLICA: Final = (
    b"ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just "
    b"local and are not propagated."
)
AOF_DISABLED: Final = b"ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."
NO_HEARTBEAT: Final = b"MASTERDOWN This standby has no link to the primary site, so its data is not current"
NOT_CONFIRMED: Final = b"TRYAGAIN This server is not a confirmed master"
NO_ARRAYS: Final = (
    b"ERR The dataset has arrays, which this replica may be unable to load. Upgrade the replica, or delete "
    b"the arrays and save a snapshot. If all Redis replicas run 8.8 or newer, set rdb-format redis-8.8"
)
NO_FIELD_TTLS: Final = (
    b"ERR The dataset has hash field TTLs, which this replica may not support. Use Valkey 9 or Redis 8, or "
    b"remove the TTLs with HPERSIST. If all Redis replicas run 7.4 or newer, set rdb-format redis-7.4"
)
NO_MODULES: Final = (
    b"ERR The dataset has JSON documents or other module values, which this replica may be unable to load. "
    b"Upgrade a Redoubt replica. If the replica has the modules, set replicas-have-modules yes on the master"
)
UNKNOWN_STREAM_FORM: Final = (
    b"ERR The dataset has a stream that Redis 8.8 encodes differently from older releases. Set rdb-format on "
    b"the master to redis-8.8, redis-8.6 or redis-7.4, whichever is the newest that the replica has reached"
)
# The replication ID in the PSYNC of a replica that has nothing to continue.
UNKNOWN_REPLID: Final = b"?"


def replication_of(state: ServerState) -> Replication:
    """Return the server's `Replication`, with its concrete type."""
    replication = state.replication
    assert isinstance(replication, Replication)
    return replication


@command(
    "REPLICAOF",
    "<host port | NO ONE>",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | STALE | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(1)",
    summary="Replicate from another server, or become a master with NO ONE.",
)
def replicaof(ctx: Session, argv: list[bytes]) -> Reply:
    state = ctx.state
    if state.cluster is not None:
        raise _role_change_refusal(ctx, b"REPLICAOF")
    replication = replication_of(state)
    running = state.blocking.exec_replies
    if argv[1].upper() == b"NO" and argv[2].upper() == b"ONE":
        if isinstance(running, ExecReplies):
            running.after_writes = None
        if replication.out_of_sync and ctx.is_atomic:
            # Sentinel promotes inside MULTI, and may act on a priority that it read before the failure.
            raise CommandError(out_of_sync_error(replication.out_of_sync, "REPLICAOF NO ONE outside MULTI"))
        replication.become_master(state.now_ms)
        return OK
    if ctx.is_replica:
        raise CommandError(b"ERR Command is not valid when client is a replica.")
    port = integer(argv[2], b"ERR Invalid master port")
    if not 0 <= port <= 65535:
        raise CommandError(b"ERR Invalid master port")
    host = argv[1].decode("latin-1")
    link = replication.link
    if link is not None and link.host == host and link.port == port:
        was_stopped, link.stop_reason = bool(link.stop_reason), ""
        return OK if was_stopped else ALREADY
    if isinstance(running, ExecReplies) and running.writes_left and link is None:
        running.after_writes = partial(replication.become_replica, host, port, state.now_ms)
    else:
        replication.become_replica(host, port, state.now_ms)
    return OK


@command(
    "SLAVEOF",
    "<host port | NO ONE>",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | STALE | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Replicate from another server (older name of REPLICAOF).",
)
def slaveof(ctx: Session, argv: list[bytes]) -> Reply:
    return replicaof(ctx, argv)


@command(
    "ROLE",
    group=SERVER,
    flags=NOSCRIPT | LOADING | STALE | FAST,
    memory=Memory.BOUNDED,
    since="2.8.12",
    complexity="O(1)",
    summary="Return the replication role and offset.",
    categories=("admin", "dangerous"),
)
def role(ctx: Session, argv: list[bytes]) -> Reply:
    replication = replication_of(ctx.state)
    link = replication.link
    if link is not None:
        stage = role_stage(link)
        offset = replication.offset if link.stage == STREAMING else -1
        return [b"slave", link.host.encode(), link.port, stage, offset]
    replicas: list[Reply] = [
        [peer.ip().encode(), b"%d" % peer.port, b"%d" % peer.ack_offset]
        for peer in replication.master.peers
        if peer.state == ONLINE
    ]
    return [b"master", replication.offset, replicas]


def role_stage(link: MasterLink) -> bytes:
    """Return the state of the master link as ROLE reports it."""
    if link.stage in (SENT_PING, SENT_REPLCONF, SENT_PSYNC):
        return b"handshake"
    return link.stage.encode()


@command(
    "WAIT",
    "numreplicas timeout:integer",
    group=GENERIC,
    flags=BLOCKING,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    categories=("connection",),
    summary="Block until enough replicas have acknowledged all previous writes.",
    tips=("request_policy:all_shards", "response_policy:agg_min"),
)
def wait(ctx: Session, argv: list[bytes]) -> Reply:
    replication = replication_of(ctx.state)
    if replication.is_replica:
        raise CommandError(WAIT_ON_REPLICA)
    count = integer(argv[1])
    deadline_ms = deadline_of_ms(ctx, argv[2])
    acknowledged = replication.master.acknowledged_count(replication.offset)
    if acknowledged >= count or ctx.is_atomic:
        return acknowledged
    replication.master.wait(ctx, count, deadline_ms, replication.offset)
    return NO_REPLY


@command(
    "WAITAOF",
    "numlocal numreplicas timeout:integer",
    group=GENERIC,
    flags=BLOCKING,
    memory=Memory.BOUNDED,
    since="7.2.0",
    complexity="O(1)",
    categories=("connection",),
    summary="Block until previous writes are fsynced to the AOF locally and on replicas.",
    tips=("request_policy:all_shards", "response_policy:agg_min"),
)
def waitaof(ctx: Session, argv: list[bytes]) -> Reply:
    state = ctx.state
    local_count = integer(argv[1])
    if not 0 <= local_count <= 1:
        raise CommandError(b"ERR value is out of range, must be between 0 and 1")
    count = Arguments(argv, 2).natural()
    deadline_ms = deadline_of_ms(ctx, argv[3])
    replication = replication_of(state)
    if replication.is_replica:
        raise CommandError(WAITAOF_ON_REPLICA)
    if local_count and state.config.appendonly != "yes":
        raise CommandError(AOF_DISABLED)
    waiter = WaitForAof(deadline_ms, replication.master, ctx, local_count, count, replication.offset)
    if waiter.is_met() or ctx.is_atomic:
        return waiter.reply()
    replication.master.wait_for(waiter)
    return NO_REPLY


@command(
    "FAILOVER",
    "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | STALE,
    memory=Memory.BOUNDED,
    since="6.2.0",
    complexity="O(1)",
    summary="Pause writes and switch over to a replica once it has caught up.",
)
def failover(ctx: Session, argv: list[bytes]) -> Reply:
    state = ctx.state
    replication = replication_of(state)
    if state.cluster is not None:
        raise _role_change_refusal(ctx, b"FAILOVER")
    if len(argv) == 2 and argv[1].upper() == b"ABORT":
        if not replication.failover.is_active():
            raise CommandError(b"ERR No failover in progress.")
        replication.failover.abort(state.now_ms)
        return OK
    address, timeout_ms, is_forced = _failover_options(argv)
    if replication.failover.is_active():
        raise CommandError(b"ERR FAILOVER already in progress.")
    if replication.is_replica:
        raise CommandError(b"ERR FAILOVER is not valid when server is a replica.")
    if all(peer.is_observer for peer in replication.master.peers):
        raise CommandError(b"ERR FAILOVER requires connected replicas.")
    if is_forced and (address is None or not timeout_ms):
        raise CommandError(b"ERR FAILOVER with force option requires both a timeout and target HOST and IP.")
    target = None if address is None else _failover_target(replication, address)
    deadline_ms = state.now_ms + timeout_ms if timeout_ms else 0
    replication.failover.begin(target, deadline_ms, is_forced)
    return OK


def _failover_options(argv: list[bytes]) -> tuple[tuple[str, int] | None, int, bool]:
    """Parse FAILOVER's options into the target address, the timeout in ms (0 for none) and FORCE."""
    arguments = Arguments(argv, 1)
    address: tuple[str, int] | None = None
    timeout_ms = 0
    is_forced = False
    while arguments.has_more():
        if arguments.left() > 1 and not timeout_ms and arguments.skip(b"TIMEOUT"):
            timeout_ms = arguments.integer()
            if timeout_ms <= 0:
                raise CommandError(b"ERR FAILOVER timeout must be greater than 0")
        elif arguments.left() > 2 and address is None and arguments.skip(b"TO"):
            host = arguments.word().decode("latin-1")
            address = (host, arguments.integer())
        elif address is not None and not is_forced and arguments.skip(b"FORCE"):
            is_forced = True
        else:
            raise arguments.syntax_error()
    return address, timeout_ms, is_forced


def _failover_target(replication: Replication, address: tuple[str, int]) -> Peer:
    """Find the online replica with this address."""
    for peer in replication.master.peers:
        if (peer.ip(), peer.port) == address:
            if peer.state != ONLINE:
                raise CommandError(b"ERR FAILOVER target replica is not online.")
            return peer
    raise CommandError(b"ERR FAILOVER target HOST and PORT is not a replica.")


@command(
    "REPLCONF",
    "[argument [argument ...]]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="3.0.0",
    complexity="O(1)",
    summary="Configure a replication link or acknowledge an offset (internal).",
    arity=-1,
    tips=(),
)
def replconf(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) % 2 == 0:
        raise CommandError(SYNTAX_ERROR)
    replication = replication_of(ctx.state)
    reply: Reply = OK
    for at in range(1, len(argv), 2):
        option, value = argv[at].lower(), argv[at + 1]
        if option == b"ack":
            # The only frequent option. It has no reply.
            if ctx.is_replica:
                is_logging = len(argv) > at + 3 and argv[at + 2].lower() == b"fack"
                durable = integer(argv[at + 3]) if is_logging else -1
                note_capacity(replication.master.peer_for(ctx), argv)
                _note_fitness(replication.master.peer_for(ctx), argv)
                replication.master.acknowledge(ctx, integer(value), durable)
                if replication.synchronous.is_on:
                    _confirm(replication, replication.master.peer_for(ctx), argv)
                elif argv[-2] == b"CONFIRM" and not replication.is_replica:
                    # The mode has ended. The replica drops its roster in the next handshake.
                    ctx.state.close(ctx)
                if ctx.state.sites.is_active:
                    if argv[-2] == b"SITE":
                        ctx.state.sites.standby_acknowledged(ctx, argv[-1])
                    ctx.state.sites.settle()
            return NO_REPLY
        if option == b"getack":
            return NO_REPLY
        if option == b"mark":
            return _mark(replication)
        if option == b"member" and replication.quorum is not None:
            if ctx.state.trust.is_enforced() and not ctx.introduction.checks_identity:
                # A copy of this cluster with an older image has the password and the node IDs.
                raise CommandError(b"TRYAGAIN the operator has not admitted this node to the cluster")
            if value.startswith(b"join "):
                replication.master.peer_for(ctx).node_id = value.split(b" ")[1][:40].decode("latin-1")
            return replication.quorum.handle(value.decode("latin-1"))
        if option == b"search" and ctx.state.config.is_cluster_mode:
            user = argv[at + 3] if len(argv) > at + 3 and argv[at + 2] == b"USER" else b""
            ctx.search_account = account_if_known(ctx.state, user)
            return ctx.state.search.serve_peer(ctx, value)
        _set_option(ctx, replication, option, value)
        if option == b"version" and replication.origin and replication.master.peer_for(ctx).is_redoubt:
            reply = SimpleString(b"OK %d" % replication.origin)  # see `redoubt.persist.replay.origin`
    return reply


def _note_fitness(peer: Peer, argv: list[bytes]) -> None:
    for at in range(3, len(argv) - 1, 2):
        if argv[at] == b"FITNESS":
            peer.fitness = argv[at + 1].decode("latin-1")


def _confirm(replication: Replication, peer: Peer, argv: list[bytes]) -> None:
    """Pass an acknowledgement to synchronous replication, with the CONFIRM option of a shard's member."""
    words = argv[-1].split(b" ")
    if argv[-2] == b"CONFIRM" and len(words) == 3 and words[1].isdigit():
        peer.member_id = words[0].decode("latin-1")
        peer.promised = int(words[1])
        peer.confirmed_offset = integer(words[2])
    replication.synchronous_master.acknowledged(peer.promised)


def _mark(replication: Replication) -> Reply:
    """Answer an archiver with the replication id, the offset, the time of the last write and the time now.

    The reply promises that no write acknowledged so far lies beyond the offset, which only a master that is
    sure of its role can promise. A standby master gives the time of the primary site's last heartbeat.
    """
    state = replication.state
    is_unsure = state.cluster is not None and not state.cluster.is_confirmed_master()
    if replication.is_replica or is_unsure or state.gates & GATE_LOADING:
        raise CommandError(NOT_CONFIRMED)
    complete_ms = replication.stream.complete_ms()
    if not complete_ms:
        raise CommandError(NO_HEARTBEAT)
    replication.want_timestamps()
    last_write_ms = replication.stream.timestamps.last_write_ms
    return [replication.replid.encode(), replication.offset, state.unix_of(last_write_ms), complete_ms]


def _set_option(ctx: Session, replication: Replication, option: bytes, value: bytes) -> None:
    """Record one REPLCONF option of a replica."""
    peer = replication.master.peer_for(ctx)
    if option == b"listening-port":
        peer.port = integer(value)
        peer.has_announced_port = True
    elif option == b"observer":
        peer.is_observer = integer(value) == 1
    elif option == b"ip-address":
        if len(value) > 255:
            raise CommandError(
                b"ERR REPLCONF ip-address provided by replica instance is too long: %d bytes" % len(value)
            )
        peer.announced_ip = value.decode("latin-1")
    elif option == b"capa":
        # The protocol requires ignoring unknown capabilities.
        peer.can_eof = peer.can_eof or value.lower() == b"eof"
        peer.can_psync2 = peer.can_psync2 or value.lower() == b"psync2"
        peer.is_redis_8 = peer.is_redis_8 or value.lower() == b"rdb-channel-repl"
        peer.is_redoubt = peer.is_redoubt or value.lower() == b"redoubt"
        peer.reads_newest_format = peer.reads_newest_format or value.lower() == CAPABILITY
        peer.reads_history = peer.reads_history or value.lower() == HISTORY_CAPABILITY
        peer.reads_both_forms = peer.reads_both_forms or value.lower() == BOTH_FORMS_CAPABILITY
        if value.lower() == POPULARITY_CAPABILITY:
            peer.popularity = PopularityWalk(ctx.state)
    elif option == b"version":
        peer.version = value.decode("latin-1")
    elif option == b"rdb-only":
        peer.wants_snapshot_only = integer(value) == 1
    elif option == b"rdb-filter-only":
        wanted = value.lower().split()
        if unknown := [part for part in wanted if part != b"functions"]:
            raise CommandError(b"ERR Unsupported rdb-filter-only option: %s" % unknown[0])
        peer.wants_data = False
        peer.wants_functions = bool(wanted)
    else:
        raise CommandError(b"ERR Unrecognized REPLCONF option: %s" % option)


@command(
    "PSYNC",
    "replicationid offset",
    group=SERVER,
    memory=Memory.BOUNDED,
    since="2.8.0",
    complexity="O(1)",
    flags=ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI | NEEDS_ROLE,
    arity=-3,
    summary="Start replication from a replication ID and offset (internal).",
)
def psync(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.is_replica:
        return NO_REPLY
    if len(argv) > 3 and argv[3].upper() == b"FAILOVER":
        _take_over(ctx, argv[1])
    replication = _require_syncable(ctx)
    offset = integer(argv[2])
    replid = argv[1].decode("latin-1")
    statistics = ctx.state.statistics
    if argv[1] != UNKNOWN_REPLID and replication.master.can_continue(ctx, replid, offset):
        statistics.sync_partial_ok += 1
        replication.master.partial_resync(ctx, offset)
        return NO_REPLY
    if argv[1] != UNKNOWN_REPLID:
        statistics.sync_partial_err += 1
    _full_sync(ctx, replication, uses_sync=False)
    return NO_REPLY


def _full_sync(ctx: Session, replication: Replication, uses_sync: bool) -> None:
    """Start a full sync, unless the replica would refuse the snapshot and request another one forever."""
    peer = replication.master.peer_for(ctx)
    peer.probe_offset = -1  # An earlier proof holds only for a partial resync.
    replication.master.version_probe.require_due(peer)
    reads_field_ttls = peer.rdb_format().has_field_ttls and peer.can_apply(LEVEL_FIELD_TTLS)
    if (
        peer.wants_data
        and not (reads_field_ttls or peer.needs_probe())
        and has_field_ttls(ctx.state.keyspaces)
    ):
        raise CommandError(NO_FIELD_TTLS)
    if not peer.can_apply(VERSION_ARRAYS) and ctx.state.limits.may_have_arrays():
        raise CommandError(NO_ARRAYS)
    if not peer.can_apply(NEEDS_MODULES) and replication.master.has_module_value():
        raise CommandError(NO_MODULES)
    is_form_known = peer.rdb_format().has_short_back_lengths or peer.can_apply(NEEDS_LONG_BACK_LENGTHS)
    if not is_form_known and replication.master.has_disputed_stream():
        raise CommandError(UNKNOWN_STREAM_FORM)
    replication.master.full_sync(ctx, uses_sync)


def _take_over(ctx: Session, replid: bytes) -> None:
    """Handle PSYNC FAILOVER: become the master of the server that sent it."""
    replication = replication_of(ctx.state)
    if not replication.is_replica:
        raise CommandError(b"ERR PSYNC FAILOVER can't be sent to a master.")
    if replication.out_of_sync:
        raise CommandError(out_of_sync_error(replication.out_of_sync, "REPLICAOF NO ONE"))
    if replid != replication.replid.encode():
        raise CommandError(b"ERR PSYNC FAILOVER replid must match my replid.")
    replication.become_master(ctx.state.now_ms)


@command(
    "SYNC",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI | NEEDS_ROLE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Start replication with a full sync (internal, older form of PSYNC).",
)
def sync(ctx: Session, argv: list[bytes]) -> Reply:
    if not ctx.is_replica:
        _full_sync(ctx, _require_syncable(ctx), uses_sync=True)
    return NO_REPLY


def _require_syncable(ctx: Session) -> Replication:
    """Return the replication, or raise CommandError if this server or client cannot start a sync."""
    replication = replication_of(ctx.state)
    if replication.is_replica and not replication.link_is_up:
        raise CommandError(NO_MASTER_LINK)
    if ctx.out:
        raise CommandError(PENDING_OUTPUT)
    return replication


def _role_change_refusal(ctx: Session, name: bytes) -> CommandError:
    if is_cluster_hidden(ctx):
        return CommandError(
            b"ERR %b not allowed with automatic failover. Request a switchover instead." % name
        )
    return CommandError(b"ERR %b not allowed in cluster mode." % name)
