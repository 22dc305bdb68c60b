"""Observe a cluster's certificate Secrets, and keep the TLS contexts for connecting to its members.

Only clusters that use TLS, or are turning it on or off, cost these requests. The operator never falls back to
plain text for a Pod that mounts a certificate. If the certificate is unavailable, the member is unknown.
While the Secret cannot be read, the last known certificate stays in use.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from redoubt_operator.certificates.host_names import cluster_domain, dns_names
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CERTIFICATE_REQUESTS, CERTIFICATES, SECRETS, Json
from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE, RetainedCa, data_of, member_dns_name
from redoubt_operator.model.issuance import CERTIFICATE_OF, Issuance, is_settled, read_issuance
from redoubt_operator.model.names import Key, cluster_selector
from redoubt_operator.model.observation import (
    NOT_QUERIED,
    Certificates,
    ClusterMeta,
    ForeignObject,
    Pod,
    Seen,
    Unknown,
)
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.observe.connection_secret import secret_text
from redoubt_operator.observe.objects import read_secret
from redoubt_operator.observe.ownership import as_foreign, is_own, is_retained_secret
from redoubt_operator.resource.tls import Tls, TlsMode
from redoubt_operator.servers.tls import TlsSettings, client_context

log = logging.getLogger(__name__)

OrUnknown = Callable[[Awaitable[Json | None]], Awaitable[Seen[Json | None]]]


@dataclass(frozen=True, slots=True)
class FoundCertificates:
    """The observed certificates. Empty for a cluster without TLS."""

    certificates: Seen[Certificates | None] = None
    foreign: tuple[ForeignObject, ...] = ()
    versions: Mapping[str, str] = field(default_factory=dict)  # The Secrets' resourceVersions, for polling.


class CertificateReader:
    """Reads and caches the certificates of all clusters."""

    def __init__(self, kube: Kube, or_unknown: OrUnknown) -> None:
        self._kube = kube
        self._or_unknown = or_unknown
        self._contexts: dict[Key, tuple[str, ssl.SSLContext]] = {}  # With the Secret's resourceVersion.
        self._mounted: dict[Key, Json] = {}  # The last observed Secrets that members mount.
        # Cached by the versions of both Secrets, because the check verifies signatures.
        self._read: dict[Key, tuple[Mapping[str, str], Certificates]] = {}

    def forget(self, key: Key) -> None:
        """Drop the state of a deleted cluster."""
        self._contexts.pop(key, None)
        self._read.pop(key, None)
        self._mounted.pop(key, None)

    def last_mounted(self, key: Key) -> Json | None:
        """Return the Secret that members mount, even if it has been deleted."""
        return self._mounted.get(key)

    def encryption(self, meta: ClusterMeta, pod: Pod) -> TlsSettings | None:
        """Return a member's TLS settings, or None if the Pod has no certificate or it is unavailable."""
        known = self._contexts.get(Key(meta.namespace, meta.name))
        if known is None or not pod.has_certificate:
            return None
        return TlsSettings(known[1], names.member_host(pod.name, meta.name, meta.namespace))

    async def observe(
        self, meta: ClusterMeta, tls: Tls | None, pods: Seen[tuple[Pod, ...]], services: Iterable[str] = ()
    ) -> FoundCertificates:
        """Read the Secrets. `tls` is None for an invalid spec. `services` is passed to `dns_names`."""
        has_any = not isinstance(pods, Unknown) and any(one.has_certificate for one in pods)
        if not has_any and (tls is None or tls.mode is TlsMode.OFF):
            return FoundCertificates()
        is_issued = tls is not None and tls.issuer_ref is not None
        given = None if tls is None else tls.certificate_secret_name
        if is_issued:
            given = names.issued_name(meta.name)
        wanted = (given or names.ca_secret_name(meta.name), names.certificate_name(meta.name))
        copy_name = names.retained_ca_name(meta.name)
        (source, mounted), copy, issuance = await asyncio.gather(
            asyncio.gather(*(read_secret(self._kube, meta.namespace, name) for name in wanted)),
            _nothing() if given else self._or_unknown(self._kube.get(SECRETS, meta.namespace, copy_name)),
            self._issuance(meta, services) if is_issued else _nothing(),
        )
        if isinstance(source, Unknown):
            return FoundCertificates(source)
        if isinstance(mounted, Unknown):
            return FoundCertificates(mounted)
        versions = dict(zip(wanted, map(version_of, (source, mounted)), strict=True))
        ours = [mounted] if given else [source, mounted]
        foreign = [{"kind": "Secret", **one} for one in ours if one is not None and not is_own(one, meta)]
        if foreign:
            found = tuple(as_foreign(one, meta) for one in foreign)
            return FoundCertificates(Certificates(None, None), found, versions)
        key = Key(meta.namespace, meta.name)
        if key in self._mounted and not is_own(self._mounted[key], meta):
            self.forget(key)  # The Secret belonged to an earlier cluster of this name.
        if mounted is not None:
            self._keep_context(key, mounted)
            self._mounted[key] = mounted
        if isinstance(issuance, Unknown):
            return FoundCertificates(issuance, (), versions)
        if isinstance(copy, Unknown):
            return FoundCertificates(copy, (), versions)
        if key not in self._read or self._read[key][0] != versions:
            lost = self._mounted.get(key) if mounted is None else None
            self._read[key] = versions, _read(meta, source, mounted, lost, is_given=given is not None)
        certificates = replace(
            self._read[key][1], issuance=issuance, retained_ca=_retained(meta, copy, source)
        )
        conflict = None if issuance is None else _conflict(meta, issuance, source)
        return FoundCertificates(certificates, (conflict,) if conflict else (), versions)

    async def _issuance(self, meta: ClusterMeta, services: Iterable[str]) -> Seen[Issuance | None]:
        """Read cert-manager's progress. CertificateRequests are listed only during an issuance."""
        covered = tuple(
            dns_names(meta.name, meta.namespace, meta.cluster_domain or cluster_domain(), services)
        )
        try:
            live = await self._kube.get(CERTIFICATES, meta.namespace, names.issued_name(meta.name))
            if live is None:
                return Issuance(covered)
            labels = cluster_selector(meta.name)  # cert-manager copies the Certificate's labels.
            requests = (
                []
                if is_settled(live)
                else await self._kube.list_objects(CERTIFICATE_REQUESTS, meta.namespace, labels)
            )
        except ApiError as error:
            if error.is_kind_unknown:
                return Issuance(covered, is_installed=False)
            if error.status == 403:
                return Issuance(covered, forbidden=error.api_message)
            return Unknown(str(error), time.time())
        return read_issuance(live, requests, covered)

    def _keep_context(self, key: Key, mounted: Json) -> None:
        version = version_of(mounted)
        if key in self._contexts and self._contexts[key][0] == version:
            return
        try:
            self._contexts[key] = version, client_context(mounted)
        except (ValueError, OSError) as error:  # The planner reports the cause.
            log.warning(
                "Cannot use the cluster's TLS certificate", extra={"cluster": str(key), "error": str(error)}
            )


