"""A devcluster starts each process once, and leaves no process behind however it ends."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import pytest

from devcluster import ipv6
from devcluster.cluster import DevCluster
from devcluster.faults import Fault
from devcluster.pytest_plugin import GO_TUNING
from devcluster.state import ENVIRONMENT_MARK, Mode, State, claim_block, supervisor_pid
from tests.devcluster.conftest import wait_ready

SLEEPER: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "sleeper"},
    "spec": {"containers": [{"name": "main", "image": "devcluster-tools", "command": ["sleep", "1000"]}]},
}


def pids_of(state: State, command: str = "") -> list[int]:
    """Return the processes of a devcluster whose command line contains a text."""
    mark = f"{ENVIRONMENT_MARK}={state.root}".encode()
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                line = (entry / "cmdline").read_bytes().replace(b"\0", b" ")
                if command.encode() in line and mark in (entry / "environ").read_bytes().split(b"\0"):
                    found.append(int(entry.name))
            except OSError:
                continue
    return found


@pytest.fixture
def own(tmp_path: Path) -> Iterator[DevCluster]:
    """A separate devcluster for one test, not yet started."""
    cluster = DevCluster(nodes=1, state=tmp_path / "state", variables=GO_TUNING)
    yield cluster
    cluster.down()


def wait_for_restarts(cluster: DevCluster, count: int) -> None:
    cluster.wait_until(
        lambda: cluster.pod("sleeper")["status"]["containerStatuses"][0]["restartCount"] == count,
        message=f"restart {count} of the Pod",
    )


def test_two_claims_get_different_blocks_and_a_closed_one_is_free_again() -> None:
    first, first_claim = claim_block()
    second, second_claim = claim_block()
    first_claim.close()
    again, again_claim = claim_block(first)
    second_claim.close()
    again_claim.close()
    assert first != second
    assert again == first


def test_a_state_that_was_never_started_has_no_supervisor(tmp_path: Path) -> None:
    assert supervisor_pid(State(tmp_path)) is None


@pytest.mark.cluster
def test_a_devcluster_starts_once_survives_kills_and_leaves_no_process(own: DevCluster) -> None:
    twin = DevCluster(nodes=1, state=own.state.root, variables=GO_TUNING)
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(DevCluster.up, (own, twin)))
    [supervisor] = pids_of(own.state, "devcluster.supervisor")
    own.apply(SLEEPER)
    wait_ready(own, "default", "sleeper")
    assert pids_of(own.state, "sleep 1000")
    own.up()
    assert supervisor_pid(own.state) == supervisor

    [kubelet] = pids_of(own.state, "devcluster.kubelet")
    os.kill(kubelet, signal.SIGKILL)
    wait_for_restarts(own, 1)

    if Fault.ISOLATE not in own.faults.lacking:
        own.faults.isolate("sleeper")
    isolated = own.pod("sleeper")["status"]["podIP"]
    os.kill(supervisor, signal.SIGKILL)
    own.wait_until(lambda: not pids_of(own.state), message="all processes ended")
    own.up()  # Starts from leftover state.
    wait_for_restarts(own, 2)
    with pytest.raises(ConnectionRefusedError):  # A leftover fault would drop the packets.
        socket.create_connection((isolated, 1), timeout=30)

    own.down(keep=True)
    assert pids_of(own.state) == []
    own.up()
    assert own.pod("sleeper")["metadata"]["name"] == "sleeper"
    own.down()
    assert pids_of(own.state) == []
    assert not own.state.root.exists()


@pytest.mark.cluster
def test_a_cluster_that_does_not_come_up_leaves_its_logs_and_no_process(
    own: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("devcluster.cluster.UP_TIMEOUT_S", 0.5)
    with pytest.raises(RuntimeError, match="did not come up"), own:
        pass
    assert pids_of(own.state) == []
    assert list((own.state.root / "logs").iterdir()) != []


@pytest.mark.cluster
@pytest.mark.proof
@pytest.mark.skipif(os.geteuid() != 0, reason="the IPv6 mode needs root")
def test_the_ipv6_mode_has_only_ipv6_addresses_and_removes_them(tmp_path: Path) -> None:
    with DevCluster(nodes=1, state=tmp_path / "state", variables=GO_TUNING, mode=Mode.IPV6) as cluster:
        cluster.apply(SLEEPER)
        wait_ready(cluster, "default", "sleeper")
        status, service = cluster.pod("sleeper")["status"], cluster.get("service", "kubernetes")["spec"]
        addresses = [status["podIP"], status["hostIP"], *service["clusterIPs"]]
        block = ip_network(ipv6.prefix(cluster.settings.block))
        assert all(ip_address(one) in block for one in addresses)
    for address in addresses:
        with socket.socket(socket.AF_INET6) as probe, pytest.raises(OSError, match="Cannot assign"):
            probe.bind((address, 0))
