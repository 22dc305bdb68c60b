"""What the members report about the group of sites.

The spec only states which site should be the primary. The servers store which site is the primary, and every
rule that depends on this site's role asks the servers.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.observation import MemberStatus
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.resource.sites import Sites
from redoubt_operator.resource.spec import ClusterSpec

PRIMARY: Final = "Primary"
STANDBY: Final = "Standby"
PROMOTING: Final = "Promoting"
HELD_EMPTY: Final = "StandbyHasData"


@dataclass(frozen=True, slots=True)
class Term:
    """The newest period in which one site is the primary, as far as this site knows."""

    primary: str
    epoch: int = 0  # 0 until a first primary exists. `primary` then comes from the spec.
    is_promoting: bool = False
    is_forced: bool = False

    def role_of(self, sites: Sites) -> str:
        """Return this site's role."""
        if self.is_promoting:
            return PROMOTING
        return PRIMARY if self.primary == sites.self_ else STANDBY


def current_term(sites: Sites, view: ClusterView) -> Term:
    """Return the newest term that a member knows. Without any reply, the previous status supplies it."""
    statuses = [one.status for one in view.servers if one.status is not None and one.status.site_epoch]
    if statuses:
        newest = max(statuses, key=lambda one: (one.site_epoch, one.site_forced, not one.site_promoting))
        return Term(newest.site_primary, newest.site_epoch, newest.site_promoting, newest.site_forced)
    before = view.seen.status.get("sites") or {}
    if before.get("epoch") and not view.reachable_servers:
        return Term(str(before.get("primary")), int(before["epoch"]), before.get("role") == PROMOTING)
    return Term(sites.primary)


def is_standby(spec: ClusterSpec, view: ClusterView) -> bool:
    """Return whether another site decides on this cluster's data and slots."""
    return spec.sites is not None and current_term(spec.sites, view).role_of(spec.sites) != PRIMARY


def master_status(shard: Shard) -> MemberStatus | None:
    """Return the status of a shard's master."""
    return None if shard.master is None else shard.master.status


def held_masters(view: ClusterView) -> list[Server]:
    """Return the primary masters that restarted empty, and refuse writes because a standby has their data."""
    masters = (one.master for one in view.shards)
    return [one for one in masters if one and one.status and one.status.site_problem == HELD_EMPTY]


def standby_lags_ms(shard: Shard) -> dict[str, int]:
    """Return the lag of each site that replicates a primary shard, or -1 during a full sync."""
    status = master_status(shard)
    pairs = (one.partition("=") for one in (status.site_standbys if status else "").split(",") if one)
    return {name: int(lag_ms) for name, _, lag_ms in pairs}


def why_standbys_lack(view: ClusterView, source: Shard, sink: Shard) -> str:
    """Return a sentence if a standby site could not follow slots into this shard, or else "".

    A standby stops applying a shard's writes until it has the shard that took slots from it. A site that
    replicates no shard at all is not waited for. Neither is a site that lacks a leaving source, because that
    site may be waiting for these very slots to return.
    """
    witnesses = (source,) if source.is_leaving else view.shards
    linked = {name for shard in witnesses for name in standby_lags_ms(shard)}
    ready = {name for name, lag_ms in standby_lags_ms(sink).items() if lag_ms >= 0}
    if lacking := sorted(linked - ready):
        advice = "Check its blockers. It needs the same spec.shards."
        return f"Site {lacking[0]} does not replicate shard {sink.index} yet. {advice}"
    return ""
