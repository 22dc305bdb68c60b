"""The interface for fault injection, and its two providers.

`DevclusterFaults` calls the simulated kubelet. `RealnodeFaults` uses containerd on a real node. A provider
lists its unsupported faults in `lacking`, with the reason. Test runs print that list, so a skipped fault is
not mistaken for a survived fault.

Network faults are nftables rules on Pod IPs, and need root. No fault ends by itself: call `thaw`,
`restore_node`, `heal_network`, `free_disks` or `heal_api`. `down` reverts all faults.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time
from collections.abc import Mapping
from enum import StrEnum
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from devcluster.commands import run
from devcluster.kubelet.sized_volumes import why_no_sized_volumes
from devcluster.node_faults import NodeFaults, drop_rules
from devcluster.state import Mode

if TYPE_CHECKING:
    from devcluster.cluster import DevCluster


# A peer that is isolated, slow or frozen may never take the data.
DELIVERY_TIMEOUT_S: Final = 10.0
SLOW_FSYNC_S: Final = 3
STALLED_FSYNC_S: Final = 3600
TCP_ESTABLISHED: Final = "01"
FILTER_TABLE: Final = """\
add table ip {table}
add chain ip {table} nodes {{ type filter hook output priority 0; policy accept; }}
add chain ip {table} pods {{ type filter hook output priority 1; policy accept; }}
add set ip {table} lost {{ type ipv4_addr; flags interval; }}
add rule ip {table} nodes ip daddr @lost drop
add rule ip {table} nodes ip saddr @lost drop
"""


class Fault(StrEnum):
    """A kind of fault, with the name that tests use."""

    KILL = "kill"  # SIGKILL to a container's process.
    FREEZE = "freeze"  # SIGSTOP until `thaw`.
    DELETE = "delete"  # Graceful deletion of a Pod.
    LOSE_NODE = "lose-node"  # All processes and heartbeats of a node stop.
    SILENT_LOSS = "silent-loss"  # A lost node also drops all packets instead of refusing connections.
    ISOLATE = "isolate"  # A partition between one Pod and all other Pods. Probes still pass.
    SLOW = "slow"  # A bandwidth limit for one Pod.
    FULL_DISK = "full-disk"  # Writes to a Pod's volume fail with ENOSPC.
    DAMAGE_FILES = "damage-files"  # Zeros in the RDB and AOF files of a Pod's volume.
    SLOW_API = "slow-api"  # The API server delays the writes of Pods.
    CUT_API = "cut-api"  # A running node cannot reach the API server.
    BAD_LINK = "bad-link"  # A node's link is cut or loses packets.
    BAD_DISK = "bad-disk"  # A node's disk is stalled or slow.


class FaultLacking(Exception):
    """The provider does not support the fault. The message has the reason."""


class Faults(Protocol):
    """A fault provider. A method whose fault is in `lacking` raises FaultLacking."""

    provider: str

    @property
    def lacking(self) -> Mapping[Fault, str]: ...

    @property
    def nodes(self) -> NodeFaults:
        """The faults of nodes that keep running."""

    def kill(self, pod: str, namespace: str = "default", container: str = "") -> None:
        """Send SIGKILL to a container's process, and wait until it is dead."""

    def freeze(self, pod: str, namespace: str = "default") -> None: ...

    def thaw(self, pod: str, namespace: str = "default") -> None: ...

    def delete(self, pod: str, namespace: str = "default") -> None:
        """Delete a Pod with its grace period, without waiting."""

    def lose_node(self, node: str) -> None: ...

    def restore_node(self, node: str) -> None:
        """Restart a lost node. If its Node object was deleted, the node registers again."""

    def isolate(self, pod: str, namespace: str = "default") -> None: ...

    def slow(self, pod: str, bytes_per_s: int, namespace: str = "default") -> None: ...

    def heal_network(self) -> None: ...

    def fill_disk(self, pod: str, namespace: str = "default") -> None:
        """Fill a Pod's volume. Its StorageClass must enforce sizes."""

    def free_disks(self) -> None:
        """Undo `fill_disk` for all volumes, even if their Pods are gone."""

    def damage_files(self, pod: str, namespace: str = "default") -> None:
        """Write 64 zero bytes into a Pod's AOF and RDB file. Raise RuntimeError if it has neither.

        The server notices the damage at its next start. Follow with `kill`, because a clean shutdown writes
        a new RDB file.
        """

    def slow_api(self, delay_s: float) -> None:
        """Delay each API write of a ServiceAccount, such as the operator's, until `heal_api`."""

    def heal_api(self) -> None: ...


