"""The directives for replication between sites.

`redoubt.sites` reads them, and docs/standalone/sites.md explains how they work together.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import SITE_NAME, Integer, Secret, SiteAddresses, Text, YesNo

ROWS: Final[list[Directive]] = [
    Directive(
        "site-name",
        SITE_NAME,
        "Name of this cluster in a group of sites. Requires `cluster-enabled yes`. The node stores the name, "
        "and stays in the group until `REDOUBT SITE-LEAVE`.",
    ),
    Directive(
        "site-primary",
        SITE_NAME,
        "Site that should accept writes. A switchover starts when the primary site and a standby site both "
        "name that standby.",
    ),
    Directive(
        "site-members",
        SiteAddresses(),
        "Addresses of the other sites. Repeat a name to give several addresses. Any node can answer.",
    ),
    Directive(
        "site-shard",
        Integer(-1, 16383),
        "Number of this node's shard. A standby shard replicates the primary shard with the same number. "
        "With -1, the number comes from the data, or is 0 in a cluster with one shard.",
    ),
    Directive("site-user", Text(), "ACL user at the other sites. If empty, the `default` user."),
    Directive("site-password", Secret(), "Password of `site-user`."),
    Directive(
        "site-password-file",
        Text(),
        "File that contains `site-password`. The file must not be empty. Reloaded on SIGHUP and by `CONFIG "
        "SET`.",
    ),
    Directive(
        "site-ca-cert-file",
        Text(),
        "CA certificates of the other sites. If set, connections to other sites use TLS, and trust any "
        "certificate that one of these CAs has signed. Such a certificate also passes `tls-auth-clients`, "
        "but names no ACL user.",
    ),
    Directive(
        "site-ca-cert",
        Text(),
        "CA certificates of the other sites as PEM text, in addition to `site-ca-cert-file`.",
    ),
    Directive(
        "site-compression",
        YesNo(),
        "Ask the primary site to compress the replication stream. Applies from the next connection.",
    ),
    Directive(
        "site-redirect",
        YesNo(),
        "At a standby, redirect the cluster clients of `external-port` to the primary site's first address.",
    ),
]
