"""The reasons for which a client can wait, and all rules that apply while it waits.

A controller, such as the write throttle, only requests and releases a hold with one of these reasons.
`redoubt.clients.holds` applies the rules. tests/redoubt/clients/test_wait_rules.py crosses each row and each
pair of rows with every client event.

These rules are the same for every reason:

- Commands run once and in order. A command that has yet to run is admitted afresh when its turn comes, so it
  meets the permissions, the role and the slots of that moment.
- CLIENT REPLY applies to a command's reply, however late that reply is.
- client-query-buffer-limit, client-output-buffer-limit, maxmemory-clients and the hard memory limit apply.
- A reset connection is an end of the input whose replies are dropped.
- CLIENT KILL ends the session at once. The log names a client that loses a command.

Decision 0048 gives the reasons.
"""

from __future__ import annotations

from enum import Enum
from typing import Final


class Stage(Enum):
    """What has become of the client's latest command."""

    # The command has not run, and is retried. CLIENT LIST shows the flag `b`.
    POSTPONED = "postponed"
    # The command has begun, and its `Waiter` supplies the reply. CLIENT LIST shows the flag `b`.
    BLOCKED = "blocked"
    # The command is answered, and the next one waits.
    BETWEEN = "between commands"
    # The command has run, and only its reply waits. Later commands run.
    REPLYING = "replying"


class Input(Enum):
    """What becomes of further input. Unread input waits in the socket, where TCP slows the client down.

    Input may stay unread only if the wait ends without the client's help. A client that sends a whole
    pipeline before it reads would otherwise wait for the server forever.
    """

    UNREAD = "unread"
    # Like UNREAD, but the kernel reports the end of the input, because the wait can be long.
    WATCHED = "watched"
    # A little is read, and the rest is WATCHED.
    BOUNDED = "bounded"
    # Everything is read. A client that exceeds the memory budget is disconnected.
    BUFFERED = "buffered"
    # BOUNDED while the client reads its replies, and BUFFERED while it does not.
    ADAPTIVE = "adaptive"


class End(Enum):
    """What the end of the input means. The server cannot tell a half-closed client from a departed one."""

    # All commands run and are answered, except that a blocking pop gets an error instead of an element.
    FINISH = "finish"
    # Like FINISH, with a time limit. Otherwise clients that time out and reconnect would fill maxclients.
    # A postponed pop gets an error. A client that waited before it closed has timed out, and is abandoned.
    GRACE = "grace"
    # The session ends, as on Redis, which makes the client wait for the same cause.
    ABANDON = "abandon"


class Reason:
    """One row of the table."""

    def __init__(
        self, name: str, stage: Stage, reading: Input, end: End, is_unblockable: bool, can_idle: bool
    ) -> None:
        self.name = name  # in INFO and in metrics
        self.stage = stage
        self.reading = reading
        self.end = end
        self.is_unblockable = is_unblockable  # CLIENT UNBLOCK ends the wait
        self.can_idle = can_idle  # the directive `timeout` applies
        self.index = len(REASONS)
        self.bit = 1 << self.index  # in `Session.holds`
        REASONS.append(self)


REASONS: Final[list[Reason]] = []