class DevclusterFaults:
    """Faults on a devcluster, whose kubelet owns all processes. Some faults need root."""

    provider = "devcluster"

    def __init__(self, cluster: DevCluster) -> None:
        self._cluster = cluster
        self.nodes: Final = SimulatedNodeFaults(cluster)
        self.delivers_before_kill = False
        """Whether `kill` first stops the process and lets the kernel deliver what the process has written.

        An acknowledged write survives the kill of a master only if the kernel could send it to the replica
        (docs/concepts/replication.md). Set this to require zero loss on a busy machine. It delays a kill
        by tens of milliseconds, so leave it off to measure failover times.
        """

    @property
    def lacking(self) -> Mapping[Fault, str]:
        is_ipv6 = self._cluster.is_running and self._cluster.settings.mode == Mode.IPV6
        no_filter = "the packet filter has only IPv4 rules" if is_ipv6 else _why_no_packet_filter()
        reasons = dict.fromkeys((Fault.SILENT_LOSS, Fault.ISOLATE, Fault.SLOW, Fault.BAD_LINK), no_filter)
        if os.geteuid() != 0 or not shutil.which("strace"):
            reasons[Fault.BAD_DISK] = "delayed system calls need root and strace"
        reasons[Fault.FULL_DISK] = why_no_sized_volumes()
        return {fault: reason for fault, reason in reasons.items() if reason}

    def kill(self, pod: str, namespace: str = "default", container: str = "") -> None:
        if self.delivers_before_kill and not container:
            self.freeze(pod, namespace)
            address = self._cluster.pod(pod, namespace)["status"].get("podIP")
            deadline = time.monotonic() + DELIVERY_TIMEOUT_S
            while address and undelivered_bytes(address) and time.monotonic() < deadline:
                time.sleep(0.05)
        self._ask("kill", pod=pod, namespace=namespace, container=container)

    def freeze(self, pod: str, namespace: str = "default") -> None:
        self._ask("freeze", pod=pod, namespace=namespace)

    def thaw(self, pod: str, namespace: str = "default") -> None:
        self._ask("thaw", pod=pod, namespace=namespace)

    def delete(self, pod: str, namespace: str = "default") -> None:
        self._cluster.kubectl("delete", "pod", pod, "-n", namespace, "--wait=false")

    def lose_node(self, node: str) -> None:
        """Power off a node. With nftables, drop its packets first, so that no peer sees a close."""
        if Fault.SILENT_LOSS not in self.lacking:
            self._filter(f"add element ip {self._table} lost {{ {self._pod_range(node)} }}")
        self._cluster.ask_kubelet("/node-faults/lose", {"node": node})

    def restore_node(self, node: str) -> None:
        if Fault.SILENT_LOSS not in self.lacking:
            command = ["nft", "delete", "element", "ip", self._table, "lost", "{", self._pod_range(node), "}"]
            subprocess.run(command, capture_output=True)  # Fails if the rules were already removed.
        self._cluster.ask_kubelet("/node-faults/restore", {"node": node})

    def isolate(self, pod: str, namespace: str = "default") -> None:
        _require(self, Fault.ISOLATE)
        # Let the kubelet's probes pass. They come from the node's address.
        status = self._cluster.pod(pod, namespace)["status"]
        address, node = status["podIP"], status["hostIP"]
        self._filter(f"add rule ip {self._table} pods ip daddr {address} ip saddr != {node} drop")
        self._filter(f"add rule ip {self._table} pods ip saddr {address} ip daddr != {node} drop")

    def block_port(self, port: int) -> None:
        """Drop the packets to one TCP port of all Pods until `heal_network`, as a firewall would."""
        _require(self, Fault.ISOLATE)
        for node in self._cluster.read("/api/v1/nodes")["items"]:
            pods = self._pod_range(node["metadata"]["name"])
            self._filter(f"add rule ip {self._table} pods ip daddr {pods} tcp dport {port} drop")

    def slow(self, pod: str, bytes_per_s: int, namespace: str = "default") -> None:
        _require(self, Fault.SLOW)
        address = self._cluster.pod(pod, namespace)["status"]["podIP"]
        limit = f"limit rate over {bytes_per_s} bytes/second burst {max(bytes_per_s // 4, 16384)} bytes drop"
        for direction in ("saddr", "daddr"):
            self._filter(f"add rule ip {self._table} pods ip {direction} {address} {limit}")

    def heal_network(self) -> None:
        """Undo `isolate` and `slow`. A lost node stays unreachable."""
        if not _why_no_packet_filter():
            subprocess.run(["nft", "flush", "chain", "ip", self._table, "pods"], capture_output=True)

    def fill_disk(self, pod: str, namespace: str = "default") -> None:
        _require(self, Fault.FULL_DISK)
        self._ask("fill-disk", pod=pod, namespace=namespace)

    def free_disks(self) -> None:
        self._ask("free-disks")

    def damage_files(self, pod: str, namespace: str = "default") -> None:
        self._ask("damage-files", pod=pod, namespace=namespace)

    def slow_api(self, delay_s: float) -> None:
        self._ask("slow-api", delay_s=str(delay_s))

    def heal_api(self) -> None:
        self._ask("heal-api")

    def lag_services(self, period_s: float) -> None:
        """Apply the changes of Services and their Pods only once in each period. 0 ends the lag."""
        if period_s < 0:
            raise RuntimeError(f"the sync period must be 0 or more seconds, not {period_s}")
        self._ask("lag-services", period_s=str(period_s))

    @property
    def _table(self) -> str:
        return _table_of(self._cluster.settings.block)

    def _pod_range(self, node: str) -> str:
        return self.nodes.describe(node)["pod_range"]

    def _filter(self, rule: str) -> None:
        table = self._table
        listed = subprocess.run(["nft", "list", "set", "ip", table, "lost"], capture_output=True)
        script = "" if listed.returncode == 0 else FILTER_TABLE.format(table=table)
        subprocess.run(["nft", "-f", "-"], input=script + rule, text=True, check=True, capture_output=True)

    def _ask(self, fault: str, **details: str) -> None:
        self._cluster.ask_kubelet(f"/faults/{fault}", details)


