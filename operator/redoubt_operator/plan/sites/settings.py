"""Give every member the directives of `spec.sites`, or make the members leave their group.

The directives never reach redis.conf. An older image would not start with them, and a mounted file can name
an outdated primary. A restarted server stays safe without them, because it stores its site and the term.

These actions precede the repairs in each shard's lane. A new standby member therefore knows its site before
it becomes a master, and never accepts a write.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.actions import JoinSite, LeaveSite, SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import SITE_USER, ca_secret_name
from redoubt_operator.model.observation import Certificates, Unknown
from redoubt_operator.model.sites import SiteSecrets
from redoubt_operator.plan.core.conditions import has_hibernation_begun
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.sites.group import PRIMARY, current_term, master_status
from redoubt_operator.plan.sites.switchover import stale_request
from redoubt_operator.resource.sites import PASSWORD, REDIRECT, Sites
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import TlsMode

CA: Final = "site-ca-cert"
_CLEARED: Final = (("site-name", ""), ("site-members", ""), (PASSWORD, ""), (CA, ""))


@dataclass(frozen=True, slots=True)
class _Credentials:
    password_digest: str
    ca_bundle: str


def configure_sites(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Send each member the directives that differ."""
    if spec.sites is None:
        if not draft.keeps_site_term:
            _leave(view, draft)
        return
    _report_unsupported(view, draft)
    credentials = _credentials(spec, spec.sites, view, draft)
    sites = spec.sites
    # A switchover must not begin while the members stop.
    is_held = has_hibernation_begun(view.seen) or why_handover_waits(sites, view, draft)
    primary = current_term(sites, view).primary if is_held else sites.primary
    wanted = {
        "site-primary": sites.self_ if stale_request(sites, view) else primary,
        "site-name": sites.self_,
        "site-compression": "yes" if sites.compression else "no",
        "site-user": SITE_USER,
        "site-members": " ".join(f"{one.name}={at}" for one in sites.others for at in one.addresses),
    }
    for server in view.reachable_servers:
        if "site-name" in _config(server) and server.is_staying:
            own = {"site-shard": str(server.shard), **_redirect(sites, server, draft)}
            _join(view, wanted | own, credentials, server, draft)


def why_handover_waits(sites: Sites, view: ClusterView, draft: Draft) -> str:
    """Return the work that this primary site must finish before a switchover, or "".

    Only this operator knows the rest of that work, and a standby could not perform it.
    """
    term = current_term(sites, view)
    if not term.epoch or term.role_of(sites) != PRIMARY:
        return ""
    if view.journal.unfinished:
        return "the resharding"
    return "spec.bootstrap" if draft.restore is not None and not draft.restore.is_over else ""


def _redirect(sites: Sites, server: Server, draft: Draft) -> dict[str, str]:
    """Return the directive for `redirectClients`, unless the server is too old and would reject it."""
    if REDIRECT in _config(server):
        return {REDIRECT: "yes" if sites.redirect_clients else "no"}
    if sites.redirect_clients:
        evidence = "The image of some Pods does not support spec.sites.redirectClients."
        draft.block(Blocker(BlockerReason.REDIRECT_UNSUPPORTED, evidence, "Set spec.image to a newer image."))
    return {}


def _join(
    view: ClusterView, wanted: dict[str, str], credentials: _Credentials | None, server: Server, draft: Draft
) -> None:
    """Send the directives that differ. A rejected CA is not sent again, because it would stop the lane."""
    config, digest = _config(server), ""
    if credentials is not None and (error := _ca_error(view, server, credentials)):
        evidence = f"Pod {server.pod.name} rejects the CA of the other sites: {error}"
        draft.block(Blocker(BlockerReason.SITE_SECRET_UNUSABLE, evidence, "Correct spec.sites.caSecretName."))
    elif credentials is not None:
        wanted = {**wanted, CA: credentials.ca_bundle}
        digest = "" if config.get(PASSWORD) == credentials.password_digest else credentials.password_digest
    pairs = tuple((name, value) for name, value in wanted.items() if config.get(name) != value)
    if pairs or digest:
        because = (
            f"Configuring Pod {server.pod.name} for site {wanted['site-name']}, with primary site "
            f"{wanted['site-primary']}."
        )
        draft.actions.append(JoinSite(target(server), pairs, because, digest, server.shard))
        draft.requeue(SOON_S)


def _ca_error(view: ClusterView, server: Server, credentials: _Credentials) -> str:
    refusals = (one for one in view.seen.refusals if one.pod_uid == server.pod.uid and CA in one.text)
    return next((one.text for one in refusals if (CA, credentials.ca_bundle) in one.directives), "")


def _credentials(spec: ClusterSpec, sites: Sites, view: ClusterView, draft: Draft) -> _Credentials | None:
    """Return the password with the CA, or None. A password must never be sent without the intended TLS."""
    secrets, certificates = view.seen.site_secrets, view.seen.certificates
    if not isinstance(secrets, SiteSecrets):
        draft.requeue(WAITING_S)
        return None
    if sites.ca_secret_name == ca_secret_name(view.seen.meta.name):
        evidence = f"Secret {sites.ca_secret_name} is reserved for this cluster's own CA."
        hint = "Choose another name in spec.sites.caSecretName, and leave that Secret unchanged."
        draft.block(Blocker(BlockerReason.SITE_SECRET_UNUSABLE, evidence, hint))
        return None
    for field, name, problem, key in (
        (
            "passwordSecretName",
            sites.password_secret_name,
            secrets.password_problem,
            "the same password at every site, as password",
        ),
        (
            "caSecretName",
            sites.ca_secret_name,
            secrets.ca_problem,
            "the CA certificates of the other sites, as ca.crt",
        ),
    ):
        if problem:
            evidence = f"Secret {name} {problem}. Running members keep their credentials for the other sites."
            hint = f"Store {key}, or correct spec.sites.{field}."
            draft.block(Blocker(BlockerReason.SITE_SECRET_UNUSABLE, evidence, hint))
            return None
    if secrets.ca_bundle or spec.tls.mode is TlsMode.OFF:
        return _Credentials(secrets.password_digest, secrets.ca_bundle)
    if isinstance(certificates, Certificates) and certificates.ca_bundle:
        return _Credentials(secrets.password_digest, certificates.ca_bundle)
    return None


def unsupported_pods(view: ClusterView) -> list[Server]:
    """Return the members whose image has no site replication."""
    return [one for one in view.servers if _config(one) and "site-name" not in _config(one)]


def _report_unsupported(view: ClusterView, draft: Draft) -> None:
    if older := [one.pod for one in unsupported_pods(view)]:
        draft.block(
            Blocker(
                BlockerReason.SITES_UNSUPPORTED,
                f"The image of {named('Pod', [pod.name for pod in older])} does not support spec.sites.",
                "Set spec.image to a newer image. Until then, these Pods accept writes as usual.",
                needs_action=any(pod.revision == view.revision for pod in older),
            )
        )


def _leave(view: ClusterView, draft: Draft) -> None:
    """Make the masters leave, and then their replicas, which would otherwise learn the term again."""
    for shard in view.shards:
        master = master_status(shard)
        for server in shard.staying:
            if master is None or server.status is None or not server.status.site_name:
                continue
            if server is shard.master or not master.site_name:
                because = (
                    f"Pod {server.pod.name} leaves its group of sites, because spec.sites no longer applies."
                )
                draft.do(SetConfig(target(server), _CLEARED, because, shard.index))
                draft.do(LeaveSite(target(server), because, shard.index))


def _config(server: Server) -> Mapping[str, str]:
    return {} if isinstance(server.config, Unknown) else server.config
