"""Predict what the operator would do with a new spec, for `kubectl redoubt check -f`.

The module has no rules of its own. A refusal is a blocker of a real plan whose actions never run. A rolling
update or a resharding is due if the planner's view differs from the state in which the change ends.
"""

import math
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, replace
from decimal import Decimal
from enum import StrEnum
from functools import partial
from typing import Final

from redoubt_operator.model.actions import PatchClaim, Plan
from redoubt_operator.model.blocker_type import Priority, Stalls
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import Stalled
from redoubt_operator.model.names import ANNOTATION_PAUSED
from redoubt_operator.model.observation import Manifest, Observation, Unknown
from redoubt_operator.plan.auth.passwords import is_record_ours, with_mounted_secret
from redoubt_operator.plan.config.member_memory import data_bytes, room_bytes
from redoubt_operator.plan.core.conditions import CACHE_POLICIES, previous_condition
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.manifests import objects, pods
from redoubt_operator.plan.manifests.pod_resources import wanted_resources
from redoubt_operator.plan.members.member_count import free_serial, is_outdated
from redoubt_operator.plan.owned.volumes import is_on_trial
from redoubt_operator.plan.planner import plan
from redoubt_operator.plan.rollout.maintenance import deferred_work, with_maintenance_window
from redoubt_operator.plan.rollout.member_proof import memory_shortage
from redoubt_operator.plan.rollout.quota_usage import Usage, container_usage
from redoubt_operator.plan.scaling.autoscaling import with_autoscaled_size
from redoubt_operator.plan.status.suspect_fields import POD_FAILURES
from redoubt_operator.resource.maxmemory import MIB, memory_limit_bytes
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD, SpecOrigin, stored_spec
from redoubt_operator.resource.tls import TlsMode

# Resharding records its target, then requests statistics, and checks the headroom in the third reconcile.
RECONCILES: Final = 3


class Effect(StrEnum):
    """What applying a manifest does."""

    NOTHING = "nothing"
    CREATION = "creation"
    LIVE_CHANGE = "live change"
    ROLLING_UPDATE = "rolling update"
    RESHARDING = "resharding"
    HIBERNATION = "hibernation"
    HALTED_UPDATE = "halted update"
    REFUSAL = "refusal"


@dataclass(frozen=True, slots=True)
class Prediction:
    """The effects, which apply unless there is a refusal, and the requests that Kubernetes must accept."""

    effects: tuple[Effect, ...]
    refusals: tuple[str, ...]
    notes: tuple[str, ...]
    new_pod: Manifest | None
    """A Pod as the change would create it. Its name is free, so a dry run returns the admitted Pod."""
    new_claim: Manifest | None
    added_members: int
    needs_temporary_member: bool
    """Whether a shard must add a member before the update can replace one."""
    first_claims: int
    """The number of existing members that get a volume."""
    replaced_pod: str
    """The name of a Pod that the update replaces, if there is an update."""
    growth: Usage
    """What the resizes in place add to the usage of a ResourceQuota."""
    claim_patches: tuple[PatchClaim, ...]
    judge_limit: Callable[[int | None], str]
    """Returns why the change would halt if its Pods were admitted with this memory limit, or ""."""


def predict(spec: ClusterSpec, origin: SpecOrigin, seen: Observation, now_s: float) -> Prediction:
    """Predict the effect of a spec on a cluster whose Pods and claims are known."""
    assert not isinstance(seen.pods, Unknown) and not isinstance(seen.claims, Unknown)
    later = replace(
        seen, meta=replace(seen.meta, annotations={**seen.meta.annotations, ANNOTATION_PAUSED: ""})
    )
    for _ in range(RECONCILES):
        planned = plan(spec, later, now_s, origin)
        later = replace(later, status=planned.status or later.status)
    final = with_mounted_secret(with_autoscaled_size(spec, seen), seen)
    final = replace(final, tls=replace(final.tls, is_mounted=final.tls.mode is not TlsMode.OFF))
    view = build_view(final, seen, seen.pods, seen.claims)
    has_new_topology = seen.status.get("topology", spec.topology) != spec.topology
    outdated = [
        one for one in view.servers if one.is_staying and (has_new_topology or is_outdated(view, one))
    ]
    due = {
        Effect.HIBERNATION: spec.hibernate and bool(view.servers),
        Effect.ROLLING_UPDATE: bool(outdated),
        Effect.RESHARDING: any(one.is_empty != one.is_leaving for one in view.shards),
    }
    is_same = spec == stored_spec(seen.status.get(STATUS_FIELD, ""))
    added = (
        0 if spec.hibernate else max(0, _member_count(final) - sum(one.is_staying for one in view.servers))
    )
    new_pod, new_claim = _new_member(final, view)
    needs_temporary_member = any(_lacks_spare(final, view.shards[one.shard]) for one in outdated)
    needs_volume = needs_temporary_member or bool(view.pods_with_wrong_volume)
    needs_claim = added > sum(len(one.unmounted) for one in view.shards) or needs_volume
    return Prediction(
        effects=tuple(one for one in due if due[one]) or (Effect.NOTHING if is_same else Effect.LIVE_CHANGE,),
        refusals=_refusals(later),
        notes=_notes(final, view, now_s),
        new_pod=new_pod if outdated or added or view.pods_resizable else None,
        new_claim=new_claim if needs_claim else None,
        added_members=added,
        needs_temporary_member=needs_temporary_member,
        first_claims=0 if final.storage is None else sum(not one.pod.claim for one in outdated),
        replaced_pod=outdated[0].pod.name if outdated else "",
        growth=_growth(final, view),
        judge_limit=partial(_shortage, final, view, outdated),
        claim_patches=_claim_patches(planned, view),
    )


