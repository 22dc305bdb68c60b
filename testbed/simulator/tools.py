"""Run a blocking tool, such as `redoubt-backup`, against the servers of a `World`.

The world advances whenever the tool waits for a reply or sleeps, so call the tool from outside an event.
The tool's thread pools run their jobs one after the other, which keeps a seed reproducible.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any, Final
from unittest.mock import patch

from redoubt.toolkit.connection import Client
from testbed.simulator.world import NotInTime, World

PACKAGES: Final = ("redoubt.backup.", "redoubt.toolkit.")
# The timeout of a socket that has none, which only catches a hang.
TIMEOUT_S_MAX: Final = 600.0


@contextmanager
def tools_in(world: World, origin: str) -> Iterator[None]:
    """Give the imported tools the clock and the network of a world. Partitions apply to `origin`."""
    replacements = (("time", time, Clock(world)), ("ThreadPoolExecutor", ThreadPoolExecutor, InlineExecutor))
    modules = [module for name, module in sys.modules.items() if name.startswith(PACKAGES)]
    with ExitStack() as patches:
        patches.enter_context(patch.object(Client, "dial", lambda client: Socket(world, client.host, origin)))
        for name, real, simulated in replacements:
            for module in modules:
                if vars(module).get(name) is real:
                    patches.enter_context(patch.object(module, name, simulated))
        yield


class Clock:
    """The functions of the module `time`. `ahead_s` sets the clock forward."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.ahead_s = 0.0

    def __getattr__(self, name: str) -> Any:
        return getattr(time, name)

    def time(self) -> float:
        return self.world.now_ms / 1000 + self.ahead_s

    def monotonic(self) -> float:
        return self.time()

    def time_ns(self) -> int:
        return round(self.time() * 1000) * 1_000_000

    def sleep(self, duration_s: float) -> None:
        self.world.run(max(1, round(duration_s * 1000)))


class Socket:
    """The part of a blocking socket that `Client` uses."""

    def __init__(self, world: World, address: str, origin: str) -> None:
        end = world.connect(address, origin=origin) if world.are_linked(origin, address) else None
        if end is None:
            raise ConnectionRefusedError("Connection refused")
        self.world, self.end = world, end
        self.timeout_s = TIMEOUT_S_MAX

    def setsockopt(self, *_: object) -> None:
        """The simulated network has no options."""

    def settimeout(self, timeout_s: float | None) -> None:
        self.timeout_s = timeout_s or TIMEOUT_S_MAX

    def sendall(self, data: bytes) -> None:
        self.world.send(self.end, bytes(data))

    def recv(self, size_max: int) -> bytes:
        if not self.is_readable(self.timeout_s):
            raise TimeoutError("timed out")
        data, self.end.inbox = self.end.inbox[:size_max], self.end.inbox[size_max:]
        return data

    def is_readable(self, wait_s: float) -> bool:
        try:
            self.world.run_until(self.has_input, round(wait_s * 1000))
        except NotInTime:
            return False
        return True

    def has_input(self) -> bool:
        return bool(self.end.inbox) or self.end.is_closed

    def close(self) -> None:
        self.world.hang_up(self.end)


class InlineExecutor(Executor):
    """Runs each job when it is submitted."""

    def __init__(self, *_: object) -> None:
        super().__init__()

    def submit(self, job: Callable[..., Any], /, *words: Any, **named: Any) -> Future[Any]:
        future: Future[Any] = Future()
        try:
            future.set_result(job(*words, **named))
        except AssertionError:  # A check of the simulation has failed.
            raise
        except Exception as error:
            future.set_exception(error)
        return future
