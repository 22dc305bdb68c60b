"""Report the role, the links and the lag in `status.sites`, in conditions and in blockers.

A standby is Ready once it has a copy of every slot, also while its link is down: it still serves reads, and
can be promoted. `SitesLinked` reports the links, and `PrimarySiteApplied` an unfinished switchover.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import PrimarySiteApplied, Ready, SitesLinked
from redoubt_operator.model.names import ANNOTATION_RESYNC
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.failover.switchover import ACCEPTED, DONE
from redoubt_operator.plan.sites.gaps import MISSING_FIELD, copy_gap, missing_slots
from redoubt_operator.plan.sites.group import (
    HELD_EMPTY,
    PRIMARY,
    STANDBY,
    Term,
    current_term,
    held_masters,
    is_standby,
    master_status,
    standby_lags_ms,
)
from redoubt_operator.plan.sites.requests import OVERRIDABLE, PROMOTION, RESYNC
from redoubt_operator.plan.sites.settings import unsupported_pods, why_handover_waits
from redoubt_operator.plan.sites.switchover import (
    REJOINED_FIELD,
    STALE_FIELD,
    newer_standby,
    rejoined_sites,
    stale_request,
    switchover_ready,
)
from redoubt_operator.resource.sites import Sites
from redoubt_operator.resource.spec import ClusterSpec

UP: Final = "Up"
SYNCING: Final = "Syncing"
DOWN: Final = "Down"
LINK_STATES: Final = (UP, SYNCING, DOWN)
# The status rounds the lag down to these values, because each change is a write.
LAG_STEPS_S: Final = (0, 1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600, 43_200, 86_400)
LAGGING_S: Final = 30
# A failover at either site interrupts a link for a few seconds.
INTERRUPTION_S: Final = 10.0
# A link's state changes without a watch event.
POLL_S: Final = 5.0

_RESYNC: Final = f"set the annotation {ANNOTATION_RESYNC} to a new value"
_COMPARE: Final = "Compare the keys of both sites in `kubectl redoubt status`."
_OVERRIDE: Final = f"To replace the data here, {_RESYNC}."
# The blocker for each code of `site-problem`, without its evidence.
_BLOCKERS: Final = {
    "Unreachable": Blocker(
        BlockerReason.SITE_UNREACHABLE,
        "",
        "Check the other site, its addresses in spec.sites.members, the CA, and spec.sites.primary.",
    ),
    "Refused": Blocker(
        BlockerReason.SITE_REFUSED,
        "",
        "Follow the evidence, or give the sites the same spec.sites.members, password and spec.shards.",
    ),
    "Misconfigured": Blocker(
        BlockerReason.SITE_MISCONFIGURED,
        "",
        "Restore spec.sites.self. To rename a site, first remove spec.sites.",
    ),
    "DifferentGroup": Blocker(
        BlockerReason.SITE_DIFFERENT_GROUP,
        "",
        f"Check spec.sites.members. {_COMPARE} At the site whose data you discard, make the other site "
        f"spec.sites.primary, and then {_RESYNC}.",
    ),
    "DifferentData": Blocker(
        BlockerReason.SITE_DIFFERENT_DATA,
        "",
        f"{_COMPARE} {_OVERRIDE} To keep the data here and replace the other site's data, force a promotion.",
    ),
    HELD_EMPTY: Blocker(
        BlockerReason.SITE_STANDBY_HAS_DATA,
        "",
        "To get the data back, run `kubectl redoubt promote CLUSTER --force` at that site. To continue "
        "without the data, run that command at this site.",
    ),
    "WaitingForShard": Blocker(
        BlockerReason.SITE_WAITING_FOR_SHARD,
        "",
        "Set spec.shards to the value of the primary site. If both are equal, the wait ends by itself.",
    ),
    "SaveFailed": Blocker(
        BlockerReason.SITE_SAVE_FAILED,
        "",
        "Delete the files in status.keptCopies, or raise spec.storage.size or the directive "
        f"diverged-file-max-size. Warning: a resync loses the writes that only this site has. {_OVERRIDE}",
    ),
    "SyncFailed": Blocker(
        BlockerReason.SITE_SYNC_FAILED,
        "",
        "Give this site the image, spec.config and memory limit of the primary site.",
    ),
}


@dataclass(frozen=True, slots=True)
class _Link:
    """The worst link of one shard."""

    shard: int
    state: str
    lag_ms: int = -1
    complete_until_ms: int = 0


def report_site_problems(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Add one blocker for each kind of problem that the masters report, and keep polling."""
    if spec.sites is None:
        return
    is_calm = current_term(spec.sites, view).primary == spec.sites.primary
    draft.requeue(POLL_S if is_calm and not age_s(view.seen, SitesLinked.name, "False", now_s) else WAITING_S)
    is_lasting = age_s(view.seen, SitesLinked.name, "False", now_s) >= INTERRUPTION_S
    reported = set()
    for shard in _with_slots(view):
        status = master_status(shard)
        code = "" if status is None else status.site_problem
        needs_person = code in OVERRIDABLE or code == HELD_EMPTY
        if status is not None and code and code not in reported and (is_lasting or needs_person):
            reported.add(code)
            # The rest of a message advises commands, which the operator sends on the user's behalf.
            evidence = f"Shard {shard.index} reports: {status.site_problem_message.partition('. ')[0]}"
            blocker = _BLOCKERS.get(code, _BLOCKERS["SyncFailed"])  # A newer server can have more codes.
            hint = blocker.hint
            if code == "Unreachable" and is_standby(spec, view):
                hint += f" {_promotion_advice(view)}"
            hint = hint.replace("CLUSTER", view.seen.meta.name)
            draft.block(replace(blocker, evidence=evidence, hint=hint))
    linked = _linked(spec, spec.sites, view)
    if is_lasting and not reported and linked.reason == SitesLinked.SLOTS_MISSING.name:
        draft.block(replace(_BLOCKERS["WaitingForShard"], evidence=linked.message))


