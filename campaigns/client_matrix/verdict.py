"""Decide whether a client noticed more of an event than it may.

No client may be stranded. During maintenance, no write may take longer than `WAIT_S_MAX` or fail, except with
an error in `LIBRARY_LIMITS`. docs/how-to/connect.md gives the cause and the remedy of each such error, and
`limits_command.py` checks that Valkey causes it too.
No write may be lost or run twice, and a connected subscriber must receive every message.
The exception is a power cut, for which some libraries need the timeouts on that page.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Final

from campaigns.client_matrix.application import PUBLISHER, Cell, Outcome
from campaigns.client_matrix.drivers import WAITING_FOR_TCP, Answer
from campaigns.client_matrix.events import Event

WAIT_S_MAX: Final = 2.0
TIMEOUT: Final = re.compile("timeout|timed out|deadline exceeded", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class LibraryLimit:
    """An error that a library raises although the cluster is reachable, and how often in one event."""

    library: str
    topology: str
    pattern: str
    count_max: int
    needs_tls: bool = False
    paces: tuple[str, ...] = ()  # Empty for every pace.

    def applies_to(self, cell: Cell) -> bool:
        if self.paces and cell.pace not in self.paces:
            return False
        return (self.library, self.topology) == (cell.library.removesuffix("+timeouts"), cell.topology) and (
            cell.has_tls or not self.needs_tls
        )

    def occurrences(self, outcome: Outcome) -> int:
        """Count the errors of a client that are of this kind."""
        matching = [one for one in outcome.errors if re.search(self.pattern, one)]
        return len(matching) if self.applies_to(outcome.cell) else 0


# How each library reports a write that was in flight when its connection ended.
NODE_REDIS_CLOSED: Final = "SocketClosedUnexpectedlyError|ECONNRESET|EPIPE"
RUEIDIS_CLOSED: Final = "EOF|connection reset|broken pipe"
GO_REDIS_CLOSED: Final = "^MOVED|EOF"
GO_REDIS_EXPIRED: Final = f"{GO_REDIS_CLOSED}|write: connection timed out$"
NOT_REDIRECTED: Final = ("occasional", PUBLISHER)  # PUBLISH has no key, so it never gets MOVED.
LIBRARY_LIMITS: Final = (
    # A connection ends with its master's Pod, and these clients never repeat a write.
    LibraryLimit("Jedis", "Replicated", "Unexpected end of stream|Connection reset|Broken pipe", 1),
    LibraryLimit("node-redis", "Replicated", NODE_REDIS_CLOSED, 1),
    LibraryLimit("valkey-glide", "Replicated", "ConnectionError", 1),
    # rueidis has up to four connections to a standalone server, and one to each node of a cluster.
    LibraryLimit("rueidis", "Replicated", RUEIDIS_CLOSED, 4),
    # A write can cross the close on the network, with any server. A busy client has been redirected before
    # that, and an idle client writes later. The error makes the client reconnect and refresh its slot map.
    LibraryLimit("rueidis", "Cluster", RUEIDIS_CLOSED, 1, paces=("occasional",)),
    LibraryLimit("node-redis", "Cluster", NODE_REDIS_CLOSED, 1, paces=NOT_REDIRECTED),
    LibraryLimit("valkey-glide", "Cluster", "ConnectionError", 1, paces=NOT_REDIRECTED),
    # rueidis publishes through every node, so the end of each of six Pods can cross a message.
    LibraryLimit("rueidis", "Cluster", RUEIDIS_CLOSED, 6, paces=(PUBLISHER,)),
    # A topology refresh closes the connection to a node that has left the map, with any command in flight.
    # A command that has just chosen that connection gets the text with "is".
    LibraryLimit("Lettuce", "Cluster", "^RedisException: Connection (is )?closed$", 1),
    # go-redis cannot see that an idle TLS connection is closed, and spends its four attempts on finding out.
    LibraryLimit("go-redis", "Cluster", GO_REDIS_CLOSED, 3, needs_tls=True, paces=("busy",)),
    # After 45 s of keepalive probes to a deleted Pod, the kernel reports a timeout instead of the close.
    # A busy client leaves no connection unused for that long.
    LibraryLimit("go-redis", "Cluster", GO_REDIS_EXPIRED, 3, needs_tls=True, paces=("idle", *NOT_REDIRECTED)),
    # The default timeout of 250 ms includes the pause of a switchover, and reconnecting.
    LibraryLimit("valkey-glide", "Cluster", "TimeoutError", 3),
    LibraryLimit("valkey-glide", "Replicated", "TimeoutError", 3),
)


def fault(event: Event, outcome: Outcome) -> str:
    """Return "stranded", "lost", "repeated", "error" or "slow", or "" if the outcome is acceptable."""
    if event.needs_real_nodes and outcome.cell.library in WAITING_FOR_TCP:
        return ""  # The variant with timeouts must recover.
    if outcome.is_stranded:
        return "stranded"
    if event.is_outage:
        return ""
    if outcome.lost_writes or outcome.lost_messages:
        return "lost"
    if outcome.repeated_writes:
        return "repeated"
    if len(outcome.errors) > sum(min(one.occurrences(outcome), one.count_max) for one in LIBRARY_LIMITS):
        return "error"
    return "slow" if outcome.longest_s > WAIT_S_MAX else ""


def without_timeouts(outcome: Outcome) -> Outcome:
    """Drop the durations and the timeouts of an outcome, which mean nothing on an overloaded machine."""
    answers = (Answer(0.0, "" if TIMEOUT.search(one.error) else one.error) for one in outcome.answers)
    # Some libraries send a write again after a timeout. The shortest such timeout is that of Jedis.
    repeated = (one for one in outcome.repeated if one.answered_s - one.sent_s < WAIT_S_MAX)
    return replace(outcome, answers=tuple(answers), repeated=tuple(repeated))
