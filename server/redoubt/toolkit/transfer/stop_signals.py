"""Set a `threading.Event` when a signal asks the program to stop.

A signal handler must not call `Event.set`. The handler runs in the main thread, which may be inside
`Event.wait` and hold the event's lock, and the program would then hang until SIGKILL. `SimpleQueue.put` is
reentrant, so the handler passes the signal to a thread that sets the event.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterable
from queue import SimpleQueue


def set_on_signals(event: threading.Event, numbers: Iterable[int], *, repeat_kills: bool = False) -> None:
    """Set the event at the first of these signals. With `repeat_kills`, a repeat ends the process."""
    received: SimpleQueue[int] = SimpleQueue()

    def handle(number: int, frame: object) -> None:
        received.put(number)
        if repeat_kills:
            signal.signal(number, signal.SIG_DFL)

    def relay() -> None:
        received.get()
        event.set()

    threading.Thread(target=relay, daemon=True, name="signals").start()
    for number in numbers:
        signal.signal(number, handle)