def _lacks_spare(spec: ClusterSpec, shard: Shard) -> bool:
    """Return whether a shard stops its writes without any one of its members."""
    return len(shard.staying) <= 1 + (spec.durability.replicas if spec.durability.is_synchronous else 0)


def _claim_patches(planned: Plan, view: ClusterView) -> tuple[PatchClaim, ...]:
    """Leave out the volumes on trial, which the operator replaces after a failure that only it can see."""
    replicas = ((shard, one) for shard in view.shards for one in shard.replicas)
    on_trial = {one.pod.claim for shard, one in replicas if is_on_trial(view, shard, one)}
    patches = (one for one in planned.actions if isinstance(one, PatchClaim) and one.claim not in on_trial)
    # `check` tries only the first patch, and an expansion is the likeliest to be refused.
    return tuple(sorted(patches, key=lambda one: "spec" not in one.patch))


def _growth(spec: ClusterSpec, view: ClusterView) -> Usage:
    growth: Usage = defaultdict(Decimal)
    for one in view.servers:
        if one.is_staying and one.pod.name in view.pods_resizable:
            before = container_usage(one.pod.resources)
            for name, amount in container_usage(wanted_resources(spec)).items():
                growth[name] += amount - before.get(name, 0)
    return dict(growth)


def _member_count(spec: ClusterSpec) -> int:
    return spec.shards * spec.members_per_shard


def _new_member(spec: ClusterSpec, view: ClusterView) -> tuple[Manifest, Manifest | None]:
    """Return the Pod and the claim of one more member in shard 0."""
    meta, shard = view.seen.meta, view.shards[0]
    taken = [one.serial for one in shard.servers]
    taken += [one.serial or 0 for one in (*shard.claims, *shard.retired)]
    taken += [one.serial or 0 for one in shard.foreign_pods]
    serial = free_serial(taken)
    claim = None if spec.storage is None else objects.claim(spec, meta, 0, serial)
    name = "" if claim is None else claim["metadata"]["name"]
    return pods.pod(spec, meta, 0, serial, name, mounts_record=is_record_ours(view.seen)), claim


def _shortage(spec: ClusterSpec, view: ClusterView, outdated: list[Server], limit: int | None) -> str:
    """An update that replaces only small members, such as the revert of a halted update, can finish."""
    room = room_bytes(spec, limit)
    shards = (
        view.shards[one.shard] for one in outdated if room_bytes(spec, one.pod.memory_limit_bytes) > room
    )
    growing = (one for one in view.shards if not one.is_leaving and len(one.staying) < spec.members_per_shard)
    for outcome, affected in (("The rolling update would halt", shards), ("The change would stall", growing)):
        if flaw := next(filter(None, (memory_shortage(spec, one, limit) for one in affected)), None):
            return f"{outcome}. As Kubernetes admits it, a new Pod {flaw.phrase} {flaw.hint}"
    return ""


def _eviction_warning(spec: ClusterSpec, view: ClusterView) -> str:
    """Return a warning if the change makes a cache evict keys that it holds now."""
    earlier = stored_spec(view.seen.status.get(STATUS_FIELD, ""))
    sizes = [data_bytes(one.master) for one in view.shards if one.master is not None]
    if earlier is None or not sizes or spec.memory.eviction_policy not in CACHE_POLICIES:
        return ""
    earlier = with_autoscaled_size(earlier, view.seen)
    room, room_before = (room_bytes(one, memory_limit_bytes(one)) for one in (spec, earlier))
    is_merging = spec.shards < len(sizes)
    if not is_merging and room >= room_before:
        return ""
    excess = sum(sizes) - room * spec.shards if is_merging else sum(max(0, one - room) for one in sizes)
    if excess <= 0:
        return ""
    return (
        "Warning: the data does not fit after this change, so the members evict about "
        f"{math.ceil(excess / MIB)} MiB of keys. A revert does not bring those keys back."
    )


def _refusals(seen: Observation) -> tuple[str, ...]:
    """Return the blockers that need manual action, except those about the failures of existing Pods."""
    stalled_by = previous_condition(seen, Stalled.name).get("reason")
    reasons = {
        one
        for one in BlockerReason
        if one.type.stalls is Stalls.YES or one == stalled_by
        if one not in POD_FAILURES and one.type.priority not in (Priority.OUTAGE, Priority.MEMBER)
    }
    rows = (one for one in seen.status.get("blockers") or () if one["reason"] in reasons)
    return tuple(f"{one['reason']}: {sentences(one['evidence'], one['hint'])}" for one in rows)


def _notes(spec: ClusterSpec, view: ClusterView, now_s: float) -> tuple[str, ...]:
    is_paused = view.seen.meta.annotations.get(ANNOTATION_PAUSED) == "true"
    pause = "Reconciliation is paused, so a change starts only after you resume it." if is_paused else ""
    window = deferred_work(with_maintenance_window(spec, view, Draft(), now_s), Draft())
    resize = "If Kubernetes cannot resize a Pod in place, the operator replaces the Pod."
    return tuple(
        filter(None, (_eviction_warning(spec, view), pause, window, resize if view.pods_resizable else ""))
    )
