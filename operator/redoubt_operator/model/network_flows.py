"""Every connection to or from a Pod of Redoubt, declared once.

resource/codegen/network_policies.py generates the NetworkPolicies and the manual's table from `FLOWS`.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from redoubt_operator.model import names

# Linkerd's proxy receives opaque TCP on 4143. Istio's ambient mode tunnels all traffic through 15008.
MESH_PORTS: Final = (4143, 15008)


class Peer(StrEnum):
    """One end of a connection, with its name in the manual."""

    SERVERS = "Server Pods"
    JOBS = "Job Pods"
    OPERATOR = "Operator Pods"
    APPLICATIONS = "Applications"
    EXTERNAL_CLIENTS = "External clients"
    PROMETHEUS = "Prometheus"
    API_SERVER = "API server"
    DNS = "DNS"
    STORES = "Object stores"
    REMOTE_SERVERS = "Servers elsewhere"


@dataclass(frozen=True, slots=True)
class Flow:
    """Connections that `sources` open to `destination`. Without ports, the user's addresses decide."""

    sources: tuple[Peer, ...]
    destination: Peer
    ports: tuple[int, ...]
    purpose: str
    feature: str = ""  # The field of the spec without which nothing listens on the ports.


FLOWS: Final = (
    Flow(
        (Peer.APPLICATIONS, Peer.SERVERS, Peer.JOBS, Peer.OPERATOR, Peer.REMOTE_SERVERS),
        Peer.SERVERS,
        (names.PORT_CLIENT,),
        "Commands, replication and backups",
    ),
    Flow((Peer.APPLICATIONS,), Peer.SERVERS, (names.PORT_SENTINEL,), "The Sentinel protocol"),
    Flow(
        (Peer.EXTERNAL_CLIENTS, Peer.REMOTE_SERVERS),
        Peer.SERVERS,
        (names.PORT_EXTERNAL,),
        "External access",
        "expose",
    ),
    Flow((Peer.APPLICATIONS,), Peer.SERVERS, (names.PORT_REDIRECT,), "Redirects", "stableAddresses"),
    Flow((Peer.SERVERS,), Peer.SERVERS, (names.PORT_BUS,), "The cluster bus"),
    Flow((Peer.OPERATOR, Peer.PROMETHEUS, Peer.API_SERVER), Peer.SERVERS, (names.PORT_METRICS,), "Metrics"),
    Flow((Peer.OPERATOR,), Peer.JOBS, (names.PORT_PROGRESS,), "Progress, and the condition `Archived`"),
    Flow((Peer.PROMETHEUS,), Peer.OPERATOR, (names.PORT_OPERATOR,), "Metrics"),
    # A network plugin sees either the port of the Service `kubernetes`, or the port behind it.
    Flow((Peer.OPERATOR,), Peer.API_SERVER, (443, 6443), "The Kubernetes API"),
    # OpenShift's DNS Pods listen on 5353.
    Flow((Peer.SERVERS, Peer.JOBS, Peer.OPERATOR), Peer.DNS, (53, 5353), "Name resolution, also over UDP"),
    Flow((Peer.JOBS,), Peer.STORES, (443, 80), "Backups, and the tokens of a workload identity"),
    Flow((Peer.SERVERS, Peer.JOBS), Peer.REMOTE_SERVERS, (), "Standby sites, and the source of a migration"),
)
