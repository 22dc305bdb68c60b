"""Make the servers reject the commands of earlier operator leaders.

Each server remembers the highest number of transitions of the leader Lease that it has seen, and rejects a
role assignment that carries a lower number.
"""

from redoubt_operator.model.actions import RaiseLease
from redoubt_operator.plan.core.draft import Draft, target
from redoubt_operator.plan.core.view import ClusterView, Shard


def lock_out_earlier_leaders(view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Send the number of transitions to a shard's servers. This must precede any role change in the shard."""
    transitions = view.seen.lease_transitions
    for server in shard.servers:
        if server.status is not None and server.status.lease_transitions < transitions:
            because = f"Locking out operator leaders from before Lease transition {transitions}."
            draft.actions.append(RaiseLease(target(server), transitions, because, shard.index))
