"""`--cluster fix`: close open slots and assign uncovered slots to masters.

An open slot is an interrupted migration. If exactly one node is migrating the slot and one is importing it,
the migration is completed. Otherwise all keys move to one owner and every node marks the slot stable. An
uncovered slot goes to the node with most of its keys or, if empty, to the master with the fewest slots.

The slots of an unreachable master look uncovered, so fixing them needs
--cluster-fix-with-unreachable-masters. Source: the redis-cli page of the Redis documentation.
"""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Final

from redoubt.cli.cluster.check import check, owners_by_slot
from redoubt.cli.cluster.confirmation import confirm
from redoubt.cli.cluster.create import wait_until_served
from redoubt.cli.cluster.slot_migration import MigrateOptions, move_keys, move_slot, parse_migrate_options
from redoubt.cli.cluster.view import Cluster
from redoubt.cli.options import Options
from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.nodes import ClusterError, Node

# Gossip spreads a change to all nodes within a second or two.
AGREEMENT_S_MAX: Final = 10.0
AGREEMENT_POLL_S: Final = 0.1


def fix(options: Options, cluster: Cluster) -> int:
    """Repair the cluster and return the exit code. Raises ClusterError."""
    searches_owners = "--cluster-search-multiple-owners" in options.mode_options
    check(cluster, searches_owners)
    migrate_options = parse_migrate_options(options)
    open_slots, uncovered = cluster.open_slots(), cluster.uncovered_slots()
    is_allowed = "--cluster-fix-with-unreachable-masters" in options.mode_options
    if cluster.unreachable_masters and (open_slots or uncovered) and not is_allowed:
        raise ClusterError(
            f"*** Fixing slots with {cluster.unreachable_masters} unreachable masters is dangerous: their "
            "slots appear to be uncovered and would be reassigned to the reachable masters. This can cause "
            "data loss and is rarely what you want to do. If you really want to proceed use the "
            "--cluster-fix-with-unreachable-masters option."
        )
    # Cover slots first. An uncovered slot keeps the cluster down, and MIGRATE fails in that state.
    scattered = cover_slots(options, cluster, uncovered) if uncovered else []
    if uncovered and not cluster.uncovered_slots():
        wait_until_served(cluster.masters)
    for slot in open_slots:
        close_slot(cluster, slot, migrate_options)
    for slot in scattered:
        consolidate_slot(
            cluster, slot, next(node for node in cluster.masters if slot in node.slots), migrate_options
        )
    if searches_owners:
        for slot, owners in owners_by_slot(cluster).items():
            print(f">>> Fixing multiple owners for slot {slot}...")
            consolidate_slot(cluster, slot, node_with_most_keys(owners, slot), migrate_options)
    cluster.load()
    deadline = time.monotonic() + AGREEMENT_S_MAX
    while not cluster.is_agreed() and time.monotonic() < deadline:
        time.sleep(AGREEMENT_POLL_S)
    return 1 if cluster.open_slots() or cluster.uncovered_slots() else 0


def node_with_most_keys(nodes: list[Node], slot: int) -> Node:
    """Return the node with the most keys in a slot."""
    return max(nodes, key=lambda node: node.keys_in_slot(slot))


def close_slot(cluster: Cluster, slot: int, migrate_options: MigrateOptions) -> None:
    """Complete or roll back an interrupted slot migration."""
    print(f">>> Fixing open slot {slot}")
    masters = cluster.masters
    migrating = [node for node in masters if slot in node.migrating]
    importing = [node for node in masters if slot in node.importing]
    print(f"Set as migrating in: {','.join(node.address for node in migrating)}")
    print(f"Set as importing in: {','.join(node.address for node in importing)}")
    owners = [node for node in masters if slot in node.slots]
    if len(owners) == len(migrating) == len(importing) == 1 and owners == migrating:
        source, target = migrating[0], importing[0]
        if source.migrating[slot] == target.id:
            print(f">>> Case 1: Moving slot {slot} from {source.address} to {target.address}")
            # Clients use the source's key for as long as it exists, so a duplicate on the target is stale.
            move_slot(cluster, source, target, slot, replace(migrate_options, replaces=True))
            source.slots.discard(slot)
            target.slots.add(slot)
            _clear_open_slot(cluster, slot)
            return
    if not owners:
        print(">>> No single clear owner for the slot, selecting an owner by # of keys...")
    consolidate_slot(cluster, slot, node_with_most_keys(owners or masters, slot), migrate_options)


