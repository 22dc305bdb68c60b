"""Run an operator's step of several commands, which is a coroutine, without an event loop.

The step gets a `Pool`. Each of its commands suspends the coroutine with a `Call`, which the caller answers.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass

from redoubt.resp.replies import ErrorReply, Reply
from redoubt_operator.servers.connections import CommandRefused


@dataclass(frozen=True)
class Call:
    uid: str
    words: list[str]

    def __await__(self) -> Generator[Call, Reply, Reply]:
        reply = yield self
        if isinstance(reply, ErrorReply):
            raise CommandRefused(reply.text.decode())
        return reply


@dataclass(frozen=True)
class PooledConnection:
    uid: str
    user: str = ""
    password: str = "any"  # The simulated servers have no password.

    def call(self, *words: str | int | bytes, **options: object) -> Call:
        return Call(self.uid, [word.decode() if isinstance(word, bytes) else str(word) for word in words])


class Pool:
    def existing(self, uid: str) -> PooledConnection:
        return PooledConnection(uid)
