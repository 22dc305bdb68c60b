"""The fault provider of the real nodes.

The kernel holds every fault, so one process can inject a fault and another can end it.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from devcluster.faults import Fault, RealnodeFaults
from devcluster.kubelet.file_damage import damage_files
from devcluster.node_faults import NodeFaults
from devcluster.nodes import network
from devcluster.nodes.layout import API_PORT
from devcluster.nodes.machine import Machine, machines
from devcluster.state import State

SLOW_DISK_BYTES_PER_S: Final = 2048  # The smallest fsync writes one page, and takes 2 s.
# A node bridges the packets between its own Pods, and routes all others.
POD_TABLES: Final = ("bridge pod_faults", "ip pod_faults")


class MachineFaults(NodeFaults):
    """Network faults in the hub, and disk faults on a node's block device."""

    def __init__(self, state: State) -> None:
        self._state = state

    def machine(self, node: str) -> Machine:
        known = machines(self._state)
        if node not in known:
            raise RuntimeError(f"node {node} does not exist. The nodes are {', '.join(known)}.")
        return known[node]

    def cut_api(self, node: str) -> None:
        own = self._addresses(node)
        self._drop(node, [f"ip saddr {own} tcp dport {API_PORT}", f"ip daddr {own} tcp sport {API_PORT}"])

    def stall_disk(self, node: str) -> None:
        self.machine(node).stall_disk()

    def slow_disk(self, node: str) -> None:
        self.machine(node).limit_disk(SLOW_DISK_BYTES_PER_S)

    def heal(self, node: str) -> None:
        if (machine := self.machine(node)).is_on:
            network.drop(node, [])
            machine.heal_disk()

    def _addresses(self, node: str) -> str:
        return self.machine(node).addresses

    def _drop(self, node: str, matches: list[str]) -> None:
        network.drop(node, matches)


class NodeClusterFaults(RealnodeFaults):
    """Faults on several real nodes, each with its own containerd."""

    provider = "devcluster.nodes"

    def __init__(self, state: State) -> None:
        super().__init__(state.root)
        self._state = state
        self._nodes = MachineFaults(state)

    @property
    def lacking(self) -> Mapping[Fault, str]:
        return {
            Fault.FULL_DISK: "the volumes of a node share one disk",
            Fault.SLOW_API: "only devcluster's kubelet injects it",
        }

    @property
    def nodes(self) -> MachineFaults:
        return self._nodes

    def lose_node(self, node: str) -> None:
        self._nodes.machine(node).power_off()

    def restore_node(self, node: str) -> None:
        self._nodes.machine(node).power_on()

    def damage_files(self, pod: str, namespace: str = "default") -> None:
        manifest = self._pod(pod, namespace)
        volumes = Path("/var/lib/kubelet/pods", manifest["metadata"]["uid"], "volumes")
        machine = self._nodes.machine(manifest["spec"]["nodeName"])
        if not damage_files(machine.seen_from_outside(volumes).glob("*/*")):
            raise RuntimeError(f"{pod} has no RDB or AOF file to damage")

    def heal_network(self) -> None:
        for machine in machines(self._state).values():
            if machine.is_on:
                machine.filter_packets(
                    "".join(f"add table {one}\ndelete table {one}\n" for one in POD_TABLES)
                )

    def _filter(self, pod: Mapping[str, Any], action: str) -> None:
        address, script = pod["status"]["podIP"], ""
        for table in POD_TABLES:
            script += (
                f"add table {table}\nadd chain {table} pods {{ type filter hook forward priority -10; }}\n"
            )
            for side in ("saddr", "daddr"):
                script += f"add rule {table} pods ip {side} {address} {action}\n"
        self._nodes.machine(pod["spec"]["nodeName"]).filter_packets(script)

    def _ctr(self, pod: Mapping[str, Any]) -> list[str]:
        return self._nodes.machine(pod["spec"]["nodeName"]).ctr
