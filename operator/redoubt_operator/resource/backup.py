"""The specs of RedoubtBackup and RedoubtBackupSchedule, and `spec.bootstrap` of a RedoubtCluster.

The CRD schemas and docs/reference/api-backups.md are generated from these classes.
"""

from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Final
from zoneinfo import ZoneInfo

from redoubt_operator.model.timestamps import seconds
from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.replica_of import ReplicaOf, check_replica_of
from redoubt_operator.resource.stores import Store, check_store

LATEST: Final = "latest"
NAME_OR_TIME: Final = "expected a name, a time or both"
ONE_SOURCE_OF_DATA: Final = "expected one of backup and replicaOf"


class Verification(StrEnum):
    """Whether a test restore verifies a new backup."""

    NONE = "None"
    RESTORE = "Restore"


@dataclass(frozen=True, slots=True)
class BackupSpec:
    """The spec of a RedoubtBackup."""

    cluster_name: str = field(
        default="",
        metadata=about(
            "Name of the RedoubtCluster to back up, in the same namespace.",
            required=True,
            refers_to=references.OBJECT,
            max_length=40,
        ),
    )
    store: Store = field(
        default_factory=Store,
        metadata=about("Object store or volume that receives the backup.", required=True),
    )
    encryption_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret whose `key` entry holds the output of `redoubt-backup key`. The public key is "
            "sufficient to create a backup, but not to verify or restore the backup. If unset, the backup "
            "is not encrypted.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    bandwidth: str | None = field(
        default=None,
        metadata=about(
            "Maximum bytes per second to read from all servers combined, such as `50Mi`. If unset, "
            "bandwidth is unlimited.",
            quantity=True,
            max_length=32,
        ),
    )
    verify: Verification = field(
        default=Verification.NONE,
        metadata=about(
            "`Restore` verifies the new backup by loading all keys into a temporary server and counting the "
            "keys. Verification needs as much memory as the largest shard, and the private key if the "
            "backup is encrypted."
        ),
    )


@dataclass(frozen=True, slots=True)
class ScheduleSpec:
    """The spec of a RedoubtBackupSchedule."""

    schedule: str = field(
        default="",
        metadata=about(
            "Schedule in five-field cron format. For example, `0 3 * * *` runs daily at 03:00.",
            required=True,
            min_length=1,
            max_length=200,
        ),
    )
    backup: BackupSpec = field(
        default_factory=BackupSpec,
        metadata=about("Template for the spec of each RedoubtBackup.", required=True),
    )
    time_zone: str = field(
        default="UTC",
        metadata=about(
            "IANA time zone of `schedule`, such as `Europe/Berlin`.", min_length=1, max_length=100
        ),
    )
    suspend: bool = field(
        default=False, metadata=about("Suspends the creation of backups. A running backup continues.")
    )
    keep_last: int = field(
        default=7,
        metadata=about(
            "Retention by count: number of newest complete backups to keep regardless of age.",
            minimum=1,
            maximum=1000,
        ),
    )
    keep_for: str | None = field(
        default=None,
        metadata=about(
            "Retention by age: backups beyond `keepLast` are kept until they reach this age, such as `30d`. "
            "If unset, only `keepLast` applies.",
            duration=True,
        ),
    )


@dataclass(frozen=True, slots=True)
class FromBackup:
    """The backup or archive from which a new cluster is restored."""

    name: str | None = field(
        default=None,
        metadata=about(
            "Name of the backup in the store. Optional if `time` is set.",
            refers_to=references.STORED_BACKUP,
            max_length=200,
        ),
    )
    time: str | None = field(
        default=None,
        metadata=about(
            "Target time for point-in-time recovery from an archive, such as `2026-01-31T14:05:00Z`, or "
            "`latest` for the newest recoverable time. A time without a zone is UTC.",
            min_length=1,
            max_length=64,
        ),
    )
    source: str | None = field(
        default=None,
        metadata=about(
            "Source identity of the archive: `NAMESPACE/NAME` of a RedoubtCluster, or the `--source` of "
            "`redoubt-backup archive`. Required with `time` if several sources share the prefix.",
            min_length=1,
            max_length=200,
        ),
    )
    store: Store = field(
        default_factory=Store, metadata=about("Object store or volume to restore from.", required=True)
    )
    encryption_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret whose `key` entry holds the private key that decrypts the backup.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """The source of a new cluster's initial data."""

    backup: FromBackup | None = field(
        default=None,
        metadata=about(
            "Restores a backup or a point in time. The shard count can differ from that of the backup. The "
            "cluster becomes Ready when the restore is complete."
        ),
    )
    replica_of: ReplicaOf | None = field(
        default=None,
        metadata=about(
            "Migrates from a running Redis, Valkey or Redoubt. The operator copies the data and replicates "
            "new writes until you run `kubectl redoubt cutover`. The cluster becomes Ready after the "
            "cutover."
        ),
    )


def check_bootstrap(bootstrap: Bootstrap, where: str, faults: list[str]) -> None:
    """Add a fault if both sources are set or a source is invalid."""
    if bootstrap.backup is not None and bootstrap.replica_of is not None:
        faults.append(f"{where}: {ONE_SOURCE_OF_DATA}, found both")
    if bootstrap.backup is not None:
        _check_backup(bootstrap.backup, f"{where}.backup", faults)
    if bootstrap.replica_of is not None:
        check_replica_of(bootstrap.replica_of, f"{where}.replicaOf", faults)


def _check_backup(backup: FromBackup, where: str, faults: list[str]) -> None:
    check_store(backup.store, f"{where}.store", faults)
    if backup.name is None and backup.time is None:
        faults.append(f"{where}: {NAME_OR_TIME}")
    if backup.time not in (None, LATEST) and seconds(backup.time) is None:
        faults.append(
            f"{where}.time: expected a time such as 2026-01-31T14:05:00Z, found {backup.time!r}. "
            f"Use `{LATEST}` for the newest recoverable time"
        )


def check_schedule(spec: ScheduleSpec, faults: list[str]) -> None:
    """Add a fault for an unknown time zone or an invalid cron expression."""
    try:
        zone = ZoneInfo(spec.time_zone)
    except OSError, ValueError, KeyError:
        faults.append(f"spec.timeZone: unknown time zone {spec.time_zone!r}")
        return
    from cronsim import CronSim, CronSimError  # Loaded only if a schedule exists.

    try:
        next(CronSim(spec.schedule, datetime(2024, 1, 1, tzinfo=zone)))
    except (CronSimError, StopIteration) as error:
        faults.append(f"spec.schedule: {spec.schedule!r} is not a cron expression that ever runs: {error}")
