"""`make demo` stops its own devcluster, and never takes over one that the user keeps running."""

import fcntl
import os
import signal

from devcluster import demo
from devcluster.cluster import DevCluster


def test_the_demo_leaves_a_running_devcluster_alone(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("REDOUBT_DEVCLUSTER", str(tmp_path))
    calls = []
    for name in ("up", "down"):
        monkeypatch.setattr(DevCluster, name, lambda _, name=name: calls.append(name))
    with DevCluster().state.lock.open("w") as lock:  # A supervisor holds this lock while it runs.
        print(os.getpid(), file=lock, flush=True)
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert demo.main() == 1
    assert calls == []
    assert f"A devcluster is already running in {tmp_path}." in capsys.readouterr().err


def test_ctrl_c_stops_the_control_plane_without_a_traceback(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("REDOUBT_DEVCLUSTER", str(tmp_path))
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(DevCluster, "up", lambda _: signal.default_int_handler(signal.SIGINT, None))
    monkeypatch.setattr(DevCluster, "down", lambda _: print("stopped"))
    assert demo.main() == 130
    assert capsys.readouterr().out.endswith("stopped\n")
