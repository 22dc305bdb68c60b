"""The fault providers report unsupported faults, and the real node's provider runs the right commands."""

from __future__ import annotations

import json
import os
import socket
import time
from contextlib import suppress
from pathlib import Path

import pytest

from devcluster.faults import Fault, FaultLacking, RealnodeFaults, undelivered_bytes
from tests.devcluster.test_toolchain import write_program

POD = {
    "status": {
        "podIP": "10.244.1.2",
        "containerStatuses": [{"name": "server", "containerID": "containerd://abc"}],
    }
}


def test_an_unsupported_fault_is_refused_with_the_reason(tmp_path: Path) -> None:
    faults = RealnodeFaults(tmp_path)
    assert Fault.FULL_DISK in faults.lacking
    with pytest.raises(FaultLacking, match="does not support the fault full-disk: its volumes are"):
        faults.fill_disk("a")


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
