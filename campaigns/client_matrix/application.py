"""One long-lived client, which writes at its own pace during an event and to every shard afterwards.

A client is stranded if it cannot write to every shard within `RECOVERY_TIMEOUT_S` of the end of the event.
Each write appends a unique token, so that audit.py finds repeated and lost writes.
"""

from __future__ import annotations

import itertools
import threading
import time
from dataclasses import dataclass
from typing import Final

from campaigns.client_matrix.drivers import NO_ANSWER, Answer, Driver
from devcluster.workloads.subscriber import CHANNEL, Message

# This client only publishes, because a write would make a former master disconnect it.
PUBLISHER: Final = "publisher"
# The pause between two writes. An occasional writer uses an outdated slot map while a Pod is away.
PAUSES_S: Final = {"busy": 0.1, "occasional": 3.0, "idle": None, PUBLISHER: 0.2}
# One key in each eighth of the slots. Consecutive keys belong to different shards.
KEYS: Final = ("k41", "k39", "k42", "k38", "k43", "k161", "k40", "k160")
RECOVERY_TIMEOUT_S: Final = 30.0
RETRY_S: Final = 0.25
# A program that is still loading its library can exceed the connect timeout, before any event has begun.
START_ATTEMPTS: Final = 3
_serials: Final = itertools.count()


@dataclass(frozen=True, slots=True)
class Cell:
    """One combination in the matrix."""

    library: str
    topology: str
    has_tls: bool
    pace: str

    def __str__(self) -> str:
        return f"{self.library}, {self.topology}{' with TLS' if self.has_tls else ''}, {self.pace}"


@dataclass(frozen=True, slots=True)
class Outcome:
    """What one client noticed of one event."""

    cell: Cell
    answers: tuple[Answer, ...]
    is_stranded: bool
    acknowledged: tuple[Message, ...] = ()
    repeated: tuple[Message, ...] = ()
    lost_writes: int = 0
    due_messages: int = 0
    lost_messages: int = 0

    @property
    def errors(self) -> list[str]:
        return [one.error for one in self.answers if one.error]

    @property
    def repeated_writes(self) -> int:
        return len(self.repeated)

    @property
    def longest_s(self) -> float:
        return max(one.took_s for one in self.answers)


class Application:
    """A client that lives through all events. `settings` are its host, its password and any CA file."""

    def __init__(self, cell: Cell, driver: Driver, settings: tuple[str, ...]) -> None:
        self.cell = cell
        self._driver = driver
        self._settings = settings
        self._client = ""
        self._answers: list[Answer] = []
        self._acknowledged: list[Message] = []
        self._keys = itertools.cycle(KEYS)

    def start(self) -> None:
        """Connect to every shard, unless the client is still running."""
        for _ in range(START_ATTEMPTS):
            if not self._client:
                self._connect()

    def _connect(self) -> None:
        self._client = str(next(_serials))
        opened = self._driver.ask(
            self._client, "open", self.cell.library, self.cell.topology, *self._settings
        )
        self._answers = [opened]
        if opened.error or not self._reaches_all_shards():
            self._close()

    def live_through(self, ended: threading.Event) -> Outcome:
        """Write until the event has ended, and then check that the client still works."""
        self._acknowledged = []
        if self._client:
            self._answers = []
            while not ended.wait(PAUSES_S[self.cell.pace]) and not self._hangs():
                self._write()
            if not self._reaches_all_shards():
                self._close()  # The next event gets a new client, so that the results are independent.
        return Outcome(self.cell, tuple(self._answers), not self._client, tuple(self._acknowledged))

    def _reaches_all_shards(self) -> bool:
        deadline = time.monotonic() + RECOVERY_TIMEOUT_S
        while not self._hangs() and time.monotonic() < deadline:
            if all(self._write() for _ in KEYS):
                return True
            time.sleep(RETRY_S)
        return False

    def _write(self) -> bool:
        token, sent_s = f"{next(_serials)};", time.monotonic()
        request = ("publish", CHANNEL) if self.cell.pace == PUBLISHER else ("append", next(self._keys))
        answer = self._driver.ask(self._client, *request, token)
        self._answers.append(answer)
        if not answer.error:
            self._acknowledged.append(Message(token, sent_s, time.monotonic()))
        return not answer.error

    def _hangs(self) -> bool:
        return bool(self._answers) and self._answers[-1].error == NO_ANSWER

    def _close(self) -> None:
        self._driver.ask(self._client, "close", timeout_s=RETRY_S)
        self._client = ""