class SimulatedNodeFaults(NodeFaults):
    """The faults of a devcluster's nodes. The operator connects from 127.0.0.1, which belongs to no node."""

    def __init__(self, cluster: DevCluster) -> None:
        self._cluster = cluster

    def describe(self, node: str) -> dict[str, str]:
        """Return the kubelet's record of a node."""
        nodes: list[dict[str, str]] = self._cluster.ask_kubelet("/status")["nodes"]
        if found := next((each for each in nodes if each["name"] == node), None):
            return found
        raise RuntimeError(f"node {node} does not exist")

    def cut_api(self, node: str) -> None:
        self._cluster.ask_kubelet("/node-faults/cut-api", {"node": node})

    def stall_disk(self, node: str) -> None:
        self._delay_disk(node, STALLED_FSYNC_S)

    def slow_disk(self, node: str) -> None:
        self._delay_disk(node, SLOW_FSYNC_S)

    def heal(self, node: str) -> None:
        self._cluster.ask_kubelet("/node-faults/heal", {"node": node})
        if Fault.BAD_LINK not in self._cluster.faults.lacking:
            self._drop(node, [])

    def _delay_disk(self, node: str, delay_s: int) -> None:
        _require(self._cluster.faults, Fault.BAD_DISK)
        details = {"node": node, "strace": shutil.which("strace"), "delay_s": delay_s}
        self._cluster.ask_kubelet("/node-faults/delay-disk", details)

    def _addresses(self, node: str) -> str:
        found = self.describe(node)
        return f"{{ {found['address']}, {found['pod_range']} }}"

    def _drop(self, node: str, matches: list[str]) -> None:
        _require(self._cluster.faults, Fault.BAD_LINK)
        # TCP would notice a drop in the output hook, and send the packet again without a timeout.
        run(
            "nft",
            "-f",
            "-",
            input=drop_rules(_table_of(self._cluster.settings.block), node, "input", matches),
        )


