"""The journal of planned slot migrations, which is stored in `status.moves`.

The planner computes a slot placement once and records all its migrations. Each reconcile then compares the
rows with the servers' slot maps. The maps say where a slot is, and the journal says what was decided, so a
restarted operator continues the same migrations. A migration starts only after its row has been read back
from the status. A row is complete when the target owns the slots, no matter how they got there.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final

from redoubt_operator.model.slots import SlotRange, format_slots, parse_slots

PLANS_MOVES: Final = "PlansMoves"
"""The reason of condition Reconciling while a slot placement is being planned."""
REBALANCE_PENDING: Final = "rebalancePending"  # In `status.autoscaling`: the autoscaler's own request.
DEFERRED: Final = "Deferred"  # The result of a rebalance that waits for the maintenance window.


class MigrationState(StrEnum):
    """The progress of a planned migration."""

    WAITING = "Waiting"  # To be started or retried.
    MOVING = "Moving"  # The source is sending the slots.
    MOVED = "Moved"  # The target owns the slots.


@dataclass(frozen=True, slots=True)
class PlannedMigration:
    """One row of the journal: slots to migrate from one shard to another."""

    source: int
    target: int
    slots: tuple[SlotRange, ...]
    state: MigrationState = MigrationState.WAITING
    keys: int | None = None  # The number of keys in the slots at planning time.
    failures: int = 0
    retry_at: str = ""  # RFC 3339. Set after a failure.
    message: str = ""  # The last failure.

    @property
    def is_over(self) -> bool:
        return self.state is MigrationState.MOVED

    @property
    def slot_count(self) -> int:
        return sum(len(one) for one in self.slots)

    def __str__(self) -> str:
        return f"{self.slot_count} slots from shard {self.source} to shard {self.target}"


@dataclass(frozen=True, slots=True)
class MigrationJournal:
    """The recorded decisions about slot placement."""

    target_shards: int | None = None  # The number of shards after the migrations.
    moves: tuple[PlannedMigration, ...] = ()
    rebalance: Mapping[str, Any] | None = None  # The last rebalance request and its result.

    @property
    def unfinished(self) -> tuple[PlannedMigration, ...]:
        return tuple(move for move in self.moves if not move.is_over)

    def with_moves(self, moves: Iterable[PlannedMigration]) -> MigrationJournal:
        return replace(self, moves=tuple(moves))


def read_journal(status: Mapping[str, Any]) -> MigrationJournal:
    """Read the journal from the status. Invalid rows are skipped."""
    target = status.get("targetShards")
    rebalance = status.get("lastRebalance")
    return MigrationJournal(
        target_shards=target if isinstance(target, int) and target > 0 else None,
        moves=tuple(move for row in status.get("moves") or () if (move := _read_migration(row)) is not None),
        rebalance=rebalance if isinstance(rebalance, Mapping) else None,
    )


def is_planning(status: Mapping[str, Any]) -> bool:
    """Return whether this reconcile plans a slot placement, and therefore needs slot statistics."""
    conditions = status.get("conditions") or ()
    return any(isinstance(one, Mapping) and one.get("reason") == PLANS_MOVES for one in conditions)


def is_migrating(status: Mapping[str, Any]) -> bool:
    """Return whether the masters must be queried about slot migrations.

    A migration to a shard without slots can outlast its row in `status.moves`, if its outcome is unknown.
    """
    return bool(status.get("moves")) or not all(row.get("slots") for row in status.get("shards") or ())


def format_migration(move: PlannedMigration) -> dict[str, Any]:
    """Return a row of `status.moves`."""
    row: dict[str, Any] = {
        "from": move.source,
        "to": move.target,
        "slots": format_slots(move.slots),
        "count": move.slot_count,
        "state": move.state.value,
    }
    if move.keys is not None:
        row["keys"] = move.keys
    if move.failures:
        row["failures"] = move.failures
        row["message"] = move.message
    if move.retry_at:
        row["retryAt"] = move.retry_at
    return row


def progress(moves: Iterable[PlannedMigration]) -> str:
    """Summarize unfinished migrations in a sentence, or return an empty string if there are none."""
    rows = tuple(moves)
    open_rows = [move for move in rows if not move.is_over]
    if not open_rows:
        return ""
    under_way = [move for move in open_rows if move.state is MigrationState.MOVING]
    done = f"({len(rows) - len(open_rows)} of {len(rows)} migrations done)."
    if len(under_way) == 1:
        return f"Migrating {under_way[0]} {done}"
    slots = sum(move.slot_count for move in under_way or open_rows)
    if under_way:
        return f"Moving {slots} slots in {len(under_way)} parallel migrations {done}"
    return f"Waiting to migrate {slots} slots {done}"


def _read_migration(row: Any) -> PlannedMigration | None:
    if not isinstance(row, Mapping):
        return None
    source, target, slots = row.get("from"), row.get("to"), parse_slots(str(row.get("slots", "")))
    if not isinstance(source, int) or not isinstance(target, int) or not slots:
        return None
    state = str(row.get("state"))
    return PlannedMigration(
        source=source,
        target=target,
        slots=slots,
        state=MigrationState(state) if state in list(MigrationState) else MigrationState.WAITING,
        keys=row.get("keys"),
        failures=int(row.get("failures") or 0),
        retry_at=str(row.get("retryAt") or ""),
        message=str(row.get("message") or ""),
    )
