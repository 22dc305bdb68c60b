"""Report the members that build search indexes.

A master serves all other commands meanwhile, so a build does not affect Ready and has its own condition.
"""

from typing import Final

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import SearchReady
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server

CHECK_S: Final = 2.0  # The end of a build triggers no watch event.
PERCENT_STEP: Final = 5  # Each step costs a status write.


def search_ready(view: ClusterView, draft: Draft) -> tuple[Condition, ...]:
    """Return the SearchReady condition, unless no member has ever been observed with a build."""
    if building := [one.pod.name for one in view.servers if one.is_building_indexes]:
        draft.requeue(CHECK_S)
        message = f"Search indexes are being built on {named('Pod', building)}. Queries can fail or be slow."
        return (SearchReady.INDEXES_BUILDING(message),)
    if not previous_condition(view.seen, SearchReady.name):
        return ()
    return (SearchReady.INDEXES_BUILT("No member is building search indexes."),)


def indexed_percent(server: Server) -> int | None:
    """Return the rounded progress of a member's build, or None without a build or for an older server."""
    status = server.status
    if status is None or not server.is_building_indexes or status.indexed_percent < 0:
        return None
    return status.indexed_percent - status.indexed_percent % PERCENT_STEP
