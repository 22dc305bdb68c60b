"""`kubectl redoubt promote CLUSTER`: make this site the primary site, and wait until it accepts writes.

A switchover needs the same `spec.sites.primary` at both sites, and the command edits only the site of the
current context. `--force` also sets the annotation that promotes the site alone. The command never prompts,
so that a runbook can call it. The command needs `get` and `patch` on RedoubtClusters.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLUSTERS, Json
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.operations import BAD_RESULTS, POLL_INTERVAL_S, Outcome, Refused
from redoubt_operator.kubectl.promotion_losses import last_replicated_writes, possible_losses
from redoubt_operator.kubectl.staleness import operator_warning
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import ACCEPT_STALE, ANNOTATION_FORCE_PROMOTION, ANNOTATION_RESYNC
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.rollout.hibernation import HIBERNATED, HIBERNATING

CONTINUES_EMPTY: Final = "Warning: this site continues without the lost data that a standby site still has."
RESYNC_STANDBYS: Final = (
    "A standby site keeps its copy of each lost shard, and does not replicate that shard. "
    f"To replace that copy, set the standby's annotation {ANNOTATION_RESYNC} to a new value."
)


@dataclass(frozen=True, slots=True)
class Promotion:
    """The cluster to promote, and the options of the command."""

    namespace: str
    name: str
    is_forced: bool
    timeout_s: float | None  # None means that the command does not wait.
    accepts_stale: bool = False


async def promote(kube: Kube, wanted: Promotion, on_progress: Callable[[str], None]) -> Outcome:
    """Request a promotion and wait for its result. Raises ApiError, NoSuchCluster or Refused."""
    manifest = await read_cluster(kube, wanted.namespace, wanted.name)
    spec, status = (manifest.get("spec") or {}).get("sites"), manifest.get("status") or {}
    if not spec:
        raise Refused(f"{wanted.name} has no spec.sites. To promote a replica, use the switchover command")
    # Everything below relies on the status, and only a running operator promotes a site.
    if warning := await operator_warning(kube):
        on_progress(warning)
    site, sites = spec["self"], status.get("sites") or {}
    is_held = any(
        one["reason"] == BlockerReason.SITE_STANDBY_HAS_DATA for one in status.get("blockers") or ()
    )
    if sites.get("role") == "Primary" and not (is_held and wanted.is_forced):
        return _already_primary(site, spec["primary"])
    if not sites.get("epoch"):
        raise Refused(
            f"site {site} has never linked to a primary site, so it has no data to promote. "
            f"Run `kubectl redoubt status {wanted.name}` for the state of the link"
        )
    # The request would wait for the wake, and then depose a primary site that may be healthy again.
    if status.get("phase") in (HIBERNATING, HIBERNATED):
        raise Refused(f"{wanted.name} is hibernated at site {site}. Wake the cluster, and repeat the command")
    if wanted.is_forced:
        return await _force(kube, wanted, site, status, on_progress)
    return await _switch_over(kube, wanted, site, on_progress)


def _already_primary(site: str, primary_in_spec: str) -> Outcome:
    pending = (
        f"spec.sites.primary is {primary_in_spec}, so a switchover to that site is pending. "
        f"To cancel the switchover, set the field to {site} at every site."
    )
    text = f"Site {site} is already the primary site. Nothing was changed."
    return Outcome(text, True, () if primary_in_spec == site else (pending,))


async def _switch_over(
    kube: Kube, wanted: Promotion, site: str, on_progress: Callable[[str], None]
) -> Outcome:
    await kube.merge_patch(CLUSTERS, wanted.namespace, wanted.name, _primary_patch(site))
    on_progress(_edited(site))
    on_progress(f"The switchover starts when spec.sites.primary is {site} at the other site too.")
    if wanted.timeout_s is None:
        return Outcome(f"Requested a switchover to site {site}.", True)
    waiting = ""
    async for status in _statuses(kube, wanted, wanted.timeout_s):
        if (status.get("sites") or {}).get("role") == "Primary":
            return Outcome(f"Site {site} is the primary site. Point your clients to this site.", True)
        if (message := _pending_message(status)) and message != waiting:
            on_progress(message)
        waiting = message
    return Outcome(
        sentences(
            f"site {site} is not the primary site after {wanted.timeout_s:g} seconds",
            waiting,
            f"The switchover stays requested. Check that spec.sites.primary is {site} at the other site",
            "If the primary site is lost, use --force",
        ),
        False,
    )


async def _force(
    kube: Kube, wanted: Promotion, site: str, before: Json, on_progress: Callable[[str], None]
) -> Outcome:
    if (better := before["sites"].get("newerStandby")) and not wanted.accepts_stale:
        raise Refused(
            f"site {better} has writes that site {site} lacks. Promote site {better}, or add --{ACCEPT_STALE}"
        )
    # A primary is forced only to continue after it has lost a shard. No other site is an old primary then.
    is_primary = before["sites"].get("role") == "Primary"
    for line in [CONTINUES_EMPTY] if is_primary else possible_losses(before):
        on_progress(line)
    # The epoch ties the request to the state that the user has just seen. The operator refuses an
    # annotation that arrives before the field, so both go in one patch.
    request = f"{before['sites']['epoch']} {time.time_ns()}" + f" {ACCEPT_STALE}" * wanted.accepts_stale
    patch = _primary_patch(site) | {"metadata": {"annotations": {ANNOTATION_FORCE_PROMOTION: request}}}
    await kube.merge_patch(CLUSTERS, wanted.namespace, wanted.name, patch)
    on_progress(_edited(site))
    if wanted.timeout_s is None:
        return Outcome(f"Requested a forced promotion of site {site}.", True)
    waiting = "The operator has not responded. Check that it is running and the cluster is not paused"
    async for status in _statuses(kube, wanted, wanted.timeout_s):
        last = (status.get("sites") or {}).get("lastPromotion") or {}
        if last.get("request") != request:
            continue
        waiting = f"{last.get('result')}: {last.get('message', '')}"
        if last.get("result") in BAD_RESULTS:
            return Outcome(sentences(waiting, f"The field spec.sites.primary remains {site}"), False)
        if last.get("result") == "Done":
            if is_primary:
                return Outcome(waiting, True, (RESYNC_STANDBYS,))
            steps = f"Point your clients to this site. Set spec.sites.primary to {site} at the old site too."
            return Outcome(waiting, True, (*last_replicated_writes(status), steps))
    late = f"the forced promotion of site {site} has not finished after {wanted.timeout_s:g} seconds"
    return Outcome(sentences(late, waiting, "The request stays in effect"), False)


def _primary_patch(site: str) -> Json:
    return {"spec": {"sites": {"primary": site}}}


def _edited(site: str) -> str:
    return (
        f"spec.sites.primary is now {site}. If you use GitOps or Helm, commit this value, "
        "or the next sync reverts it."
    )


async def _statuses(kube: Kube, wanted: Promotion, timeout_s: float) -> AsyncIterator[Json]:
    """Yield the cluster's status at least once, and then until the timeout."""
    until_s = time.monotonic() + timeout_s
    while True:
        yield (await read_cluster(kube, wanted.namespace, wanted.name)).get("status") or {}
        if time.monotonic() >= until_s:
            return
        await asyncio.sleep(POLL_INTERVAL_S)


def _pending_message(status: Json) -> str:
    """Return the operator's reason why the switchover has not happened, or an empty string."""
    for one in status.get("conditions") or ():
        if one["type"] == "PrimarySiteApplied" and one["status"] != "True":
            return str(one.get("message", ""))
    return ""
