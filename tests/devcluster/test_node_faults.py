"""The network and disk faults of a simulated node have their effect, and `heal` ends them."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress

import pytest

from devcluster.cluster import DevCluster
from devcluster.faults import Faults
from devcluster.node_faults import NodeFaults

pytestmark = pytest.mark.cluster

PACKETS = 100


@pytest.fixture
def nodes(faults: Faults) -> Iterator[NodeFaults]:
    yield faults.nodes
    faults.nodes.heal("node-1")


def delivered(cluster: DevCluster, source: int, target: int) -> int:
    """Send datagrams from one node's Pod range to another's, and count those that arrive."""
    count = 0
    with socket.socket(type=socket.SOCK_DGRAM) as sender, socket.socket(type=socket.SOCK_DGRAM) as receiver:
        sender.bind((f"{cluster.settings.pod_prefix}.{source}.1", 0))
        receiver.bind((f"{cluster.settings.pod_prefix}.{target}.1", 0))
        receiver.settimeout(0.5)
        for _ in range(PACKETS):
            sender.sendto(b"x", receiver.getsockname())
        with suppress(TimeoutError):
            while count < PACKETS:
                count += len(receiver.recv(1))
    return count


@pytest.mark.faults("bad-link")
def test_a_bad_link_drops_only_its_own_packets(cluster: DevCluster, nodes: NodeFaults) -> None:
    def paths() -> list[int]:
        return [delivered(cluster, *path) for path in ((1, 2), (2, 1), (1, 3), (1, 1))]

    nodes.cut_link("node-1", "node-2", is_one_way=True)
    assert paths() == [0, PACKETS, PACKETS, PACKETS]
    nodes.cut_link("node-1", "node-2")
    assert paths() == [0, 0, PACKETS, PACKETS]
    nodes.heal("node-1")
    assert paths() == [PACKETS] * 4
    nodes.lose_packets("node-1", 50)
    assert [0 < count < PACKETS for count in paths()] == [True, True, True, False]


@pytest.mark.faults("bad-disk")
def test_a_stalled_disk_blocks_fsync(cluster: DevCluster, nodes: NodeFaults, namespace: str) -> None:
    program = """if True:
        import os, threading
        file = open("/tmp/file", "w")
        while not threading.Event().wait(0.1):
            thread = threading.Thread(target=os.fsync, args=[file])
            thread.start()
            thread.join(1)
            print("stalled" if thread.is_alive() else "synced", flush=True)
    """
    container = {"name": "main", "image": "devcluster-tools", "command": ["python3", "-c", program]}
    spec = {"nodeName": "node-1", "containers": [container], "terminationGracePeriodSeconds": 0}
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec}, namespace)

    def wait_for(word: str) -> None:
        cluster.wait_until(
            lambda: word in cluster.kubectl("logs", "a", "-n", namespace, "--tail=1", check=False)
        )

    wait_for("synced")
    nodes.stall_disk("node-1")
    wait_for("stalled")
    nodes.heal("node-1")
    wait_for("synced")


def test_a_fault_with_a_wrong_argument_is_refused(nodes: NodeFaults) -> None:
    with pytest.raises(RuntimeError, match="node node-9 does not exist"):
        nodes.cut_api("node-9")
    with pytest.raises(RuntimeError, match="1 to 99 percent"):
        nodes.lose_packets("node-1", 100)
