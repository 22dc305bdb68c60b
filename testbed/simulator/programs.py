"""Run a tool that has threads, such as `redoubt-follow`, beside the servers of a `World`.

Each thread of the tool is a real thread, but it runs only while an event of the world waits for it. The
thread hands control back whenever it blocks: on a socket, a sleep, a lock or another thread. Exactly one
thread runs at any time, so a seed still reproduces a run, and faults can hit between any two of those calls.

Enter `programs_in`, and then create a `Program`. `tools.py` is simpler, but stops the steps of a test.
"""

from __future__ import annotations

import errno
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from io import StringIO
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

from redoubt.follow import program, target_addresses
from redoubt.toolkit.connection import Client
from redoubt.toolkit.transfer.connections import TransferClient
from testbed.simulator.tools import Clock, InlineExecutor, Socket
from testbed.simulator.world import World

PACKAGES: Final = ("redoubt.follow.", "redoubt.toolkit.")
# A sleep takes at least this long. The tool polls every few milliseconds, which would only cost time.
SLEEP_S_MIN: Final = 0.01
# A thread that computes for this long in real time has missed a replaced call.
HANG_S: Final = 60


class _Running(threading.local):
    program: Program  # of the current thread


_running: Final = _Running()
_programs: Final[list[Program]] = []


class Killed(BaseException):
    """Unwinds a thread of a program that has ended."""


class Program:
    """One process on the machine `origin`. `resolve` returns the addresses behind HOST:PORT."""

    def __init__(
        self, world: World, origin: str, main: Callable[[], int], resolve: Callable[[str], list[str]]
    ) -> None:
        self.world, self.origin, self.resolve = world, origin, resolve
        self.exit_code: int | None = None
        self.output = StringIO()
        self.handlers: dict[int, Callable[..., None]] = {}
        self.sockets: list[ProgramSocket] = []
        self._blocked: list[tuple[Callable[[], bool], SimpleQueue[None]]] = []
        self._reports: SimpleQueue[BaseException | None] = SimpleQueue()
        _programs.append(self)
        self.spawn(lambda: self._exit(main()))
        world.after(0, self.advance)

    def terminate(self) -> None:
        """Send SIGTERM."""
        if handler := self.handlers.get(signal.SIGTERM):
            handler(signal.SIGTERM, None)
        else:
            self.kill()
        self.world.after(0, self.advance)

    def kill(self) -> None:
        """Send SIGKILL. The threads unwind, but can no longer reach the network."""
        self._exit(128 + signal.SIGKILL)
        self.advance()

    def advance(self) -> None:
        """Run the threads, one after the other, until all are blocked."""
        while ready := next((one for one in self._blocked if self.exit_code is not None or one[0]()), None):
            self._blocked.remove(ready)
            with redirect_stdout(self.output), redirect_stderr(self.output):
                ready[1].put(None)
                if error := self._reports.get(timeout=HANG_S):
                    raise error

    # For the threads of the program.

    def spawn(self, target: Callable[[], object]) -> None:
        def run() -> None:
            _running.program, error = self, None
            turn.get()
            try:
                self.check_alive()
                target()
            except BaseException as raised:
                error = raised if self.exit_code is None else None
            self._reports.put(error)

        turn = SimpleQueue[None]()
        self._blocked.append((lambda: True, turn))
        threading.Thread(target=run, daemon=True).start()

    def wait(self, condition: Callable[[], bool], timeout_s: float | None = None) -> bool:
        """Block the current thread until a condition holds. Return whether it holds."""
        self.check_alive()
        if not condition() and timeout_s != 0:
            end_ms, turn = sys.maxsize, SimpleQueue[None]()
            if timeout_s is not None:
                end_ms = self.world.now_ms + max(1, round(timeout_s * 1000))
                self.world.after(end_ms - self.world.now_ms, self.advance)
            self._blocked.append((lambda: condition() or self.world.now_ms >= end_ms, turn))
            self._reports.put(None)
            turn.get()
            self.check_alive()
        return condition()

    def check_alive(self) -> None:
        if self.exit_code is not None:
            raise Killed

    def _exit(self, code: int) -> None:
        if self.exit_code is None:
            self.exit_code = code
            for one in self.sockets:
                one.close()


