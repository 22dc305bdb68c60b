"""Formats a connection for CLIENT LIST, ACL LOG and the server log.

The line has the fields of Redis 7.4 in the same order, because tools parse it. Some parsers reject a field
that they do not know. Newer fields therefore follow only if the reported version has them, and Valkey's
`capa` only for a client that has announced a capability.

Fields for buffers that Redoubt does not have are 0. `fd` is -1, because the core knows no file descriptors.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_MULTI, GATE_NO_TOUCH, GATE_REDIRECT
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL
from redoubt.state.server import CLASS_PUBSUB

if TYPE_CHECKING:
    from redoubt.state.server import Session

TYPES: Final = (b"normal", b"master", b"replica", b"pubsub")
# The Redis releases that added `io-thread`, and the totals of traffic and commands.
IO_THREAD_RELEASE: Final = [8, 0]
TOTALS_RELEASE: Final = [8, 2]


def client_type(session: Session) -> bytes:
    """Return the client type, as in CLIENT LIST TYPE."""
    if session.is_master_link:
        return b"master"
    if session.is_replica:
        return b"replica"
    return b"pubsub" if session.client_class == CLASS_PUBSUB else b"normal"


def client_line(session: Session) -> bytes:
    """Return the connection's line of CLIENT LIST, without the newline."""
    username = session.user.name.decode("latin-1")
    input_bytes = session.input_bytes()
    unsent_bytes = session.unsent_bytes + sum(map(len, session.out))
    argument_bytes = sum(map(len, session.wait.postponed or []))
    transaction = session.transaction
    queued_count = -1 if transaction is None else len(transaction.calls)
    queued_bytes = 0 if transaction is None else transaction.size_bytes
    subscriptions = session.subscriptions
    listening = [0, 0, 0] if subscriptions is None else [len(names) for names in subscriptions.names]
    total_bytes = session.occupied_bytes() + session.tls_bytes + session.state.process.socket_bytes(session)
    now_ms = session.state.now_ms
    fields = (
        f"id={session.session_id} addr={session.peer} laddr={session.local} fd=-1 "
        f"name={session.name.decode('latin-1')} age={(now_ms - session.created_ms) // 1000} "
        f"idle={session.idle_ms() // 1000} flags={flags(session)} db={session.database} "
        f"sub={listening[CHANNEL]} psub={listening[PATTERN]} ssub={listening[SHARD_CHANNEL]} "
        f"multi={queued_count} watch={0 if session.watched is None else len(session.watched.keys)} "
        f"qbuf={input_bytes} qbuf-free=0 argv-mem={argument_bytes} multi-mem={queued_bytes} rbs=0 rbp=0 "
        f"obl=0 oll={len(session.out)} omem={unsent_bytes} "
        f"tot-mem={total_bytes} "
        f"events={'' if session.is_paused else 'r'}{'w' if unsent_bytes else ''} "
        f"cmd={session.row.name if session.row else 'NULL'} user={username} "
        f"redir={-1 if session.tracking is None else session.tracking.redirect_id} resp={session.resp} "
        f"lib-name={session.introduction.library_name.decode('latin-1')} "
        f"lib-ver={session.introduction.library_version.decode('latin-1')}"
    )
    release = [int(part) for part in session.state.config.reported_version().split(".")]
    if release >= IO_THREAD_RELEASE:
        fields += " io-thread=0"
    if release >= TOTALS_RELEASE:
        fields += (
            f" tot-net-in={session.net_input_bytes} tot-net-out={session.net_output_bytes} "
            f"tot-cmds={session.commands_processed}"
        )
    if capabilities(session):
        fields += f" capa={capabilities(session)}"
    return fields.encode("latin-1")


def capabilities(session: Session) -> str:
    """Return the letters of the capabilities that the client has announced with CLIENT CAPA."""
    return "r" if session.own_gates & GATE_REDIRECT else ""


def flags(session: Session) -> str:
    """Return the letters of the `flags` field."""
    tracking = session.tracking
    letters = (
        ("O", session.is_monitor),
        ("S", session.is_replica),
        ("M", session.is_master_link),
        ("P", session.client_class == CLASS_PUBSUB),
        ("x", bool(session.own_gates & GATE_MULTI)),
        ("b", session.is_blocked),
        ("t", tracking is not None),
        ("R", tracking is not None and tracking.is_redirect_broken),
        ("B", tracking is not None and tracking.is_broadcast),
        ("d", session.watched is not None and session.watched.is_changed),
        ("c", session.closes_after_flush),
        ("U", session.peer.startswith("/")),
        ("r", session.cluster_mode.is_readonly),
        ("e", session.buffers.is_eviction_exempt),
        ("I", session.is_import_source),
        ("T", bool(session.own_gates & GATE_NO_TOUCH)),
    )
    return "".join(letter for letter, is_set in letters if is_set) or "N"
