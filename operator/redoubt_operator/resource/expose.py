"""`spec.expose`: access for clients outside Kubernetes.

In the Cluster topology, each member gets its own Service or host port, because clients connect to every
master. plan/network/external_access.py applies these settings.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about

DOMAIN: Final = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)+")
PORTS_PER_SHARD: Final = 16
"""Host ports for the members of one shard, including temporary members."""
HOST_PORT_MISSING: Final = "expose.hostPort is required with type HostPort and not allowed with other types"
GATEWAY_MISSING: Final = "expose.gateway is required with type Gateway and not allowed with other types"
GATEWAY_TLS: Final = "type Gateway routes by TLS hostname and requires tls.mode Allowed or Required"
HOST_PORT_CLUSTER: Final = "type HostPort is not supported in the Replicated topology"


class ExposeType(StrEnum):
    """The mechanism of external access."""

    NODE_PORT = "NodePort"
    LOAD_BALANCER = "LoadBalancer"
    HOST_PORT = "HostPort"
    GATEWAY = "Gateway"


class NodeAddress(StrEnum):
    """The type of node address to advertise to clients."""

    INTERNAL = "InternalIP"
    EXTERNAL = "ExternalIP"


@dataclass(frozen=True, slots=True)
class Gateway:
    """The Gateway that routes external clients, and the DNS domain of the members."""

    name: str = field(
        default="",
        metadata=about(
            "Name of the Gateway. The Gateway needs a TLS listener in Passthrough mode.",
            required=True,
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    domain: str = field(
        default="",
        metadata=about(
            "DNS domain for the members' hostnames, such as `redis.example.com`. A wildcard DNS record for "
            "the domain must point to the Gateway.",
            required=True,
            min_length=3,
            max_length=200,
        ),
    )
    namespace: str | None = field(
        default=None,
        metadata=about(
            "Namespace of the Gateway. If unset, the cluster's namespace is used.",
            refers_to=references.OBJECT,
            max_length=63,
        ),
    )
    section_name: str | None = field(
        default=None,
        metadata=about(
            "Name of the listener to attach to, if the Gateway has several listeners.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    port: int = field(default=6379, metadata=about("Port of the listener.", minimum=1, maximum=65535))

    def host_of(self, service: str) -> str:
        """Return the external hostname of a Service."""
        return f"{service}.{self.domain}"


@dataclass(frozen=True, slots=True)
class Expose:
    """Settings of external access."""

    type: ExposeType = field(
        default=ExposeType.NODE_PORT,
        metadata=about(
            "How external clients reach the members. `NodePort` and `LoadBalancer` create a Service for "
            "each member. `HostPort` opens a port on each member's node without a Service. `Gateway` routes "
            "by TLS hostname (SNI) through a shared Gateway.",
            required=True,
        ),
    )
    node_address: NodeAddress = field(
        default=NodeAddress.INTERNAL,
        metadata=about(
            "Node address type to advertise to external clients with `NodePort` and `HostPort`. "
            "`ExternalIP` requires the operator's optional permission to read Nodes."
        ),
    )
    host_port: int | None = field(
        default=None,
        metadata=about(
            "First port of the host port range. Required with type `HostPort`. Each shard uses "
            f"{PORTS_PER_SHARD} ports. Changing this field causes a rolling update.",
            minimum=1024,
            maximum=60_000,
        ),
    )
    gateway: Gateway | None = field(
        default=None, metadata=about("Gateway API settings. Required with type `Gateway`.")
    )
    annotations: Mapping[str, str] = field(
        default_factory=dict,
        metadata=about("Annotations for the external Services, such as cloud load balancer settings."),
    )
    load_balancer_class: str | None = field(
        default=None,
        metadata=about("`loadBalancerClass` of the external Services.", min_length=1, max_length=253),
    )
    source_ranges: tuple[str, ...] = field(
        default=(),
        metadata=about(
            "CIDR ranges that may connect with type `LoadBalancer`, such as `10.0.0.0/8`.",
            max_items=100,
            item_max_length=50,
        ),
    )

    def port_of(self, shard: int, serial: int) -> int:
        """Return a member's host port, or 0 if the type is not HostPort."""
        if self.type is not ExposeType.HOST_PORT or self.host_port is None:
            return 0
        return self.host_port + shard * PORTS_PER_SHARD + serial % PORTS_PER_SHARD


def external_dns_names(expose: Expose | None) -> tuple[str, ...]:
    """Return the DNS names that the members' certificate needs for external access."""
    return () if expose is None or expose.gateway is None else (f"*.{expose.gateway.domain}",)


def check_expose(expose: Expose, topology: str, faults: list[str], *, has_tls: bool) -> None:
    """Add a fault for each invalid combination of settings."""
    if (expose.type is ExposeType.GATEWAY) is (expose.gateway is None):
        faults.append(f"spec.expose: {GATEWAY_MISSING}")
    if expose.type is ExposeType.GATEWAY and not has_tls:
        faults.append(f"spec.expose: {GATEWAY_TLS}")
    if expose.gateway is not None and not DOMAIN.fullmatch(expose.gateway.domain):
        found = expose.gateway.domain
        faults.append(
            f"spec.expose.gateway.domain: expected a domain such as redis.example.com, found {found!r}"
        )
    if (expose.type is ExposeType.HOST_PORT) is (expose.host_port is None):
        faults.append(f"spec.expose: {HOST_PORT_MISSING}")
    if expose.type is ExposeType.HOST_PORT and topology == "Replicated":
        faults.append(f"spec.expose: {HOST_PORT_CLUSTER}")
