"""Run `redoubt-follow` as a process, write to its source, and compare the data of servers."""

from __future__ import annotations

import json
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from random import Random
from typing import Any

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisError

from redoubt.resp.replies import ErrorReply
from testbed.ports import free_port
from testbed.preloaded import FOLLOW, Program, run
from testbed.process_cluster import address, ask, is_master
from testbed.processes import Connection, ServerProcess, until

HOLD = ("--pause-timeout", "60")
"""A cutover must not fail because a busy machine stretches the write pause."""
WRITE_EVERY_S = 0.005


def published(target: ServerProcess) -> dict[str, Any]:
    """Read the migration status without starting the `status` command. Return {} if there is none."""
    question = ("HGET", "redoubt:follow", "status")
    text = ask(target, *question)
    if isinstance(text, ErrorReply) and text.text.startswith(b"MOVED"):
        port = int(text.text.rpartition(b":")[2])
        text = None
        with suppress(OSError), closing(Connection(port)) as owner:  # The owner may be failing over.
            text = owner.ask(*question)
    found: dict[str, Any] = json.loads(text) if isinstance(text, bytes) else {}
    return found


def set_keys(server: ServerProcess, count: int, size: int = 1) -> None:
    """Write the keys k1, k2, ... with values of this size."""
    script = "for i = 1, ARGV[1] do redis.call('SET', 'k' .. i, ARGV[2]) end"
    assert ask(server, "EVAL", script, 0, count, "x" * size) is None


