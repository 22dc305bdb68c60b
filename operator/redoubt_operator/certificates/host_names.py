"""The DNS names that the members' certificate must cover, for any issuer.

Pod IP addresses change, so the certificate has none of them. A wildcard covers the names of all Pods.
"""

import math
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from redoubt_operator.model import names as object_names
from redoubt_operator.model.certificate import member_dns_name
from redoubt_operator.model.observation import ClusterMeta, Manifest

DOMAIN: Final = "cluster.local"  # The default, if the Pod's resolver configuration names no domain.
RESOLVER: Final = Path("/etc/resolv.conf")
SHARDS_STEP: Final = 8  # Names are certified in advance, so that most scale-outs need no new certificate.
ADDRESS_NAMES_BYTES_MAX: Final = 16 * 1024  # Java refuses a certificate chain of more than 32 KiB.


def dns_names(cluster: str, namespace: str, domain: str, services: Iterable[str] = ()) -> list[str]:
    """Return every name by which clients reach the cluster and members reach each other.

    `domain` is the cluster domain. `services` names the additional client Services. A name with a dot is a
    complete hostname.
    """
    members = member_dns_name(cluster, namespace)
    names = []
    inside = [one for one in services if "." not in one]
    for service in (cluster, *inside):
        host = f"{service}.{namespace}.svc"
        names += [service, f"{service}.{namespace}", host, f"{host}.{domain}"]
    return [*names, members, f"{members}.{domain}", *(one for one in services if "." in one)]


def address_names(meta: ClusterMeta, shards: int, members: int, live: Iterable[Manifest]) -> tuple[str, ...]:
    """Return the names of the stable addresses among the `live` Services, and of those that may follow.

    `shards` is 0 without stable addresses. Each shard has `members`, and one more during a replacement.
    """
    planned = [
        object_names.address_service_name(meta.name, shard, number)
        for shard in range(math.ceil(shards / SHARDS_STEP) * SHARDS_STEP)
        for number in range(members + 1)
    ]
    found = (one["metadata"] for one in live)
    existing = [one["name"] for one in found if object_names.LABEL_ADDRESS in (one.get("labels") or {})]
    hosts = [object_names.service_host(one, meta.namespace) for one in dict.fromkeys(planned + existing)]
    return tuple(hosts[: ADDRESS_NAMES_BYTES_MAX // max(map(len, hosts), default=1)])


def lacks_names(certified: Collection[str], namespace: str, services: Iterable[str]) -> bool:
    """Return whether a certificate lacks the name of any of these Services."""
    return any((one if "." in one else f"{one}.{namespace}.svc") not in certified for one in services)


def lacks_domain(certified: Collection[str], domain: str | None) -> bool:
    """Return whether a certificate was issued for another cluster domain than the configured domain."""
    return domain is not None and not any(name.endswith(f".svc.{domain}") for name in certified)


def cluster_domain(resolver: Path = RESOLVER) -> str:
    """Return the Kubernetes cluster domain from the Pod's DNS search list."""
    try:
        words = resolver.read_text().split()
    except OSError:
        return DOMAIN
    return next((one.removeprefix("svc.").rstrip(".") for one in words if one.startswith("svc.")), DOMAIN)
