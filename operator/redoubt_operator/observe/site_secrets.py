"""Read the password and the CA of the links between sites.

Running Pods cannot mount another Secret, so the operator sends both to the servers with CONFIG SET. An
existing cluster therefore joins a group without a restart.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from redoubt_operator.certificates.reading import UnusableCertificate, certificates_of, join_pem
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import Json
from redoubt_operator.model.certificate import CA_BUNDLE
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.observation import Seen, Unknown
from redoubt_operator.model.sites import SiteSecrets
from redoubt_operator.observe import projection
from redoubt_operator.observe.certificates import version_of
from redoubt_operator.observe.objects import read_secret
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec


async def observe_site_secrets(
    kube: Kube, namespace: str, spec: ClusterSpec | InvalidSpec, keyring: Keyring
) -> tuple[Seen[SiteSecrets | None], Mapping[str, str]]:
    """Return the Secrets, and their versions by name. Add the password to the keyring."""
    if isinstance(spec, InvalidSpec) or spec.sites is None:
        return None, {}
    names = [one for one in (spec.sites.password_secret_name, spec.sites.ca_secret_name) if one]
    found: list[Json | None] = []
    for one in await asyncio.gather(*(read_secret(kube, namespace, name) for name in names)):
        if isinstance(one, Unknown):
            return one, {}
        found.append(one)
    password, *authority = found
    bundle, ca_problem = _bundle(authority[0]) if authority else ("", "")
    secrets = SiteSecrets(
        password_digest="" if password is None else keyring.add_unlisted(projection.password(password)),
        password_problem="does not exist" if password is None else projection.password_problem(password),
        ca_bundle=bundle,
        ca_problem=ca_problem,
    )
    return secrets, {name: version_of(one) for name, one in zip(names, found, strict=True)}


def _bundle(secret: Json | None) -> tuple[str, str]:
    if secret is None:
        return "", "does not exist"
    try:
        return join_pem(certificates_of(secret, CA_BUNDLE)).decode(), ""
    except UnusableCertificate as error:
        return "", str(error)
