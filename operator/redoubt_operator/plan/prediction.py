"""Predict what the operator would do with a new spec, for `kubectl redoubt check -f`.

The module has no rules of its own. A refusal is a blocker of a real plan whose actions never run. A rolling
update or a resharding is due if the planner's view differs from the state in which the change ends.
"""

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from redoubt_operator.model.actions import PatchClaim
from redoubt_operator.model.blocker_type import Priority, Stalls
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import Stalled
from redoubt_operator.model.names import ANNOTATION_PAUSED
from redoubt_operator.model.observation import Manifest, Observation, Unknown
from redoubt_operator.plan.auth.passwords import with_mounted_secret
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.members.member_count import is_outdated
from redoubt_operator.plan.planner import plan
from redoubt_operator.plan.rollout.maintenance import deferred_work, with_maintenance_window
from redoubt_operator.plan.rollout.rolling_update import replacement_of
from redoubt_operator.plan.scaling.autoscaling import with_autoscaled_size
from redoubt_operator.plan.status.suspect_fields import POD_FAILURES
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
    REFUSAL = "refusal"


@dataclass(frozen=True, slots=True)
class Prediction:
    """The effects, which apply unless there is a refusal, and the requests that Kubernetes must accept."""

    effects: tuple[Effect, ...]
    refusals: tuple[str, ...]
    notes: tuple[str, ...]
    new_pod: Manifest | None
    claim_patches: tuple[PatchClaim, ...]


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
    return Prediction(
        effects=tuple(one for one in due if due[one]) or (Effect.NOTHING if is_same else Effect.LIVE_CHANGE,),
        refusals=_refusals(later),
        notes=_notes(final, view, now_s),
        new_pod=replacement_of(final, view, outdated[0]) if outdated else None,
        claim_patches=tuple(one for one in planned.actions if isinstance(one, PatchClaim)),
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
    return tuple(filter(None, (pause, window, resize if view.pods_resizable else "")))
