"""The faults of a node that keeps running: cut links, packet loss, and a stalled or slow disk.

Simulated and real nodes share the packet filter rules. Each node has its own nftables chains, so `heal` ends
only the faults of that node. Traffic within a node always passes.
"""

from __future__ import annotations

from abc import ABC, abstractmethod


class NodeFaults(ABC):
    """The node faults of one platform. Every fault lasts until `heal`."""

    def cut_link(self, node: str, peer: str = "", *, is_one_way: bool = False) -> None:
        """Drop the packets between a node and a peer node, or everything else including the API server.

        A one-way cut drops only the packets that `node` sends.
        """
        if peer == node:
            raise RuntimeError(f"cannot cut the link between node {node} and itself")
        sent, received = self._directions(node, peer)
        self._drop(node, [sent] if is_one_way else [sent, received])
        if not peer:
            self.cut_api(node)

    def lose_packets(self, node: str, percent: int) -> None:
        """Drop a random share of the packets in each direction."""
        if not 0 < percent < 100:
            raise RuntimeError(f"the packet loss must be 1 to 99 percent, not {percent}")
        self._drop(node, [f"{one} numgen random mod 100 lt {percent}" for one in self._directions(node, "")])

    @abstractmethod
    def cut_api(self, node: str) -> None:
        """Cut a node off from the API server. Its Pods keep running and stay reachable."""

    @abstractmethod
    def stall_disk(self, node: str) -> None:
        """Keep every write to the node's volumes from reaching the disk."""

    @abstractmethod
    def slow_disk(self, node: str) -> None:
        """Make each fsync of the node's running containers take seconds."""

    @abstractmethod
    def heal(self, node: str) -> None:
        """End all of these faults on a node."""

    @abstractmethod
    def _addresses(self, node: str) -> str:
        """Return the addresses of a node and its Pods as an nftables set. Raise for an unknown node."""

    @abstractmethod
    def _drop(self, node: str, matches: list[str]) -> None:
        """Drop the matching packets until the node is healed."""

    def _directions(self, node: str, peer: str) -> tuple[str, str]:
        own = self._addresses(node)
        others = self._addresses(peer) if peer else f"!= {own}"
        return f"ip saddr {own} ip daddr {others}", f"ip daddr {own} ip saddr {others}"


def drop_rules(table: str, node: str, hook: str, matches: list[str]) -> str:
    """Return an nftables script that adds rules to a node's chain. Without matches, it empties the chain."""
    chain = f"ip {table} {node}-{hook}"
    rules = [f"add rule {chain} {one} drop" for one in matches] or [f"flush chain {chain}"]
    declaration = f"add chain {chain} {{ type filter hook {hook} priority -10; }}"
    return "\n".join([f"add table ip {table}", declaration, *rules, ""])
