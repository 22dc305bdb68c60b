"""Publish the status of `redoubt-follow start`, together with its age.

The main loop reports its state with `StatusBoard.update`. The loop can block for a minute on a frozen server,
so every reader gets the age of that report, and an old report never says Following. A thread repeats the
status in the control key meanwhile, and watches for `cutover --source-lost`, which a blocked loop misses.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from redoubt.follow.control import ControlKey
from redoubt.toolkit.transfer.errors import TransferError

STATUS_S: Final = 0.5
STALE_S: Final = 5.0
"""The main loop reports ten times within this time, unless a server does not answer."""
LAST_STEPS: Final = ("Done", "Stopped")

Status = dict[str, Any]


class StatusBoard:
    """The last report of the main loop."""

    def __init__(self, details: Callable[[], Status], on_write: Callable[[ControlKey], None]) -> None:
        """`details` returns the fields that every step has, and `on_write` stores more before each status.

        Any thread may call them.
        """
        self.may_write = False
        """Whether the target belongs to redoubt-follow. Until then, the target must stay unchanged."""
        self._details, self._on_write = details, on_write
        self._report: tuple[Status, float] = ({"step": "Starting"}, time.monotonic())
        self._writing = threading.Lock()
        self._written_s = 0.0

    def update(self, step: str, **more: Any) -> None:
        """Record the current state of the main loop."""
        self._report = ({"step": step, "trouble": "", **more}, time.monotonic())

    def read(self) -> Status:
        """Return the status for the progress port and the control key."""
        report, reported_s = self._report
        age_s = time.monotonic() - reported_s
        status = {**self._details(), **report, "ageMs": round(age_s * 1000)}
        if report["step"] == "Following" and age_s > STALE_S:
            trouble = "replication has stalled, because the source or the target does not answer"
            status |= {"step": "Waiting", "trouble": trouble, "behindBytes": None, "behindMs": None}
        return status

    def write(self, control_key: ControlKey) -> None:
        """Copy the status to the target. Raises TransferError."""
        with self._writing:  # An older status of the other thread must not overwrite the outcome.
            self._on_write(control_key)
            control_key.write(self.read())
            self._written_s = time.monotonic()

    @contextmanager
    def repeated(self, control_key: ControlKey, on_request: Callable[[bool], None]) -> Iterator[None]:
        """Keep the control key fresh. `on_request` learns whether a `--source-lost` request is overdue."""
        ended, own = threading.Event(), control_key.new_connection()

        def repeat() -> None:
            while not ended.wait(STATUS_S):
                if not self.may_write or self._report[0]["step"] in LAST_STEPS:
                    continue
                with suppress(TransferError):  # The main loop meets the same failure.
                    request = own.peek_request() or {}
                    is_blocked = time.monotonic() - self._report[1] > 2 * STATUS_S
                    on_request(is_blocked and bool(request.get("sourceLost")))
                    if time.monotonic() - self._written_s >= STATUS_S:
                        self.write(own)

        thread = threading.Thread(target=repeat, daemon=True, name="status")
        thread.start()
        try:
            yield
        finally:
            ended.set()
            own.interrupt()
            thread.join()
            own.disconnect()
