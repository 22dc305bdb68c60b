"""Limits of the process: raised as far as it goes, else told and lived with."""

from __future__ import annotations

import os
import resource
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from redoubt.config.config import Config
from redoubt.resp.replies import OK, PONG, ErrorReply
from redoubt.runtime.system.limits import kernel_warnings
from redoubt.toolkit.connection import Client
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient
from testbed.processes import PROCESS_TIMEOUT_S, ROOT, Connection, environment, server_process

HARD = resource.getrlimit(resource.RLIMIT_NOFILE)[1]


def in_child(script: str, *, soft: int, hard: int) -> str:
    """Run lines of Python under limits of open files that a child cannot raise; return what it prints."""
    # CAP_SYS_RESOURCE, which root has, would let it raise the hard limit: another user has not. Each child is
    # one of its own, as the limit of processes counts those of all children of a user.
    lines = f"""
import os, resource, logging, sys
resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, {hard}))
from redoubt.toolkit.connection import Client
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient
from redoubt.config.config import Config
from redoubt.runtime.system import limits
from redoubt.runtime.system.workers import NoThreads, start_workers
logging.basicConfig(stream=sys.stdout, format="%(message)s", level=logging.INFO)
if os.geteuid() == 0:
    os.setuid(10_000 + os.getpid() % 50_000)
config = Config()
{script}
"""
    child = subprocess.run(
        [sys.executable, "-c", lines],
        capture_output=True,
        text=True,
        env=environment(),
        cwd=ROOT,
        timeout=PROCESS_TIMEOUT_S,
    )
    assert child.returncode == 0, child.stderr
    return child.stdout


def test_the_open_file_limit_is_raised_for_maxclients() -> None:
    said = in_child(
        "print(limits.fit_open_files(config), config.maxclients, resource.getrlimit(resource.RLIMIT_NOFILE))",
        soft=256,
        hard=12000,
    )
    assert said == (
        "Increased maximum number of open files to 12000 (it was originally set to 256).\n"
        " 10000 (12000, 12000)\n"
    )


def test_a_low_hard_limit_lowers_maxclients() -> None:
    said = in_child("limits.fit_open_files(config); print(config.maxclients)", soft=256, hard=1024)
    assert "maxclients 10000 requires at least 10288 open files" in said
    assert said.endswith("\n822\n")


def test_a_limit_that_leaves_no_client_ends_the_start() -> None:
    said = in_child("print(limits.fit_open_files(config))", soft=30, hard=30)
    assert "The open file limit ('ulimit -n') of 30 is too low to start" in said


def test_config_set_maxclients_is_refused_above_the_open_file_limit() -> None:
    said = in_child(
        """
from redoubt.toolkit.connection import Client
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient
from redoubt.config.config import ConfigError
limits.fit_open_files(config)
limits.follow_maxclients(config)
config.assign([("maxclients", ["500"])])
try:
    config.assign([("maxclients", ["5000"])])
except ConfigError as error:
    print(error.text, config.maxclients)
""",
        soft=256,
        hard=1024,
    )
    assert said.endswith(
        "The operating system is not able to handle the specified number of clients, try with 822 500\n"
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="needs a user who has no other processes")
def test_the_server_lives_with_the_threads_that_it_gets() -> None:
    said = in_child(
        """
resource.setrlimit(resource.RLIMIT_NPROC, (3, 3))
workers = start_workers()
print([workers.submit(int, text).result() for text in "123456"])
resource.setrlimit(resource.RLIMIT_NPROC, (1, 1))
try:
    start_workers()
except NoThreads:
    print("none")
""",
        soft=256,
        hard=256,
    )
    assert said == (
        "Started only 2 of 4 worker threads because the process limit is reached. Increase 'ulimit -u'.\n[1, "
        "2, 3, 4, 5, 6]\nnone\n"
    )


def test_problematic_kernel_settings_cause_warnings(tmp_path: Path) -> None:
    queue = tmp_path / "proc/sys/net/core/somaxconn"
    memory = tmp_path / "proc/sys/vm/overcommit_memory"
    for path, text in ((queue, "128\n"), (memory, "0\n")):
        path.parent.mkdir(parents=True)
        path.write_text(text)
    backlog, overcommit = kernel_warnings(Config(), str(tmp_path))
    assert backlog.startswith("The TCP backlog setting of 511 cannot be enforced because")
    assert overcommit.startswith("Memory overcommit must be enabled!")
    queue.write_text("4096\n")
    memory.write_text("1\n")
    assert kernel_warnings(Config(), str(tmp_path)) == []
    assert kernel_warnings(Config(), str(tmp_path / "nowhere")) == []


@pytest.mark.process
@pytest.mark.skipif(os.geteuid() != 0 and HARD < 400, reason="needs 400 open files")
def test_clients_beyond_the_descriptor_limit_are_refused_and_save_still_works() -> None:
    # The limit is lowered behind the server's back, so that only the spare descriptors protect it.
    with server_process() as running:
        resource.prlimit(running.process.pid, resource.RLIMIT_NOFILE, (100, 100))
        served: list[Connection] = []
        refused = 0
        for _ in range(120):
            client = running.connect()
            client.send(b"PING\r\n")
            reply = client.read()
            if reply == PONG:
                served.append(client)
            else:
                assert reply == ErrorReply(b"ERR max number of clients reached")
                refused += 1
                client.close()
        assert len(served) > 50 and refused > 20
        assert served[0].ask("SET", "k", "v") == OK
        assert served[0].ask("SAVE") == OK
        for client in served[1:]:
            client.socket.shutdown(socket.SHUT_RDWR)
            client.close()
        assert served[0].ask("PING") == PONG
        served[0].close()


@pytest.mark.process
def test_the_tools_reach_a_full_server_with_a_reserved_connection() -> None:
    with server_process() as running:
        leak = running.connect()
        assert leak.ask("CONFIG", "SET", "maxclients", 1, "requirepass", "secret") == OK
        options = ConnectionOptions(port=running.port, password="secret")
        for client in (TransferClient(options), Client(replace(options, reserved=True))):
            assert client.exchange([b"PING"]) == PONG
            client.close()
        assert running.connect().ask("AUTH", "secret") == ErrorReply(b"ERR max number of clients reached")
