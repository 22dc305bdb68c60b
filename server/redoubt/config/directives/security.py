"""Security directives.

They cover passwords, ACLs and the credentials with which the server authenticates to other servers.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import Choice, Flags, Integer, Secret, Text, YesNo
from redoubt.config.user_limits import EXAMPLE, UserLimits

ROWS: Final[list[Directive]] = [
    Directive("requirepass", Secret(), "Password of the `default` user. If empty, no password is required."),
    Directive(
        "requirepass-file",
        Text(),
        "File that contains `requirepass`. The file must not be empty. Reloaded on SIGHUP and by `CONFIG "
        "SET`.",
    ),
    Directive(
        "masterauth",
        Secret(),
        "Password with which the server authenticates to its master and to other cluster nodes.",
        alias="primaryauth",
    ),
    Directive(
        "masterauth-file",
        Text(),
        "File that contains `masterauth`. The file must not be empty. Reloaded on SIGHUP and by `CONFIG "
        "SET`.",
    ),
    Directive(
        "masteruser",
        Text(),
        "ACL user for `masterauth`. If empty, the `default` user.",
        alias="primaryuser",
    ),
    Directive(
        "user-limits",
        UserLimits(),
        f"Limits of ACL users on this server, such as `shop {EXAMPLE}`. `commands` and `bandwidth` are per "
        "second, and `cpu` is in millicores. Lines in a file add up, and `CONFIG SET` replaces the limits "
        "of all users. See [Share a cluster](../how-to/share-a-cluster.md).",
    ),
    Directive(
        "aclfile",
        Text(),
        "Path of the ACL file. Cannot be combined with `user` lines in the configuration.",
        is_mutable=False,
    ),
    Directive(
        "acl-pubsub-default",
        Choice("allchannels", "resetchannels"),
        "Default Pub/Sub permission of new ACL users: all channels or no channels.",
    ),
    Directive(
        "audit-log",
        YesNo(),
        "Write one JSON line for each login, failed login, denial and administrative command.",
    ),
    Directive(
        "audit-log-events",
        Flags("none", "login", "failed-login", "denial", "admin", "admin-read"),
        "Events that the audit log records. `admin-read` covers administrative commands that change nothing.",
    ),
    Directive(
        "audit-log-file",
        Text(),
        "Path of the audit log. If empty, the server writes the audit log to standard error.",
        is_mutable=False,
    ),
    Directive("acllog-max-len", Integer(0), "Maximum number of entries in `ACL LOG`."),
]
