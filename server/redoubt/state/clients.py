"""The parts of a session, by concern. Those for MULTI, WATCH, Pub/Sub and tracking are created on first use.

These classes are data. The modules of `redoubt.clients` implement the features.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from redoubt.command_table.declare import Row, gates_of_flags
from redoubt.state.wait_reasons import Reason

# The memory overhead of one queued argument.
ARGUMENT_OVERHEAD_BYTES: Final = 40
# Short reads of a waiting client are joined up to this size, because each piece costs memory and a turn.
JOINED_INPUT_BYTES_MAX: Final = 16 * 1024

# Subscription kinds, used as indexes into `Subscriptions.names`.
CHANNEL: Final = 0
PATTERN: Final = 1
SHARD_CHANNEL: Final = 2


class Transaction:
    """The commands that a client has queued since MULTI.

    `gates` and `flags` are unions over the queued commands, so that EXEC can be admitted as a whole.
    `size_bytes` counts against client-query-buffer-limit.
    """

    def __init__(self) -> None:
        self.rows: list[Row] = []
        self.calls: list[list[bytes]] = []
        self.gates = 0
        self.flags = 0
        self.size_bytes = 0
        # A command was rejected. The transaction queues nothing more and waits for EXEC or DISCARD.
        self.is_broken = False

    def queue(self, row: Row, argv: list[bytes], flags: int) -> None:
        """Add an admitted command. `flags` are the flags of this particular call."""
        self.rows.append(row)
        self.calls.append(argv)
        self.gates |= row.gates if row.find_flags is None else row.gates | gates_of_flags(flags)
        self.flags |= flags
        for word in argv:
            self.size_bytes += ARGUMENT_OVERHEAD_BYTES + len(word)


class Watched:
    """The keys that one client watches."""

    def __init__(self) -> None:
        # Maps (database, key) to whether the key had already expired at WATCH.
        self.keys: dict[tuple[int, bytes], bool] = {}
        self.is_changed = False


class Subscriptions:
    """The channels, patterns and shard channels of one client, each in subscription order."""

    def __init__(self) -> None:
        self.names: tuple[dict[bytes, None], ...] = ({}, {}, {})

    def count(self, kind: int) -> int:
        """Return the count for a confirmation message. Shard channels are counted separately."""
        if kind == SHARD_CHANNEL:
            return len(self.names[SHARD_CHANNEL])
        return len(self.names[CHANNEL]) + len(self.names[PATTERN])

    def total(self) -> int:
        return self.count(CHANNEL) + self.count(SHARD_CHANNEL)


class TrackingMode:
    """The CLIENT TRACKING options of one client."""

    def __init__(self) -> None:
        self.is_broadcast = False
        self.is_opt_in = False
        self.is_opt_out = False
        self.ignores_own = False  # NOLOOP
        self.redirect_id = 0  # the client that receives the invalidations, or 0 for this client
        self.is_redirect_broken = False
        self.prefixes: dict[bytes, None] = {}
        # After CLIENT CACHING, the next command or transaction is an exception to OPTIN or OPTOUT.
        self.is_exception = False
        self.is_exception_new = False

    def tracks_reads(self) -> bool:
        """Return whether the server records the keys that the client reads now."""
        if self.is_broadcast:
            return False
        if self.is_opt_in:
            return self.is_exception
        return not (self.is_opt_out and self.is_exception)


class Pause:
    """A client pause, which postpones writes or all commands."""

    def __init__(self, holds_reads: bool, until_ms: int, waits_for: Reason) -> None:
        self.waits_for = waits_for
        self.holds_reads = holds_reads
        self.until_ms = until_ms  # 0 means no deadline


class InputBacklog:
    """The input that has arrived while a session could not run."""

    def __init__(self) -> None:
        self.pieces: deque[bytes] = deque()
        self.size_bytes = 0

    def add(self, data: bytes) -> None:
        self.size_bytes += len(data)
        if self.pieces and len(self.pieces[-1]) + len(data) <= JOINED_INPUT_BYTES_MAX:
            data = self.pieces.pop() + data
        self.pieces.append(data)

    def take(self) -> bytes:
        data = self.pieces.popleft()
        self.size_bytes -= len(data)
        return data


class Introduction:
    """What a client has said about itself."""

    def __init__(self) -> None:
        self.library_name = self.library_version = b""  # CLIENT SETINFO
        self.waits_at_login = True  # False after REDOUBT NOWAIT (see redoubt.clients.early_logins)
        self.claims_reserve = False  # has sent REDOUBT RESERVE (see redoubt.clients.reserve)
        self.checks_identity = False  # has sent REDOUBT CHALLENGE, which older releases never do


class ClusterMode:
    """How a client uses a cluster."""

    def __init__(self) -> None:
        self.is_readonly = False  # READONLY: a cluster replica serves reads
        self.is_asking = False  # ASKING: the latest command may use an importing slot
        self.is_cluster_aware = False  # has used CLUSTER or REDOUBT commands, so it can find a new master
        self.knows_redoubt = False  # has used a REDOUBT command (see redoubt.clients.cluster_visibility)
        self.knows_databases = False  # has shown that it expects several databases in cluster mode
        self.redirected_ms = 0  # when `redirect-port` first answered with MOVED
        self.idle_before_exit_ms = 0  # since when, or 0 (see redoubt.clients.keepalives)
        self.has_failed_select = False  # the latest SELECT in cluster mode failed


class BufferUse:
    """A client's standing with the memory limits (see `redoubt.clients.memory` and `limits`)."""

    def __init__(self) -> None:
        self.counted_bytes = 0
        self.limited_bytes = 0  # the part that maxmemory-clients applies to
        self.over_soft_limit_since_ms = 0  # 0 while the output buffer is within its soft limit
        self.is_eviction_exempt = False  # CLIENT NO-EVICT


class WaitingInput:
    """The buffered input of a waiting session, and what is known about its end."""

    def __init__(self) -> None:
        self.backlog: InputBacklog | None = None  # follows the input in the parser
        self.ended_ms = 0  # when the client hung up, or when a command last ran after that; 0 until then
        self.has_all_input = False  # nothing is left in the socket either
        self.has_left_postponed = False  # the client hung up while a command was postponed
        # The client's total input when it fell silent, and when that silence had lasted. See `holds.py`.
        self.silent_at_bytes = -1
        self.silent_since_ms = 0
        self.awaiting_at_bytes = -1
        self.output_bytes_at_yield = 0
        self.is_dropped = False

    def backlog_bytes(self) -> int:
        return 0 if self.backlog is None else self.backlog.size_bytes
