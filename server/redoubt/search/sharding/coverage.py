"""Prove that the partial results of a query cover every slot exactly once.

The coordinator asks a node for a `Share`: an explicit set of slots. The node answers only for the slots that
it serves, and names them in a `Receipt`. The other slots become missing again. A slot is in at most one share
at a time, so a stale slot map can delay a query, but cannot drop or double a document.

During a key-by-key migration, the keys of an open slot are on two nodes. The source answers first and lists
the keys that it covered. The target then answers for the rest of the slot. Keys only move from the source to
the target, so the target has every key that the source lacked.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import ALL_SLOTS, bitmap_to_mask, mask_to_bitmap


@dataclass(frozen=True, slots=True)
class Share:
    """The slots that one node is asked for. `covered_keys` has the keys to leave out of each open slot."""

    slots: int
    covered_keys: dict[int, list[bytes]] = field(default_factory=dict)
    is_repeat: bool = False  # the node has another share of the same query

    def to_wire(self) -> list[Any]:
        return [mask_to_bitmap(self.slots), list(self.covered_keys.items()), self.is_repeat]

    @staticmethod
    def from_wire(fields: list[Any]) -> Share:
        bitmap, covered_keys, is_repeat = fields
        return Share(bitmap_to_mask(bitmap) & ALL_SLOTS, dict(covered_keys), is_repeat)


@dataclass(frozen=True, slots=True)
class Receipt:
    """The slots that a node answered for. `open_slots` lists (slot, ID of the target, covered keys)."""

    slots: int
    open_slots: list[tuple[int, str, list[bytes]]] = field(default_factory=list)

    def to_wire(self) -> list[Any]:
        return [mask_to_bitmap(self.slots), self.open_slots]

    @staticmethod
    def from_wire(fields: list[Any]) -> Receipt:
        bitmap, open_slots = fields
        return Receipt(bitmap_to_mask(bitmap), open_slots)


class Coverage:
    """The state of each slot in one query: missing, in a share, or covered."""

    def __init__(self) -> None:
        self.missing = ALL_SLOTS
        self._covered = 0
        self._covered_keys: dict[int, list[bytes]] = {}
        self._target_ids: dict[int, str] = {}

    @property
    def is_complete(self) -> bool:
        return self._covered == ALL_SLOTS

    def assign(self, topology: Topology) -> dict[ClusterNode, Share]:
        """Divide the missing slots among the nodes. Slots without an owner stay missing."""
        assigned: dict[ClusterNode, int] = {}
        for slot, target_id in self._target_ids.items():
            if (target := topology.find(target_id)) is not None:
                assigned[target] = assigned.get(target, 0) | 1 << slot
                self.missing &= ~(1 << slot)
        # If the target declines, the slot's owner is asked next.
        self._target_ids = {}
        for owner in topology.owners_of(self.missing):
            assigned[owner] = assigned.get(owner, 0) | (owner.slots & self.missing)
            self.missing &= ~owner.slots
        return {node: self._share(slots) for node, slots in assigned.items()}

    def record(self, share: Share, receipt: Receipt) -> None:
        """Account for a node's answer. An empty receipt gives the whole share back."""
        assert not receipt.slots & (self._covered | ~share.slots), "a node answers only for its share"
        whole = receipt.slots
        for slot, target_id, keys in receipt.open_slots:
            whole &= ~(1 << slot)
            self._covered_keys[slot] = self._covered_keys.get(slot, []) + keys
            self._target_ids[slot] = target_id
        self._covered |= whole
        self.missing |= share.slots & ~whole

    def _share(self, slots: int) -> Share:
        return Share(slots, {slot: keys for slot, keys in self._covered_keys.items() if slots >> slot & 1})
