"""Plain clients that record their operations, and a linearizability check of the history.

Each write appends a unique token to one key. The final value therefore fixes the only possible order of the
writes, and each read names its place in that order. The history is linearizable exactly if all replies agree
with that order, and the order agrees with real time.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass

from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Reply, encode_command
from testbed.simulator.hosts import End
from testbed.simulator.world import World

TOKEN_BYTES = 5
PAUSE_MS_MAX = 120
TIMEOUT_MS = 1_000


class NotLinearizable(Exception):
    """No order of the operations explains the replies."""


@dataclass
class Operation:
    """An APPEND of `token`, or a GET if `token` is empty. Without a reply, the operation never ends."""

    token: bytes
    began_ms: int
    ended_ms: float = math.inf
    reply: Reply = None
    key: bytes = b""


def check(history: list[Operation], final: bytes) -> None:
    """Raise NotLinearizable unless the history of one key, which ended with `final`, is linearizable."""
    ends = {final[end - TOKEN_BYTES : end]: end for end in range(TOKEN_BYTES, len(final) + 1, TOKEN_BYTES)}
    possible = {one.token for one in history if not isinstance(one.reply, ErrorReply)}
    if len(ends) * TOKEN_BYTES != len(final) or not possible.issuperset(ends):
        raise NotLinearizable("a write was applied twice, or although it was refused")
    order: list[tuple[int, bool, Operation]] = []
    for one in history:
        if isinstance(one.reply, int) and ends.get(one.token) != one.reply:
            raise NotLinearizable(f"an acknowledged write was lost: {one}")
        if isinstance(one.reply, bytes):
            if not final.startswith(one.reply):
                raise NotLinearizable(f"a read at {one.began_ms} saw a write that was lost")
            order.append((len(one.reply), True, one))
        elif one.token in ends:
            order.append((ends[one.token], False, one))
    began_ms = 0
    for _, _, one in sorted(order, key=lambda entry: (*entry[:2], entry[2].began_ms)):
        began_ms = max(began_ms, one.began_ms)
        if one.ended_ms < began_ms:
            raise NotLinearizable(f"an operation at {began_ms} missed one that had ended at {one.ended_ms}")


class Recorder:
    """A client that stays with one server until an error or a timeout, and never calls WAIT."""

    def __init__(
        self, world: World, find: Callable[[], str], key: bytes, history: list[Operation], write_share: float
    ) -> None:
        self.world = world
        self.find = find
        self.key = key
        self.history = history
        self.write_share = write_share
        self.is_stopped = False
        self._end: End | None = None
        self._decoder = ReplyDecoder()
        self._replies: list[Reply] = []
        self._running: Operation | None = None
        self._step()

    def write(self, token: bytes) -> list[bytes]:
        """Return the command that writes a token."""
        return [b"APPEND", self.key, token]

    def _step(self) -> None:
        world = self.world
        if self.is_stopped:
            return
        world.after(1 + world.random.randrange(PAUSE_MS_MAX), self._step)
        is_late = self._running is not None and world.now_ms - self._running.began_ms > TIMEOUT_MS
        if self._end is None or self._end.is_closed or is_late:
            self._connect()
        if self._end is not None and self._running is None:
            is_write = world.random.random() < self.write_share
            token = b"%04d," % len(self.history) if is_write else b""
            self._running, self._replies = Operation(token, world.now_ms, key=self.key), []
            self.history.append(self._running)
            # Without the cluster protocol, a replica also answers reads. ROLE reveals that.
            words = self.write(token) if token else [b"GET", self.key]
            world.send(self._end, encode_command(words) + encode_command([b"ROLE"]))

    def _connect(self) -> None:
        if self._end is not None:
            self._end.on_arrival = None
            self.world.hang_up(self._end)
        self._end, self._running, self._decoder = self.world.connect(self.find()), None, ReplyDecoder()
        if self._end is not None:
            self._end.on_arrival = self._receive

    def _receive(self) -> None:
        end, running = self._end, self._running
        assert end is not None
        self._decoder.feed(end.inbox)
        end.inbox = b""
        while not isinstance(reply := self._decoder.next(), NeedMore):
            self._replies.append(reply)
        if running is None or len(self._replies) < 2:
            return
        reply, role = self._replies
        self._running = None
        is_master = isinstance(role, list) and role[0] == b"master"
        if running.token or is_master:
            running.reply = reply if isinstance(reply, (int, bytes, ErrorReply)) else b""
            running.ended_ms = self.world.now_ms
        if isinstance(reply, ErrorReply) or not is_master:
            self.world.hang_up(end)


class VolatileRecorder(Recorder):
    """A client that overwrites its key with SET. Half of the values expire within two pauses."""

    def write(self, token: bytes) -> list[bytes]:
        ttl_ms = self.world.random.choice([1 + self.world.random.randrange(2 * PAUSE_MS_MAX), 3_600_000])
        return [b"SET", self.key, token, b"PX", b"%d" % ttl_ms]
