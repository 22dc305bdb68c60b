"""Keeps track of three causes that postpone commands, and retries the commands when a cause is gone.

- A pause (CLIENT PAUSE, a switchover, a master without a majority) holds writes or all commands. Each pause
  has a reason as its name, and several can be active at once.
- MIGRATE holds writes to the keys that it transfers.
- A managed node holds commands for a limited time until it has a role.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients import holds, key_waits
from redoubt.command_table.gates import GATE_HELD, GATE_PAUSED
from redoubt.state.clients import Pause
from redoubt.state.server import ServerState, Session
from redoubt.state.wait_reasons import FAILOVER, ROLE, Reason

_NO_KEYS: Final[frozenset[bytes]] = frozenset()


def retry_postponed(state: ServerState) -> None:
    """Retry all postponed commands and held waiters. Admission holds them again if another cause remains."""
    holds.retry_postponed(state)
    key_waits.wake_deferred(state)


def tick(state: ServerState, now_ms: int) -> None:
    """End the pauses and role waits whose deadline has passed."""
    held = state.blocking
    if state.gates & GATE_HELD and not held.held_keys:
        # The gate is cleared lazily: resharding sends many MIGRATEs, and each change visits all sessions.
        state.set_gate(GATE_HELD, False)
    ended = [reason for reason, active in held.pauses.items() if 0 < active.until_ms <= now_ms]
    for reason in ended:
        unpause(state, reason)
    if 0 < held.role_wait_until_ms <= now_ms:
        end_role_wait(state)
    for session_id, deadline_ms in list(held.role_deadlines_ms.items()):
        if deadline_ms <= now_ms:
            del held.role_deadlines_ms[session_id]
            if session_id in held.postponed:
                holds.close_after_replies(held.postponed[session_id], "this server still has no role")
    held.earliest_ms = held.role_wait_until_ms
    for deadline_ms in held.role_deadlines_ms.values():
        _schedule_tick(state, deadline_ms)
    for active in held.pauses.values():
        _schedule_tick(state, active.until_ms)


def _schedule_tick(state: ServerState, deadline_ms: int) -> None:
    """Request a tick no later than the deadline. A deadline of 0 is ignored."""
    held = state.blocking
    if deadline_ms > 0 and (held.earliest_ms == 0 or deadline_ms < held.earliest_ms):
        held.earliest_ms = deadline_ms


# Pauses.


def pause(
    state: ServerState, reason: str, holds_reads: bool, until_ms: int, waits_for: Reason = FAILOVER
) -> None:
    """Start a pause, replacing any pause with the same reason. An `until_ms` of 0 means no deadline."""
    state.blocking.pauses[reason] = Pause(holds_reads, until_ms, waits_for)
    _schedule_tick(state, until_ms)
    state.set_gate(GATE_PAUSED, True)


def unpause(state: ServerState, reason: str) -> None:
    """End the pause with this reason, if there is one."""
    if state.blocking.pauses.pop(reason, None) is not None:
        if not state.blocking.pauses:
            state.set_gate(GATE_PAUSED, False)
        retry_postponed(state)


def postpone_for_pause(ctx: Session, argv: list[bytes]) -> None:
    """Postpone a command with the reason of the oldest pause."""
    holds.postpone(ctx, argv, next(iter(ctx.state.blocking.pauses.values())).waits_for)


def are_reads_paused(state: ServerState) -> bool:
    """Return whether any active pause also holds read commands."""
    return any(active.holds_reads for active in state.blocking.pauses.values())


# Keys in transfer.


def hold_keys(state: ServerState, database: int, keys: list[bytes]) -> None:
    """Postpone writes to these keys until `release_keys`. None of the keys may be held already."""
    state.blocking.held_keys.setdefault(database, set()).update(keys)
    if not state.gates & GATE_HELD:
        state.set_gate(GATE_HELD, True)


def holds_any(state: ServerState, database: int, keys: list[bytes]) -> bool:
    """Return whether writes to any of these keys are postponed."""
    return not state.blocking.held_keys.get(database, _NO_KEYS).isdisjoint(keys)


def release_keys(state: ServerState, database: int, keys: list[bytes]) -> None:
    """Allow writes to these keys again."""
    held = state.blocking.held_keys[database]
    held.difference_update(keys)
    if not held:
        del state.blocking.held_keys[database]
    retry_postponed(state)


# Waiting for a role.


def wait_for_role(state: ServerState, until_ms: int, wait_ms: int) -> None:
    """Until `until_ms`, let each command that needs a role wait for at most `wait_ms`."""
    state.blocking.role_wait_until_ms = until_ms
    state.blocking.role_wait_ms = wait_ms
    _schedule_tick(state, until_ms)


def postpone_until_role(ctx: Session, argv: list[bytes]) -> None:
    """Hold a command until the node has a role, and disconnect the client on timeout.

    After a disconnect, client libraries refresh their slot map and retry. Most of them would pass an error
    reply on to the application.
    """
    holds.postpone(ctx, argv, ROLE)
    state = ctx.state
    deadline_ms = state.now_ms + state.blocking.role_wait_ms
    # A command that was retried for another cause keeps its first deadline.
    _schedule_tick(state, state.blocking.role_deadlines_ms.setdefault(ctx.session_id, deadline_ms))


def end_role_wait(state: ServerState) -> None:
    """Retry the waiting commands, because the role is known or the waiting period is over."""
    if state.blocking.role_wait_until_ms:
        state.blocking.role_wait_until_ms = 0
        state.blocking.role_deadlines_ms.clear()
        retry_postponed(state)
