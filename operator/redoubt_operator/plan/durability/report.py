"""Report each shard's durability: its state, the DurabilityHealthy condition and the Events.

plan/status calls this module. An asynchronous cluster has no state and no condition.
"""

from typing import Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import DurabilityHealthy
from redoubt_operator.model.durability import DurabilityState, durability_by_shard
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import counted, named, sentences
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.durability.settings import runs_with
from redoubt_operator.resource.spec import ClusterSpec

PROBLEMS: Final = {
    DurabilityState.BLOCKED: "Writes are blocked in {}.",
    DurabilityState.DEGRADED: "Writes are acknowledged with too few replicas in {}.",
    DurabilityState.ASYNCHRONOUS: "Synchronous replication has not started in {}.",
    DurabilityState.PENDING: "Some members of {} do not run with spec.durability yet.",
}


def durability_states(spec: ClusterSpec, view: ClusterView, draft: Draft) -> dict[int, DurabilityState]:
    """Return the state of each shard that has slots, or {} for an asynchronous cluster."""
    if not spec.durability.is_synchronous:
        return {}
    return {shard.index: _state(spec, shard, draft) for shard in view.shards if not shard.is_empty}


def durability_healthy(spec: ClusterSpec, view: ClusterView, draft: Draft) -> tuple[Condition, ...]:
    """Return the DurabilityHealthy condition of a synchronous cluster. The worst state is the reason."""
    states = durability_states(spec, view, draft)
    if not states:
        return ()
    problems = {
        state: text.format(named("shard", shards))
        for state, text in PROBLEMS.items()
        if (shards := [index for index in states if states[index] is state])
    }
    if problems:
        worst = next(iter(problems))
        return (DurabilityHealthy.reasons[worst.value](sentences(*problems.values())),)
    message = f"Every write is confirmed by {counted(spec.durability.replicas, 'replica')}."
    return (DurabilityHealthy.SYNCHRONOUS(message),)


def durability_events(spec: ClusterSpec, view: ClusterView, draft: Draft) -> list[RecordEvent]:
    """Return the Events for newly degraded shards and for the override. Blockers have their own Events."""
    before = durability_by_shard(view.seen.status)
    events = [
        RecordEvent("Warning", "DurabilityDegraded", PROBLEMS[state].format(f"shard {index}"), index)
        for index, state in durability_states(spec, view, draft).items()
        if state is DurabilityState.DEGRADED and before.get(index) != state
    ]
    if row := draft.override:
        because = sentences(f"{row['result']}: {row['message']}", f"Request: {row['request']}")
        events.append(RecordEvent("Warning", "DataLossOverride", because, row.get("shard")))
    return events


def _state(spec: ClusterSpec, shard: Shard, draft: Draft) -> DurabilityState:
    status = None if shard.master is None else shard.master.status
    if not shard.is_synchronous:
        return DurabilityState.ASYNCHRONOUS
    if status is None or status.is_blocked:
        return DurabilityState.SYNCHRONOUS if draft.is_hibernating else DurabilityState.BLOCKED
    if status.synchronous_state == "degraded":
        return DurabilityState.DEGRADED
    running = (one for one in shard.staying if one.status is not None and not one.status.loading)
    # A script keeps a server from returning its configuration.
    is_applied = all(runs_with(one, spec.durability) or _is_busy_with(one, spec) for one in running)
    return DurabilityState.SYNCHRONOUS if is_applied else DurabilityState.PENDING


def _is_busy_with(server: Server, spec: ClusterSpec) -> bool:
    required = 0 if server.status is None else server.status.synchronous_replicas
    return server.is_busy and required == spec.durability.replicas
