"""Clients that continuously read and write while slots migrate, and record their writes in a ledger.

A `Worker` behaves like a cluster client library. It caches the slot map, follows MOVED, and tries another
node after a disconnect. The worker sets, deletes, expires and appends, one command at a time. Every attempt
goes into the ledger (`ledger.py`), and every read is checked immediately.

`errors` holds the errors that an application would see, and must stay empty in a migration without faults. A
write is promised by its reply if `trusts_replies` is set, and otherwise by WAIT.
"""

from __future__ import annotations

from functools import cache
from typing import Final

from redoubt.cluster.slots import key_slot
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Reply, encode_command
from testbed.simulator.hosts import End
from tests.sim.ledger import Account, Contents
from tests.sim.shards import Stage

THINK_MS_MAX: Final = 4
RETRY_MS: Final = 5
# A command without a reply after this time is abandoned with an unknown outcome.
REPLY_TIMEOUT_MS: Final = 1_500
WAIT_MS: Final = 300
EXPIRY_MS: Final = 40
# A large value does not share a packet with other values.
LARGE_BYTES: Final = 3_000


@cache
def keys_in(first: int, last: int, count: int) -> tuple[str, ...]:
    """Return keys in distinct slots, spread over first..last."""
    stride = max(1, (last - first + 1) // count)
    wanted = {first + number * stride: "" for number in range(count)}
    number = 0
    while "" in wanted.values():
        slot = key_slot(b"k%d" % number)
        if slot in wanted and not wanted[slot]:
            wanted[slot] = f"k{number}"
        number += 1
    return tuple(wanted.values())


class Operation:
    """One command of a worker."""

    def __init__(self, account: Account, words: list[bytes], number: int) -> None:
        self.account = account
        self.words = words
        self.number = number  # -1 for a read


class Connection:
    """A connection to one node, with the writes acknowledged since the last WAIT."""

    def __init__(self, address: str, end: End) -> None:
        self.address = address
        self.end = end
        self.decoder = ReplyDecoder()
        self.unconfirmed: list[Operation] = []


class Worker:
    """One simulated cluster client."""

    def __init__(self, stage: Stage, accounts: list[Account], wait: int, trusts_replies: bool) -> None:
        self.stage = stage
        self.world = stage.world
        self.accounts = accounts
        self.wait = wait
        self.trusts_replies = trusts_replies
        self.is_stopped = False
        self.think_ms_max = THINK_MS_MAX
        self.errors: list[bytes] = []
        self.count = 0
        self.gap_ms = 0
        self._places: dict[int, str] = {}
        self._connections: dict[str, Connection] = {}
        self._operation: Operation | None = None
        self._asked: Connection | None = None  # the connection with a pending reply
        self._is_waiting = False  # whether the pending command is WAIT
        self._asked_ms = 0
        self._answered_ms = self.world.now_ms
        self._serial = 0
        self.world.after(0, self._go_on)
        self.world.after(REPLY_TIMEOUT_MS, self._watch)

    def stop(self) -> None:
        """Stop sending commands."""
        self.is_stopped = True

    @property
    def is_idle(self) -> bool:
        """Return whether the worker has stopped and has no pending reply."""
        return self.is_stopped and self._asked is None

    # Sending.

    def _go_on(self) -> None:
        if self.is_stopped or self._asked is not None:
            return
        if self._operation is None:
            self._operation = self._draw_operation()
        connection = self._connect(self._operation.account.slot)
        if connection is None:
            self.world.after(RETRY_MS, self._go_on)
            return
        self._send(connection, self._operation.words)

    def _draw_operation(self) -> Operation:
        """Draw the next command."""
        random = self.world.random
        account = random.choice(self.accounts)
        key = account.key.encode()
        self._serial += 1
        value = b"%d" % self._serial
        if account.is_log:
            if random.random() < 0.2:
                return Operation(account, [b"GET", key], -1)
            return Operation(account, [b"APPEND", key, value + b","], account.attempt(value))
        kind = random.random()
        if kind < 0.2:
            return Operation(account, [b"GET", key], -1)
        if kind < 0.4:
            return Operation(account, [b"DEL", key], account.attempt(None))
        if kind < 0.55:
            fades_ms = self.world.now_ms + EXPIRY_MS
            words = [b"SET", key, value, b"PX", b"%d" % EXPIRY_MS]
            return Operation(account, words, account.attempt(value, fades_ms))
        if kind < 0.65:
            value = value.ljust(LARGE_BYTES, b".")
        return Operation(account, [b"SET", key, value], account.attempt(value))

    def _connect(self, slot: int) -> Connection | None:
        address = self._places.get(slot) or self.world.random.choice(self.stage.endpoints() or [""])
        if not address:
            return None
        self._places[slot] = address
        known = self._connections.get(address)
        if known is not None and not known.end.is_closed:
            return known
        end = self.world.connect(address)
        if end is None:
            self._places.pop(slot)
            return None
        self._connections[address] = Connection(address, end)
        end.on_arrival = self._arrived
        return self._connections[address]

    def _send(self, connection: Connection, words: list[bytes]) -> None:
        self._asked = connection
        self._asked_ms = self.world.now_ms
        self.world.send(connection.end, encode_command(words))

    # Receiving.

    def _arrived(self) -> None:
        """Handle incoming bytes or a disconnect."""
        connection = self._asked
        if connection is None:
            return
        data, connection.end.inbox = connection.end.inbox, b""
        connection.decoder.feed(data)
        reply = connection.decoder.next()
        if not isinstance(reply, NeedMore):
            self._asked = None
            if self._is_waiting:
                self._take_wait(connection, reply)
            else:
                self._take(connection, reply)
        elif connection.end.is_closed:
            self._lose(connection, b"closed")

    def _watch(self) -> None:
        """Abandon a command that has timed out."""
        if self._asked is not None and self.world.now_ms - self._asked_ms >= REPLY_TIMEOUT_MS:
            self._lose(self._asked, b"timeout")
        if not self.is_idle:
            self.world.after(REPLY_TIMEOUT_MS // 4, self._watch)

    def _lose(self, connection: Connection, why: bytes) -> None:
        """Abandon a connection. The outcome of its pending command stays unknown."""
        self.errors.append(why)
        self._asked = None
        self._is_waiting = False
        self._operation = None
        connection.end.on_arrival = None
        self._connections.pop(connection.address, None)
        self._forget_place(connection.address)
        self.world.hang_up(connection.end)
        self.world.after(RETRY_MS, self._go_on)

    def _forget_place(self, address: str) -> None:
        self._places = {slot: place for slot, place in self._places.items() if place != address}

    def _take(self, connection: Connection, reply: Reply) -> None:
        operation = self._operation
        assert operation is not None
        if isinstance(reply, ErrorReply):
            if reply.text.startswith(b"MOVED "):
                self._places[operation.account.slot] = reply.text.split()[2].decode().rsplit(":", 1)[0]
                self._go_on()
                return
            self.errors.append(reply.text)
            self._places.pop(operation.account.slot, None)
            self.world.after(RETRY_MS, self._go_on)
            return
        self.gap_ms = max(self.gap_ms, self.world.now_ms - self._answered_ms)
        self._answered_ms = self.world.now_ms
        self.count += 1
        self._operation = None
        if operation.number < 0:
            if self.trusts_replies:
                found = contents_of(operation.account, reply)
                objection = operation.account.objection(found, self.world.now_ms)
                assert not objection, f"read at {connection.address}: {objection}"
        elif self.trusts_replies:
            operation.account.promise(operation.number)
        else:
            connection.unconfirmed.append(operation)
        if connection.unconfirmed and self.wait and self.world.random.random() < 0.5:
            self._is_waiting = True
            self._send(connection, [b"WAIT", b"%d" % self.wait, b"%d" % WAIT_MS])
            return
        self.world.after(self.world.random.randint(0, self.think_ms_max), self._go_on)

    def _take_wait(self, connection: Connection, reply: Reply) -> None:
        self._is_waiting = False
        if isinstance(reply, int) and reply >= self.wait:
            for operation in connection.unconfirmed:
                operation.account.promise(operation.number)
        connection.unconfirmed = []
        self.world.after(self.world.random.randint(0, self.think_ms_max), self._go_on)


def contents_of(account: Account, reply: Reply | None) -> Contents:
    """Parse the reply of GET. A log becomes the list of appended items."""
    assert reply is None or isinstance(reply, bytes), reply
    if account.is_log:
        return reply.split(b",")[:-1] if reply else []
    return reply
