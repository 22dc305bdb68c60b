"""The port of Sentinel's protocol beside a real redis-sentinel that watches the same shard.

Both tell the same master and replica under the same fields, and refuse the same words alike. What differs by
nature is left out: ids, times, how many watch, and what the members decide without being told.
"""

from __future__ import annotations

import shlex
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from redis import ConnectionError as Ended
from redis import Redis
from redis.sentinel import MasterNotFoundError, Sentinel

from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, Connection, environment, until
from tests.redoubt.cluster.processes import Nodes

pytestmark = [
    pytest.mark.differential,
    pytest.mark.process,
]
HOST = "127.0.0.1"
# Equal word for word.
LINES = """
PING
PING hello
PING a b
ROLE
SENTINEL
SENTINEL nosuch
SENTINEL MASTER
SENTINEL MASTER nosuch
SENTINEL REPLICAS nosuch
SENTINEL SLAVES nosuch
SENTINEL SENTINELS nosuch
SENTINEL CKQUORUM nosuch
SENTINEL GET-MASTER-ADDR-BY-NAME
SENTINEL GET-MASTER-ADDR-BY-NAME nosuch
SENTINEL get-master-addr-by-name mymaster
SENTINEL MASTERS extra
GET a
SELECT 1
CONFIG GET port
PUBLISH a b
SUBSCRIBE
CLIENT SETNAME me
CLIENT GETNAME
AUTH secret
SUBSCRIBE a b
PSUBSCRIBE c*
PING
SENTINEL MASTERS
UNSUBSCRIBE a
PUNSUBSCRIBE
UNSUBSCRIBE
""".strip().splitlines()
# Of equal value; the other fields are only both there.
SAME = {b"name", b"ip", b"port", b"flags", b"role-reported", b"num-slaves", b"master-link-status",
        b"master-host", b"master-port", b"slave-priority", b"replica-announced"}  # fmt: skip


class Watched:
    """A shard of ours with its ports of Sentinel's protocol, and the real Sentinel."""

    def __init__(self, stack: ExitStack) -> None:
        self.ports = [free_port(), free_port()]
        self.shard = Nodes(
            stack,
            "--cluster-protocol",
            "no",
            "--cluster-announce-ip",
            HOST,
            "--cluster-node-timeout",
            "60000",
        )
        self.shard.start("ours", "ours")
        for at, port in enumerate(self.ports):
            assert self.shard.ask(at, "CONFIG", "SET", "sentinel-port", port).text == b"OK"
        self.shard.meet(1)
        self.shard.follow(1, 0)
        self.judge = free_port()
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        config = directory / "sentinel.conf"
        master = f"sentinel monitor mymaster {HOST} {self.shard.all[0].port} 1"
        config.write_text(f"port {self.judge}\nbind {HOST}\ndir {directory}\n{master}\n")
        process = subprocess.Popen(
            ["redis-server", str(config), "--sentinel"], stdout=subprocess.DEVNULL, env=environment()
        )
        stack.callback(process.wait)
        stack.callback(process.kill)
        until(self.is_watching, "the judge knows master and replica")

    def is_watching(self) -> bool:
        try:
            with Redis(HOST, self.judge) as client:
                found = client.sentinel_slaves("mymaster")
        except OSError:
            return False
        except Exception as error:
            assert "Connection refused" in str(error), error
            return False
        return len(found) == 1 and not found[0]["is_master"] and found[0]["master-link-status"] == "ok"


@pytest.fixture(scope="module")
def watched() -> Iterator[Watched]:
    with ExitStack() as stack:
        yield Watched(stack)


def comparable(reply: Any) -> Any:
    """Keep the names of a description's fields, and the values that are equal."""
    if isinstance(reply, list) and reply and isinstance(reply[0], list):
        return [comparable(row) for row in reply]
    pairs = zip(reply[::2], reply[1::2], strict=True)
    return [(name, value if name in SAME else None) for name, value in pairs]


def test_sentinel_replies_match_a_real_sentinel(watched: Watched) -> None:
    judge, ours = Connection(watched.judge), Connection(watched.ports[1])
    for question in (["MASTERS"], ["MASTER", "mymaster"], ["REPLICAS", "mymaster"], ["SLAVES", "mymaster"]):
        replies = [connection.ask("SENTINEL", *question) for connection in (judge, ours)]
        assert comparable(replies[0]) == comparable(replies[1])
    for line in LINES:
        replies = [connection.ask(*shlex.split(line)) for connection in (judge, ours)]
        for _ in range({"SUBSCRIBE a b": 1}.get(line, 0)):
            replies += [connection.read() for connection in (judge, ours)]
        assert replies[::2] == replies[1::2], line
    judge.close()
    ours.close()


def test_redis_py_follows_the_master_by_the_shards_own_ports(watched: Watched) -> None:
    sentinel = Sentinel([(HOST, port) for port in watched.ports], socket_timeout=PROCESS_TIMEOUT_S)
    before, (replica,) = sentinel.discover_master("mymaster"), sentinel.discover_slaves("mymaster")
    assert [port for _, port in (before, replica)] == [node.port for node in watched.shard.all]
    with pytest.raises(MasterNotFoundError):
        sentinel.discover_master("nosuch")
    others = sentinel.sentinels[0].sentinel_sentinels("mymaster")
    assert [(one["ip"], one["port"]) for one in others] == [(HOST, watched.ports[1])]
    client = sentinel.master_for("mymaster", db=3)
    news = sentinel.sentinels[1].pubsub(ignore_subscribe_messages=True)
    news.subscribe("+switch-master")
    news.get_message(timeout=PROCESS_TIMEOUT_S)
    client.set("counter", 0)
    watched.shard.ask(0, "REDOUBT", "HANDOVER")
    errors = 0
    for _ in range(100):
        try:
            client.incr("counter")
        except Ended:
            errors += 1
            client.incr("counter")  # finds the new master; what ended without an answer has not run
    assert (client.get("counter"), errors <= 1) == (b"100", True)
    assert sentinel.discover_master("mymaster") == replica
    deadline = time.monotonic() + PROCESS_TIMEOUT_S
    while (message := news.get_message(timeout=1)) is None:
        assert time.monotonic() < deadline, "nothing was published"
    assert message["data"].decode() == f"mymaster {HOST} {before[1]} {HOST} {replica[1]}"
    news.close()
    client.close()
