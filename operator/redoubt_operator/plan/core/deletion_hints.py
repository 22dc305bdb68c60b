"""Write the blocker hints that suggest deleting a Pod or a volume.

An unreachable Pod may hold the only copy of a shard's data. Every hint that mentions a deletion therefore
comes from this module. A hint shows the command, followed by the member that has all the data or by a warning
about the loss.

containment.py supplies the proof. Only reachable members count as holding the data, and only unreachable
members are suggested for deletion. A user who follows several hints in any order thus never deletes the copy
that another hint relied on. Volumes do not count, because a killed server leaves only its last save.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from redoubt_operator.model.names import LABEL_RETIRED
from redoubt_operator.model.observation import Claim
from redoubt_operator.plan.core.containment import diverged_files, is_redundant
from redoubt_operator.plan.core.staleness import missed_write
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard

NAMED_MAX: Final = 3  # Commands per hint. Later reconciles name the remaining Pods.
TAINT: Final = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"


def describe_copies(shard: Shard) -> str:
    """Describe which copy of the data each member of a shard has."""
    if shard.is_empty:
        return f"Shard {shard.index} has no data."
    held = [
        f"{one.pod.name} {_describe_copy(shard, one)}"
        for one in shard.servers
        if one.state is not ServerState.LOST
    ]
    held += [f"volume {claim.name} may have a copy" for claim in shard.unmounted]
    return f"In shard {shard.index}, {', '.join(held)}."


def deletion_hint(shard: Shard, unreachable: Iterable[Server], unmounted: Iterable[Claim] = ()) -> str:
    """Return a hint that says how to delete unreachable members and what would be lost."""
    holder = _member_with_all_data(shard)
    advice = []
    for server in unreachable:
        pod = server.pod
        command = f"`kubectl delete pod {pod.name}{' --force' if pod.is_terminating else ''}`"
        taint = _taint_advice(shard, server)
        if shard.is_empty and not diverged_files(shard, server.store):
            advice.append(f"If the Pod does not recover, run {command}. The Pod has no data.")
        elif holder is not None and is_redundant(shard, server.store):
            advice.append(
                f"{taint}If the Pod does not recover, run {command}. Pod {holder.pod.name} has all of its "
                "data."
            )
        else:
            advice.append(
                f"Recover Pod {pod.name}, its node or its network. {taint}Warning: {command} loses any "
                f"data of shard {shard.index} that only this Pod has."
            )
    advice += [
        f"Find out why no Pod is running on volume {claim.name}. Warning: `kubectl delete pvc {claim.name}` "
        "loses any data that only this volume has."
        for claim in unmounted
    ]
    return " ".join(advice[:NAMED_MAX])


def retirement_hint(server: Server, holder: Server | None, case: str) -> str:
    """Return a hint that says how to give up the volume of a failing Pod, and what would be lost."""
    pod = server.pod
    command = (
        f"`kubectl label pvc {pod.claim} {LABEL_RETIRED}=true`"
        if pod.claim
        else f"`kubectl delete pod {pod.name}`"
    )
    if holder is not None:
        return f"{case}, run {command}. A new member then copies all data from Pod {holder.pod.name}."
    return (
        f"{case}, run {command}. Warning: shard {server.shard} then loses any data that only this volume has."
    )


def kept_files_hint(pod: str, files: Sequence[str]) -> str:
    """Return a hint that says how to fetch and delete the diverged files of a running Pod."""
    paths = " ".join(f"/data/{one}" for one in files)
    return (
        f"Fetch each file, as with `kubectl exec {pod} -- cat /data/{files[0]} >{files[0]}`, and delete it. "
        f"Warning: `kubectl exec {pod} -- rm {paths}` loses any writes that exist only there."
    )


def kept_volume_hint(claim: str) -> str:
    """Return a hint that says how to give up a kept volume."""
    return (
        "Recover the data that you need from the volume, including any diverged-*.rdb files. "
        f"Warning: `kubectl delete pvc {claim}` loses any writes that exist only there."
    )


def retained_volumes_hint(claims: Sequence[str]) -> str:
    """Return a hint that says how to adopt or give up the volumes of an earlier cluster."""
    return (
        "To continue with the data, set spec.storage and spec.persistence as in the earlier cluster. "
        "To start empty, delete the volumes of all shards. "
        f"Warning: `kubectl delete pvc {' '.join(claims)}` loses the data of this shard."
    )


def unreachable_members_hint(view: ClusterView) -> str:
    """Return a hint about the unreachable members of all shards."""
    unreachable = (
        (shard, one) for shard in view.shards for one in shard.servers if one.state is ServerState.UNREACHABLE
    )
    return " ".join(
        [
            "Every member must be reachable and agree on the slot owners.",
            *(deletion_hint(shard, [one]) for shard, one in unreachable),
        ]
    )


def _taint_advice(shard: Shard, server: Server) -> str:
    """Suggest the taint that proves a node's failure, if the shard waits for that proof."""
    master, node = shard.master, server.pod.node
    if master is None:
        outcome = "a replica takes over" if shard.replicas else ""
        if outcome and server.pod.claim and not shard.is_synchronous:
            outcome += f". {_fate_of_volume(shard, server.pod.claim)}"
    else:
        is_blocked = master.status is not None and master.status.is_blocked and master.pod.node != node
        outcome = "the operator replaces the member" if is_blocked else ""
    if not node or not outcome:
        return ""
    return f"If node {node} is shut down, run `kubectl taint node {node} {TAINT}`, and {outcome}. "


def _fate_of_volume(shard: Shard, claim: str) -> str:
    if any(one.name == claim and one.is_terminating for one in shard.claims):
        return f"Warning: the taint removes the deleted volume {claim}, with the writes that only it has"
    return f"Saved writes that it lacks stay on volume {claim}, which the operator keeps"


def _member_with_all_data(shard: Shard) -> Server | None:
    """Return a reachable member that has every acknowledged write and is not terminating."""
    members = (shard.master, *shard.healthy_replicas)
    if shard.is_synchronous:  # Any single replica may lack a write that another replica confirmed.
        members = (shard.master if shard.has_proven_master else None,)
    return next((one for one in members if one is not None and one.is_staying), None)


def _describe_copy(shard: Shard, server: Server) -> str:
    if server is shard.master:
        return "is the master"
    if shard.master is None and server.status and (server.status.stale or missed_write(shard, server)):
        return "is stale"
    if server in shard.healthy_replicas:
        return "is in sync"
    if server.state is not ServerState.REACHABLE:
        if shard.has_proven_master:
            return f"is {server.state.text}"
        return f"is {server.state.text} and may have the newest copy"
    if server.is_synced_replica:
        return "has a copy from before its replication link went down"
    if server.data_version is not None and shard.master is None:
        return "has a copy from its files"
    return "has an older copy" if server.data_version is not None else "has no copy"
