"""The fault providers report unsupported faults, and the real node's provider runs the right commands."""

from __future__ import annotations

import json
import os
import socket
import time
from contextlib import suppress
from pathlib import Path

import pytest

from devcluster.faults import ApiFaults, Fault, FaultLacking, RealnodeFaults, undelivered_bytes
from tests.devcluster.test_toolchain import write_program

POD = {
    "status": {
        "podIP": "10.244.1.2",
        "containerStatuses": [{"name": "server", "containerID": "containerd://abc"}],
    }
}


def test_the_api_alone_can_only_delete(tmp_path: Path) -> None:
    record = tmp_path / "calls"
    write_program(tmp_path / "kubectl", f'echo "$@" >> {record}')
    faults = ApiFaults("/k", str(tmp_path / "kubectl"))
    assert set(faults.lacking) == set(Fault) - {Fault.DELETE}
    refusal = "the API alone does not support the fault kill: the API cannot signal"
    with pytest.raises(FaultLacking, match=refusal):
        faults.kill("a")
    faults.delete("a", "n")
    assert record.read_text() == "--kubeconfig=/k delete pod a -n n --wait=false\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="the real node's faults need root")
@pytest.mark.parametrize("running", ["abc", "restarted"], ids=["current status", "stale status"])
def test_the_real_node_kills_by_containerd_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, running: str
) -> None:
    record = tmp_path / "calls"
    write_program(tmp_path / "bin" / "kubectl", f"echo '{json.dumps(POD | {'metadata': {'uid': 'u'}})}'")
    script = f"""case "$*" in
        *containers*uid\\"==\\"u\\"*) echo abc restarted ;;
        *tasks*) echo other {running} ;;
        *) echo "$@" >> {record} ;;
    esac"""
    write_program(tmp_path / "path" / "ctr", script)
    monkeypatch.setenv("PATH", f"{tmp_path / 'path'}:{os.environ['PATH']}")
    monkeypatch.setenv("REDOUBT_REALNODE", str(tmp_path))
    monkeypatch.setenv("RUN", "/run/x")
    faults = RealnodeFaults()
    faults.kill("a")
    faults.freeze("a")
    faults.thaw("a")
    prefix = "-a /run/x/ctd.sock -n k8s.io task"
    assert record.read_text().splitlines() == [
        f"{prefix} kill -s SIGKILL {running}",
        f"{prefix} pause {running}",
        f"{prefix} resume {running}",
    ]
    with pytest.raises(FaultLacking, match="only node"):
        faults.lose_node("node1")


def test_bytes_are_undelivered_until_the_peer_has_room_for_them() -> None:
    source = "127.9.0.1"  # No devcluster uses this address.
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname(), source_address=(source, 0)) as sender,
        listener.accept()[0] as receiver,
    ):
        assert undelivered_bytes(source) == 0
        sender.setblocking(False)
        unread = 0
        with suppress(BlockingIOError):
            while True:
                unread += sender.send(bytes(1 << 16))
        assert 0 < undelivered_bytes(source) <= unread
        while unread:
            unread -= len(receiver.recv(unread))
        while undelivered_bytes(source):  # The last acknowledgement can be delayed.
            time.sleep(0.05)
