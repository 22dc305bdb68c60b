"""Move members back to the requested spread when a node or a zone is available again.

The scheduler places a Pod only once, so a drain leaves the members on the remaining nodes. A move adds a
member that prefers the better nodes, and removes the replaced replica when the new one has caught up. One
move runs at a time, and starts only in a stable cluster and within the maintenance window.

The scheduler may choose another node, and a node autoscaler may undo a move. Each attempt of a shard
therefore doubles the pause before its next one, whatever the result was.

`status.memberMoves` is the only state. A row is written before its Pod is created.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.pool_node import HOSTNAME_LABEL
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.draft import WAITING_S, Draft, pod_deletion
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.view import ClusterView, MemberMove, Server, Shard
from redoubt_operator.plan.failover.candidates import caught_up_replicas
from redoubt_operator.plan.members.member_count import must_be_replaced
from redoubt_operator.plan.placement.targets import Improvement, Layout, usable_nodes
from redoubt_operator.plan.rollout.master_spread import STABLE_S, is_settled, stable_for_s
from redoubt_operator.resource.spec import ClusterSpec

Row = Mapping[str, Any]

FIELD: Final = "memberMoves"
# For the cluster and for the target node. The balancer comes first, because a switchover needs no full sync.
QUIET_S: Final = 2 * STABLE_S
# The pauses between the attempts of a shard grow from 4 minutes to 8.5 hours.
DOUBLINGS_MAX: Final = 8
FORGOTTEN_AFTER_S: Final = 24 * 3600.0
# The scheduler briefly reports a Pod as unschedulable while its volume is provisioned.
SCHEDULING_S: Final = 60.0
# For the image pull, the full sync and the search indexes of a large shard.
CATCHING_UP_S: Final = 3600.0


def with_member_move(spec: ClusterSpec, view: ClusterView, now_s: float) -> ClusterView:
    """Return the view with the next step of the recorded move, if that move can continue.

    After a fault or a change of the spec, the move ends, and the usual rules remove any surplus member.
    """
    row = next((one for one in _rows(view) if one.get("members") and one["shard"] < len(view.shards)), None)
    if row is None:
        return view
    shard = view.shards[row["shard"]]
    members = [one for one in shard.staying if one.pod.uid in row["members"]]
    replica = next((one for one in members if one.pod.name == row["pod"] and one is not shard.master), None)
    is_intact = len(members) == len(row["members"]) == spec.members_per_shard and shard.master in members
    added = next((one for one in shard.staying if one not in members), None)
    if replica is None or not is_intact or any(must_be_replaced(view, one) for one in shard.staying):
        if added is None or added.pod.node or len(shard.staying) <= spec.members_per_shard:
            return view
        # Those rules would wait for a Pod that may never get a node.
        failure = f"Shard {shard.index} has changed during the move."
        return replace(view, member_move=MemberMove(shard.index, (), added.pod.uid, added.pod.uid, failure))
    refusals = [one for one in view.seen.api_refusals if one.shard == shard.index and added is None]
    if refusals:  # The cluster does not need this member, so a quota is no blocker.
        others = tuple(one for one in view.seen.api_refusals if one not in refusals)
        view = replace(view, seen=replace(view.seen, api_refusals=others))
        failure = f"The Kubernetes API rejected {refusals[0].subject}: {refusals[0].text}"
    else:
        waited_s = now_s - (seconds(row["at"]) or 0.0)
        failure = _failure(Layout(spec, view), shard, members, replica, added, waited_s)
    if failure := row.get("message") or failure:
        move = MemberMove(shard.index, leaving_uid=added.pod.uid if added else "", failure=failure)
    elif len(caught_up_replicas(shard)) > spec.replicas_per_shard:
        move = MemberMove(shard.index, leaving_uid=replica.pod.uid)
    else:
        move = MemberMove(shard.index, hostnames=tuple(row["nodes"]))
    return replace(view, member_move=replace(move, added_uid=added.pod.uid if added else ""))


def move_members(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Update `status.memberMoves`, and start a move if none is running."""
    rows = {
        row["shard"]: _advanced(view, row, draft)
        for row in _rows(view)
        if now_s - (seconds(row["at"]) or 0.0) < FORGOTTEN_AFTER_S
    }
    is_quiet = view.member_move is None and not view.is_window_closed and stable_for_s(view, now_s) >= QUIET_S
    if is_quiet and is_settled(spec, view, draft) and (found := _next_move(spec, view, rows, now_s)):
        index = found.replica.shard
        rows[index] = {
            "shard": index,
            "pod": found.replica.pod.name,
            "attempts": rows.get(index, {}).get("attempts", 0) + 1,
            "at": rfc3339(now_s),
            "nodes": [one.labels.get(HOSTNAME_LABEL, one.name) for one in found.nodes],
            "members": [one.pod.uid for one in view.shards[index].staying],
        }
        text = (
            f"Replacing Pod {found.replica.pod.name} to spread the members. The new Pod prefers "
            f"{named('node', [one.name for one in found.nodes])}."
        )
        draft.actions.append(RecordEvent("Normal", "MovingMember", text))
        draft.requeue(WAITING_S)
    draft.member_moves = [rows[index] for index in sorted(rows)]


