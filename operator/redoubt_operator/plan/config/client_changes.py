"""Warn about directives that a client has changed with CONFIG SET.

CONFIG SET is not replicated and does not survive a restart. An application that configures its server at
startup, as Spring Session does, therefore loses the setting in the next failover.
"""

from typing import Final

from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.directives import watched_directives
from redoubt_operator.resource.reserved_directives import RESERVED, WITHHELD
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import SET_BY_TLS

SET_BY_RESTORE: Final = "maxmemory-overcommit-percent"  # A restore Pod sets it, and then resets it.


def client_change_warnings(spec: ClusterSpec, view: ClusterView) -> list[str]:
    """Return a warning for each changed directive that `spec.config` could keep.

    The operator itself keeps or reverts the directives that it watches. A warning names no Pod, so that a
    cluster client that configures every member causes one Event.
    """
    changed = {name for one in view.servers if one.status for name in one.status.client_directive_names}
    if not changed:
        return []
    return [
        f"A client has changed {name} with CONFIG SET, which the next failover or restart undoes. "
        f"To keep the value, set spec.config.{name}."
        for name in sorted(
            changed - {*watched_directives(spec), *RESERVED, *WITHHELD, *SET_BY_TLS, SET_BY_RESTORE}
        )
    ]
