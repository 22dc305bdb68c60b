"""How a command stays below the hard memory limit. Every declaration must state that.

Some handlers may be stopped at any allocation, because they have changed nothing yet
(`redoubt.dispatch.memory_guard`). The other handlers ask the budget themselves before a large allocation.
"""

from __future__ import annotations

from enum import Enum


class Memory(Enum):
    """The `memory` argument of a command's declaration."""

    # Needs little memory, or limits its own. The most frequent reads thus avoid the cost of the guard. Other
    # reads cannot be stopped, because they change internal state or use a library such as orjson.
    BOUNDED = 1
    # A read that runs under the guard.
    READS = 2
    # A write with the flag DENYOOM. It calls `Session.require_growth` to store more than its arguments.
    STORES = 3
    # A write that builds its result under the guard. It calls `Session.begin_writing` before any change.
    BUILDS = 4
    # Keeps a little memory for good, even above maxmemory. The server refuses it only as a last resort.
    ACCUMULATES = 5
