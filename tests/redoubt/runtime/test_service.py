"""How the process presents itself: title, rank when memory runs out, word to the supervisor, system's log."""

from __future__ import annotations

import logging
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from redoubt.command_table.gates import GATE_LOADING
from redoubt.config.config import Config
from redoubt.runtime.system.logfile import VERBOSE
from redoubt.runtime.system.oom_score import CHILD, MASTER, REPLICA, OomScore
from redoubt.runtime.system.own_files import OwnFiles
from redoubt.runtime.system.process_title import expand
from redoubt.runtime.system.service import Service
from redoubt.runtime.system.supervisor import Supervisor
from redoubt.runtime.system.syslog import SystemLog
from tests.redoubt.harness import START_MS, Harness


def configured(*pairs: tuple[str, str]) -> Config:
    config = Config()
    config.assign([(name, value.split()) for name, value in pairs], is_start=True)
    return config


def test_the_title_is_made_of_the_template() -> None:
    template = Config().proc_title_template
    assert expand(template, "redis-server", configured()) == "redis-server *:6379"
    cluster = configured(("bind", "-127.0.0.1 ::1"), ("port", "7000"), ("cluster-enabled", "yes"))
    assert expand(template, "redis-server", cluster) == "redis-server 127.0.0.1:7000 [cluster]"
    only_unix = configured(("port", "0"), ("unixsocket", "/run/a.sock"))
    assert expand("{listen-addr} {port}", "", only_unix) == "/run/a.sock 0"
    assert expand("{title} {colour}", "redis-server", configured()) is None


def test_the_rank_follows_the_role_and_no_puts_the_first_one_back(tmp_path: Path) -> None:
    score = tmp_path / "oom_score_adj"
    score.write_text("-100\n")
    config = configured(("oom-score-adj", "no"), ("oom-score-adj-values", "0 200 2000"))
    rank = OomScore(config, str(score))
    assert rank.apply(REPLICA) == ""
    assert score.read_text() == "-100\n"
    config.assign([("oom-score-adj", ["relative"])])
    written = []
    for place in (MASTER, REPLICA, CHILD):
        rank.apply(place)
        written.append(score.read_text())
    assert written == ["-100", "100", "1000"]
    config.assign([("oom-score-adj", ["absolute"])])
    rank.apply(REPLICA)
    assert score.read_text() == "200"
    config.assign([("oom-score-adj", ["no"])])
    rank.apply(REPLICA)
    assert score.read_text() == "-100"


def test_a_rank_that_the_kernel_refuses_is_an_error(tmp_path: Path) -> None:
    rank = OomScore(configured(("oom-score-adj", "yes")), str(tmp_path / "none"))
    assert rank.apply(MASTER) == "Failed to apply new oom_score_adj configuration, check server logs."


@pytest.mark.parametrize("is_abstract", [False, True])
def test_readiness_is_sent_to_the_systemd_notify_socket(tmp_path: Path, is_abstract: bool) -> None:
    path = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("\0" + path if is_abstract else path)
        environment = {"NOTIFY_SOCKET": "@" + path if is_abstract else path}
        for supervised in ("systemd", "auto"):
            Supervisor(supervised, environment).ready("serving")
            assert systemd.recv(100) == b"READY=1\nSTATUS=serving"
        Supervisor("no", environment).ready("serving")
        systemd.setblocking(False)
        with pytest.raises(BlockingIOError):
            systemd.recv(100)


def test_a_missing_supervisor_only_causes_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    assert Supervisor("systemd", {}).kind == ""
    assert Supervisor("upstart", {}).kind == ""
    assert Supervisor("auto", {}).kind == ""
    assert [record.getMessage() for record in caplog.records] == [
        "systemd supervision requested, but NOTIFY_SOCKET not found!",
        "upstart supervision requested, but UPSTART_JOB not found!",
    ]


def test_the_system_log_gets_name_pid_facility_and_priority(tmp_path: Path) -> None:
    path = str(tmp_path / "log")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(path)
        log = SystemLog("cache", "local3", path)
        for level in (logging.DEBUG, VERBOSE, logging.INFO, logging.WARNING):
            log.emit(logging.LogRecord("redoubt", level, "", 0, "hello", None, None))
        received = [daemon.recv(100) for _ in range(4)]
        log.close()
    # Facility 19 times 8, and the priorities debug, info, notice, warning.
    assert [line.partition(b">")[0] for line in received] == [b"<159", b"<158", b"<157", b"<156"]
    assert received[0].partition(b">")[2].startswith(b"cache[")
    assert received[0].endswith(b"]: hello\0")


def test_only_files_that_are_still_ours_are_removed(tmp_path: Path) -> None:
    ours, replaced, gone = tmp_path / "a", tmp_path / "b", tmp_path / "c"
    files = OwnFiles()
    for path in (ours, replaced, gone):
        path.write_text("1")
        files.add(str(path), "pid")
    (tmp_path / "new").write_text("2")
    (tmp_path / "new").rename(replaced)
    gone.unlink()
    files.remove()
    assert [path.name for path in tmp_path.iterdir()] == ["b"]


def test_systemd_hears_of_loading_of_readiness_and_of_an_end_called_off(tmp_path: Path) -> None:
    harness = Harness()
    state = harness.node.state
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(5)
        supervisor = Supervisor("systemd", {"NOTIFY_SOCKET": str(tmp_path / "notify")})
        service = Service(state, supervisor, OwnFiles())
        state.set_gate(GATE_LOADING, True)
        for now_ms in (START_MS, START_MS + 100, START_MS + 10_000):
            service.tick(now_ms, False)
        state.set_gate(GATE_LOADING, False)
        for now_ms in (START_MS + 10_100, START_MS + 10_200):
            service.tick(now_ms, False)
        service.tick(START_MS + 10_300, True)
        service.stop()
        heard = [systemd.recv(200).split(b"\n")[0] for _ in range(5)]
    patience = b"EXTEND_TIMEOUT_USEC=60000000"
    failed = b"STATUS=Errors trying to SHUTDOWN. Check logs."
    assert heard == [patience, patience, b"READY=1", failed, b"STOPPING=1"]


def test_the_rank_changes_with_the_role(tmp_path: Path) -> None:
    harness = Harness("--oom-score-adj", "absolute", "--oom-score-adj-values", "1", "2", "3")
    service = Service(harness.node.state, Supervisor("no", {}), OwnFiles())
    score = tmp_path / "oom_score_adj"
    service.oom_score.path = str(score)
    score.write_text("0")
    service.apply_oom_score()
    assert score.read_text() == "1"
    harness.connect().ask("REPLICAOF", "127.0.0.1", "1")
    service.tick(START_MS, False)
    assert score.read_text() == "2"


def test_the_server_does_not_import_large_modules_that_it_rarely_needs():
    unused = {"decimal", "h11", "logging.handlers", "pathlib", "platform"}
    program = f"import sys; unused = {unused} - set(sys.modules); import redoubt.main; "
    program += "print(unused & set(sys.modules))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "set()\n"
