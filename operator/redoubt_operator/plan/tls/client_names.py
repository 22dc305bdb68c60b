"""Find the host names that clients would lose with a user's next certificate.

The operator cannot see which names clients verify, so the current certificate is the standard. A renewal by
the same CA must keep the name of every existing Service. A certificate from another CA, such as the first one
after the operator's own, may be narrower, but must keep one name of the client Service.
"""

from redoubt_operator.model import names
from redoubt_operator.model.certificate import Certificate
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.resource.expose import external_dns_names
from redoubt_operator.resource.spec import ClusterSpec


def dropped_name(spec: ClusterSpec, seen: Observation, mounted: Certificate, given: Certificate) -> str:
    """Return a name in use that `mounted` covers and `given` does not, or ""."""
    client = names.client_service_name(seen.meta.name)
    if given.signed_by != mounted.signed_by:
        hosts = _covered_hosts(mounted, client, seen.meta.namespace)
        return "" if any(map(given.covers, hosts)) else next(iter(hosts), "")
    live = () if isinstance(seen.services, Unknown) else seen.services
    services = [client, *sorted(one["metadata"]["name"] for one in live)]
    hosts = [host for one in services for host in _covered_hosts(mounted, one, seen.meta.namespace)]
    hosts += filter(mounted.covers, external_dns_names(spec.expose))
    return next((host for host in hosts if not given.covers(host)), "")


def _covered_hosts(certificate: Certificate, service: str, namespace: str) -> list[str]:
    """Return the forms of a Service's name that a certificate covers, in any cluster domain."""
    host = names.service_host(service, namespace)
    qualified = (one for one in certificate.dns_names if one.startswith(f"{host}."))
    return list(filter(certificate.covers, (host, *qualified, f"{service}.{namespace}", service)))