class RealnodeFaults:
    """Faults on a real kubelet and containerd on this machine.

    REDOUBT_REALNODE names the directory with bin/kubectl and k8s/admin.conf. containerd listens on
    $RUN/ctd.sock, where RUN defaults to /run/rt.
    """

    provider = "realnode"

    def __init__(self, directory: str | Path | None = None) -> None:
        root = Path(directory or os.environ["REDOUBT_REALNODE"])
        self._kubectl = [str(root / "bin" / "kubectl"), f"--kubeconfig={root / 'k8s' / 'admin.conf'}"]

    @property
    def nodes(self) -> NodeFaults:
        raise FaultLacking(f"{self.provider} has only one node")

    @property
    def lacking(self) -> Mapping[Fault, str]:
        lacking = dict.fromkeys(
            (Fault.LOSE_NODE, Fault.SILENT_LOSS, Fault.CUT_API, Fault.BAD_LINK, Fault.BAD_DISK),
            "its only node also runs the control plane",
        )
        lacking[Fault.FULL_DISK] = "its volumes are directories of the machine's own disk"
        lacking |= dict.fromkeys((Fault.DAMAGE_FILES, Fault.SLOW_API), "only devcluster's kubelet injects it")
        if os.geteuid() != 0:
            reason = "containerd's socket and the pods' processes belong to root"
            lacking |= {Fault.KILL: reason, Fault.FREEZE: reason}
        if reason := _why_no_packet_filter():
            lacking |= {Fault.ISOLATE: reason, Fault.SLOW: reason}
        return lacking

    def kill(self, pod: str, namespace: str = "default", container: str = "") -> None:
        _require(self, Fault.KILL)
        manifest = self._pod(pod, namespace)
        identity = self._container_id(manifest, container)
        # Send SIGKILL from outside the PID namespace, as the OOM killer does.
        run(*self._ctr(manifest), "task", "kill", "-s", "SIGKILL", identity)

    def freeze(self, pod: str, namespace: str = "default") -> None:
        self._signal_pod(pod, namespace, "pause")

    def thaw(self, pod: str, namespace: str = "default") -> None:
        self._signal_pod(pod, namespace, "resume")

    def delete(self, pod: str, namespace: str = "default") -> None:
        run(*self._kubectl, "delete", "pod", pod, "-n", namespace, "--wait=false")

    def lose_node(self, node: str) -> None:
        _require(self, Fault.LOSE_NODE)

    def restore_node(self, node: str) -> None:
        _require(self, Fault.LOSE_NODE)

    def isolate(self, pod: str, namespace: str = "default") -> None:
        _require(self, Fault.ISOLATE)
        self._filter(self._pod(pod, namespace), "drop")

    def slow(self, pod: str, bytes_per_s: int, namespace: str = "default") -> None:
        _require(self, Fault.SLOW)
        limit = f"limit rate over {bytes_per_s} bytes/second burst {max(bytes_per_s // 4, 16384)} bytes drop"
        self._filter(self._pod(pod, namespace), limit)

    def heal_network(self) -> None:
        if not _why_no_packet_filter():
            subprocess.run(["nft", "delete", "table", "bridge", "redoubt_realnode"], capture_output=True)

    def fill_disk(self, pod: str, namespace: str = "default") -> None:
        _require(self, Fault.FULL_DISK)

    def free_disks(self) -> None:
        """Do nothing, because this provider cannot fill disks."""

    def damage_files(self, pod: str, namespace: str = "default") -> None:
        _require(self, Fault.DAMAGE_FILES)

    def slow_api(self, delay_s: float) -> None:
        _require(self, Fault.SLOW_API)

    def heal_api(self) -> None:
        """Do nothing, because this provider cannot slow the API server."""

    def process_id(self, pod: str, namespace: str = "default") -> int:
        """Return the ID on this machine of the main process in a Pod's first container."""
        manifest = self._pod(pod, namespace)
        identity = self._container_id(manifest, "")
        tasks = (line.split() for line in run(*self._ctr(manifest), "task", "ls").splitlines())
        return next(int(task[1]) for task in tasks if task[0] == identity)

    def _signal_pod(self, pod: str, namespace: str, verb: str) -> None:
        _require(self, Fault.FREEZE)
        manifest = self._pod(pod, namespace)
        for status in manifest["status"]["containerStatuses"]:
            run(*self._ctr(manifest), "task", verb, self._current_id(manifest, status))

    def _ctr(self, pod: Mapping[str, Any]) -> list[str]:
        """Return the command for the containerd that runs a Pod."""
        return ["ctr", "-a", f"{os.environ.get('RUN', '/run/rt')}/ctd.sock", "-n", "k8s.io"]

    def _container_id(self, manifest: Mapping[str, Any], container: str) -> str:
        statuses = manifest["status"]["containerStatuses"]
        status = next(each for each in statuses if not container or each["name"] == container)
        return self._current_id(manifest, status)

    def _current_id(self, pod: Mapping[str, Any], status: Mapping[str, Any]) -> str:
        """Ask containerd, because the Pod's status names a restarted container only a moment later."""
        labels = {"pod.uid": pod["metadata"]["uid"], "container.name": status["name"]}
        query = ",".join(f'labels."io.kubernetes.{name}"=="{value}"' for name, value in labels.items())
        known = set(run(*self._ctr(pod), "containers", "list", "--quiet", query).split())
        running = known.intersection(run(*self._ctr(pod), "tasks", "list", "--quiet").split())
        if not running:
            raise RuntimeError(f"container {status['name']} of Pod {pod['metadata']['name']} is not running")
        return running.pop()

    def _pod(self, pod: str, namespace: str) -> dict[str, Any]:
        parsed: dict[str, Any] = json.loads(
            run(*self._kubectl, "get", "pod", pod, "-n", namespace, "-o", "json")
        )
        if not {"podIP", "containerStatuses"} <= parsed["status"].keys():
            raise RuntimeError(f"Pod {pod} is not running")
        return parsed

    def _filter(self, pod: Mapping[str, Any], action: str) -> None:
        """Apply an action to the packets between Pods. Probes use the OUTPUT chain, so they pass."""
        table, chain = "bridge redoubt_realnode", "{ type filter hook forward priority 0; policy accept; }"
        script = f"add table {table}\nadd chain {table} forward {chain}\n"
        for direction in ("saddr", "daddr"):
            script += f"add rule {table} forward ip {direction} {pod['status']['podIP']} {action}\n"
        run("nft", "-f", "-", input=script)


