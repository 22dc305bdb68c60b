"""`--cluster create`: form a cluster from empty nodes, with masters and replicas spread across hosts.

Masters are chosen from the hosts in round-robin order. A replica joins the shard that uses its host least.
The user confirms the plan before any node changes.

Source: the Redis documentation on scaling with Redis Cluster. The slot split matches redis-cli.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from itertools import zip_longest
from typing import Final

from redoubt.cli.cluster.check import check, describe_node
from redoubt.cli.cluster.confirmation import confirm
from redoubt.cli.cluster.view import Cluster, node_at, require_cluster_mode
from redoubt.cli.options import Options
from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.nodes import ClusterError, Node

MASTERS_MIN: Final = 3
# Gossip takes a second or two. A node whose bus port is blocked never joins.
JOIN_S_MAX: Final = 60.0
JOIN_POLL_S: Final = 0.2


def create(options: Options, addresses: list[str], replicas: int) -> int:
    """Create the cluster and return the exit code. Raises ClusterError."""
    nodes = [node_at(options, address) for address in addresses]
    for node in nodes:
        require_cluster_mode(node)
        node.refresh()
        require_empty(node)
    count = len(nodes) // (replicas + 1)
    if count < MASTERS_MIN:
        raise ClusterError(
            "*** ERROR: Invalid configuration for cluster creation.\n"
            "*** Redis Cluster requires at least 3 master nodes.\n"
            f"*** This is not possible with {len(nodes)} nodes and {replicas} replicas per node.\n"
            f"*** At least {MASTERS_MIN * (replicas + 1)} nodes are required."
        )
    print(f">>> Performing hash slots allocation on {len(nodes)} nodes...")
    spread = interleave_by_host(nodes)
    masters = spread[:count]
    for index, (node, slots) in enumerate(zip(masters, split_slots(count), strict=True)):
        node.slots = slots
        print(f"Master[{index}] -> Slots {min(slots)} - {max(slots)}")
    assign_replicas(masters, spread[count:])
    for node in [*masters, *spread[count:]]:
        print(describe_node(node, 0))
    if not confirm(options, "Can I set the above configuration?"):
        return 0
    configure_nodes(nodes, masters)
    cluster = Cluster(options, nodes[0])
    wait_until_agreed(cluster)
    return 1 if check(cluster) else 0


def require_empty(node: Node) -> None:
    """Raise ClusterError if the node has keys or knows other nodes."""
    if "cluster_known_nodes:1\r" not in node.text("CLUSTER", "INFO") or node.key_counts():
        raise ClusterError(
            f"[ERR] Node {node.address} is not empty. Either the node already knows other nodes (check with "
            "CLUSTER NODES) or contains some key in database 0."
        )


def interleave_by_host(nodes: Sequence[Node]) -> list[Node]:
    """Order the nodes round-robin by host."""
    hosts: dict[str, list[Node]] = {}
    for node in nodes:
        hosts.setdefault(node.client.host, []).append(node)
    return [node for turn in zip_longest(*hosts.values()) for node in turn if node is not None]


def split_slots(count: int) -> list[set[int]]:
    """Split all slots into `count` contiguous ranges whose sizes differ by at most one."""
    found = []
    first = 0
    for index in range(count):
        last = SLOTS - 1 if index == count - 1 else round((index + 1) * SLOTS / count - 1)
        found.append(set(range(first, last + 1)))
        first = last + 1
    return found


def assign_replicas(masters: list[Node], others: list[Node]) -> None:
    """Assign a master to each remaining node, avoiding hosts that the shard already uses."""
    shards = {node: [node.client.host] for node in masters}
    for node in others:
        host = node.client.host
        master = min(masters, key=lambda one: (len(shards[one]), shards[one].count(host)))
        print(f"Adding replica {node.address} to {master.address}")
        shards[master].append(host)
        node.master_id = master.id
        node.flags = ["slave"]
    if any(hosts[0] in hosts[1:] for hosts in shards.values()):
        print("[WARNING] Some slaves are in the same host as their master")
    elif any(len(set(hosts)) < len(hosts) for hosts in shards.values()):
        print("[WARNING] Some slaves of the same master are in the same host")


def configure_nodes(nodes: list[Node], masters: list[Node]) -> None:
    """Assign the slots, join the nodes and attach the replicas. Raises ClusterError."""
    for node in masters:
        node.execute_checked("CLUSTER", "ADDSLOTS", *sorted(node.slots))
    print(">>> Nodes configuration updated")
    print(">>> Assign a different config epoch to each node")
    for epoch, node in enumerate(nodes, 1):
        node.execute("CLUSTER", "SET-CONFIG-EPOCH", epoch)
    print(">>> Sending CLUSTER MEET messages to join the cluster")
    for node in nodes[1:]:
        meet(node, nodes[0])
    wait_until_joined(nodes, len(nodes))
    for node in nodes:
        if node.master_id:
            node.execute_checked("CLUSTER", "REPLICATE", node.master_id)
    wait_until_joined(nodes, len(nodes), {node.id: node.master_id for node in nodes})
    wait_until_served(nodes)


def meet(node: Node, other: Node) -> None:
    """Send CLUSTER MEET, with the other node's bus port if that is not the default. Raises ClusterError."""
    own = next(line for line in other.text("CLUSTER", "NODES").splitlines() if "myself" in line)
    bus = own.split()[1].partition(",")[0].rpartition("@")[2]
    words = [bus] if bus.isdigit() and int(bus) != other.client.port + 10_000 else []
    node.execute_checked("CLUSTER", "MEET", other.client.host, other.client.port, *words)


def wait_until_joined(nodes: list[Node], count: int, masters: dict[str, str] | None = None) -> None:
    """Wait until every node knows `count` nodes and the given master of each. Raises ClusterError."""
    print("Waiting for the cluster to join", end="", flush=True)
    _wait(
        lambda: all(_has_joined(node, count, masters or {}) for node in nodes),
        "\n[ERR] The nodes have not joined. Cluster bus ports must be reachable by every node.\n"
        "Remember that cluster bus ports are different from standard instance ports.",
        mark=".",
    )
    print()


def wait_until_served(nodes: list[Node]) -> None:
    """Wait for `cluster_state:ok` on every node, because a client may connect next. Raises ClusterError."""
    _wait(
        lambda: all("cluster_state:ok" in node.text("CLUSTER", "INFO") for node in nodes),
        "[ERR] The nodes have joined, but the cluster is still down.",
    )


def wait_until_agreed(cluster: Cluster) -> None:
    """Wait until all nodes see the same slot map. Raises ClusterError.

    A node can know a peer before it knows the peer's slots, and the next subcommand may start with a check.
    """
    _wait(cluster.is_agreed, "[ERR] The nodes have joined, but don't agree about configuration.")


def _wait(is_done: Callable[[], bool], error: str, mark: str = "") -> None:
    """Poll until `is_done`, printing `mark` after each attempt. Raise ClusterError on timeout."""
    deadline = time.monotonic() + JOIN_S_MAX
    while not is_done():
        if time.monotonic() > deadline:
            raise ClusterError(error)
        print(mark, end="", flush=True)
        time.sleep(JOIN_POLL_S)


def _has_joined(node: Node, count: int, masters: dict[str, str]) -> bool:
    lines = [line.split() for line in node.text("CLUSTER", "NODES").splitlines() if line]
    settled = [words for words in lines if "handshake" not in words[2]]
    return len(settled) >= count and all(masters.get(words[0], "") in ("", words[3]) for words in settled)
