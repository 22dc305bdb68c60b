"""Reduce a plan to the steps that restore writes. The reconciler does so while other failovers are queued.

Most of a failover's API requests only report it: Events, labels, PodDisruptionBudgets and the status. When a
zone fails under hundreds of clusters, those requests would delay the failovers of the others.

Leaving a step out is safe, because every step may fail, and the next reconcile plans that step again. Only
Events are planned once, so the reconciler keeps them for later.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from redoubt_operator.model.actions import Action, ApplyObject, AssignMaster, ForceFailover, Plan
from redoubt_operator.model.lanes import adds_tags, lane_of
from redoubt_operator.model.tie_breaker import read_record


def urgent_part(wanted: Plan, stored: Mapping[str, Any]) -> Plan | None:
    """Return the urgent part of a plan, or None if the plan neither promotes nor excludes a member."""
    actions = tuple(filter(_restores_writes, wanted.actions))
    if (
        wanted.status is not None
        and read_record(wanted.status).excluded_ids - read_record(stored).excluded_ids
    ):
        return replace(wanted, actions=actions)
    if any(isinstance(one, AssignMaster | ForceFailover) for one in actions):
        return replace(wanted, actions=actions, status=None)
    return None


def _restores_writes(action: Action) -> bool:
    """Keep the servers' lanes whole, because a command may depend on the commands before it."""
    is_service = isinstance(action, ApplyObject) and action.manifest["kind"] == "Service"
    return is_service or adds_tags(action) or lane_of(action)[0] == "servers"
