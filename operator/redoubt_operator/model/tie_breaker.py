"""`status.tieBreaker`: the failure domain of each member, and the members that the operator has excluded.

    Joining -> Armed -> Fencing -> Fenced
       +--------------> Excluded

A readmitted member starts again as Joining. See docs/decisions/0055-kubernetes-breaks-ties.md.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

STATUS_FIELD: Final = "tieBreaker"


class State(StrEnum):
    """What the operator knows about a member's lease."""

    JOINING = "Joining"  # The member has not confirmed its witnesses.
    ARMED = "Armed"  # The member stops writing without its witnesses.
    FENCING = "Fencing"  # The member is excluded, and its lease is running out.
    FENCED = "Fenced"  # The member is excluded, and accepts no writes.
    EXCLUDED = "Excluded"  # The member is excluded, but may still accept writes.


@dataclass(frozen=True, slots=True)
class Entry:
    """One member in the record."""

    node_id: str
    pod: str
    pod_uid: str
    domain: str
    state: State = State.JOINING
    master_epoch: int = -1  # The config epoch under which an excluded member was a master.
    is_returning: bool = False  # The next version readmits the member.

    @property
    def is_excluded(self) -> bool:
        return self.state not in (State.JOINING, State.ARMED)


@dataclass(frozen=True, slots=True)
class Record:
    """The operator's decision. Servers reject a lower version than they have."""

    version: int = 0
    entries: tuple[Entry, ...] = ()

    @property
    def active(self) -> tuple[Entry, ...]:
        return tuple(one for one in self.entries if not one.is_excluded)

    @property
    def excluded_ids(self) -> frozenset[str]:
        return frozenset(one.node_id for one in self.entries if one.is_excluded)

    def find(self, node_id: str) -> Entry | None:
        return next((one for one in self.entries if one.node_id == node_id), None)

    def witnesses(self, entry: Entry | None) -> frozenset[str]:
        """Return the IDs of the active members in other domains. An unlisted member has no witnesses."""
        return frozenset(one.node_id for one in self.active if entry and one.domain != entry.domain)


def read_record(status: Mapping[str, Any]) -> Record:
    """Return the record in a cluster's status."""
    found = status.get(STATUS_FIELD) or {}
    return Record(found.get("version", 0), tuple(_read_entry(row) for row in found.get("members", ())))


def _read_entry(row: Mapping[str, Any]) -> Entry:
    identity = row["nodeId"], row["pod"], row["podUid"], row["domain"]
    return Entry(*identity, State(row["state"]), row.get("masterEpoch", -1), row.get("returning", False))


def format_record(record: Record) -> dict[str, Any]:
    """Return the value of the status field."""
    return {"version": record.version, "members": [_format_entry(one) for one in record.entries]}


def _format_entry(entry: Entry) -> dict[str, Any]:
    return {
        "nodeId": entry.node_id,
        "pod": entry.pod,
        "podUid": entry.pod_uid,
        "domain": entry.domain,
        "state": entry.state.value,
        **({"masterEpoch": entry.master_epoch} if entry.master_epoch >= 0 else {}),
        **({"returning": True} if entry.is_returning else {}),
    }
