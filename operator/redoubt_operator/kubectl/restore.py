"""`kubectl redoubt restore CLUSTER NEW`: restores a cluster's backup or archive into a new cluster.

The new cluster gets the spec of the old one, if that still exists. It starts from the newest backup, from a
named backup, or from a point in time. A name that is taken is refused, so a restore never overwrites data.
The command needs `get` and `create` on RedoubtClusters and `list` on RedoubtBackups.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import BACKUPS, CLUSTERS, Json
from redoubt_operator.kubectl.operations import Outcome, Refused
from redoubt_operator.kubectl.restore_time import check_time, time_field
from redoubt_operator.model.names import API_VERSION, KIND
from redoubt_operator.plan.backup.backups import AFTER_LOSS
from redoubt_operator.plan.backup.retention import loss_of
from redoubt_operator.plan.core.conditions import ADOPTED
from redoubt_operator.plan.core.jobs import Phase
from redoubt_operator.plan.scaling.autoscaling import autoscaled_fields
from redoubt_operator.resource.archive import source_identity

POLL_INTERVAL_S: Final = 0.5
NOT_INHERITED: Final = ("bootstrap", "archive", "hibernate", "hibernationSchedule", "sites")
"""Fields that the new cluster does not inherit."""


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    """The options of the command."""

    backup: str | None
    time_ms: int | None
    shards: int | None
    is_unchecked: bool


async def begin_restore(
    kube: Kube,
    namespace: str,
    cluster: str,
    new: str,
    wanted: RestoreOptions,
    on_progress: Callable[[str], None],
) -> None:
    """Create the new cluster. Raises ApiError, and Refused if there is nothing to restore."""
    old, found = await asyncio.gather(
        kube.get(CLUSTERS, namespace, cluster), kube.list_objects(BACKUPS, namespace, {})
    )
    known: Json = (old or {}).get("spec") or {}
    shards, identity, note = wanted.shards, source_identity(namespace, cluster), ""
    if wanted.time_ms is None:
        chosen = _select_backup(found, cluster, wanted.backup, has_archive="archive" in known)
        source = _named(chosen)
        shards = shards or (None if old else chosen["status"].get("shards"))
        note = _omitted(chosen, old) if old else _defaults_warning(cluster, new)
        if chosen["status"].get("dataLost"):
            note = f"Warning: {chosen['metadata']['name']}: {AFTER_LOSS} {note}".rstrip()
    elif old is not None and "archive" in known:
        if not wanted.is_unchecked:
            check_time(old, wanted.time_ms, time.time())
        source = {"time": time_field(wanted.time_ms), "source": identity, **_store_fields(known["archive"])}
    else:
        raise Refused(
            f"there is no RedoubtCluster {cluster} with spec.archive, so the store is unknown. Create the "
            f"new cluster with a manifest that sets bootstrap.backup.store, .time and .source: {identity}"
        )
    spec = {name: value for name, value in known.items() if name not in NOT_INHERITED}
    spec |= autoscaled_fields(old or {})
    spec |= {"bootstrap": {"backup": source}} | ({"shards": shards} if shards else {})
    metadata = {"namespace": namespace, "name": new}
    resource = {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec}
    try:
        await kube.create_raw(CLUSTERS, resource)
    except ApiError as error:
        if error.is_conflict:
            text = f"RedoubtCluster {new} already exists, and a restore never overwrites data"
            raise Refused(f"{text}. Choose another name") from error
        raise
    if note:
        on_progress(note)


def _defaults_warning(cluster: str, new: str) -> str:
    return (
        f"Warning: RedoubtCluster {cluster} no longer exists, so {new} has no volumes, memory limit, TLS or "
        "ACL users. For production, add spec.bootstrap.backup to your own manifest instead."
    )


def _omitted(backup: Json, cluster: Json) -> str:
    """Return a note if the cluster's archive has later writes than the backup."""
    taken = str(backup["status"].get("createdAt", ""))
    until = str((cluster.get("status") or {}).get("archivedUntil", ""))
    if until <= taken:
        return ""
    return (
        f"Restoring backup {backup['metadata']['name']} from {taken}. The archive has later writes, up to "
        f"{until}. To restore those, too, use --time latest."
    )


def _select_backup(found: list[Json], cluster: str, name: str | None, *, has_archive: bool) -> Json:
    whole = [
        one
        for one in found
        if one["spec"].get("clusterName") == cluster
        and (one.get("status") or {}).get("phase") == Phase.COMPLETE
        and name in (None, one["metadata"]["name"])
    ]
    if not whole:
        which = "complete backup" if name is None else f"complete backup {name}"
        hint = " To restore from the archive, use --time latest." if has_archive else ""
        listing = f"`kubectl redoubt backups {cluster}` lists the backups"
        raise Refused(f"there is no {which} of {cluster}. {listing}.{hint}")
    whole.sort(key=lambda one: str(one["status"].get("createdAt", "")), reverse=True)
    earlier = [one for one in whole if loss_of(one) != loss_of(whole[0])]
    if whole[0]["status"].get("dataLost") and earlier:
        last = earlier[0]["metadata"]["name"]
        if loss_of(earlier[0]) is not None:
            last += ", which follows an earlier loss"
        raise Refused(
            f"the newest backup of {cluster}, {whole[0]['metadata']['name']}, was taken after a data loss. "
            f"The last backup from before the loss is {last}. Choose a backup with --backup"
        )
    return whole[0]


def _named(backup: Json) -> dict[str, Any]:
    return {"name": backup["status"].get("name", backup["metadata"]["name"]), **_store_fields(backup["spec"])}


def _store_fields(spec: Json) -> dict[str, Any]:
    return {name: spec[name] for name in ("store", "encryptionSecretName") if name in spec}


async def follow_restore(
    kube: Kube, namespace: str, name: str, on_progress: Callable[[str], None]
) -> Outcome:
    """Wait until the cluster is Ready, and report progress. Raises ApiError, or Refused if it is deleted."""
    last_message = ""
    while True:
        found = await kube.get(CLUSTERS, namespace, name)
        if found is None:
            raise Refused(f"RedoubtCluster {name} was deleted during the restore")
        status: dict[str, Any] = found.get("status") or {}
        held = {one["type"]: one for one in status.get("conditions") or ()}
        if held.get("DataRestored", {}).get("reason") == ADOPTED:
            text = (
                f"{name}: nothing was restored, because PersistentVolumeClaims of an earlier cluster {name} "
                "still exist. The cluster now serves their data. To restore, choose another name"
            )
            return Outcome(text, False)
        if held.get("Ready", {}).get("status") == "True":
            if (lost := held.get("DataLost", {})).get("status") == "True":
                return Outcome(
                    f"{name}: the cluster has lost data during the restore: {lost['message']}", False
                )
            return Outcome(f"{name}: {held.get('DataRestored', held['Ready'])['message']}", True)
        if status.get("phase") == "Invalid":
            return Outcome(f"{name}: {status.get('message')}", False)
        if (status.get("restore") or {}).get("phase") == Phase.FAILED:
            return Outcome(f"{name}: {status['restore']['reason']}: {status['restore']['message']}", False)
        message = str(status.get("message", ""))
        # The wait continues, because the restore can succeed despite some blockers, and after any is fixed.
        if (stalled := held.get("Stalled", {})).get("status") == "True":
            message = f"Stalled, action required: {stalled['message']}"
        if message and message != last_message:
            on_progress(f"{name}: {message}")
            last_message = message
        await asyncio.sleep(POLL_INTERVAL_S)