def remove_filter(block: int) -> None:
    """Remove all nftables rules of an address block. The caller must hold the claim on the block."""
    if not _why_no_packet_filter():
        subprocess.run(["nft", "delete", "table", "ip", _table_of(block)], capture_output=True)


def _table_of(block: int) -> str:
    return f"redoubt_devcluster_{block}"


def undelivered_bytes(address: str) -> int:
    """Count the bytes written to TCP connections from an address that no peer has acknowledged."""
    parsed = ip_address(address)
    local = "".join(f"{word:08X}" for word in memoryview(parsed.packed).cast("I")) + ":"
    table = Path("/proc/net/tcp6" if parsed.version == 6 else "/proc/net/tcp")
    rows = (line.split() for line in table.read_text().splitlines() if local in line)
    return sum(
        int(row[4].partition(":")[0], 16)
        for row in rows
        if row[1].startswith(local) and row[3] == TCP_ESTABLISHED
    )


def _require(provider: Faults, fault: Fault) -> None:
    if reason := provider.lacking.get(fault):
        raise FaultLacking(f"{provider.provider} does not support the fault {fault}: {reason}")


def _why_no_packet_filter() -> str:
    if os.geteuid() != 0:
        return "packet filter rules need root"
    return "" if shutil.which("nft") else "the nft command is not installed"