def describe_member_moves(view: ClusterView, draft: Draft) -> list[Row]:
    """Return `status.memberMoves`."""
    return _rows(view) if draft.member_moves is None else draft.member_moves


def _rows(view: ClusterView) -> list[Row]:
    return list(view.seen.status.get(FIELD) or ())


def _failure(
    layout: Layout,
    shard: Shard,
    members: list[Server],
    replica: Server,
    added: Server | None,
    waited_s: float,
) -> str:
    if added is None or not added.pod.node:
        cause = "" if added is None else added.pod.unschedulable
        return sentences("No node has taken the new Pod", cause) if waited_s >= SCHEDULING_S else ""
    if not layout.gain(shard, members, replica, layout.place_of(added)):
        return f"The scheduler chose node {added.pod.node}, which does not improve the spread."
    return f"The replicas of shard {shard.index} have not caught up." if waited_s >= CATCHING_UP_S else ""


def _advanced(view: ClusterView, row: Row, draft: Draft) -> Row:
    """Return a row after this reconcile, and remove the member that a failed move has added."""
    move = view.member_move
    ended = {name: value for name, value in row.items() if name not in ("members", "nodes")}
    if move is None or move.shard != row["shard"]:
        return ended
    draft.requeue(WAITING_S)
    if not move.failure:
        return row
    if "message" not in row:
        text = sentences(f"Pod {row['pod']} stays on its node for now", move.failure)
        draft.actions.append(RecordEvent("Normal", "MemberNotMoved", text))
        return {**row, "message": move.failure}
    # The rule for surplus members waits until it has seen every member.
    for one in view.shards[move.shard].staying:
        if one.pod.uid == move.leaving_uid and one.status is None:
            draft.do(pod_deletion(one, f"Deleted the additional Pod {one.pod.name}. {move.failure}"))
            return ended
    return row if move.leaving_uid else ended


def _next_move(
    spec: ClusterSpec, view: ClusterView, rows: Mapping[int, Row], now_s: float
) -> Improvement | None:
    layout = Layout(spec, view)
    due = [one for one in view.shards if now_s >= _retry_at_s(rows.get(one.index)) and layout.is_crowded(one)]
    if not due:
        return None
    nodes = [
        one
        for one in usable_nodes(spec, view)
        if one.open_since_s is not None and now_s - one.open_since_s >= QUIET_S
    ]
    # The newest nodes are the most likely to have room, and to outlast an upgrade of the pool.
    nodes.sort(key=lambda one: (-(one.open_since_s or 0.0), one.name))
    due.sort(key=lambda shard: len({one.pod.node for one in shard.staying}))  # The greatest risk first.
    return next(filter(None, (layout.improvement(one, nodes) for one in due)), None)


def _retry_at_s(row: Row | None) -> float:
    if row is None:
        return 0.0
    return (seconds(row["at"]) or 0.0) + QUIET_S * (1 << min(int(row["attempts"]), DOUBLINGS_MAX))
