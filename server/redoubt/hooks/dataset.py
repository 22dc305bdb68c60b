"""Interfaces to the components that act on the dataset: maintenance, notifications and scripting.

`redoubt.maintenance`, `redoubt.clients.keyspace_events` and `redoubt.scripting` implement them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.statistics.growth import Growth
from redoubt.statistics.hit_ratio_curve import HitRatioCurve
from redoubt.statistics.slot_load import SlotLoad

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.data.types.hash import Hash
    from redoubt.data.types.value import Value
    from redoubt.resp.replies import ErrorReply

# The fractions (1/N) of the room for workers that a connection may fill.
WHOLE_ROOM: Final = 1
# For a connection of a worker that pushes more jobs than the worker takes, as a producer on its host does.
OUTPACING_ROOM: Final = 2
# A new worker registers before it takes a job. Any other client can use up this part, so the rest must hold
# all jobs that the workers have taken at one time.
NEWCOMER_ROOM: Final = 4


class Worker:
    """A client that takes jobs from a queue. See `redoubt.clients.queue_roles`."""

    def __init__(self) -> None:
        self.consumers = 0  # its open connections that have taken a job
        self.takes = 0


class MaintenanceHook:
    """Expiry and eviction, as seen by admission and commands."""

    def __init__(self) -> None:
        # Cleared by DEBUG SET-ACTIVE-EXPIRE 0.
        self.is_expiring = True
        # import-mode: the source server decides what expires or is evicted.
        self.is_importing = False
        # Set while a writable replica expires the data of its own clients.
        self.is_expiring_locally = False
        # Whether a client has added to a queue since the dataset was last well below maxmemory.
        self.has_producers = False
        self.workers: dict[bytes, Worker] = {}  # by IP address and user
        self.hit_ratio_curve = HitRatioCurve()
        self.growth = Growth()
        self.slot_load = SlotLoad()

    def reset_prefixes(self) -> str:
        """Count the prefixes of `key-prefixes` from zero. Return "", as a listener of a directive does."""
        return ""

    def has_room(self) -> bool:
        """Evict keys if maxmemory is exceeded. Return False if the command must be refused."""
        return True

    def has_room_to_drain(self) -> bool:
        """Return whether a command with the flag DRAINS may run although `has_room` is False."""
        return True

    def has_room_for_workers(self, divisor: int) -> bool:
        """Return whether this fraction (1/N) of the room for workers is not full yet."""
        return True

    def expire_fields(
        self, keyspace: Keyspace, key: bytes, found: Hash, now_ms: int, named: list[bytes]
    ) -> bool:
        """Delete expired fields of a hash on access, if allowed. Return whether the hash was deleted.

        All expired fields in `named` are deleted, and a bounded number of others.
        """
        return False

    def before_local_write(self, keyspace: Keyspace, row: Row, argv: list[bytes], now_ms: int) -> None:
        """Prepare a write by a client of a writable replica."""

    def after_local_write(self, keyspace: Keyspace) -> None:
        """Record that the write has changed data."""


class KeyspaceEventsHook:
    """Keyspace notifications."""

    def notify(self, database: int, event_class: int, event: bytes, key: bytes) -> None:
        """Publish a notification if its class is enabled."""
        raise AssertionError

    def notify_fields(self, database: int, event: bytes, key: bytes, fields: list[bytes]) -> None:
        """Publish the fields of the hash event that `notify` has just published, if that is enabled."""
        raise AssertionError

    def notify_replaced(self, database: int, key: bytes, old: Value | None, new: Value) -> None:
        """Publish `overwritten` and `type_changed` if they are enabled and the key had a value."""
        raise AssertionError


class ScriptingHook:
    """Scripts and function libraries, as seen by admission, persistence and replication."""

    def busy_refusal(self) -> ErrorReply:
        """Return the BUSY error for clients while a script runs too long."""
        raise AssertionError

    def limit_memory(self, headroom_bytes: int) -> None:
        """Keep the Lua interpreters from growing by more than the process may."""
        raise AssertionError

    def collect_garbage(self, gain_bytes_min: int) -> None:
        """Free the garbage of the Lua interpreters if it may reach this size, unless a script is running."""
        raise AssertionError

    def memory_stats(self) -> list[tuple[str, int]]:
        """Return the scripting fields of INFO memory."""
        raise AssertionError

    def library_codes(self) -> list[bytes]:
        """Return the source of every function library, for a snapshot."""
        raise AssertionError

    def add_library(self, code: bytes, replaces: bool) -> bool:
        """Load a function library, or return False if the loaded version stays. Raises CommandError."""
        raise AssertionError

    def install_libraries(self, codes: list[bytes]) -> str:
        """Replace all function libraries with those of a snapshot. Return an error text, or ""."""
        raise AssertionError
