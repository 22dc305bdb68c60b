"""`--cluster check` and `info`: describe the cluster and report slot problems.

The output matches redis-cli, because scripts search it. The other subcommands run the same check.
"""

from __future__ import annotations

from redoubt.cli.cluster.view import Cluster
from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.nodes import Node, ranges


def show_info(cluster: Cluster) -> None:
    """Print the key, slot and replica counts of each master."""
    total = 0
    masters = cluster.masters
    for node in masters:
        keys = sum(node.key_counts().values())
        total += keys
        print(
            f"{node.address} ({node.id[:8]}...) -> {keys} keys | {len(node.slots)} slots | "
            f"{len(cluster.replicas_of(node))} slaves."
        )
    print(f"[OK] {total} keys in {len(masters)} masters.")
    print(f"{total / SLOTS:.2f} keys per slot on average.")


def describe_node(node: Node, replicas: int) -> str:
    """Format a node's role, ID, address and slots."""
    slots = ",".join(
        f"[{first}]" if first == last else f"[{first}-{last}]" for first, last in ranges(node.slots)
    )
    lines = [
        f"{'M' if node.is_master else 'S'}: {node.id} {node.address}",
        f"   slots:{slots} ({len(node.slots)} slots) {','.join(node.flags)}",
    ]
    if node.master_id:
        lines.append(f"   replicates {node.master_id}")
    elif replicas:
        lines.append(f"   {replicas} additional replica(s)")
    return "\n".join(lines)


def check(cluster: Cluster, searches_owners: bool = False) -> list[str]:
    """Print the nodes and any problems. Return the errors."""
    errors = []
    print(f">>> Performing Cluster Check (using node {cluster.entry.address})")
    for node in cluster.nodes:
        print(describe_node(node, len(cluster.replicas_of(node))))
    if cluster.is_agreed():
        print("[OK] All nodes agree about slots configuration.")
    else:
        errors.append("[ERR] Nodes don't agree about configuration!")
        print(errors[-1])
    print(">>> Check for open slots...")
    for node in cluster.nodes:
        for state, slots in (("migrating", node.migrating), ("importing", node.importing)):
            if slots:
                listed = ",".join(map(str, sorted(slots)))
                errors.append(f"[WARNING] Node {node.address} has slots in {state} state {listed}.")
                print(errors[-1])
    if open_slots := cluster.open_slots():
        print(f"[WARNING] The following slots are open: {','.join(map(str, open_slots))}.")
    print(">>> Check slots coverage...")
    if cluster.uncovered_slots():
        errors.append(f"[ERR] Not all {SLOTS} slots are covered by nodes.")
        print(errors[-1] + "\n")
    else:
        print(f"[OK] All {SLOTS} slots covered.")
    if searches_owners:
        errors += check_owners(cluster)
    return errors


def owners_by_slot(cluster: Cluster) -> dict[int, list[Node]]:
    """Return the slots that several masters claim or hold keys for."""
    owners: dict[int, list[Node]] = {}
    masters = cluster.masters
    for slot in range(SLOTS):
        claims = [node for node in masters if slot in node.slots]
        holders = [node for node in masters if node not in claims and slot not in node.importing]
        claims += [node for node in holders if node.keys_in_slot(slot)]
        if len(claims) > 1:
            owners[slot] = claims
    return owners


def check_owners(cluster: Cluster) -> list[str]:
    """Print the slots that have several owners. Return the errors."""
    print(">>> Check for multiple slot owners...")
    errors = []
    for slot, owners in owners_by_slot(cluster).items():
        errors.append(f"[WARNING] Slot {slot} has {len(owners)} owners:")
        print(errors[-1], *[f"    {node.address}" for node in owners], sep="\n")
    if not errors:
        print("[OK] No multiple owners found.")
    return errors