def consolidate_slot(cluster: Cluster, slot: int, owner: Node, migrate_options: MigrateOptions) -> None:
    """Give a slot and all its keys to one owner, and mark the slot stable on every master."""
    if slot not in owner.slots:
        print(f"*** Configuring {owner.address} as the slot owner")
    assign_slot(owner, slot)
    for node in cluster.masters:
        if node is owner:
            continue
        if node.keys_in_slot(slot):
            print(f">>> Moving all the {slot} slot keys to its owner {owner.address}")
            if slot not in node.slots:
                # A node migrates keys only for a slot that it owns or imports.
                node.execute("CLUSTER", "SETSLOT", slot, "IMPORTING", owner.id)
            move_keys(node, owner, slot, migrate_options)
        print(f">>> Setting {slot} as STABLE in {node.address}")
        node.execute_checked("CLUSTER", "SETSLOT", slot, "STABLE")
        node.execute("CLUSTER", "SETSLOT", slot, "NODE", owner.id)
        node.slots.discard(slot)
    _clear_open_slot(cluster, slot)


def assign_slot(node: Node, slot: int) -> None:
    """Assign a slot to a node and bump the config epoch, so that the claim wins."""
    if slot not in node.slots:
        node.execute("CLUSTER", "DELSLOTS", slot)  # This fails harmlessly if the node sees no owner.
        node.execute_checked("CLUSTER", "ADDSLOTS", slot)
    node.execute_checked("CLUSTER", "SETSLOT", slot, "STABLE")
    node.execute_checked("CLUSTER", "BUMPEPOCH")
    node.slots.add(slot)


def _clear_open_slot(cluster: Cluster, slot: int) -> None:
    for node in cluster.nodes:
        node.migrating.pop(slot, None)
        node.importing.pop(slot, None)


def cover_slots(options: Options, cluster: Cluster, slots: list[int]) -> list[int]:
    """Assign each uncovered slot to the master with most of its keys, or with the fewest slots.

    Return the slots that still have keys on other masters.
    """
    print(f">>> Fixing slots coverage...\n{len(slots)} of {SLOTS} slots are not covered.")
    holders: dict[int, list[Node]] = {slot: [] for slot in slots}
    for node in cluster.masters:
        for slot in slots:
            if node.keys_in_slot(slot):
                holders[slot].append(node)
    kinds = (
        ("no keys across the cluster", "covering with a random node"),
        ("keys in just one node", "covering with those nodes"),
        ("keys in multiple nodes", "moving keys into a single node"),
    )
    for kind, (have, question) in enumerate(kinds):
        chosen = [slot for slot in slots if min(len(holders[slot]), 2) == kind]
        if not chosen:
            continue
        print(f"The following uncovered slots have {have}:\n{','.join(map(str, chosen))}")
        if not confirm(options, f"Fix these slots by {question}?"):
            continue
        for slot in chosen:
            owner = (
                node_with_most_keys(holders[slot], slot)
                if holders[slot]
                else min(cluster.masters, key=lambda n: len(n.slots))
            )
            print(f">>> Covering slot {slot} with {owner.address}")
            assign_slot(owner, slot)
    uncovered = set(cluster.uncovered_slots())
    return [slot for slot in slots if len(holders[slot]) > 1 and slot not in uncovered]
