"""Count the majority of the voters, for every rule that depends on an election.

Each rule names the members whose votes it expects. The servers count in the same way.
"""

from collections.abc import Iterable
from typing import Final

from redoubt_operator.plan.core.view import ClusterView

VOTERS_MIN: Final = 3  # With fewer voters, a majority needs every voter.


def votes_missing(view: ClusterView, node_ids: Iterable[str]) -> int:
    """Return how many votes these members lack for a majority, or 0 if they are a majority."""
    wanted = voters(view)
    return max(0, len(wanted) // 2 + 1 - len(wanted.intersection(node_ids)))


def voters(view: ClusterView) -> frozenset[str]:
    """Return the node IDs of the voter list, or else of the masters that own slots."""
    return frozenset(voter_list(view) or view.owned)


def voter_list(view: ClusterView) -> tuple[str, ...]:
    """Return the newest observed voter list (voters.py)."""
    statuses = [one.status for one in view.servers if one.status is not None]
    return max(statuses, key=lambda one: one.voters_version).voter_ids if statuses else ()