def _promotion_advice(view: ClusterView) -> str:
    better = newer_standby(view)
    where = f"site {better}, which has more writes than this site" if better else "this site"
    return (
        f"If the primary site is lost, run `kubectl redoubt promote CLUSTER --force` at {where}. "
        "Warning: that loses the writes which the promoted site has not received."
    )


def site_readiness(spec: ClusterSpec, view: ClusterView) -> tuple[Condition, ...]:
    """Return the part of the Ready condition that depends on this site's role."""
    if spec.sites is None:
        return ()
    term, shards = current_term(spec.sites, view), _with_slots(view)
    role = term.role_of(spec.sites)
    statuses = {one.index: master_status(one) for one in shards}
    if loading := [index for index, one in statuses.items() if one and one.site_dataset_dropped]:
        message = (
            f"Reads of {named('shard', loading)} fail until a full sync from site {term.primary} ends, "
            "because two datasets do not fit in memory. Do not delete the Pods, which keep the old dataset."
        )
        return (Ready.SITE_RESYNCING(message),)
    if held := [one.shard for one in held_masters(view)]:
        message = f"This site has lost {named('shard', held)}, whose data a standby site still has."
        return (Ready.STANDBY_HAS_DATA(message),)
    if role == STANDBY:
        if lacking := [index for index, one in statuses.items() if one is None or not one.site_has_data]:
            message = f"Waiting for the first copy of {named('shard', lacking)} from site {term.primary}."
            return (Ready.AWAITING_PRIMARY_SITE(message),)
        if gap := copy_gap(spec, view):
            return (Ready.AWAITING_PRIMARY_SITE(f"{gap.message} Waiting for site {term.primary}."),)
    elif role != PRIMARY or any(one and one.site_role == "standby" for one in statuses.values()):
        message = (
            f"This site refuses writes, and site {term.primary} is not known to have ended its promotion."
        )
        return (Ready.SITE_PROMOTING(message),)
    return ()


def site_conditions(spec: ClusterSpec, view: ClusterView, draft: Draft) -> tuple[Condition, ...]:
    """Return the three conditions of a site, or () for a cluster without sites."""
    if spec.sites is None:
        return ()
    checks = switchover_ready(spec, view)
    return (_linked(spec, spec.sites, view), _applied(spec.sites, checks, view, draft), checks)


def describe_sites(spec: ClusterSpec, view: ClusterView, draft: Draft) -> dict[str, Any]:
    """Return `status.sites`."""
    if spec.sites is None:
        return {}
    term, before = current_term(spec.sites, view), view.seen.status.get("sites") or {}
    links = _links(spec.sites, term, view)
    worst = max((one.state for one in links), key=LINK_STATES.index, default=DOWN)
    remarks = {
        "newerStandby": newer_standby(view),
        STALE_FIELD: stale_request(spec.sites, view),
        REJOINED_FIELD: rejoined_sites(spec.sites, view),
        MISSING_FIELD: missing_slots(spec, view),
    }
    return {
        "role": term.role_of(spec.sites),
        "primary": term.primary,
        "epoch": term.epoch,
        **_link_fields(worst, max((one.lag_ms for one in links), default=-1), 0),
        "shards": [
            {"shard": one.shard, **_link_fields(one.state, one.lag_ms, one.complete_until_ms)}
            for one in links
        ],
        **{name: before[name] for name in (PROMOTION, RESYNC) if name in before},
        **{name: value for name, value in remarks.items() if value},
        **draft.site_requests,
    }


def site_events(spec: ClusterSpec, view: ClusterView, draft: Draft) -> list[RecordEvent]:
    """Return the Events for a new primary site and for the results of requests."""
    events = []
    for name, row in draft.site_requests.items():
        reason = f"{name.removeprefix('last')}{row['result']}"
        because = sentences(row["message"], f"Request: {row['request']}")
        events.append(
            RecordEvent("Normal" if row["result"] in (ACCEPTED, DONE) else "Warning", reason, because)
        )
    before = view.seen.status.get("sites") or {}
    if spec.sites is not None and before.get("epoch"):
        term = current_term(spec.sites, view)
        if term.epoch > before["epoch"] and (term.is_forced or term.primary != before.get("primary")):
            how = "a forced promotion" if term.is_forced else "a switchover"
            because = f"Site {term.primary} becomes the primary by {how}, in site epoch {term.epoch}."
            events.append(
                RecordEvent("Warning" if term.is_forced else "Normal", "PrimarySiteChanged", because)
            )
    return events


