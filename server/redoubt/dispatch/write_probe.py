"""Answers whether this server would accept a write now, without making one.

REDOUBT STATUS, the metrics and the checks before a site switchover ask. The probe submits a SET to admission,
so a new kind of refusal needs no change here. The conditions of a single client or key are left out.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table import gates as gate
from redoubt.command_table.declare import ORIGINALS
from redoubt.dispatch import admission
from redoubt.resp.replies import ErrorReply
from redoubt.resp.requests import RequestParser
from redoubt.state.server import ServerState, Session

PAUSED: Final = "PAUSED Writes wait for the end of CLIENT PAUSE."
_OF_CLIENT_OR_KEY: Final = (
    gate.GATE_AUTH | gate.GATE_ACL | gate.GATE_CLUSTER | gate.GATE_REDIRECT | gate.GATE_HELD
)


def write_refusal(state: ServerState, ignored_gates: int = 0) -> str:
    """Return the error that a write would get, or an empty string. The first word is the error's code.

    A wait that the server ends by itself, as in a switchover, is no refusal.
    """
    row, argv = ORIGINALS[b"set"], [b"SET", b"", b""]
    gates = row.gates & state.gates & ~(_OF_CLIENT_OR_KEY | ignored_gates)
    if gates & gate.GATE_AWAITING:
        return admission.AWAITING.text.decode()
    if gates & gate.GATE_BUSY:
        gates = gate.GATE_BUSY  # The memory check could evict keys in the middle of the script.
    ctx = Session(state, 0, RequestParser(state.config.proto_max_bulk_len), "write probe", "")
    ctx.is_atomic = True  # Admission postpones no command of a transaction.
    reply = admission.quorum_refusal(ctx, row, argv, row.flags) if gates & gate.GATE_NO_QUORUM else None
    if not isinstance(reply, ErrorReply):
        refusals = state.statistics.limit_refusals
        reply = admission.admit_as(ctx, row, argv, gates & ~gate.GATE_PAUSED, row.flags)
        state.statistics.limit_refusals = refusals
    if isinstance(reply, ErrorReply):
        return reply.text.decode("latin-1")
    return PAUSED if "client" in state.blocking.pauses else ""
