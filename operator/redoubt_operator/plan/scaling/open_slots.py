"""Close slots that CLUSTER SETSLOT left in the migrating or importing state.

An interrupted key-by-key resharding leaves a slot's keys split between two masters. The slot then redirects
clients forever and blocks slot migrations. Manual resharding also opens slots briefly, so the operator closes
a slot only after a minute.

A migration that the source knows of is finished, because only that direction is safe under writes: while keys
return, their owner would take them for missing. If only the importing side knows of the migration, clients
cannot reach its keys, which return to the slot's owner. No key is dropped.

`status.openSlots` records since when each slot has been open.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from redoubt_operator.model.actions import CloseSlot, FinishSlot
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.messages import counted
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.resource.directives import has_save_points
from redoubt_operator.resource.spec import ClusterSpec

OPEN_TIMEOUT_S: Final = 60.0
CLOSED_AT_ONCE_MAX: Final = 16  # Per server and reconcile, to keep the shard's action list short.
SHOWN_MAX: Final = 100


def close_open_slots(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Record the open slots, and close those that have been open for `OPEN_TIMEOUT_S`."""
    before = {
        (str(row.get("pod")), str(row.get("slot"))): str(row.get("since"))
        for row in view.seen.status.get("openSlots") or ()
        if isinstance(row, Mapping)
    }
    rows: list[dict[str, Any]] = []
    importing = {slot for one in view.servers for slot, is_import in open_slots(one) if is_import}
    for server in view.servers:
        overdue = []
        for slot, is_import in open_slots(server):
            since = before.get((server.pod.name, str(slot)), rfc3339(now_s))
            rows.append({"pod": server.pod.name, "slot": slot, "since": since})
            # Close the importing side first. That side may hold keys that the owner lacks.
            if now_s - (seconds(since) or now_s) >= OPEN_TIMEOUT_S and (is_import or slot not in importing):
                overdue.append((slot, is_import))
        _close(spec, view, server, overdue[:CLOSED_AT_ONCE_MAX], draft)
    draft.open_slots = tuple(rows[:SHOWN_MAX])
    if rows:
        draft.requeue(WAITING_S)


def open_slots(server: Server) -> tuple[tuple[int, bool], ...]:
    """Return each open slot of a master, with whether the master imports the slot."""
    mine = server.knows(server.node_id)
    if mine is None or not mine.is_master:
        return ()
    found = []
    for text in mine.open_slots:  # [93->-id] is migrating, and [93-<-id] is importing.
        number, _, rest = text.strip("[]").partition("-")
        if number.isdigit():
            found.append((int(number), rest.startswith("<")))
    return tuple(found)


def _source_of(view: ClusterView, importer: Server, slot: int) -> Server | None:
    """Return the master that is migrating a slot to the importer, or that has assigned the slot to it."""
    for source in (shard.master for shard in view.shards if shard.master is not None):
        own, known = source.knows(source.node_id), source.knows(importer.node_id)
        mine = importer.knows(importer.node_id)
        if own and known and mine and f"[{slot}-<-{source.node_id}]" in mine.open_slots:
            is_migrating = f"[{slot}->-{importer.node_id}]" in own.open_slots
            return source if is_migrating or _includes(known.slots, slot) else None
    return None


def _importer_of(view: ClusterView, source: Server, slot: int) -> Server | None:
    """Return the master that a slot is migrating to, which may have keys even if it is not importing."""
    own = source.knows(source.node_id)
    masters = (shard.master for shard in view.shards if shard.master is not None)
    return next((one for one in masters if own and f"[{slot}->-{one.node_id}]" in own.open_slots), None)


def _includes(slots: Iterable[SlotRange], slot: int) -> bool:
    return any(one.first <= slot <= one.last for one in slots)


def _close(
    spec: ClusterSpec, view: ClusterView, server: Server, slots: list[tuple[int, bool]], draft: Draft
) -> None:
    if not slots or draft.is_busy(server.shard):
        return
    for slot, is_import in slots:
        because = (
            f"Closed slot {slot}, which was left migrating or importing on Pod {server.pod.name} for at "
            f"least {int(OPEN_TIMEOUT_S)} s."
        )
        owner = next((one.master for one in view.shards if one.master and _includes(one.slots, slot)), None)
        source = _source_of(view, server, slot) if is_import else server if owner is server else None
        importer = server if is_import else _importer_of(view, server, slot)
        if source is not None and importer is not None:
            sides = (target(importer), importer.node_id, slot, target(source), source.node_id)
            draft.do(FinishSlot(*sides, because, server.shard), WAITING_S)
            if has_save_points(spec):  # The source may have saved the keys long ago.
                because = f"Saving a snapshot on Pod {importer.pod.name}, which has received slot {slot}."
                draft.do(SaveSnapshot(target(importer), because, server.shard), WAITING_S)
        elif owner is not None:
            return_to = target(owner) if is_import and owner is not server else None
            draft.do(CloseSlot(target(server), slot, return_to, because, server.shard), WAITING_S)
    draft.block(
        Blocker(
            BlockerReason.SLOTS_OPEN,
            f"Pod {server.pod.name} has {counted(len(slots), 'slot')} left in the migrating or importing "
            f"state, starting with slot {slots[0][0]}.",
            "The operator closes open slots automatically. If this persists, run `redis-cli --cluster "
            "check`.",
            server.shard,
        )
    )
