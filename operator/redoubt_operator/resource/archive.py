"""`spec.archive`: where a cluster's writes are archived for point-in-time recovery, and for how long.

Read as a part of spec.py. plan/archive.py runs the Pod that does the work, `redoubt-backup archive`.
"""

from dataclasses import dataclass, field
from typing import Final

from redoubt_operator.resource import duration
from redoubt_operator.resource.described import about
from redoubt_operator.resource.stores import Store, check_store

EVERY_S: Final = 5
ANEW_S: Final = 86_400


@dataclass(frozen=True, slots=True)
class Archive:
    """Base backups of a cluster, each with the writes that followed it."""

    store: Store = field(
        default_factory=Store,
        metadata=about("Store for the archive. Several clusters can share a prefix.", required=True),
    )
    encryption_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Secret whose `key` entry holds the output of `redoubt-backup key`. The public key is enough. "
            "If unset, the archive is not encrypted.",
            min_length=1,
            max_length=253,
        ),
    )
    every: str | None = field(
        default=None,
        metadata=about(
            "Interval between uploads of new writes, such as 1s. Losing the whole cluster loses the writes "
            "since the last upload. Default: 5s.",
            duration=True,
        ),
    )
    anew: str | None = field(
        default=None,
        metadata=about(
            "Interval between base backups, such as 6h. A restore replays all writes since the preceding "
            "base backup. Default: 1d.",
            duration=True,
        ),
    )
    keep: int = field(
        default=7,
        metadata=about(
            "Retention as a number of `anew` intervals. Ignored if `retention` is set.",
            minimum=1,
            maximum=1000,
        ),
    )
    retention: str | None = field(
        default=None,
        metadata=about(
            "How far back a restore must be possible, such as 30d. Older timelines of this cluster are "
            "deleted. Default: `keep` times `anew`.",
            duration=True,
        ),
    )
    prune_unidentified: bool = field(
        default=False,
        metadata=about(
            "Also apply the retention to timelines that have no source identity. Enable this only if no "
            "other cluster has archived to the same prefix: its timelines would be deleted, too."
        ),
    )

    @property
    def every_s(self) -> int:
        return EVERY_S if self.every is None else duration.seconds_of(self.every) or EVERY_S

    @property
    def anew_s(self) -> int:
        return ANEW_S if self.anew is None else duration.seconds_of(self.anew) or ANEW_S

    @property
    def retention_s(self) -> int:
        return duration.seconds_of(self.retention or "") or self.keep * self.anew_s


def source_identity(namespace: str, cluster: str) -> str:
    """Return the identity of a cluster's archive. It survives deleting and recreating the cluster."""
    return f"{namespace}/{cluster}"


def check_archive(archive: Archive, where: str, faults: list[str]) -> None:
    """Add a fault for an invalid store and for each invalid duration."""
    check_store(archive.store, f"{where}.store", faults)
    if archive.every is not None and duration.seconds_of(archive.every) == 0:
        faults.append(f"{where}.every: expected at least 1s, found {archive.every!r}")
    if archive.anew_s <= archive.every_s:
        faults.append(f"{where}.anew: expected more than {where}.every, found {archive.anew!r}")
    if archive.retention is not None and duration.seconds_of(archive.retention) == 0:
        faults.append(f"{where}.retention: expected at least 1s, found {archive.retention!r}")
