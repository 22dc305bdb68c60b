"""What docs/how-to/connect.md and README.md print for redis-py and ioredis runs as printed.

The examples use the default port, so the server listens on port 6379 of a loopback address of its own. If
that port is taken, the server uses a free port and the test adds that port to each example.
"""

from __future__ import annotations

import os
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from random import SystemRandom

import pytest

from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import serve_all_slots
from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S
from tests.clients.packages import modules_of_clients

pytestmark = pytest.mark.process

PAGE = Path(__file__).resolve().parents[2] / "docs" / "how-to/connect.md"
README = PAGE.parents[2] / "README.md"
PASSWORD = "not: a/word"
PORT = 6379


def usable_port(address: str) -> int:
    """Return 6379, unless another server of this machine listens there on every address."""
    with socket.socket() as probe:
        try:
            probe.bind((address, PORT))
        except OSError:
            return free_port()
    return PORT


@pytest.fixture(scope="module")
def pod() -> Iterator[Member]:
    # 127.10 to 127.127 may belong to devclusters.
    numbers = [SystemRandom().randint(1, 250) for _ in range(2)]
    address = f"127.200.{numbers[0]}.{numbers[1]}"
    profile = replace(pod_profile(overrides={"cluster-port": str(free_port())}), password=PASSWORD)
    with Member("server-0", profile, usable_port(address), address) as server:
        server.start()
        serve_all_slots(server)
        yield server


def with_port(code: str, port: int) -> str:
    """Return an example that connects to another port than the default one."""
    for old, new in (
        ("port: 6379", f"port: {port}"),
        ("{ host, password }", f"{{ host, port: {port}, password }}"),
        (" password=", f" port={port}, password="),
    ):
        if old in code:
            return code.replace(old, new)
    raise AssertionError(f"cannot set the port in this example:\n{code}")


def snippet(library: str) -> str:
    """Return the code below the heading of a library."""
    found = re.search(rf"^### {library}\n\n```\w+\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    assert found is not None
    return found[1]


def without_cluster_support(library: str) -> str:
    """Return the snippet of a library with the client that the table has for applications of one server."""
    found = re.search(rf"^\| {library} \| `(.+)` \|$", PAGE.read_text(), re.MULTILINE)
    assert found is not None
    if library == "ioredis":
        return re.sub(r"new Redis\.Cluster\(.*\);", lambda _: f"{found[1]};", snippet(library))
    names = 'import os, redis\nhost, password = os.environ["REDIS_HOST"], os.environ["REDIS_PASSWORD"]\n'
    return re.sub(r"RedisCluster\(\n.*?^\)", lambda _: found[1], names + snippet(library), flags=re.M | re.S)


def run(library: str, code: str, pod: Member) -> str:
    """Return what a program of the library prints; fails if it says anything of an error."""
    environment = {**os.environ, "REDIS_HOST": pod.host, "REDIS_PASSWORD": PASSWORD}
    code = code if pod.port == PORT else with_port(code, pod.port)
    command = [sys.executable, "-c"]
    if library == "ioredis":
        environment["NODE_PATH"] = modules_of_clients()
        command = ["node", "-e"]
    done = subprocess.run(
        [*command, code], env=environment, capture_output=True, text=True, timeout=PROCESS_TIMEOUT_S
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.parametrize("form", [snippet, without_cluster_support])
@pytest.mark.parametrize("library", ["redis-py", "ioredis"])
def test_the_snippet_writes_and_reads(library: str, form: Callable[[str], str], pod: Member) -> None:
    assert run(library, form(library), pod) == "hello\n"


def test_the_application_of_the_readme_writes(pod: Member) -> None:
    """It names the Service; here that is an address."""
    found = re.search(r"^```python\n(.*?)^```$", README.read_text(), re.MULTILINE | re.DOTALL)
    assert found is not None and 'host="demo"' in found[1]
    code = found[1].replace('host="demo"', f'host="{pod.host}"')
    assert run("redis-py", code + 'print(client.get("greeting"))', pod) == "b'hello'\n"
