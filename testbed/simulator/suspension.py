"""Suspend an event in the middle of a call, while the simulation continues.

A server can stop anywhere: inside a script, or between two writes to its sockets. Its call stack must wait
there, so the event loop of the simulation runs in a thread. A suspended event keeps that thread, and a new
thread takes over the loop. Exactly one thread runs at any time, so a seed still reproduces a run.
"""

from __future__ import annotations

from collections.abc import Callable
from queue import SimpleQueue
from threading import Thread, current_thread


class _Unwind(BaseException):
    """Ends a thread that no longer runs the loop."""


class Suspender:
    """Runs a loop of events, any of which may call `suspend`."""

    def __init__(self) -> None:
        self._loop_thread: Thread | None = None
        # The running thread reports here when it stops: a result, an error, or None if it is suspended.
        self._report: SimpleQueue[bool | BaseException | None] = SimpleQueue()
        self._suspended: dict[Thread, SimpleQueue[None]] = {}
        self._is_closed = False

    def run(self, loop: Callable[[], bool]) -> bool:
        """Return the result of `loop`. After each suspension, `loop` is called again and must continue."""
        result = None
        while result is None:
            self._loop_thread = Thread(target=self._run_thread, args=(loop,), daemon=True)
            result = self._switch(self._loop_thread.start)
        return result

    def suspend(self, plan: Callable[[Callable[[], None]], None]) -> None:
        """Stop the current event. `plan` receives the event that resumes it, and schedules that event."""
        if not self._is_closed:
            thread = current_thread()
            signal = self._suspended[thread] = SimpleQueue()
            plan(lambda: self._resume(thread))
            self._report.put(None)
            signal.get()
        if self._is_closed:
            raise _Unwind

    def end_event(self) -> None:
        """Call this after each event. A resumed event must not return to its outdated loop."""
        if current_thread() is not self._loop_thread:
            raise _Unwind

    def close(self) -> None:
        """End the threads of the events that were never resumed, such as those of killed processes."""
        self._is_closed = True
        for thread in list(self._suspended):
            self._resume(thread)

    def _resume(self, thread: Thread) -> None:
        signal = self._suspended.pop(thread)
        self._switch(lambda: signal.put(None))

    def _switch(self, start: Callable[[], None]) -> bool | None:
        """Let another thread run, and wait until that thread ends or is suspended."""
        outer = self._report
        inner = self._report = SimpleQueue()
        start()
        outcome = inner.get()
        self._report = outer
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def _run_thread(self, loop: Callable[[], bool]) -> None:
        outcome: bool | BaseException | None = None
        try:
            outcome = loop()
        except BaseException as error:
            # Lua turns the unwinding of a closed simulation into other errors.
            if not isinstance(error, _Unwind) and not self._is_closed:
                outcome = error
        self._report.put(outcome)
