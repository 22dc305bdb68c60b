"""`spec.network`: the IP families and the application protocol of the Services, and the cluster domain.

plan/network/service_settings.py applies the settings of the Services.
"""

import re
from dataclasses import dataclass, field
from typing import Final

from redoubt_operator.resource.field_metadata import about

IP_FAMILIES: Final = ("IPv4", "IPv6")
CLUSTER_DOMAIN: Final = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
DOMAIN_PROBLEM: Final = "expected a domain such as cluster.local"


@dataclass(frozen=True, slots=True)
class Network:
    """Settings that adapt the cluster to the Kubernetes network."""

    stable_addresses: bool = field(
        default=False,
        metadata=about(
            "Gives each member a Service, whose address cluster clients receive instead of the Pod IP. "
            "Clients must be able to reach cluster IPs."
        ),
    )
    ip_family_policy: str | None = field(
        default=None,
        metadata=about(
            "IP family policy of every Service. Enabling dual-stack causes a rolling update.",
            enum=("SingleStack", "PreferDualStack", "RequireDualStack"),
        ),
    )
    ip_families: tuple[str, ...] = field(
        default=(),
        metadata=about(
            "IP families of every Service, in order. Setting this field causes a rolling update. Kubernetes "
            "cannot change the first family of an existing Service.",
            max_items=2,
            item_max_length=4,
        ),
    )
    app_protocol: str | None = field(
        default=None,
        metadata=about(
            "`appProtocol` of the client and Sentinel ports of every Service, such as `tcp`.",
            min_length=1,
            max_length=253,
        ),
    )
    cluster_domain: str | None = field(
        default=None,
        metadata=about(
            "DNS domain of the Kubernetes cluster, for the names in certificates. If unset, the operator "
            "detects the domain from its own DNS search list.",
            max_length=128,
        ),
    )
    service_sync_seconds: int | None = field(
        default=None,
        metadata=about(
            "`minSyncPeriod` of kube-proxy, for which planned work waits. If unset, 10 on GKE and 1 "
            "elsewhere.",
            minimum=1,
            maximum=15,
        ),
    )
    zone_local_reads: bool = field(
        default=False,
        metadata=about(
            "Makes the Service `<cluster>-replicas` prefer the client's zone. Needs Kubernetes 1.31."
        ),
    )

    @property
    def propagation_s(self) -> int:
        """The time until every node follows a changed Service. The EndpointSlice controller adds a second."""
        return (self.service_sync_seconds or 1) + 1

    @property
    def extra_propagation_s(self) -> int:
        """The part of `propagation_s` for which the default timeouts leave no room."""
        return self.propagation_s - Network().propagation_s

    @property
    def may_use_secondary_ip(self) -> bool:
        """Whether a Service may send traffic to another address than a Pod's primary IP."""
        return bool(self.ip_families) or self.ip_family_policy not in (None, "SingleStack")


def check_network(network: Network, faults: list[str]) -> None:
    """Add a fault for an unknown IP family or a malformed domain."""
    for family in network.ip_families:
        if family not in IP_FAMILIES:
            faults.append(f"spec.network.ipFamilies: expected IPv4 or IPv6, found {family!r}")
    if network.cluster_domain is not None and not re.match(CLUSTER_DOMAIN, network.cluster_domain):
        faults.append(f"spec.network.clusterDomain: {DOMAIN_PROBLEM}, found {network.cluster_domain!r}")
