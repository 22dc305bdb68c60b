"""Keep the Secret `<cluster>-connection` current.

The Secret gets a new password only after every member accepts the password. The Secret holds the same CAs as
the members, so a new CA appears before any member presents a certificate from that CA.
"""

from redoubt_operator.model import names
from redoubt_operator.model.actions import PublishConnection
from redoubt_operator.model.connection import Connection, ConnectionSecret, Endpoint
from redoubt_operator.model.observation import Certificates, Observation, Unknown
from redoubt_operator.model.password_record import RecordSecret
from redoubt_operator.plan.core.draft import UNHURRIED_S, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.auth import DefaultUser
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import Phase, TlsMode


def reconcile_connection_secret(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Create or update the Secret. `spec` must come from `with_tls_phase`."""
    live, wanted = view.seen.connection, _wanted_connection(spec, view)
    if wanted is None or isinstance(live, Unknown):
        return
    name = names.connection_secret_name(view.seen.meta.name)
    if live is None:
        draft.do(PublishConnection(wanted, "", f"Secret {name} does not exist."), UNHURRIED_S)
    elif not live.foreign_owner and live.content != wanted:
        because = f"Secret {name} is outdated."
        draft.do(
            PublishConnection(wanted, live.resource_version, because, old_keys=live.added_keys), UNHURRIED_S
        )


def client_endpoint(spec: ClusterSpec, view: ClusterView) -> Endpoint | None:
    """Return the endpoint, which uses TLS once every member offers TLS. None while the CA is unknown."""
    meta, certificates = view.seen.meta, view.seen.certificates
    host = f"{names.client_service_name(meta.name)}.{meta.namespace}.svc"
    offers_tls = spec.tls.mode is not TlsMode.OFF and all(one.pod.has_certificate for one in view.servers)
    if not offers_tls and spec.tls.phase is not Phase.REQUIRES:
        return Endpoint(host)
    if isinstance(certificates, Certificates) and certificates.ca_bundle:
        return Endpoint(host, certificates.ca_bundle)
    return None


def connection_secret_note(seen: Observation) -> str:
    """Return a status note if a foreign Secret has the name. The cluster does not need the Secret."""
    live = seen.connection
    if not isinstance(live, ConnectionSecret) or not live.foreign_owner:
        return ""
    name = names.connection_secret_name(seen.meta.name)
    return f"Secret {name} {live.foreign_owner}, so the operator publishes no connection Secret."


def _wanted_connection(spec: ClusterSpec, view: ClusterView) -> Connection | None:
    kept, endpoint = view.seen.passwords, client_endpoint(spec, view)
    if endpoint is None or not isinstance(kept, RecordSecret) or kept.record is None:
        return None
    # In both cases, the password belongs to the internal users, and applications must not get it.
    if spec.auth.default_user is DefaultUser.DISABLED or (kept.record.is_nopass and not spec.auth.enabled):
        return Connection(endpoint, keys=spec.auth.connection_keys)
    return Connection(endpoint, "default", kept.record.working, spec.auth.connection_keys)
