"""Decide whether a cluster is a restored copy of a cluster that may still run elsewhere.

The password record has an annotation with the home of its cluster: the namespace and the operator's
installation. A new resource that finds another home there is a copy. Adoption and a restore in place find
their own home. The status keeps the decision, so a lost Secret or Lease never turns a cluster into a copy.

A copy gives its scheduled backups other names, and does not act as a site. Member authentication and the
ownership of archive timelines do not depend on this decision.

A copy also ignores the requests that it has inherited as annotations. Its volumes are snapshots, which can
never prove that they have the original's last write, so each synchronous shard first starts without a proof.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.names import (
    ANNOTATION_ACCEPT_DATA_LOSS,
    ANNOTATION_FORCE_PROMOTION,
    ANNOTATION_ORIGINAL,
    ANNOTATION_REBALANCE,
    ANNOTATION_RESYNC,
    ANNOTATION_SWITCHOVER,
)
from redoubt_operator.model.observation import ClusterMeta, Observation, Unknown
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.resource.spec import ClusterSpec

FIELD: Final = "identity"
UNKNOWN_HOME: Final = "unknown"  # Older operators did not record the home.
REQUESTS: Final = (
    ANNOTATION_ACCEPT_DATA_LOSS,
    ANNOTATION_FORCE_PROMOTION,
    ANNOTATION_REBALANCE,
    ANNOTATION_RESYNC,
    ANNOTATION_SWITCHOVER,
)
"""The annotations whose values are each handled once."""
REQUEST_LENGTH_MAX: Final = 200  # The status repeats the annotation.
INHERITED_FIELD: Final = "inheritedRequests"
UNSTARTED_FIELD: Final = "unstartedShards"


def copied_from(seen: Observation) -> str:
    """Return the home of the original, or "" if this cluster is no copy."""
    meta, record = seen.meta, seen.passwords
    if not meta.installation or meta.annotations.get(ANNOTATION_ORIGINAL) == meta.uid:
        return ""
    if decided := _decided(seen.status, meta.uid):
        return str(decided.get("copiedFrom", ""))
    if record is not None and not isinstance(record, Unknown) and record.home:
        return "" if record.home == _home(meta) else record.home
    if _is_upgraded(seen.status):
        return ""
    claims = () if isinstance(seen.claims, Unknown) else seen.claims
    has_record = isinstance(record, Unknown) or (record is not None and record.record is not None)
    return UNKNOWN_HOME if has_record or any(one.created_at_s < meta.created_at_s for one in claims) else ""


def is_copy_by_status(manifest: Mapping[str, Any]) -> bool | None:
    """Return the decision in a RedoubtCluster's status, or None before the first reconcile."""
    status = manifest.get("status") or {}
    if decided := _decided(status, manifest["metadata"]["uid"]):
        return "copiedFrom" in decided
    return False if _is_upgraded(status) else None


def may_replace_original(seen: Observation) -> bool:
    """Return whether a copy may be the recovery of a lost cluster, which keeps its namespace."""
    return copied_from(seen).partition("/")[0] in (UNKNOWN_HOME, seen.meta.namespace)


def without_sites_of_original(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec of a copy without `sites`, and any other spec unchanged."""
    return replace(spec, sites=None) if spec.sites is not None and copied_from(seen) else spec


def pending_request(seen: Observation, annotation: str) -> str:
    """Return the value of one of `REQUESTS`, or "" if the request was meant for the original."""
    request = seen.meta.annotations.get(annotation, "").strip()
    is_inherited = request and _inherited_requests(seen).get(annotation) == request[:REQUEST_LENGTH_MAX]
    return "" if is_inherited else request


def starts_from_snapshots(view: ClusterView, shard: Shard) -> bool:
    """Return whether a shard of a copy has all of its volumes, and has never had a master of its own."""
    unstarted = _decided(view.seen.status, view.seen.meta.uid).get(UNSTARTED_FIELD, ())
    return shard.index in unstarted and shard.is_complete and not shard.has_proven_master


def recorded_home(seen: Observation) -> str:
    """Return the annotation of the password record. A copy stays a copy if it is applied again."""
    return copied_from(seen) or _home(seen.meta)


def first_installation(seen: Observation) -> str:
    """Return the installation that first managed this resource, which owns the archive timelines."""
    return str(_decided(seen.status, seen.meta.uid).get("installation", seen.meta.installation))


def describe_identity(seen: Observation) -> Mapping[str, Any]:
    """Return `status.identity`. An unreadable record postpones the decision."""
    if not seen.meta.installation:
        return {}
    if isinstance(seen.passwords, Unknown) and not _is_upgraded(seen.status):
        return seen.status.get(FIELD) or {"uid": ""}
    fields = {"uid": seen.meta.uid, "installation": first_installation(seen), "copiedFrom": copied_from(seen)}
    return {name: value for name, value in fields.items() if value}


def describe_inheritance(view: ClusterView) -> Mapping[str, Any]:
    """Return the further fields of a copy's `status.identity`. They outlast a declaration as the original."""
    seen = view.seen
    decided = _decided(seen.status, seen.meta.uid)
    if not decided and "copiedFrom" not in describe_identity(seen):
        return {}
    unstarted = [one.index for one in view.shards if not one.has_proven_master]
    if decided:
        unstarted = [one for one in unstarted if one in decided.get(UNSTARTED_FIELD, ())]
    fields = {INHERITED_FIELD: dict(_inherited_requests(seen)), UNSTARTED_FIELD: unstarted}
    return {name: value for name, value in fields.items() if value}


def copy_note(seen: Observation) -> str:
    """Return the entry of `status.notes` for a copy, or ""."""
    if "copiedFrom" not in describe_identity(seen):
        return ""
    return (
        "This cluster is a restored copy. It ignores spec.sites, and its scheduled backups have other names. "
        f"If the original no longer exists, set the annotation {ANNOTATION_ORIGINAL}={seen.meta.uid}."
    )


def _inherited_requests(seen: Observation) -> Mapping[str, str]:
    """Return the requests that a copy had at its first reconcile."""
    if decided := _decided(seen.status, seen.meta.uid):
        return dict(decided.get(INHERITED_FIELD, {}))
    present = [name for name in REQUESTS if name in seen.meta.annotations] if copied_from(seen) else []
    return {name: seen.meta.annotations[name].strip()[:REQUEST_LENGTH_MAX] for name in present}


def _decided(status: Mapping[str, Any], uid: str) -> Mapping[str, Any]:
    """Return `status.identity`, unless a tool has restored it from another resource."""
    identity = status.get(FIELD) or {}
    return identity if identity.get("uid") == uid else {}


def _is_upgraded(status: Mapping[str, Any]) -> bool:
    """Return whether an older operator has managed this resource."""
    return FIELD not in status and bool(status.get("shards"))


def _home(meta: ClusterMeta) -> str:
    return meta.installation and f"{meta.namespace}/{meta.installation}"
