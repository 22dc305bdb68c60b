"""Clients that use keys as registers and record a history for the linearizability checker.

A client writes a unique value or reads a key, and records the call and return times.

With `waits_for_replica`, a client sends WAIT after each write. It also pipelines each read with a write and
WAIT, so that a replica has the value that was read. If too few replicas confirm, the operation counts as
unanswered.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, Final

from campaigns.workloads.operations import Command, Refused, SingleAttemptClient, Unanswered
from redoubt.resp.replies import ErrorReply

REPLICAS_AWAITED: Final = 1
WAIT_MS: Final = 500
PAUSE_S: Final = 0.005  # Between two operations.
RETRY_PAUSE_S: Final = 0.02  # After a refused or unanswered operation.
STOP_LIMIT_S: Final = 30


@dataclass(frozen=True, slots=True)
class Operation:
    """One read or write. `value` is None for a read of a missing key."""

    client: int
    key: str
    writes: bool
    value: str | None
    called_ns: int
    returned_ns: int | None
    """None if the outcome of the write is unknown."""


class RegisterClient(threading.Thread):
    """A thread that reads and writes random keys until it is stopped."""

    def __init__(
        self,
        number: int,
        keys: Callable[[], Sequence[str]],
        sender: SingleAttemptClient,
        random: Random,
        *,
        waits_for_replica: bool,
        pause_s: float = PAUSE_S,
        read_command: str = "GET",
    ) -> None:
        """Call `keys` before each operation to get the current keys."""
        super().__init__(daemon=True, name=f"registers-{number}")
        self.number = number
        self._keys = keys
        self._sender = sender
        self._random = random
        self._waits_for_replica = waits_for_replica
        self._pause_s = pause_s
        self._read_command = read_command
        self._stopping = threading.Event()
        self._written = 0
        self.history: list[Operation] = []
        self.refusals: dict[str, int] = {}

    def run(self) -> None:
        while not self._stopping.is_set():
            key = self._random.choice(self._keys())
            is_done = self.write(key) if self._random.random() < 0.5 else self.read(key)
            time.sleep(self._pause_s if is_done else max(self._pause_s, RETRY_PAUSE_S))

    def stop(self) -> None:
        """Stop after the current operation. This also closes a client whose thread never started."""
        self._stopping.set()
        if self.is_alive():
            self.join(STOP_LIMIT_S)
        self._sender.close()

    def write(self, key: str) -> bool:
        """Write a new value, and return whether the write was acknowledged."""
        self._written += 1
        value = f"{self.number}.{self._written}"
        called_ns = time.monotonic_ns()
        replies = self._try(key, [["SET", key, value], *self._wait()])
        if isinstance(replies, Refused):
            return False
        is_known = isinstance(replies, list) and self._is_enough(replies[1:])
        returned_ns = time.monotonic_ns() if is_known else None
        self.history.append(Operation(self.number, key, True, value, called_ns, returned_ns))
        return is_known

    def read(self, key: str) -> bool:
        """Read a key, and return whether the read succeeded."""
        called_ns = time.monotonic_ns()
        fence = [["SET", f"{{{key}}}:read", str(called_ns)], *self._wait()] if self._waits_for_replica else []
        replies = self._try(key, [[self._read_command, key], *fence])
        if not isinstance(replies, list) or not self._is_enough(replies[2:]):
            return False
        if any(isinstance(reply, ErrorReply) for reply in replies):
            return False
        value = None if replies[0] is None else replies[0].decode()
        self.history.append(Operation(self.number, key, False, value, called_ns, time.monotonic_ns()))
        return True

    def _wait(self) -> list[Command]:
        return [["WAIT", str(REPLICAS_AWAITED), str(WAIT_MS)]] if self._waits_for_replica else []

    def _is_enough(self, counts: Sequence[Any]) -> bool:
        if all(isinstance(count, int) and count >= REPLICAS_AWAITED for count in counts):
            return True
        self._note("WAIT: too few replicas")
        return False

    def _try(self, key: str, commands: Sequence[Command]) -> list[Any] | Refused | Unanswered:
        try:
            return self._sender.run(key, commands)
        except (Refused, Unanswered) as failure:
            self._note(str(failure))
            return failure

    def _note(self, reason: str) -> None:
        reason = reason.split(" (")[0][:60]
        self.refusals[reason] = self.refusals.get(reason, 0) + 1