# fmt: off
#                             name              stage            input           end          UNBLOCK timeout
# CLIENT PAUSE. Ends at its deadline.
PAUSE: Final =         Reason("pause",          Stage.POSTPONED, Input.BOUNDED,  End.ABANDON, False,  False)
# A switchover, a shutdown, or a master that is unsure of its majority. Ends with the outcome.
FAILOVER: Final =      Reason("failover",       Stage.POSTPONED, Input.BOUNDED,  End.GRACE,   False,  False)
# The write throttle. Ends when the replica has caught up or is disconnected.
REPLICA_LAG: Final =   Reason("replica_lag",    Stage.POSTPONED, Input.BOUNDED,  End.GRACE,   False,  False)
# The hard memory limit. Ends with the governor's pass.
MEMORY: Final =        Reason("memory",         Stage.POSTPONED, Input.BOUNDED,  End.GRACE,   False,  False)
# A key or a slot is changing its owner. Ends with the transfer or its timeout.
MIGRATION: Final =     Reason("migration",      Stage.POSTPONED, Input.BOUNDED,  End.GRACE,   False,  False)
# A managed node has no role yet. Ends with the role, or with a disconnection.
ROLE: Final =          Reason("role",           Stage.POSTPONED, Input.BOUNDED,  End.GRACE,   False,  False)
# Too few synchronous replicas. Ends with the replicas, or with NOREPLICAS.
QUORUM: Final =        Reason("quorum",         Stage.POSTPONED, Input.BOUNDED,  End.GRACE,   False,  False)
# BLPOP and its relatives. Ends at the command's timeout.
KEYS: Final =          Reason("keys",           Stage.BLOCKED,   Input.BUFFERED, End.ABANDON, True,   False)
# WAIT and WAITAOF. Ends at the command's timeout.
REPLICAS: Final =      Reason("replicas",       Stage.BLOCKED,   Input.BUFFERED, End.ABANDON, True,   False)
# A search command that takes several time slices. Ends at the query's timeout.
SEARCH: Final =        Reason("search",         Stage.BLOCKED,   Input.BOUNDED,  End.GRACE,   True,   False)
# SHUTDOWN and REDOUBT HANDOVER. Each has a timeout.
OPERATION: Final =     Reason("operation",      Stage.BLOCKED,   Input.BOUNDED,  End.FINISH,  True,   False)
# A reply that is certain to follow, as after SAVE, MIGRATE or CONFIG REWRITE.
RESULT: Final =        Reason("result",         Stage.BLOCKED,   Input.BOUNDED,  End.FINISH,  False,  False)
# A new server may not have the password yet. Ends with the password, or with a disconnection.
LOGIN: Final =         Reason("login",          Stage.BLOCKED,   Input.BOUNDED,  End.ABANDON, False,  False)
# A client has written to a former master or a former primary site. Ends with a disconnection.
FORMER_MASTER: Final = Reason("former_master",  Stage.BLOCKED,   Input.BOUNDED,  End.ABANDON, True,   False)
# Another wait has ended. The client continues at the end of this event-loop iteration.
RESUMING: Final =      Reason("resuming",       Stage.BETWEEN,   Input.UNREAD,   End.FINISH,  False,  False)
# A pipeline has used its time slice. It continues after its replies are written.
TURN: Final =          Reason("turn",           Stage.BETWEEN,   Input.UNREAD,   End.FINISH,  False,  False)
# Expensive clients take turns.
FAIR_SHARE: Final =    Reason("fair_share",     Stage.BETWEEN,   Input.UNREAD,   End.FINISH,  False,  False)
# `user-limits`. Ends when the user has credit again.
RATE_LIMIT: Final =    Reason("rate_limit",     Stage.BETWEEN,   Input.WATCHED,  End.FINISH,  False,  False)
# The client writes documents faster than they are indexed.
INDEXING: Final =      Reason("indexing",       Stage.BETWEEN,   Input.UNREAD,   End.FINISH,  False,  False)
# The client has many replies to read. Only the client can end this wait.
UNREAD_OUTPUT: Final = Reason("unread_output",  Stage.BETWEEN,   Input.ADAPTIVE, End.FINISH,  False,  True)
# A reply reveals writes that synchronous replicas have yet to confirm. Ends at synchronous-timeout.
COMMIT: Final =        Reason("commit",         Stage.REPLYING,  Input.BUFFERED, End.FINISH,  False,  False)
# The client's write has outlasted its master's right to acknowledge writes. Ends like FAILOVER.
CONFIRMATION: Final =  Reason("confirmation",   Stage.BETWEEN,   Input.UNREAD,   End.FINISH,  False,  False)
# fmt: on


def _bits(rule: Stage | Input | End) -> int:
    return sum([one.bit for one in REASONS if rule in (one.stage, one.reading, one.end)])


# The columns as masks of `Session.holds`.
POSTPONING: Final = _bits(Stage.POSTPONED)
BLOCKING: Final = _bits(Stage.BLOCKED)
UNANSWERED: Final = POSTPONING | BLOCKING
STOPPING: Final = UNANSWERED | _bits(Stage.BETWEEN)
NOT_READING: Final = _bits(Input.UNREAD) | _bits(Input.WATCHED)
WATCHING: Final = _bits(Input.WATCHED) | _bits(Input.BOUNDED)
BUFFERING: Final = _bits(Input.BUFFERED) & STOPPING
ADAPTING: Final = _bits(Input.ADAPTIVE)
GRACEFUL: Final = _bits(End.GRACE)
ABANDONING: Final = _bits(End.ABANDON)
UNBLOCKABLE: Final = sum([one.bit for one in REASONS if one.is_unblockable])
NEVER_IDLE: Final = sum([one.bit for one in REASONS if not one.can_idle])
