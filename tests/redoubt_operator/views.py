"""Accessors for tests of the simulated world: the plan, the status and the servers' state."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from redoubt_operator.model.actions import Action, Plan
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.tls import Phase
from tests.redoubt_operator.certificate_model import phase
from tests.redoubt_operator.world import World


def look(world: World) -> Plan:
    """Plan without acting."""
    return plan(world.spec, world.observe(), world.now_s)


def rounds(world: World, count: int = 6) -> None:
    """Run `count` reconciles, one step apart, even if there is nothing to do."""
    for _ in range(count):
        world.reconcile()
        world.step()


def kinds(wanted: Plan, *types: type[Action]) -> list[Action]:
    """Return a plan's actions of these types."""
    return [action for action in wanted.actions if isinstance(action, types)]


def blockers(world: World) -> dict[str, str]:
    """Return the evidence of each blocker, by its reason."""
    return {one["reason"]: one["evidence"] for one in world.status["blockers"]}


def message(world: World, type_: str) -> str:
    """Return the message of a condition."""
    return next(one["message"] for one in world.status["conditions"] if one["type"] == type_)


def pod_uids(world: World) -> set[str]:
    """Return the Pods' uids, which distinguish Pods from their replacements."""
    return {host.pod.uid for host in world.hosts.values()}


def phases(world: World) -> set[Phase]:
    """Return the TLS phases of the running servers."""
    return {phase(host) for host in world.hosts.values() if host.server}


def sent(world: World) -> set[str]:
    """Return the digests with which the running servers log in to others."""
    return {host.server.sent for host in world.hosts.values() if host.server}


def report(world: World, pods: Any, **fields: Any) -> None:
    """Make these Pods report status fields that the model of the servers lacks."""

    def observe() -> Observation:
        seen = World.observe(world)
        uids = {world.hosts[name].pod.uid for name in pods}
        members = tuple(
            one
            if one.pod_uid not in uids or isinstance(one.status, Unknown)
            else replace(one, status=replace(one.status, **fields))
            for one in seen.members
        )
        return replace(seen, members=members)

    world.observe = observe
