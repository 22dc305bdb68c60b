"""Print the logs of a run with the simulated time, and with the address of the server that wrote each line.

The servers of a simulation share one logger, so the address comes from the call stack.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Iterator
from contextlib import contextmanager

from testbed.simulator.hosts import Host
from testbed.simulator.world import World

log = logging.getLogger("life")


class Printer(logging.Handler):
    def __init__(self, world: World) -> None:
        super().__init__()
        self.world, self.began_ms = world, world.now_ms

    def emit(self, record: logging.LogRecord) -> None:
        frame = inspect.currentframe()
        while frame is not None and not isinstance(frame.f_locals.get("host"), Host):
            frame = frame.f_back
        address = "" if frame is None else frame.f_locals["host"].address
        print(f"{(self.world.now_ms - self.began_ms) / 1000:8.3f} {address:10} {self.format(record)}")


@contextmanager
def printed_log(world: World) -> Iterator[None]:
    """Print the log of this world, if the level INFO is enabled."""
    printer = Printer(world)
    if log.isEnabledFor(logging.INFO):
        logging.root.addHandler(printer)
    try:
        yield
    finally:
        logging.root.removeHandler(printer)