def _with_slots(view: ClusterView) -> list[Shard]:
    """Return the shards that have slots. The other site may lack a shard that is being added or removed."""
    return [one for one in view.shards if not one.is_empty]


def _links(sites: Sites, term: Term, view: ClusterView) -> list[_Link]:
    links = []
    for shard in _with_slots(view):
        status = master_status(shard)
        if status is None:
            links.append(_Link(shard.index, DOWN))
        elif status.site_role == "primary":
            lags_ms = standby_lags_ms(shard)
            is_complete = all(one.name in lags_ms for one in sites.others)
            state = DOWN if not is_complete else SYNCING if -1 in lags_ms.values() else UP
            inherited_ms = status.site_complete_until_ms if term.is_forced else 0
            lag_ms = max(lags_ms.values(), default=-1) if state == UP else -1
            links.append(_Link(shard.index, state, lag_ms, inherited_ms))
        else:
            state = {"up": UP, "syncing": SYNCING}.get(status.site_link, DOWN)
            until_ms = 0 if state == UP else status.site_complete_until_ms
            links.append(_Link(shard.index, state, status.site_lag_ms, until_ms))
    return links


def _link_fields(state: str, lag_ms: int, complete_until_ms: int) -> dict[str, Any]:
    fields: dict[str, Any] = {"link": state}
    if lag_ms >= 0:
        fields["lagSeconds"] = max(step for step in LAG_STEPS_S if step * 1000 <= lag_ms)
    if complete_until_ms:
        fields["completeUntil"] = rfc3339(complete_until_ms / 1000)
    return fields


def _linked(spec: ClusterSpec, sites: Sites, view: ClusterView) -> Condition:
    term = current_term(sites, view)
    links, is_primary = _links(sites, term, view), term.primary == sites.self_
    if unsupported_pods(view):
        return SitesLinked.UNSUPPORTED("The server image does not support spec.sites.")
    if down := [one.shard for one in links if one.state == DOWN]:
        message = f"This site does not replicate {named('shard', down)} from site {term.primary}."
        if is_primary:
            lags_ms = standby_lags_ms(view.shards[down[0]])
            absent = [one.name for one in sites.others if one.name not in lags_ms] or [sites.self_]
            message = f"There is no link to {named('site', absent)} for {named('shard', down)}."
        return SitesLinked.LINK_DOWN(message)
    if syncing := [one.shard for one in links if one.state == SYNCING]:
        return SitesLinked.SYNCING(f"A full sync of {named('shard', syncing)} is in progress.")
    if gap := copy_gap(spec, view):
        return SitesLinked.SLOTS_MISSING(
            f"{gap.message} No shard replicates the rest from site {term.primary}."
        )
    if lagging := [one.shard for one in links if one.lag_ms >= LAGGING_S * 1000]:
        message = f"A standby is at least {LAGGING_S} s behind in {named('shard', lagging)}."
        return SitesLinked.LAGGING(message)
    if is_primary:
        return SitesLinked.LINKED("Every standby site replicates every shard.")
    return SitesLinked.LINKED(f"Every shard replicates from site {term.primary}.")


def _applied(sites: Sites, checks: Condition, view: ClusterView, draft: Draft) -> Condition:
    term = current_term(sites, view)
    if term.is_promoting:
        remedy = "If a site or its data was lost, force a promotion."
        message = f"Site {term.primary} is becoming the primary. {remedy}"
        return PrimarySiteApplied.PROMOTING(message)
    if term.primary == sites.primary:
        return PrimarySiteApplied.APPLIED(f"Site {term.primary} is the primary.")
    if stale_request(sites, view):
        return PrimarySiteApplied.STALE_REQUEST(
            f"Ignoring spec.sites.primary: {sites.primary}, which was set before that site rejoined after a "
            f"forced promotion. Set it to {sites.self_}. Fail back when SitesLinked is true."
        )
    if work := why_handover_waits(sites, view, draft):
        message = f"The switchover to site {sites.primary} waits for {work} to complete."
    elif sites.self_ in (term.primary, sites.primary) and checks.status == "False":
        message = f"The switchover to site {sites.primary} waits. {checks.message}"
    elif sites.self_ in (term.primary, sites.primary):
        other = sites.primary if sites.self_ == term.primary else term.primary
        message = (
            f"Site {term.primary} is still the primary. The switchover starts when site {other} has "
            f"spec.sites.primary: {sites.primary} too, and both sites are Ready and linked."
        )
    else:
        message = f"Site {term.primary} is the primary, but spec.sites.primary is {sites.primary}."
    if term.is_forced and sites.primary == sites.self_:
        message = (
            f"Site {term.primary} was promoted by force, so this site refuses writes. Set spec.sites.primary "
            f"to {term.primary} here. A failback needs {sites.self_} at both sites, and a working link."
        )
        return PrimarySiteApplied.SUPERSEDED(message)
    return PrimarySiteApplied.SWITCHOVER_PENDING(message)
