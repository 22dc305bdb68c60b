"""Tell the workers of a queue from its producers, so that a full server lets a worker put a job back.

The commands cannot tell them apart: a worker removes a job, and then pushes a retry or the next step of a
chain. A refusal of that push loses the job. The connection is not enough either, because Celery pushes on
another one. A client, which is an IP address with an ACL user, is therefore a worker while one of its
connections has taken a job.

A producer can share both with a worker. But a worker puts back at most the jobs that it takes, and a producer
fills a server only by adding more. A connection that takes no jobs therefore gets half of the workers' room
while its pushes outnumber the takes of its client. If it is refused then, it keeps that half until the server
has room again. A connection that was refused while its client was no worker gets none.

`redoubt.dispatch.admission` asks `room_divisor`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.hooks.dataset import NEWCOMER_ROOM, OUTPACING_ROOM, WHOLE_ROOM, Worker

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The values of `Session.queue_role`.
UNKNOWN: Final = 0
# One push proves nothing. After a failover, a worker can finish a job before it takes the next.
HAS_PUSHED: Final = 1
PRODUCER: Final = 2
CONSUMER: Final = 3
# The value of `Session.takes_spent` while the connection's last push, if any, has found room.
NONE_SPENT: Final = -1
# Its value after a refusal for too many pushes. Libraries take a job in several steps, and a refused producer
# slows down, so the takes would soon outnumber its pushes.
ALL_SPENT: Final = 1 << 60


def room_divisor(ctx: Session) -> int:
    """Return which fraction (1/N) of the room for workers a connection may fill."""
    if ctx.queue_role >= PRODUCER:
        return WHOLE_ROOM if ctx.queue_role == CONSUMER else NEWCOMER_ROOM
    worker = ctx.state.maintenance.workers.get(_client_of(ctx))
    if worker is None:
        return NEWCOMER_ROOM
    return WHOLE_ROOM if ctx.takes_spent < worker.takes else OUTPACING_ROOM


def note_take(ctx: Session) -> None:
    """Note that a command or a script of this connection takes jobs."""
    workers = ctx.state.maintenance.workers
    if ctx.queue_role != CONSUMER:
        ctx.queue_role, ctx.consumer_name = CONSUMER, _client_of(ctx)
        workers.setdefault(ctx.consumer_name, Worker()).consumers += 1
    workers[ctx.consumer_name].takes += 1


def note_push(ctx: Session, is_refused: bool) -> None:
    """Note that a connection has tried to add a job with a command."""
    if ctx.queue_role == UNKNOWN:
        ctx.queue_role = HAS_PUSHED
    elif is_refused and ctx.queue_role == HAS_PUSHED and room_divisor(ctx) == NEWCOMER_ROOM:
        ctx.queue_role = PRODUCER


def count_push(ctx: Session, is_full: bool, is_refused: bool) -> None:
    """Count a push to a full server against the client's takes."""
    if not is_full:
        ctx.takes_spent = NONE_SPENT
    elif is_refused and room_divisor(ctx) == OUTPACING_ROOM:
        ctx.takes_spent = ALL_SPENT
    elif ctx.takes_spent != NONE_SPENT:
        ctx.takes_spent += 1
    elif (worker := ctx.state.maintenance.workers.get(_client_of(ctx))) is not None:
        ctx.takes_spent = worker.takes


def leave(ctx: Session) -> None:
    """Forget a closed connection."""
    if ctx.queue_role == CONSUMER:
        workers = ctx.state.maintenance.workers
        workers[ctx.consumer_name].consumers -= 1
        if not workers[ctx.consumer_name].consumers:
            del workers[ctx.consumer_name]
        ctx.queue_role = UNKNOWN


def _client_of(ctx: Session) -> bytes:
    return b"%b %b" % (ctx.peer.rpartition(":")[0].encode("utf-8", "surrogateescape"), ctx.user.name)
