"""Load the view of a cluster that the `--cluster` subcommands work on.

The entry node lists the other nodes. Each node then reports its own slots, because only the node itself knows
its migrating and importing slots. Nothing here changes the cluster.
"""

from __future__ import annotations

from dataclasses import replace

from redoubt.cli.options import Options
from redoubt.data.key_slot import SLOTS
from redoubt.toolkit.connection import Client
from redoubt.toolkit.nodes import UNREACHABLE_FLAGS, ClusterError, Node, slots_of


def node_at(options: Options, address: str) -> Node:
    """Return an unconnected node for `host:port`. Raises ClusterError."""
    host, _, port = address.partition("@")[0].rpartition(":")
    if not host or not port.isdigit():
        raise ClusterError(f"Invalid address format: {address}")
    # Ignore -s, which names another server. The reply parsing expects RESP2.
    return Node(Client(replace(options, socket_path="", protocol=2), host.strip("[]"), int(port)))


class Cluster:
    """All reachable nodes, starting with the entry node."""

    def __init__(self, options: Options, entry: Node) -> None:
        """Load the nodes. Raises ClusterError if the entry node is unreachable."""
        self.options = options
        self.entry = entry
        self.nodes: list[Node] = []
        self.unreachable_masters = 0
        self.load()

    def load(self) -> None:
        """Query all nodes again."""
        require_cluster_mode(self.entry)
        known = {node.id: node for node in self.nodes}
        lines = self.entry.refresh()
        self.nodes = [self.entry]
        self.unreachable_masters = 0
        for words in lines:
            flags = set(words[2].split(","))
            if "myself" in flags:
                continue
            node = known.get(words[0]) or node_at(self.options, words[1].partition(",")[0])
            try:
                if flags & UNREACHABLE_FLAGS:
                    raise ClusterError("")
                node.refresh()
                self.nodes.append(node)
            except ClusterError as error:
                self.unreachable_masters += "master" in flags and len(words) > 8
                if str(error):
                    print(error)
        for node in self.nodes:
            if not node.is_redoubt:
                node.is_redoubt = "redoubt_version:" in node.text("INFO", "server")

    @property
    def masters(self) -> list[Node]:
        """The masters, including those without slots."""
        return [node for node in self.nodes if node.is_master]

    def by_id(self, id_: str) -> Node | None:
        return next((node for node in self.nodes if node.id == id_.lower()), None)

    def by_id_prefix(self, prefix: str) -> Node | None:
        """Find a node by ID prefix. Use this only to move slots: a wrong match must never remove a node."""
        return next((node for node in self.nodes if prefix and node.id.startswith(prefix.lower())), None)

    def replicas_of(self, master: Node) -> list[Node]:
        return [node for node in self.nodes if node.master_id == master.id]

    def is_agreed(self) -> bool:
        """Return whether all nodes report the same slot map."""
        views = set()
        for node in self.nodes:
            lines = [line.split() for line in node.text("CLUSTER", "NODES").splitlines() if line]
            views.add(
                tuple(
                    sorted((words[0], tuple(sorted(slots_of(words)))) for words in lines if slots_of(words))
                )
            )
        return len(views) == 1

    def open_slots(self) -> list[int]:
        """Return the slots that any node is migrating or importing."""
        return sorted({slot for node in self.nodes for slot in (*node.migrating, *node.importing)})

    def uncovered_slots(self) -> list[int]:
        """Return the slots that no master owns."""
        return sorted(set(range(SLOTS)).difference(*(node.slots for node in self.masters)))


def require_cluster_mode(node: Node) -> None:
    """Raise ClusterError unless the server runs in cluster mode."""
    if "cluster_enabled:1" not in node.text("INFO", "cluster"):
        raise ClusterError(f"[ERR] Node {node.address} is not configured as a cluster node.")
