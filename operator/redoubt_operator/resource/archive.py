"""`spec.archive`: the store, intervals and retention of continuous archiving.

plan/backup/archive.py runs `redoubt-backup archive` with these settings.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from redoubt_operator.resource import duration, references
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.stores import Store, check_store

UPLOAD_INTERVAL_S: Final = 5
BASE_BACKUP_INTERVAL_S: Final = 86_400


@dataclass(frozen=True, slots=True)
class Archive:
    """Settings of the archive, which holds base backups and the writes that follow each one."""

    store: Store = field(
        default_factory=Store,
        metadata=about(
            "Object store or volume that holds the archive. Several clusters can share a prefix.",
            required=True,
        ),
    )
    encryption_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret whose `key` entry holds the output of `redoubt-backup key`. The public key is "
            "sufficient. If unset, the archive is not encrypted.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    every: str | None = field(
        default=None,
        metadata=about(
            "Interval between uploads of new writes. This interval sets the recovery point objective (RPO): "
            "losing the whole cluster loses the writes since the last upload. Defaults to `5s`.",
            renamed="uploadInterval",
            duration=True,
        ),
    )
    anew: str | None = field(
        default=None,
        metadata=about(
            "Interval between base backups. Must be longer than `uploadInterval`. A restore replays all "
            "writes since the preceding base backup. Defaults to `1d`.",
            renamed="baseBackupInterval",
            duration=True,
        ),
    )
    keep: int = field(
        default=7,
        metadata=about(
            "Retention period as a multiple of `baseBackupInterval`. Ignored if `retention` is set.",
            minimum=1,
            maximum=1000,
        ),
    )
    retention: str | None = field(
        default=None,
        metadata=about(
            "Retention period: how far back a restore must be possible, such as `30d`. Older timelines of "
            "this cluster are deleted. If unset, the period is `keep` times `baseBackupInterval`.",
            duration=True,
        ),
    )
    prune_unidentified: bool = field(
        default=False,
        metadata=about(
            "Also applies the retention period to timelines without a source identity. Enable this field "
            "only if no other cluster has archived to the same prefix. Otherwise the other cluster's "
            "timelines are deleted, too."
        ),
    )

    @property
    def every_s(self) -> int:
        return (
            UPLOAD_INTERVAL_S if self.every is None else duration.seconds_of(self.every) or UPLOAD_INTERVAL_S
        )

    @property
    def base_backup_interval_s(self) -> int:
        return (
            BASE_BACKUP_INTERVAL_S
            if self.anew is None
            else duration.seconds_of(self.anew) or BASE_BACKUP_INTERVAL_S
        )

    @property
    def retention_s(self) -> int:
        return duration.seconds_of(self.retention or "") or self.keep * self.base_backup_interval_s


def source_identity(namespace: str, cluster: str) -> str:
    """Return the identity of a cluster's archive. It survives deleting and recreating the cluster."""
    return f"{namespace}/{cluster}"


def check_archive(archive: Archive, raw: Mapping[str, Any], where: str, faults: list[str]) -> None:
    """Add a fault for an invalid store and for each invalid duration, under the field name in `raw`."""
    check_store(archive.store, f"{where}.store", faults)
    upload = f"{where}.{'every' if 'every' in raw else 'uploadInterval'}"
    base_backup = f"{where}.{'anew' if 'anew' in raw else 'baseBackupInterval'}"
    if archive.every is not None and duration.seconds_of(archive.every) == 0:
        faults.append(f"{upload}: expected at least 1s, found {archive.every!r}")
    if archive.base_backup_interval_s <= archive.every_s:
        faults.append(f"{base_backup}: expected more than {upload}, found {archive.anew or '1d'!r}")
    if archive.retention is not None and duration.seconds_of(archive.retention) == 0:
        faults.append(f"{where}.retention: expected at least 1s, found {archive.retention!r}")