@contextmanager
def programs_in(world: World) -> Iterator[None]:
    """Give the imported tools the threads, the clock and the network of a world, until all programs end."""
    threads = SimpleNamespace(Thread=Thread, Event=Event, Lock=Lock, Condition=Condition)
    signals = SimpleNamespace(
        **vars(signal) | {"signal": lambda *pair: _running.program.handlers.update([pair])}
    )
    replacements = (
        ("time", time, ProgramClock(world)),
        ("threading", threading, threads),
        ("signal", signal, signals),
        ("SimpleQueue", SimpleQueue, Queue),
        ("ThreadPoolExecutor", ThreadPoolExecutor, InlineExecutor),
    )
    calls = (
        (Client, "dial", lambda client: ProgramSocket(_running.program, client.host)),
        (Client, "is_readable", lambda client, wait_s: client.socket.is_readable(wait_s)),
        (TransferClient, "interrupt", lambda client: client.socket and client.socket.close()),
        (target_addresses, "_members", _resolve),
        (program, "SWITCH_S", sys.getswitchinterval()),
    )
    modules = [module for name, module in sys.modules.items() if name.startswith(PACKAGES)]
    with ExitStack() as patches:
        for call in calls:
            patches.enter_context(patch.object(*call))
        for name, real, simulated in replacements:
            for module in modules:
                if vars(module).get(name) is real:
                    patches.enter_context(patch.object(module, name, simulated))
        try:
            yield
        finally:
            while _programs:
                _programs.pop().kill()


def _resolve(address: str) -> list[str]:
    return _running.program.resolve(address)


class ProgramClock(Clock):
    def sleep(self, duration_s: float) -> None:
        _running.program.wait(lambda: False, max(duration_s, SLEEP_S_MIN))


class ProgramSocket(Socket):
    """A socket that blocks only its thread."""

    def __init__(self, owner: Program, address: str) -> None:
        owner.check_alive()
        super().__init__(owner.world, address, owner.origin)
        self.owner, self.end.on_arrival = owner, owner.advance
        self.is_blocking = True
        owner.sockets.append(self)

    def setblocking(self, is_blocking: bool) -> None:
        self.is_blocking = is_blocking

    def is_readable(self, wait_s: float) -> bool:
        return self.owner.wait(self.has_input, wait_s)

    def recv(self, size_max: int) -> bytes:
        if not self.is_blocking and not self.has_input():
            raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")
        return super().recv(size_max)

    def recv_into(self, buffer: memoryview) -> int:
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)


# The classes of the modules `threading` and `queue`.


class Thread:
    def __init__(self, target: Callable[[], None], **_: Any) -> None:
        self._target, self._ended = target, Event()

    def start(self) -> None:
        _running.program.spawn(self._run)

    def _run(self) -> None:
        self._target()
        self._ended.set()

    def join(self) -> None:
        self._ended.wait()


class Event:
    def __init__(self) -> None:
        self._is_set = False

    def set(self) -> None:
        self._is_set = True

    def is_set(self) -> bool:
        return self._is_set

    def wait(self, timeout_s: float | None = None) -> bool:
        return _running.program.wait(self.is_set, timeout_s)


class Lock:
    def __init__(self) -> None:
        self._is_held = False

    def __enter__(self) -> None:
        _running.program.wait(lambda: not self._is_held)
        self._is_held = True

    def __exit__(self, *_: object) -> None:
        self._is_held = False


class Condition(Lock):
    def __init__(self) -> None:
        super().__init__()
        self._notified = Event()

    def notify_all(self) -> None:
        self._notified.set()
        self._notified = Event()

    def wait(self, timeout_s: float | None = None) -> None:
        self.__exit__()
        self._notified.wait(timeout_s)
        self.__enter__()


class Queue:
    def __init__(self) -> None:
        self._items: list[object] = []

    def put(self, item: object) -> None:
        self._items.append(item)

    def get(self) -> object:
        _running.program.wait(lambda: bool(self._items))
        return self._items.pop(0)