async def _nothing() -> None:
    """Stand in for a request that this cluster does not need."""


def _retained(meta: ClusterMeta, copy: Json | None, ca: Json | None) -> Seen[RetainedCa | None]:
    if copy is None:
        return None
    outlives_cluster = is_retained_secret(copy, meta)
    if not outlives_cluster and not is_own(copy, meta):
        return NOT_QUERIED
    uid = (copy["metadata"].get("annotations") or {}).get(names.ANNOTATION_CLUSTER_UID, "")
    is_current = data_of(ca or {}).items() <= data_of(copy).items()
    return RetainedCa(version_of(copy), uid, is_current, outlives_cluster)


def _conflict(meta: ClusterMeta, issuance: Issuance, filled: Json | None) -> ForeignObject | None:
    """Return a foreign Certificate with the wanted name, or a Secret that cert-manager would overwrite."""
    if issuance.live is not None:
        return None if is_own(issuance.live, meta) else as_foreign(issuance.live, meta)
    if filled is None:
        return None
    filled_by = (filled["metadata"].get("annotations") or {}).get(CERTIFICATE_OF)
    return (
        None if filled_by == names.issued_name(meta.name) else as_foreign({"kind": "Secret", **filled}, meta)
    )


def _read(
    meta: ClusterMeta, source: Json | None, mounted: Json | None, lost: Json | None, *, is_given: bool
) -> Certificates:
    # `cryptography` takes 20 MiB, which an operator without TLS clusters does not need.
    from redoubt_operator.certificates.reading import normalized, read_ca, read_certificate

    dns_name = member_dns_name(meta.name, meta.namespace)

    def members(secret: Mapping[str, Any]) -> Any:
        annotations = secret["metadata"].get("annotations") or {}
        changed_s = seconds(annotations.get(names.ANNOTATION_CERTIFICATE_CHANGED))
        return read_certificate(secret, dns_name, changed_s or 0.0)

    return Certificates(
        source=None if source is None else members(normalized(source)) if is_given else read_ca(source),
        mounted=None if mounted is None else members(mounted),
        lost=None if lost is None else members(lost),
        ca_bundle=secret_text(mounted or {}, CA_BUNDLE),
    )


def version_of(secret: Json | None) -> str:
    """Return a Secret's resourceVersion, or an empty string if the Secret does not exist."""
    return "" if secret is None else str(secret["metadata"].get("resourceVersion", ""))
