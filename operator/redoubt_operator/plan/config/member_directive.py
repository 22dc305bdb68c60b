"""Read and set a directive that the operator manages, and that an older server may lack.

Unlike in live_config.py, a missing directive is no difference from the spec. The calling rule decides.
"""

from redoubt_operator.model.actions import SetConfig
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.core.draft import WAITING_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server


def reported_values(view: ClusterView, name: str) -> list[tuple[Server, str | None]]:
    """Return each member that has replied, with its value or with None if it lacks the directive."""
    return [
        (one, one.config.get(name))
        for one in view.reachable_servers
        if not isinstance(one.config, Unknown) and one.config
    ]


def set_directive(
    view: ClusterView, server: Server, pair: tuple[str, str], because: str, draft: Draft
) -> None:
    """Send a name and a value to a member, unless the member has rejected them. Other work does not wait."""
    if not any(one.pod_uid == server.pod.uid and one.directives == (pair,) for one in view.seen.refusals):
        draft.actions.append(SetConfig(target(server), (pair,), because, server.shard))
        draft.requeue(WAITING_S)
