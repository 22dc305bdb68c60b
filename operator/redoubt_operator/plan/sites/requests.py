"""Handle the annotations that force a promotion or a resync. Both can lose data.

Each value is handled once, against the state at that moment. A forgotten annotation therefore cannot turn a
later switchover into a forced promotion. The value of a promotion also names the site epoch, which protects a
recreated resource that has no status. The first reconcile records a promotion, and only later reconciles act.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.actions import PromoteSite, ResyncSite
from redoubt_operator.model.names import ACCEPT_STALE, ANNOTATION_FORCE_PROMOTION, ANNOTATION_RESYNC
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.completeness import Gap
from redoubt_operator.plan.core.draft import SOON_S, Draft, target
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.origin import REQUEST_LENGTH_MAX, pending_request
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.failover.switchover import ACCEPTED, DONE, FAILED, REFUSED
from redoubt_operator.plan.sites.gaps import copy_gap
from redoubt_operator.plan.sites.group import (
    PRIMARY,
    Term,
    current_term,
    held_masters,
    master_status,
)
from redoubt_operator.plan.sites.switchover import newer_standby
from redoubt_operator.resource.sites import Sites
from redoubt_operator.resource.spec import ClusterSpec

PROMOTION: Final = "lastPromotion"
RESYNC: Final = "lastResync"
TIMEOUT_S: Final = 60.0  # Covers a change of the operator's leader, and a failover at this site.
OVERRIDABLE: Final = frozenset({"DifferentData", "DifferentGroup", "SaveFailed"})

Row = Mapping[str, Any]


def handle_site_requests(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Advance both requests. Call this after `configure_sites`, because the servers check site-primary."""
    if spec.sites is None:
        return
    term, before = current_term(spec.sites, view), view.seen.status.get("sites") or {}
    last = before.get(PROMOTION) or {}
    if last.get("result") == ACCEPTED:
        if outcome := _promote(spec.sites, term, last, view, draft, now_s):
            draft.site_requests[PROMOTION] = {**last, **outcome, "at": rfc3339(now_s)}
    elif request := _new_request(view, ANNOTATION_FORCE_PROMOTION, last):
        decision = _decide_promotion(spec.sites, term, request, view, copy_gap(spec, view))
        draft.site_requests[PROMOTION] = {"request": request, **decision, "at": rfc3339(now_s)}
        draft.requeue(SOON_S)
    if request := _new_request(view, ANNOTATION_RESYNC, before.get(RESYNC) or {}):
        decision = _resync(spec.sites, view, draft)
        draft.site_requests[RESYNC] = {"request": request, **decision, "at": rfc3339(now_s)}


def _new_request(view: ClusterView, annotation: str, last: Row) -> str:
    request = pending_request(view.seen, annotation)[:REQUEST_LENGTH_MAX]
    return "" if request == last.get("request") else request


def _decide_promotion(sites: Sites, term: Term, request: str, view: ClusterView, gap: Gap | None) -> Row:
    if not term.epoch:
        refusal = "This site has never replicated another site. To use it on its own, remove spec.sites."
    elif term.role_of(sites) == PRIMARY and not held_masters(view):
        refusal = f"Site {sites.self_} is already the primary."
    elif sites.primary != sites.self_:
        refusal = f"Set spec.sites.primary to {sites.self_}, and repeat the request with another token."
    elif request.split()[0] != str(term.epoch):
        refusal = f"The annotation must start with status.sites.epoch, which is {term.epoch}."
    elif (better := newer_standby(view)) and ACCEPT_STALE not in request.split():
        refusal = (
            f"Site {better} has writes that this site lacks. Promote site {better} instead. To promote this "
            f"site anyway, use --{ACCEPT_STALE}, or add the word {ACCEPT_STALE} to the annotation."
        )
    elif gap and ACCEPT_STALE not in request.split():
        refusal = (
            f"{gap.message} A promotion loses all keys of the other slots. To promote this site anyway, use "
            f"--{ACCEPT_STALE}, or add the word {ACCEPT_STALE} to the annotation."
        )
    elif term.role_of(sites) == PRIMARY:
        return {"result": ACCEPTED, "message": f"Site {sites.self_} resumes without its standby's data."}
    else:
        message = f"Promoting site {sites.self_} without site {term.primary}."
        return {"result": ACCEPTED, "message": sentences(message, gap.message if gap else "")}
    return {"result": REFUSED, "message": refusal}


def _promote(sites: Sites, term: Term, row: Row, view: ClusterView, draft: Draft, now_s: float) -> Row | None:
    """Send an accepted request to the masters. Return its result, or None while it is in effect."""
    epoch = int(row["request"].split()[0])
    statuses = [master_status(shard) for shard in view.shards if not shard.is_empty]
    is_late = now_s - (seconds(row.get("at")) or 0.0) > TIMEOUT_S
    # A shard without a master may be about to restore its data, and only then knows the age of that data.
    if term.role_of(sites) == PRIMARY and (
        is_late or all(one and one.site_role == "primary" for one in statuses)
    ):
        return {
            "result": DONE,
            "message": sentences(
                f"Site {sites.self_} is the primary", _losses(term, view) if term.epoch > epoch else ""
            ),
        }
    if term.epoch > epoch and term.primary != sites.self_:
        return {"result": FAILED, "message": f"Site {term.primary} has become the primary meanwhile."}
    if is_late:
        return {"result": FAILED, "message": f"The promotion did not end within {int(TIMEOUT_S)} s."}
    draft.requeue(SOON_S)
    for master in held_masters(view):
        because = f"Pod {master.pod.name} accepts writes without the data of the other sites, as requested."
        draft.do(PromoteSite(target(master), term.epoch, because, master.shard))
    for shard in view.shards:
        status = master_status(shard)
        if shard.master and status and status.site_epoch == term.epoch == epoch:
            because = f"Forcing the promotion of site {sites.self_} on Pod {shard.master.pod.name}."
            draft.do(PromoteSite(target(shard.master), epoch, because, shard.index))
            break  # The other masters learn the term from this master.
    return None


def _losses(term: Term, view: ClusterView) -> str:
    """Describe which writes of the old primary the promoted site has."""
    if not term.is_forced:
        return "A switchover ended first, so no write was lost."
    shards = [one for one in view.shards if not one.is_empty]
    times_ms = {one.index: (status := master_status(one)) and status.site_complete_until_ms for one in shards}
    known = [one for one in times_ms.values() if one]
    since = f"every write from before {rfc3339(min(known) / 1000)}" if known else ""
    if unknown := [index for index, one in times_ms.items() if not one]:
        return sentences(
            f"No complete copy of the old primary's data is known for {named('shard', unknown)}",
            f"Each other shard has {since}" if known else "",
        )
    return f"It has {since}." if known else ""


def _resync(sites: Sites, view: ClusterView, draft: Draft) -> Row:
    if not view.seen.status.get("sites"):
        return {"result": REFUSED, "message": "The annotation is older than this resource. Set a new value."}
    if sites.primary == sites.self_:
        return {
            "result": REFUSED,
            "message": "spec.sites.primary names this site. Only a standby can resync.",
        }
    refusing = [
        shard.master
        for shard in view.shards
        if shard.master and (status := master_status(shard)) and status.site_problem in OVERRIDABLE
    ]
    if not refusing:
        return {"result": REFUSED, "message": "No shard is refusing a full sync from the primary site."}
    what = named("shard", [one.shard for one in refusing])
    because = f"Site {sites.primary} may replace the data of {what}, as requested."
    for master in refusing:
        draft.do(ResyncSite(target(master), because, master.shard))
    return {"result": DONE, "message": because}
