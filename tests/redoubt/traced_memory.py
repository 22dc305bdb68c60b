"""Gives a simulated server a hard memory limit, with Python's traced allocations as its real memory."""

from __future__ import annotations

import gc
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from redoubt.hooks.process import ProcessHook
from redoubt.maintenance.memory.levels import Levels
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Client

LIMIT_BYTES = 256 << 20


class TracedProcess(ProcessHook):
    """A process that has `budget_bytes` left for work when the tracing starts."""

    def __init__(self, budget_bytes: int) -> None:
        super().__init__()
        self.base_bytes = Levels(LIMIT_BYTES).reads - budget_bytes

    def unreclaimable_bytes(self) -> int:
        return self.base_bytes + tracemalloc.get_traced_memory()[0]


@contextmanager
def budget_of(client: Client, budget_bytes: int, excess_bytes: int = 2 << 20) -> Iterator[None]:
    """Limit the server, and check afterwards that the peak was at most `excess_bytes` above the budget."""
    client.session.state.process = TracedProcess(budget_bytes)
    assert client.ask("CONFIG", "SET", "memory-limit", str(LIMIT_BYTES)) == OK
    gc.disable()  # a failed command must free its memory at once
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] <= budget_bytes + excess_bytes
    finally:
        tracemalloc.stop()
        gc.enable()
    assert client.ask("CONFIG", "SET", "memory-limit", "0") == OK


def peak_of(action: Callable[..., object], *arguments: object) -> int:
    """Return the most memory that a call has allocated at any one time."""
    tracemalloc.start()
    try:
        action(*arguments)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def names_the_limit(reply: object) -> bool:
    return isinstance(reply, ErrorReply) and reply.text.startswith(b"OOM ") and b"limit" in reply.text
