"""`spec.sites`: this cluster's place in a group of one primary site and its standby sites.

Every site applies the same settings except for `self`. The servers replicate and switch over by themselves
(docs/decisions/0045-standby-sites.md), and plan/sites/ configures them.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from redoubt_operator.model.names import SITE_USER
from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.users import User

SITES_MAX: Final = 5
NAME_LENGTH_MAX: Final = 63
NAME: Final = re.compile(r"[a-z0-9][-a-z0-9]*")
ADDRESS: Final = re.compile(r"([-.a-zA-Z0-9]+|\[[0-9a-fA-F.]*:[0-9a-fA-F:.]*\]):([1-9][0-9]{0,4})")
PORT_MAX: Final = 65535
NOT_A_MEMBER: Final = "self and primary must be names in members"
SELF_IS_FIXED: Final = "sites.self cannot change"

PASSWORD: Final = "site-password"
"""The observation has this directive's digest instead of its value."""
REDIRECT: Final = "site-redirect"
DIRECTIVES: Final = (
    *("site-primary", "site-name", "site-members", "site-shard", "site-compression"),
    *("site-user", PASSWORD, "site-ca-cert", REDIRECT),
)
LINK_RULES: Final = ("+replconf", "+psync", "+redoubt|site-hello")


@dataclass(frozen=True, slots=True)
class SiteMember:
    """One site, and the addresses at which the other sites reach it."""

    name: str = field(
        default="", metadata=about("Name of the site.", required=True, max_length=NAME_LENGTH_MAX)
    )
    addresses: tuple[str, ...] = field(
        default=(),
        metadata=about(
            "`HOST:PORT` addresses, such as `status.externalAddress`.",
            required=True,
            max_items=20,
            item_max_length=300,
        ),
    )


@dataclass(frozen=True, slots=True)
class Sites:
    """The sites of a group, and the credentials of the links between them."""

    self_: str = field(
        default="",
        metadata=about("Name of this site. Immutable.", required=True, max_length=NAME_LENGTH_MAX),
    )
    primary: str = field(
        default="",
        metadata=about(
            "Site that accepts writes. To switch over, change this field at both sites.",
            required=True,
            max_length=NAME_LENGTH_MAX,
        ),
    )
    members: tuple[SiteMember, ...] = field(
        default=(),
        metadata=about("All sites, including this site.", required=True, max_items=SITES_MAX, key="name"),
    )
    password_secret_name: str = field(
        default="",
        metadata=about(
            "Secret whose `password` is the same at every site.",
            required=True,
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    ca_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Secret whose `ca.crt` verifies the other sites. Defaults to the CA of `tls`.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    compression: bool = field(default=False, metadata=about("Compresses the stream between sites."))
    redirect_clients: bool = field(
        default=False,
        metadata=about("Makes a standby redirect external cluster clients to the primary site."),
    )

    @property
    def others(self) -> tuple[SiteMember, ...]:
        return tuple(one for one in self.members if one.name != self.self_)

    @property
    def link_user(self) -> User:
        """The ACL user with which the other sites log in."""
        return User(SITE_USER, self.password_secret_name, LINK_RULES)


def check_sites(sites: Sites, raw: Mapping[str, Any], faults: list[str]) -> None:
    """Add a fault for each invalid name or address, and for conflicts with the rest of the spec in `raw`."""
    names = [one.name for one in sites.members]
    if not {sites.self_, sites.primary} <= set(names):
        faults.append(f"spec.sites: {NOT_A_MEMBER}")
    for at, member in enumerate(sites.members):
        where = f"spec.sites.members[{at}]"
        if not NAME.fullmatch(member.name) or len(member.name) > NAME_LENGTH_MAX:
            faults.append(f"{where}.name: expected lowercase letters, digits and -, found {member.name!r}")
        if not member.addresses and member.name != sites.self_:
            faults.append(f"{where}.addresses: expected at least one HOST:PORT")
        for address in member.addresses:
            if not (match := ADDRESS.fullmatch(address)) or int(match[2]) > PORT_MAX:
                faults.append(f"{where}.addresses: expected HOST:PORT, found {address!r}")
    if any(user.get("name") == SITE_USER for user in raw.get("users") or ()):
        faults.append(f"spec.users: the name {SITE_USER} is reserved while spec.sites is set")
    if sites.password_secret_name == sites.ca_secret_name:
        faults.append("spec.sites.caSecretName: use another Secret, or the CA would become a password")
    scaling = raw.get("autoscaling") or {}
    if scaling and scaling.get("mode") != "Recommend":
        faults.append(
            "spec.autoscaling: with spec.sites, mode must be Recommend, because all sites need the same size"
        )
