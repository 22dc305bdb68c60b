"""Report whether a switchover would succeed, and recognize a request that only an outdated manifest makes.

The servers run the checks and the switchover themselves. See `redoubt.sites.switchover_checks`.
"""

from typing import Final

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import SwitchoverReady
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.sites.gaps import copy_gap
from redoubt_operator.plan.sites.group import current_term, master_status, standby_lags_ms
from redoubt_operator.resource.sites import Sites
from redoubt_operator.resource.spec import ClusterSpec

STALE_FIELD: Final = "staleRequest"
REJOINED_FIELD: Final = "rejoined"


def switchover_ready(spec: ClusterSpec, view: ClusterView) -> Condition:
    """Return the SwitchoverReady condition. The first shard with an obstacle supplies the reason."""
    statuses = {one.index: master_status(one) for one in view.shards if not one.is_empty}
    for index, status in statuses.items():
        if status is not None and status.site_switchover not in ("", SwitchoverReady.READY.name):
            message = sentences(f"In shard {index}, {status.site_switchover_message}")
            return SwitchoverReady.relay("False", status.site_switchover, message)
    if unseen := [index for index, one in statuses.items() if one is None or not one.site_switchover]:
        return SwitchoverReady.NOT_SEEN(f"No master reports the checks for {named('shard', unseen)}.")
    if gap := copy_gap(spec, view):
        return SwitchoverReady.NOT_CAUGHT_UP(gap.message)
    return SwitchoverReady.READY("A switchover would succeed.")


def is_switchover_under_way(sites: Sites, view: ClusterView) -> bool:
    """Return whether this site takes part in a switchover that has begun, or that has the link to begin."""
    term = current_term(sites, view)
    if term.is_promoting:
        return bool(view.reachable_servers)
    if term.primary == sites.self_:
        is_linked = any(sites.primary in standby_lags_ms(shard) for shard in view.shards)
        return is_linked and not stale_request(sites, view)
    statuses = map(master_status, view.shards)
    return sites.primary == sites.self_ and any(one and one.site_link == "up" for one in statuses)


def stale_request(sites: Sites, view: ClusterView) -> str:
    """Return `spec.sites.primary` if it would undo a forced promotion by accident, or else "".

    A person fails back after the other site has rejoined, even if that site is away again. A GitOps tool
    reverts the field at its next sync, before that. Such a value stays ignored until the field changes.
    """
    before, term = view.seen.status.get("sites") or {}, current_term(sites, view)
    if sites.primary == sites.self_:
        return ""
    if (before.get("lastPromotion") or {}).get("result") == "Accepted":
        return sites.primary
    if term.epoch and term.primary != sites.self_:
        return ""
    if before.get(STALE_FIELD) == sites.primary:
        return sites.primary
    has_rejoined = sites.primary in rejoined_sites(sites, view)
    # A restored resource has no status that could say when the field was set.
    return sites.primary if term.is_forced and not (has_rejoined and before.get("epoch")) else ""


def rejoined_sites(sites: Sites, view: ClusterView) -> list[str]:
    """Return the sites that have replicated this site at any time since its forced promotion."""
    before, term = view.seen.status.get("sites") or {}, current_term(sites, view)
    names = set(before.get(REJOINED_FIELD) or ()) if before.get("epoch") == term.epoch else set()
    if term.is_forced:
        names |= {name for shard in view.shards for name in standby_lags_ms(shard)}
    return [one.name for one in sites.others if one.name in names]


def newer_standby(view: ClusterView) -> str:
    """Return a reachable standby that is ahead of this site in some shard and behind in none, or ""."""
    statuses = [status for one in view.shards if not one.is_empty and (status := master_status(one))]
    newer = {name for one in statuses for name in one.site_newer_standbys.split(",") if name}
    older = {name for one in statuses for name in one.site_older_standbys.split(",")}
    return min(newer - older, default="")
