"""`spec.topology`: whether clients see a Redis Cluster or a single master with replicas.

`Cluster` requires cluster-aware clients. `Replicated` is one shard that still uses the cluster bus, elections
and managed mode, but appears to clients as a standalone Redis with several databases. In both topologies, a
cluster with one shard has a Service for its master and supports the Sentinel protocol.
"""

from collections.abc import Container, Mapping
from enum import StrEnum
from typing import Final

from redoubt_operator.model import names
from redoubt_operator.model.observation import Unknown

PROTOCOL: Final = "cluster-protocol"
HIDDEN: Final = "cluster-hidden"
ONE_SHARD: Final = "the Replicated topology has one shard, so remove shards or set topology to Cluster"


class Topology(StrEnum):
    """The protocol that clients must speak."""

    CLUSTER = "Cluster"
    REPLICATED = "Replicated"


def optional_services(
    cluster: str, topology: Topology, shards: int, found: Container[str] = ()
) -> tuple[str, ...]:
    """Return the names of the primary and replicas Services, if the cluster should have them.

    A Service in `found` already exists and stays after a scale-out, because clients may depend on it.
    """
    primary, replicas = names.primary_service_name(cluster), names.replicas_service_name(cluster)
    is_wanted = {primary: shards == 1, replicas: topology is Topology.REPLICATED}
    return tuple(name for name, wanted in is_wanted.items() if wanted or name in found)


def topology_directives(cluster: str, topology: Topology) -> dict[str, str]:
    """Return the redis.conf directives of a topology."""
    return {} if topology is Topology.CLUSTER else {PROTOCOL: "no", **sentinel_directives(cluster)}


def runs_other_topology(topology: Topology, config: Mapping[str, str] | Unknown) -> bool:
    """Return whether a server with this configuration serves clients in the other topology."""
    if isinstance(config, Unknown) or not config.get(PROTOCOL):
        return False
    return (config[PROTOCOL] == "no") is (topology is Topology.CLUSTER)


def sentinel_directives(cluster: str) -> dict[str, str]:
    """Return the directives that set the Sentinel port and the master name."""
    return {"sentinel-port": str(names.PORT_SENTINEL), "sentinel-master-name": cluster}
