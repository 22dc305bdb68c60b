"""Handle the annotation `redoubt.dev/switchover: "<shard>[/<pod>] [token]"`.

Each value is handled once, even across operator restarts. The first reconcile chooses the target Pod and
records the request as Accepted in `status.lastSwitchover`. Only later reconciles act, always towards the
recorded Pod, until the result is Done or Failed. An impossible request is Refused at once, with a reason. A
new token repeats a request.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.names import ANNOTATION_SWITCHOVER
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.draft import SOON_S, Draft
from redoubt_operator.plan.core.origin import REQUEST_LENGTH_MAX, pending_request
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import (
    best_candidate,
    caught_up_replicas,
    is_on_cordoned_node,
    switch_over,
    why_not_caught_up,
)

TIMEOUT_S: Final = 60.0  # Three switchover deadlines.

ACCEPTED: Final = "Accepted"
DONE: Final = "Done"
REFUSED: Final = "Refused"
FAILED: Final = "Failed"

Row = Mapping[str, Any]
Flaws = Mapping[str, str]  # Why a member could not serve as the master, by the name of its Pod.


def handle_switchover_request(view: ClusterView, flaws: Flaws, draft: Draft, now_s: float) -> None:
    """Take the next step of the requested switchover, unless the switchover has finished."""
    request = pending_request(view.seen, ANNOTATION_SWITCHOVER)[:REQUEST_LENGTH_MAX]
    last: Row = view.seen.status.get("lastSwitchover") or {}
    if last.get("result") == ACCEPTED:
        draft.switchover = _continue(view, last, draft, now_s)
    elif request and last.get("request") != request:
        draft.switchover = _accept_or_refuse(view, flaws, request, draft, now_s)


def _accept_or_refuse(
    view: ClusterView, flaws: Flaws, request: str, draft: Draft, now_s: float
) -> Row | None:
    """Accept or refuse a new request. Return None while the shard is busy."""
    where, _, wanted = request.split()[0].partition("/")
    index = int(where) if where.isdecimal() else len(view.shards)
    row: dict[str, Any] = {"request": request, "at": rfc3339(now_s)}
    if index >= len(view.shards):
        return row | {"result": REFUSED, "message": f"Shard {where} does not exist."}
    shard, row["shard"] = view.shards[index], index
    if draft.is_busy(index):
        draft.requeue(SOON_S)
        return None
    refusal = _refusal(view, shard, wanted)
    if refusal:
        return row | {"result": REFUSED, "message": refusal}
    assert shard.master is not None
    row["from"] = shard.master.pod.name
    able = _candidates(view, shard, wanted)
    candidate = best_candidate(view, [one for one in able if one.pod.name not in flaws] or able)
    if candidate is None:
        row["to"] = wanted
        return row | {"result": DONE, "message": f"Pod {wanted} is already the master of shard {index}."}
    if flaw := flaws.get(candidate.pod.name):
        return row | {"result": REFUSED, "message": flaw}
    draft.busy.add(index)
    draft.requeue(SOON_S)
    row["to"] = candidate.pod.name
    message = f"Switching over shard {index} from Pod {shard.master.pod.name} to Pod {candidate.pod.name}."
    return row | {"result": ACCEPTED, "message": message}


def _refusal(view: ClusterView, shard: Shard, wanted: str) -> str:
    """Explain why a request must be refused, or return ""."""
    if shard.master is None:
        return f"Shard {shard.index} has no master."
    if view.is_moving(shard.index):
        return f"Shard {shard.index} is migrating slots."
    pod = next((one for one in shard.servers if one.pod.name == wanted), None)
    if wanted and pod is None:
        return f"Shard {shard.index} has no Pod {wanted}."
    if pod is shard.master:
        return ""
    if pod is not None and pod not in caught_up_replicas(shard):
        return f"Pod {wanted} {why_not_caught_up(shard, pod)}."
    if not _candidates(view, shard, wanted):
        return f"No replica of shard {shard.index} is in sync."
    return ""


def _candidates(view: ClusterView, shard: Shard, wanted: str) -> list[Server]:
    """Return the named Pod, or else all caught-up replicas. Prefer nodes that are not cordoned."""
    able = [one for one in caught_up_replicas(shard) if wanted in ("", one.pod.name)]
    return [one for one in able if not is_on_cordoned_node(view, one)] or able


def _continue(view: ClusterView, row: Row, draft: Draft, now_s: float) -> Row:
    """Advance an accepted request, and return its new status row."""
    index, candidate_name = int(row.get("shard", 0)), str(row.get("to", ""))
    draft.requeue(SOON_S)
    if index >= len(view.shards):
        return _with_result(row, FAILED, f"Shard {index} no longer exists.", now_s)
    shard = view.shards[index]
    master = shard.master
    if master is not None and master.pod.name == candidate_name:
        return _with_result(row, DONE, f"Pod {candidate_name} is now the master of shard {index}.", now_s)
    if master is not None and master.pod.name != row.get("from"):
        return _with_result(
            row, FAILED, f"Pod {master.pod.name} became the master of shard {index} instead.", now_s
        )
    candidate = next((one for one in shard.servers if one.pod.name == candidate_name), None)
    accepted_s = seconds(str(row.get("at", "")))
    if candidate is None or accepted_s is None or now_s - accepted_s > TIMEOUT_S:
        return _with_result(row, FAILED, f"Pod {candidate_name} {_why_not(shard, candidate)}.", now_s)
    if master is not None and candidate in caught_up_replicas(shard) and not draft.is_busy(index):
        switch_over(
            shard,
            candidate,
            f"Switching over to Pod {candidate_name} as requested by annotation: {row.get('request')}",
            draft,
        )
    draft.busy.add(index)
    return row


def _why_not(shard: Shard, candidate: Server | None) -> str:
    if candidate is None:
        return "no longer exists"
    if candidate in caught_up_replicas(shard):
        return f"is in sync, but the switchover did not complete within {int(TIMEOUT_S)} s"
    return why_not_caught_up(shard, candidate)


def _with_result(row: Row, result: str, message: str, now_s: float) -> Row:
    return {**row, "result": result, "message": message, "at": rfc3339(now_s)}
