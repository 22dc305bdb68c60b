"""Decide whether a nearly full server has a queue, whose workers then get room above maxmemory.

A push sets `MaintenanceHook.has_producers` (`redoubt.dispatch.admission`). A server that has just loaded its
data or has been promoted has seen no push, and libraries fail at other writes before they send one. Such a
server therefore searches its keys for a list or a stream, once.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.data.keyspace.scan import scan_keys
from redoubt.data.time_slice import TimeSlice
from redoubt.data.types.value import type_name
from redoubt.state.scheduler import Backlog

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

KEYS_PER_STEP: Final = 64
STEPS_MAX: Final = 64


class Producers:
    """Maintains `has_producers` between commands."""

    def __init__(
        self, state: ServerState, clock_us: Callable[[], int], is_nearly_full: Callable[[], bool]
    ) -> None:
        self.state = state
        self._clock_us = clock_us
        self._is_nearly_full = is_nearly_full
        self._job = state.scheduler.register("queue_search", self._search)
        self._is_unknown = True
        self._database = self._cursor = 0
        state.config.on_change("maxmemory", self._forget)

    def tick(self) -> None:
        state = self.state
        if state.gates & GATE_LOADING or state.replication.is_replica or state.replication.is_standby:
            self._is_unknown = True
            self._database = self._cursor = 0
        elif self._is_unknown or state.maintenance.has_producers:
            if state.config.maxmemory_policy.startswith("allkeys") or not self._is_nearly_full():
                self._forget()
            elif self._is_unknown:
                state.wake(self._job)

    def _forget(self) -> str:
        self._is_unknown = self.state.maintenance.has_producers = False
        return ""

    def _search(self) -> Backlog:
        self._is_unknown = self._is_unknown and TimeSlice(self._clock_us).repeat(self._step, STEPS_MAX)
        return Backlog.SMALL if self._is_unknown else Backlog.NONE

    def _step(self) -> bool:
        """Examine a few keys. Return whether the search continues."""
        if self._database >= len(self.state.keyspaces):
            return False
        keyspace = self.state.keyspaces[self._database]
        self._cursor, keys = scan_keys(keyspace, self._cursor, KEYS_PER_STEP)
        for key in keys:
            value = keyspace.get(key)
            if value is not None and type_name(value) in (b"list", b"stream"):
                self.state.maintenance.has_producers = True
                return False
        if not self._cursor:
            self._database += 1
        return True
