"""Tell the workers of a queue from its producers, so that a full server lets a worker put a job back.

The commands cannot tell them apart: a worker removes a job, and then pushes a retry or the next step of a
chain. A refusal of that push loses the job. The connection is not enough either, because Celery pushes on
another one. A client, which is an IP address with an ACL user, is therefore a worker while one of its
connections has taken a job.

A producer that shares both with a worker fills the workers' room too. The server then has one limit for all
writes, as Redis has. The exception is a connection that was refused while its client was no worker.

`redoubt.dispatch.admission` asks `is_worker`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The values of `Session.queue_role`.
UNKNOWN: Final = 0
# One push proves nothing. After a failover, a worker can finish a job before it takes the next.
HAS_PUSHED: Final = 1
PRODUCER: Final = 2
CONSUMER: Final = 3


def is_worker(ctx: Session) -> bool:
    """Return whether a connection may write into the room for workers."""
    if ctx.queue_role >= PRODUCER:
        return ctx.queue_role == CONSUMER
    return _client_of(ctx) in ctx.state.maintenance.consumer_counts


def note_consumer(ctx: Session) -> None:
    """Note that a connection takes jobs."""
    if ctx.queue_role != CONSUMER:
        counts = ctx.state.maintenance.consumer_counts
        ctx.queue_role, ctx.consumer_name = CONSUMER, _client_of(ctx)
        counts[ctx.consumer_name] = counts.get(ctx.consumer_name, 0) + 1


def note_push(ctx: Session, is_refused: bool) -> None:
    """Note that a connection has tried to add a job."""
    if ctx.queue_role == UNKNOWN:
        ctx.queue_role = HAS_PUSHED
    elif is_refused and ctx.queue_role == HAS_PUSHED and not is_worker(ctx):
        ctx.queue_role = PRODUCER


def leave(ctx: Session) -> None:
    """Forget a closed connection."""
    if ctx.queue_role == CONSUMER:
        counts = ctx.state.maintenance.consumer_counts
        counts[ctx.consumer_name] -= 1
        if not counts[ctx.consumer_name]:
            del counts[ctx.consumer_name]
        ctx.queue_role = UNKNOWN


def _client_of(ctx: Session) -> bytes:
    return b"%b %b" % (ctx.peer.rpartition(":")[0].encode("utf-8", "surrogateescape"), ctx.user.name)
