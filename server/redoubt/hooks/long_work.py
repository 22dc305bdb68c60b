"""Keep a server visibly alive during work that the event loop cannot interrupt.

A script, a transaction and a batch of replicated commands can each outlast the node timeout. Such a server is
healthy, so it keeps answering the cluster bus and the health port (`redoubt.runtime.busy.heartbeat`). That
holds for replicas too, because their master needs their confirmation while they apply its slow write.

The dispatcher reports each timed command, and the Lua interpreter and the memory governor report their loops.
"""

from __future__ import annotations

from typing import Final

from redoubt.hooks.process import ProcessHook

# This suffices for a node timeout of one second.
HEARTBEAT_INTERVAL_US: Final = 100_000
NOT_TIMED: Final = -1


class LongWork:
    """The uninterruptible work in progress, which can be nested."""

    def __init__(self) -> None:
        self.depth = 0
        # The first report sets this time, so that short work costs no reading of the clock.
        self._due_us = NOT_TIMED
        self._has_sent_heartbeat = False

    def begin(self) -> None:
        self.depth += 1

    def report(self, process: ProcessHook, start_us: int, now_us: int) -> None:
        """Send a heartbeat if one is due after a step that began at `start_us`."""
        if not self.depth:
            return
        if self._due_us == NOT_TIMED:
            self._due_us = start_us + HEARTBEAT_INTERVAL_US
        if now_us >= self._due_us:
            self._due_us = now_us + HEARTBEAT_INTERVAL_US
            self._has_sent_heartbeat = True
            process.send_heartbeat()

    def end(self, process: ProcessHook) -> None:
        self.depth -= 1
        if not self.depth:
            self._due_us = NOT_TIMED
            if self._has_sent_heartbeat:
                self._has_sent_heartbeat = False
                process.long_work_ended()
