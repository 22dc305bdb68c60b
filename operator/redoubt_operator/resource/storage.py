"""`spec.storage` and `spec.persistence`: the members' volumes, and the files that servers keep there.

The default persistence mode depends on both sections. See `ClusterSpec.persistence_mode`.
"""

from dataclasses import dataclass, field
from enum import StrEnum

from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about


class Reclaim(StrEnum):
    """The retention policy for volumes when the resource is deleted."""

    RETAIN = "Retain"
    DELETE = "Delete"


class PersistenceMode(StrEnum):
    """The kind of persistence in /data."""

    NONE = "none"
    RDB = "rdb"
    AOF = "aof"


class Fsync(StrEnum):
    """The values of `appendfsync`."""

    ALWAYS = "always"
    EVERYSEC = "everysec"
    NO = "no"


@dataclass(frozen=True, slots=True)
class Storage:
    """Settings of each member's PersistentVolumeClaim."""

    size: str = field(
        default="",
        metadata=about(
            "Size of each PersistentVolumeClaim. Volumes can grow but not shrink.",
            required=True,
            quantity=True,
            max_length=32,
        ),
    )
    class_name: str | None = field(
        default=None,
        metadata=about(
            "Name of the StorageClass. If unset, the default StorageClass is used. Changing this field "
            "replaces the members in a rolling update.",
            refers_to=references.OBJECT_OR_NONE,
            max_length=253,
        ),
    )
    reclaim: Reclaim = field(
        default=Reclaim.RETAIN,
        metadata=about(
            "Retention policy for PersistentVolumeClaims when the RedoubtCluster is deleted. `Retain` keeps "
            "the claims, and a new RedoubtCluster with the same name adopts the claims. `Delete` deletes "
            "the claims and their data."
        ),
    )
    auto_replace: bool = field(
        default=True,
        metadata=about(
            "Replaces a member whose volume is on a lost node or has damaged files, if the master has the "
            "data. `reclaim` applies to the old claim."
        ),
    )

    @property
    def request(self) -> str:
        """The fields that a pending claim cannot change, as the claim records them."""
        return self.size if self.class_name is None else f"{self.size},class={self.class_name}"


@dataclass(frozen=True, slots=True)
class Persistence:
    """The RDB and AOF settings."""

    mode: PersistenceMode | None = field(
        default=None,
        metadata=about(
            "`none` disables persistence. `rdb` writes RDB snapshots at shutdown and at the save points in "
            "`config.save` (by default `3600 1 300 100 60 10000`). `aof` adds an append-only file (AOF). "
            "Changes apply without a restart. If unset, the mode is `rdb` with `storage` and `none` "
            "without. Without `storage`, the files are lost with the Pod."
        ),
    )
    fsync: Fsync = field(
        default=Fsync.EVERYSEC,
        metadata=about("AOF fsync policy (`appendfsync`). Applies only in mode `aof`."),
    )
