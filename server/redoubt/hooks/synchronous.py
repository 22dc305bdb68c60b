"""Interfaces between the two halves of synchronous replication (docs/decisions/0039).

`redoubt.replication.synchronous` holds replies until their writes are committed. In a cluster,
`redoubt.cluster.synchronous` decides which replicas must confirm a write, and which may be promoted.
"""

from __future__ import annotations

from typing import Final

from redoubt.resp.replies import Reply

# The offset of a server that confirms nothing.
NO_OFFSET: Final = -1

# The bits of `Session.awaits`: what must happen before the session's output may leave.
AWAITS_WRITES: Final = 1  # all writes so far are committed
AWAITS_LEASE: Final = 2  # this server is known to have been the master, and `Session.read_keys` are committed
AWAITS_ALL: Final = 3

# The values of `synchronous-reason`. Programs decide by these codes, so a released code never changes.
NOT_BLOCKED: Final = "none"
PROVING: Final = "proving"  # this node has no proof yet, and has not been refused one
UNPROVEN: Final = "unproven"  # no reachable member has a proof, so only the override helps
SUCCESSOR: Final = "successor"  # another member has a proof
REPLICAS: Final = "replicas"  # this master has its proof, and waits for replicas


class Settings:
    """The directives of a synchronous master, which members without the directives inherit."""

    def __init__(self, replicas: int, may_degrade: bool, is_fsynced: bool) -> None:
        self.replicas = replicas
        self.may_degrade = may_degrade
        self.is_fsynced = is_fsynced

    def number(self) -> int:
        """Encode the settings for nodes.conf and for the members."""
        return self.replicas << 2 | int(self.may_degrade) << 1 | int(self.is_fsynced)


def parse_settings(number: int) -> Settings:
    """Parse `Settings.number`. Raise ValueError if the number is invalid."""
    if not 0 < number >> 2 < 1 << 31:
        raise ValueError(f"invalid settings {number}")
    return Settings(number >> 2, number & 2 != 0, number & 1 != 0)


ASYNCHRONOUS: Final = Settings(0, False, False)


def highest_shared(offsets: list[int], count: int) -> int:
    """Return the highest offset that `count` of these offsets have reached, or NO_OFFSET."""
    return sorted(offsets)[-count] if count <= len(offsets) else NO_OFFSET


class SynchronousHook:
    """The progress of a master's replicas. The defaults describe asynchronous replication."""

    def __init__(self) -> None:
        self.is_on = False  # this server is a synchronous master
        self.offsets: dict[str, int] = {}  # the confirmed offsets, by replica
        self.available: list[str] = []  # the replicas that keep up, sorted
        self.confirmed_offset = NO_OFFSET  # every possible successor has the stream up to here

    def settings(self) -> Settings:
        """Return this server's own directives, or else the settings that a stored roster imposes."""
        return ASYNCHRONOUS

    def is_durable(self) -> bool:
        """Return whether this server, as a master, counts only fsynced writes."""
        return False

    def switch_off(self) -> None:
        """Handle a successful CONFIG SET synchronous-replicas 0."""

    def own_offset(self, is_durable: bool) -> int:
        """Return the offset that this server has applied, or fsynced if `is_durable`."""
        raise AssertionError

    def is_committed(self, offset: int) -> bool:
        """Return whether a write at this offset may be acknowledged."""
        return True

    def refusal(self, is_write: bool) -> Reply:
        """Return None if a data command may run, NO_REPLY if it must wait, or else its error."""
        return None

    def probe(self) -> None:
        """Ask the replicas for a confirmation at the end of this iteration, which also renews the lease."""

    def refresh(self) -> None:
        """Apply a change of the roster or the term."""

    def status(self) -> list[tuple[str, str | int]]:
        """Return the fields for REDOUBT STATUS and INFO."""
        return []


class QuorumHook:
    """A cluster node's part in its shard's roster, as replication sees it."""

    def inherited(self) -> Settings:
        """Return the settings that the stored roster imposes, or ASYNCHRONOUS without a roster."""
        raise AssertionError

    def are_missing_only_slow(self) -> bool:
        """Return whether this master waits only for replicas that are connected and answer PINGs."""
        return False

    def reason(self) -> str:
        """Return the code for `blocker`."""
        raise AssertionError

    # As the master.

    def switch_off(self) -> None:
        """End the mode for the whole shard as soon as this master has a term. A replica stays bound."""
        raise AssertionError

    def term(self) -> int:
        """Return the term that this master has proven, or 0."""
        raise AssertionError

    def confirmed_offset(self) -> int:
        """Return the offset that every group of the roster has confirmed, or NO_OFFSET."""
        raise AssertionError

    def replicas_needed(self) -> int:
        """Return the number of confirmations that the roster promises."""
        raise AssertionError

    def blocker(self) -> str:
        """Return why this master can serve no data, or why this replica was not promoted."""
        raise AssertionError

    def replicas_changed(self, promised: int) -> None:
        """Review the roster. `promised` is the term that a replica has reported."""
        raise AssertionError

    def handle(self, request: str) -> Reply:
        """Answer another node's REPLCONF MEMBER."""
        raise AssertionError

    def status(self) -> list[tuple[str, str | int]]:
        raise AssertionError

    # As a replica.

    def join_request(self) -> str:
        """Start a handshake. Return the argument of REPLCONF MEMBER."""
        raise AssertionError

    def joined(self, line: str) -> str:
        """Handle the master's reply. Return why this replica must not sync, or ""."""
        raise AssertionError

    def confirmation(self) -> list[bytes]:
        """Return the arguments to append to REPLCONF ACK."""
        raise AssertionError

    def is_suspended(self) -> bool:
        """Return whether this node has restarted with a roster, and has not rejoined its shard yet."""
        raise AssertionError

    def is_member(self) -> bool:
        """Return whether this replica is in the roster and confirms its master's writes."""
        raise AssertionError

    # The dataset.

    def dataset_loaded(self, replid: str, offset: int) -> None:
        raise AssertionError

    def full_sync_begins(self) -> None:
        raise AssertionError

    def writes_ended(self) -> None:
        """Record the final position, because the server is shutting down."""
        raise AssertionError