class Follow:
    """A running `redoubt-follow start`."""

    def __init__(self, source: str, target: ServerProcess, *words: str) -> None:
        self.target = target
        self._started_s = time.time()
        self.to = ("--to", address(target))
        self.output = self.stderr = ""
        self.process = Program(FOLLOW, ["start", "--from", source, *self.to, "--json", *words])

    def run(self, verb: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run another command for the same target. A `--pause-timeout` among the words overrides HOLD."""
        return run(FOLLOW, verb, *(HOLD if verb == "cutover" else ()), *words, *self.to, "--json")

    def wait_until_following(self) -> None:
        """Wait until the first copy is complete."""
        self.wait_for(lambda: self.status().get("step") == "Following", "the first copy")

    def wait_for(self, condition: Callable[[], object], what: str) -> None:
        """Wait for a condition while the process runs."""

        def is_met() -> object:
            assert self.process.poll() is None, self.end()[1]
            return condition()

        until(is_met, what)

    def status(self) -> dict[str, Any]:
        """Return the status that this process published, or {} if it has published none."""
        if self.process.poll() is not None:
            raise AssertionError(self.end()[1])
        found = published(self.target)
        return found if found.get("at", 0) > self._started_s else {}

    def wait_until_close(self) -> dict[str, Any]:
        """Wait until the target has caught up."""
        found: dict[str, Any] = {}

        began_s = time.time()

        def is_close() -> bool:
            found.update(self.status())
            return (
                found.get("step") == "Following" and found["at"] > began_s and (found["behindMs"] or 0) < 500
            )

        try:
            until(is_close, "the target to catch up")
        except AssertionError as error:
            raise AssertionError(f"{error}\nlast status: {found}") from None
        return found

    def cut_over(self, *words: str) -> dict[str, Any]:
        """Run the cutover, and return the final status."""
        done = self.run("cutover", *words)
        assert done.returncode == 0, done.stderr + done.stdout
        output, stderr = self.end()
        assert self.process.returncode == 0, stderr
        found: dict[str, Any] = json.loads(output)
        return found

    def end(self) -> tuple[str, str]:
        """Wait for the process to exit, and return its stdout and stderr."""
        self.output, self.stderr = self.process.communicate()
        return self.output, self.stderr


@contextmanager
def following(source: str, target: ServerProcess, *words: str) -> Iterator[Follow]:
    """Follow a source for the duration of the block."""
    follow = Follow(source, target, *words)
    try:
        yield follow
    finally:
        if follow.process.poll() is None:
            follow.process.terminate()
        follow.end()


@contextmanager
def sentinel_of(master: ServerProcess) -> Iterator[ServerProcess]:
    """Run a real Sentinel that monitors a master as `mymaster`."""
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory) / "sentinel.conf"
        config.write_text(f"bind 127.0.0.1\nsentinel monitor mymaster 127.0.0.1 {master.port} 1\n")
        command = ["redis-server", str(config), "--sentinel"]
        sentinel = ServerProcess(command, (), free_port())
        try:
            yield sentinel
        finally:
            sentinel.clean()


class Writer:
    """A thread that sends many kinds of writes until the server refuses one."""

    def __init__(self, server: ServerProcess, seed: int, tag: str = "") -> None:
        self.counted = 0
        self._server = server
        self._random = Random(seed)
        self._name = f"w{seed}{tag}"
        self._has_ended = False
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._has_ended = True
        self._thread.join()

    def _run(self) -> None:
        connection = self._server.connect()
        try:
            while not self._has_ended:
                if isinstance(connection.ask("INCR", f"{self._name}:count"), ErrorReply):
                    return  # The source refuses writes after the cutover.
                self.counted += 1
                for call in self._calls():
                    if isinstance(connection.ask(*call), ErrorReply):
                        return
                time.sleep(WRITE_EVERY_S)
        except ConnectionError:
            pass  # The source disconnected the client.
        finally:
            connection.close()

    def _calls(self) -> list[tuple[str | int, ...]]:
        """Return random commands, some with keys in several slots."""
        names = [f"{self._name}:{self._random.randrange(30)}" for _ in range(3)]
        number = self.counted
        kinds: list[list[tuple[str | int, ...]]] = [
            [("RPUSH", f"{names[0]}:list", number), ("LTRIM", f"{names[0]}:list", -5, -1)],
            [("SADD", f"{names[0]}:set", number % 7), ("SADD", f"{names[1]}:set", number % 5)],
            [("SUNIONSTORE", f"{names[2]}:set", f"{names[0]}:set", f"{names[1]}:set")],
            [("MSET", f"{names[0]}:text", number, f"{names[1]}:text", number)],
            [("APPEND", f"{names[0]}:long", "x"), ("SET", f"{names[1]}:soon", number, "PX", 40)],
            [("SET", f"{names[0]}:text", number), ("RENAME", f"{names[0]}:text", f"{names[1]}:text")],
            [("DEL", f"{names[0]}:text", f"{names[1]}:set", f"{names[2]}:list")],
            [("MULTI",), ("INCR", f"{names[0]}:a"), ("INCR", f"{names[1]}:b"), ("EXEC",)],
            [
                ("HSET", f"{names[0]}:hash", number % 9, number),
                ("ZADD", f"{names[0]}:rank", number, number % 9),
            ],
            [("XADD", f"{names[0]}:log", "MAXLEN", 10, "*", "n", number)],
            [("LMOVE", f"{names[0]}:list", f"{names[1]}:list", "LEFT", "RIGHT")],
        ]
        return self._random.choice(kinds)


class ClusterWriter:
    """A thread that increments counters through redis-py until the cluster refuses a write."""

    def __init__(self, servers: list[ServerProcess], seed: int) -> None:
        self.counted: Counter[str] = Counter()
        self._nodes = [ClusterNode("127.0.0.1", server.port) for server in servers]
        self._random = Random(seed)
        self._seed = seed
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Wait until the source refuses a write."""
        self._thread.join()

    def _run(self) -> None:
        with RedisCluster(startup_nodes=self._nodes) as client:
            while True:
                name = f"w{self._seed}:{self._random.randrange(200)}"
                try:
                    client.incr(name)
                except RedisError:
                    return
                self.counted[name] += 1
                time.sleep(WRITE_EVERY_S)


READERS: dict[bytes, tuple[str | int, ...]] = {
    b"string": ("GET",),
    b"list": ("LRANGE", 0, -1),
    b"set": ("SMEMBERS",),
    b"hash": ("HGETALL",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
}


def everything(servers: list[ServerProcess], database: int = 0) -> dict[bytes, Any]:
    """Read all keys of all masters, except for keys with a short TTL."""
    found: dict[bytes, Any] = {}
    for server in servers:
        if not is_master(server):
            continue
        connection = server.connect()
        if database:
            connection.ask("SELECT", database)
        for key in connection.ask("KEYS", "*"):
            kind = connection.ask("TYPE", key).text
            if kind == b"none" or key.endswith(b":soon") or key.startswith(b"redoubt:follow"):
                continue
            name, *rest = READERS[kind]
            value = connection.ask(name, key, *rest)
            found[key] = sorted(value) if kind in (b"set", b"hash") else value
        connection.close()
    return found


def refuses_writes(server: ServerProcess) -> bool:
    """Return whether a source refuses writes."""
    for number in range(100):  # In a cluster, other nodes own most keys.
        reply = ask(server, "SET", f"late:{number}", "1")
        if isinstance(reply, ErrorReply) and reply.text.startswith(b"NOREPLICAS"):
            return True
        assert isinstance(reply, ErrorReply), "a write that nobody will see"
    return False
