"""Report a master with sustained packet loss or a slow disk.

Such a master hands over by itself (`redoubt.cluster.health`). The operator polls while any member has a
symptom. In a pair, that traffic is also the only evidence that the replica's own network works.
"""

from typing import Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView, Server, Shard

CAUSES: Final = {"packet-loss": "sustained packet loss", "slow-disk": "a slow disk"}


def report_sick_master(shard: Shard, draft: Draft) -> None:
    """Poll a shard that has symptoms, and add a blocker while its master is sick."""
    if any(one.status is not None and one.status.symptom for one in shard.servers):
        draft.requeue(WAITING_S)
    master = shard.master
    if master is None or master.status is None or master.status.sickness not in CAUSES:
        return
    evidence = (
        f"Pod {master.pod.name}, the master of shard {shard.index}, has {CAUSES[master.status.sickness]}."
    )
    hint = (
        f"Check the network and the storage of node {master.pod.node}. The master switches over if a "
        "replica is in sync, does not share the problem, and has not been sick in the last 10 minutes."
    )
    draft.block(Blocker(BlockerReason.MASTER_SICK, evidence, hint, shard.index))


def handover_cause(server: Server) -> str:
    """Return the code of the sickness for which a member has recently handed over, or ""."""
    return server.status.handed_over if server.status and server.status.handed_over in CAUSES else ""


def handover_events(view: ClusterView) -> list[RecordEvent]:
    """Return an Event for each handover that the previous status does not show."""
    rows = view.seen.status.get("shards") or ()
    known = {one.get("pod") for row in rows for one in row.get("members") or () if one.get("handedOver")}
    events = []
    for server in view.servers:
        if (cause := handover_cause(server)) and server.pod.name not in known:
            because = (
                f"Pod {server.pod.name} switched shard {server.shard} over to a replica because of "
                f"{CAUSES[cause]}. Check node {server.pod.node}."
            )
            events.append(RecordEvent("Warning", "SickMasterReplaced", because, server.shard))
    return events
