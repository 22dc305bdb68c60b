"""Keep TLS clients that verify host names working after stable addresses are disabled.

With stable addresses, TLS clients receive names that the certificate covers. Pod IPs would fail their check.
The members therefore advertise their Pods' names for as long as the Services of the addresses remain, unless
`spec.config` chooses the endpoint type. The stable addresses end only after that change.
"""

from dataclasses import replace

from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.plan.network.address_holders import is_address
from redoubt_operator.resource.directives import ENDPOINT_TYPE, STABLE_ADDRESSES
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import TlsMode


def with_verified_names(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec with the endpoint type that the former clients of stable addresses need."""
    if spec.network.stable_addresses or spec.tls.mode is TlsMode.OFF or ENDPOINT_TYPE in spec.config:
        return spec
    configs = [one.config for one in seen.members if not isinstance(one.config, Unknown)]
    if isinstance(seen.services, Unknown):
        is_needed = any(one.get(ENDPOINT_TYPE) == "hostname" for one in configs)
    else:
        is_needed = any(map(is_address, seen.services))
    if not is_needed:
        return spec
    is_early = any(one.get(STABLE_ADDRESSES) and one.get(ENDPOINT_TYPE) == "ip" for one in configs)
    network = replace(spec.network, stable_addresses=is_early)
    return replace(spec, network=network, config={**spec.config, ENDPOINT_TYPE: "hostname"})
