"""Keep a stale replica from winning an election while its master's newer copy can return (managed mode).

Every bus message of a master carries its offset, which shows how far a replica is behind
(`redoubt.state.offset_trail`). Two rules use that measure:

- A voter refuses a candidate that lacks what the master had announced well before it failed. The rule applies
  only if the master's AOF can bring those writes back, and not to a cache.
- A replica that was cut off cannot know what it has missed. If its master has restarted, the replica waits
  until that master has loaded its files, and steps back if those are newer.

Both waits end by themselves, and a forced failover skips them. The operator makes the actual choice. A
replica that is promoted without announced writes reports their loss. A synchronous shard has its own proof.
See docs/decisions/0056.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.wire.messages import Message
from redoubt.config.safety_timers import BEHIND_MS_MAX, IN_TRANSIT_MS, OPERATOR_MS, RETURN_MS
from redoubt.state.server import ServerState

PING_BYTES: Final = 14


def note_offset(master: ClusterNode, message: Message, now_ms: int) -> None:
    """Record a message of a master. A restarted master claims no slots, and is not synced while it loads."""
    if not message.slots:
        if not master.returned_ms:
            master.restarted_ms = now_ms
        if not master.is_synced or not master.returned_ms:
            master.returned_ms = now_ms
        return
    if master.returned_ms or master.served_epoch != message.config_epoch:
        master.served_offsets.clear()
    master.returned_ms, master.served_epoch = 0, message.config_epoch
    # After a partition, TCP delivers old messages first. They prove nothing while a PING is long overdue.
    known_ms = min(now_ms, master.ping_sent_ms + BEHIND_MS_MAX) if master.ping_sent_ms else now_ms
    master.served_offsets.note(message.offset, max(known_ms, master.served_offsets.last_ms))


def revive_link(state: ServerState, master: ClusterNode) -> None:
    """Reconnect if this replica hears its master on the bus, but the announced writes do not arrive.

    After a cut, TCP can wait as long again before it retransmits, and the replica would stay stale meanwhile.
    """
    if not master.returned_ms and master.served_offsets.lag_ms(state.replication.offset) >= IN_TRANSIT_MS:
        state.replication.reconnect_if_silent(state.now_ms - BEHIND_MS_MAX)


def is_stale(state: ServerState, master: ClusterNode, offset: int) -> bool:
    """Return whether a replica at this offset was certainly not current when its master was last heard."""
    return offset < required_offset(state, master)


def required_offset(state: ServerState, master: ClusterNode) -> int:
    """Return the offset below which a replica is stale. The operator asks, before it forces an election."""
    return max(0, master.served_offsets.current_offset() - _ping_bytes(state))


def report_missed_writes(state: ServerState, master: ClusterNode | None) -> None:
    """Report a loss if this replica, which is about to be promoted, lacks more than the writes in transit."""
    replication = state.replication
    if master is None or not replication.is_synced or not replication.may_lose_writes():
        return
    if master.served_offsets.lag_ms(replication.offset + _ping_bytes(state)) >= IN_TRANSIT_MS:
        replication.note_missed_writes(master.served_offsets.last_offset - replication.offset)


def voter_objection(state: ServerState, master: ClusterNode, candidate_offset: int) -> str:
    """Return why a replica at this offset must wait for its failed master, or ""."""
    may_return = state.config.appendonly == "yes" and state.now_ms - master.served_offsets.last_ms < RETURN_MS
    if may_return and _prefers_data(state) and is_stale(state, master, candidate_offset):
        return "the candidate is stale, and its master may return with newer data"
    return ""


def candidate_objection(state: ServerState, master: ClusterNode) -> str:
    """Return why this replica must wait for its restarted master, or ""."""
    if not master.returned_ms or not _prefers_data(state) or not may_be_stale(state, master):
        return ""
    if state.now_ms - master.returned_ms >= OPERATOR_MS:
        return ""
    if not master.is_synced:
        return "this replica may be stale, and its master is loading its data"
    is_newer = master.offset > state.replication.offset + _ping_bytes(state)
    return "the restarted master has newer data than this replica" if is_newer else ""


def may_be_stale(state: ServerState, master: ClusterNode) -> bool:
    """Return whether this replica lacks evidence that it has kept up until its master's stream ended."""
    replication, offsets = state.replication, master.served_offsets
    if offsets.is_empty():
        return False
    ended_ms = (
        state.now_ms if replication.link_is_up else max(replication.link_down_since_ms, offsets.last_ms)
    )
    return ended_ms - offsets.complete_ms(replication.offset) > BEHIND_MS_MAX


def _prefers_data(state: ServerState) -> bool:
    """Return whether newer data is worth an outage. All members of a managed cluster have these settings."""
    config = state.config
    is_cache = config.maxmemory_policy.startswith("allkeys-")
    return config.await_role and not is_cache and not state.replication.synchronous.settings().replicas


def _ping_bytes(state: ServerState) -> int:
    """Return how far an idle master's pings advance its offset before it drops an unreachable replica."""
    return PING_BYTES * (state.config.repl_timeout // state.config.repl_ping_replica_period + 1)
