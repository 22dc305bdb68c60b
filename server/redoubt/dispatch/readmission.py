"""Repeats admission for a blocked command that is about to be served.

A client can stay blocked for hours. Meanwhile its user can lose permissions, its slot can start to migrate,
and the server can stop accepting writes. Redis 7.2 and later also run the checks again.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients import permissions, tracking
from redoubt.command_table.gates import (
    GATE_ACL,
    GATE_CLUSTER,
    GATE_HELD,
    GATE_NO_QUORUM,
    GATE_PAUSED,
    GATE_SYNCHRONOUS,
    GATE_TRACKING,
)
from redoubt.dispatch.admission import is_paused, quorum_refusal, touches_held_keys, write_refusal
from redoubt.hooks.synchronous import AWAITS_ALL
from redoubt.resp.replies import NO_REPLY, QUEUED, Reply

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.server import Session


def readmit(ctx: Session, row: Row, argv: list[bytes]) -> Reply:
    """Return None if the command may be served, QUEUED if it must wait, or else its error."""
    gates = row.gates & ctx.gates
    refusal: Reply = permissions.refusal(ctx, row, argv) if gates & GATE_ACL else None
    cluster = ctx.state.cluster
    if refusal is None and gates & GATE_CLUSTER and cluster is not None:
        refusal = cluster.refusal(ctx, row, argv)
    if refusal is None and gates & GATE_NO_QUORUM:
        refusal = quorum_refusal(ctx, row, argv, row.flags)
    if refusal is None:
        refusal = write_refusal(ctx, row, argv, gates, row.flags)
    if refusal is not None:
        return QUEUED if refusal is NO_REPLY else refusal
    # Routing can start a pause, so `gates` may be out of date.
    if ctx.gates & GATE_PAUSED and is_paused(ctx, row, argv, row.flags):
        return QUEUED
    if gates & GATE_HELD and touches_held_keys(ctx, row, argv):
        return QUEUED
    if gates & GATE_TRACKING:
        tracking.record_reads(ctx, row, argv)
    if gates & GATE_SYNCHRONOUS:
        ctx.awaits = AWAITS_ALL
    return None
