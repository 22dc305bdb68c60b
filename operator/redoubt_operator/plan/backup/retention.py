"""Decide which backups of a schedule have expired.

The old copy goes last. The backup controller asks only after a new backup is complete and its `dataLost` mark
is final, and a separate Pod then deletes the expired backups from the store.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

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

    If the schedule was edited, its backups of another cluster or in another store never expire.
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
    protected = [*intact[:1], *_last_before_losses(done)]  # Older releases recorded no UID.
    keep_s = duration.seconds_of(spec.keep_for) if spec.keep_for is not None else 0
    old = [
        str(one["metadata"]["name"])
        for one in done[spec.keep_last :]
        if now_s - created_s(one) > (keep_s or 0) and one not in protected
    ]
    return tuple(sorted(name for name in old if name not in needed))


def _last_before_losses(newest_first: Iterable[Manifest]) -> Iterator[Manifest]:
    """Yield the newest backup of complete data, and the last backup before each further loss since then.

    A cluster that is deleted and created again may be empty without having lost anything, so the rule holds
    for each UID.
    """
    seen: set[tuple[str, str | None]] = set()
    for one in newest_first:
        uid, loss = one["status"].get("clusterUID"), loss_of(one)
        if uid and seen.isdisjoint({(uid, None), (uid, loss)}):
            seen.add((uid, loss))
            yield one


def loss_of(backup: Manifest) -> str | None:
    """Return the time of the loss that marks a backup, or None if the backup has all data."""
    status = backup["status"]
    return str(status.get("dataLostAt", "")) if status.get("dataLost") else None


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
