"""Decide which backups of a schedule have expired.

The old copy goes last. The backup controller asks only after a new backup is complete and its `dataLost` mark
is final, and a separate Pod then deletes the expired backups from the store.
"""

from collections.abc import Collection, Iterable, Sequence

from redoubt_operator.model.observation import Manifest
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.core.completeness import data_gaps, is_bootstrapping
from redoubt_operator.plan.core.jobs import Phase
from redoubt_operator.resource import duration
from redoubt_operator.resource.backup import BackupSpec, ScheduleSpec
from redoubt_operator.resource.parsing import with_standard_names
from redoubt_operator.resource.spec import InvalidSpec
from redoubt_operator.resource.spec_in_effect import spec_in_effect


def expired_backups(
    resource: Manifest,
    spec: ScheduleSpec,
    backups: Sequence[Manifest],
    now_s: float,
    needed: Collection[str] = (),
) -> tuple[str, ...]:
    """Return the names of the backups beyond `keepLast` and `keepFor`, except the `needed` ones.

    The newest backup of complete data never expires. A cluster that is deleted and created again may be empty
    without having lost anything, so that rule holds for each UID. If the schedule was edited, its backups of
    another cluster or in another store never expire either.
    """
    done = sorted(
        (
            one
            for one in backups
            if (one.get("status") or {}).get("phase") == Phase.COMPLETE and is_current(resource, one)
        ),
        key=created_s,
        reverse=True,
    )
    intact = [one for one in done if not one["status"].get("dataLost")]
    # The newest backup of a UID comes last, and wins. Older releases recorded no UID.
    by_cluster = {uid: one for one in reversed(intact) if (uid := one["status"].get("clusterUID"))}
    protected = [*intact[:1], *by_cluster.values()]
    keep_s = duration.seconds_of(spec.keep_for) if spec.keep_for is not None else 0
    old = [
        str(one["metadata"]["name"])
        for one in done[spec.keep_last :]
        if now_s - created_s(one) > (keep_s or 0) and one not in protected
    ]
    return tuple(sorted(name for name in old if name not in needed))


def needed_backups(clusters: Iterable[Manifest]) -> frozenset[str]:
    """Return the names of the backups that unfinished or failed restores of these RedoubtClusters need."""
    needed = set()
    for cluster in clusters:
        spec, _ = spec_in_effect(cluster)
        name = (((cluster.get("spec") or {}).get("bootstrap") or {}).get("backup") or {}).get("name")
        if name and (
            isinstance(spec, InvalidSpec) or is_bootstrapping(data_gaps(spec, cluster.get("status") or {}))
        ):
            needed.add(str(name))
    return frozenset(needed)


def is_current(schedule: Manifest, backup: Manifest) -> bool:
    """Return whether a backup is of the cluster and in the store that its schedule names now."""
    wanted = with_standard_names(BackupSpec, schedule["spec"]["backup"])
    found = with_standard_names(BackupSpec, backup["spec"])
    return all(found.get(name) == wanted.get(name) for name in ("clusterName", "store"))


def created_s(backup: Manifest) -> float:
    """Return when a RedoubtBackup was created."""
    return seconds(backup["metadata"]["creationTimestamp"]) or 0.0
