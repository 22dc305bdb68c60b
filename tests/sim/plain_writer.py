"""A client without cluster support, and the Service through which the client finds the master.

The client follows the defaults of redis-py and go-redis. After a disconnect or a LOADING error, the client
reconnects and resends the command up to three times. The application sees any other error immediately.
`Service` follows the master with a delay, as the operator does.
"""

from __future__ import annotations

from typing import Final

from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Reply, encode_command
from testbed.simulator.hosts import End
from tests.sim.shards import Stage

POLL_MS: Final = 1
LOOK_MS: Final = 5
ATTEMPTS: Final = 4
# The minimum backoff of those libraries.
PAUSES_MS: Final = (8, 16, 32)


class Service:
    """Points to the shard's master, `lag_ms` after each change."""

    def __init__(self, stage: Stage, lag_ms: int) -> None:
        self.stage = stage
        self.lag_ms = lag_ms
        self.address = stage.master_of(0)
        self._wanted = self.address
        self._look()

    def _look(self) -> None:
        master = self.stage.master_of(0)
        if master and master != self._wanted:
            self._wanted = master
            self.stage.world.after(self.lag_ms, lambda: self._lead_to(master))
        self.stage.world.after(LOOK_MS, self._look)

    def _lead_to(self, address: str) -> None:
        self.address = address


class PlainWriter:
    """Writes key after key into one database until it is stopped."""

    def __init__(self, service: Service, database: int) -> None:
        self.service = service
        self.world = service.stage.world
        self.database = database
        self.is_stopped = False
        self.acknowledged: dict[str, bytes] = {}
        self.errors: list[bytes] = []
        self.gap_ms = 0
        self._answered_ms = self.world.now_ms
        self._number = 0
        self._is_selecting = False
        self._attempts = 0
        self._end: End | None = None
        self._decoder = ReplyDecoder()
        self._go_on()

    def _go_on(self) -> None:
        if not self.is_stopped:
            self.world.after(self._step(), self._go_on)

    def _step(self) -> int:
        """Perform the next step, and return the delay until the following step."""
        if self._end is None:
            return self._connect()
        data, self._end.inbox = self._end.inbox, b""
        self._decoder.feed(data)
        reply = self._decoder.next()
        if not isinstance(reply, NeedMore):
            return self._take(reply)
        return self._fail(b"closed") if self._end.is_closed else POLL_MS

    def _connect(self) -> int:
        self._end = self.world.connect(self.service.address)
        if self._end is None:
            return self._fail(b"refused")
        self._decoder = ReplyDecoder()
        self._is_selecting = True
        self.world.send(self._end, encode_command([b"SELECT", b"%d" % self.database]))
        return POLL_MS

    def _take(self, reply: Reply) -> int:
        assert self._end is not None
        if isinstance(reply, ErrorReply):
            if not reply.text.startswith(b"LOADING"):
                self.errors.append(reply.text)
            return self._fail(reply.text)
        if self._is_selecting:
            self._is_selecting = False
        else:
            self.acknowledged[self._key()] = b"%d" % self._number
            self.gap_ms = max(self.gap_ms, self.world.now_ms - self._answered_ms)
            self._answered_ms = self.world.now_ms
            self._attempts = 0
            self._number += 1
        self.world.send(self._end, encode_command([b"SET", self._key().encode(), b"%d" % self._number]))
        return POLL_MS

    def _key(self) -> str:
        return f"{self.database}:{self._number}"

    def _fail(self, why: bytes) -> int:
        """Retry on a new connection. Report the error once the attempts are used up."""
        if self._end is not None:
            self.world.hang_up(self._end)
        self._end = None
        self._attempts += 1
        if self._attempts < ATTEMPTS:
            return PAUSES_MS[self._attempts - 1]
        self.errors.append(why)
        self._attempts = 0
        return PAUSES_MS[-1]
