"""`spec.bootstrap.replicaOf`: the running server or cluster from which a new cluster migrates.

plan/backup/bootstrap.py runs `redoubt-follow` with these settings.
"""

import re
from dataclasses import dataclass, field
from typing import Final

from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about

ADDRESS: Final = re.compile(r".+:\d{1,5}")


@dataclass(frozen=True, slots=True)
class SourceTls:
    """TLS settings for connections to the source."""

    authorities_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret whose `ca.crt` entry verifies the source's certificate. If unset, the system "
            "CA bundle is used.",
            renamed="caSecretName",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    certificate_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a `kubernetes.io/tls` Secret with the client certificate, if the source requires mTLS.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )


@dataclass(frozen=True, slots=True)
class ReplicaOf:
    """The addresses and credentials of a running Redis, Valkey or Redoubt."""

    addresses: tuple[str, ...] = field(
        default=(),
        metadata=about(
            "`HOST:PORT` addresses of a standalone server, of cluster nodes, or of Sentinels.",
            required=True,
            max_items=20,
            item_max_length=300,
        ),
    )
    master_name: str | None = field(
        default=None,
        metadata=about(
            "Master name to look up if `addresses` lists Sentinels.", min_length=1, max_length=200
        ),
    )
    username: str | None = field(
        default=None,
        metadata=about(
            "ACL user to authenticate as. If unset, the user is `default`.", min_length=1, max_length=200
        ),
    )
    password_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a Secret whose `password` entry holds the source's password.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    databases: tuple[int, ...] = field(
        default=(),
        metadata=about(
            "Numbers of the databases to migrate. If unset, all databases are migrated. The Cluster "
            "topology needs `cluster-databases` for databases other than 0.",
            max_items=100,
        ),
    )
    tls: SourceTls | None = field(
        default=None,
        metadata=about("Enables TLS for connections to the source. Set `{}` to use the system CA bundle."),
    )


def check_replica_of(source: ReplicaOf, where: str, faults: list[str]) -> None:
    """Add a fault for missing or malformed addresses."""
    if not source.addresses:
        faults.append(f"{where}.addresses: expected at least one HOST:PORT")
    faults += [
        f"{where}.addresses: expected HOST:PORT, found {one!r}"
        for one in source.addresses
        if not ADDRESS.fullmatch(one) or "," in one
    ]
