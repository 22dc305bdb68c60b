"""What --memory-advice promises is saved when the advice is taken, on our server and on a redis-server."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random
from typing import Any
from zlib import crc32

import lz4.block
import pytest

from redoubt.cli.memory.advisor import format_advice, inspect_server, run
from redoubt.cli.memory.key_patterns import patterns
from redoubt.cli.memory.optimizations import Advice, advise
from redoubt.cli.options import Options
from redoubt.resp.replies import encode_command
from redoubt.toolkit.connection import Client
from testbed.ports import free_port
from testbed.processes import Connection, as_bytes, redis_process, server_process

# What is saved may differ by so much from what was promised: tables that grow in steps, size classes.
TOLERANCE = 0.12
# Redoubt measures its tables at every tick, ten times a second; before that it goes by the last figure.
TICKS_S = 0.25

Words = list[str | bytes | int]


class Target:
    """A server to be filled, asked for advice, and changed by it."""

    def __init__(self, port: int, is_ours: bool) -> None:
        self.port = port
        self.is_ours = is_ours

    def ask(self, *words: str) -> object:
        return self.all([list(words)])[0]

    def all(self, commands: list[Words]) -> list[object]:
        """Run many commands on a connection of their own, whose buffers are gone afterwards."""
        connection = Connection(self.port)
        replies: list[object] = []
        for first in range(0, len(commands), 200):
            part = commands[first : first + 200]
            connection.send(b"".join(encode_command([as_bytes(word) for word in one]) for one in part))
            replies += [connection.read() for _ in part]
        connection.close()
        return replies

    def wait_for_ticks(self) -> None:
        """Wait on the server's clock, so that the server has ticked even if it was starved of CPU."""
        self.ask("BLPOP", "no such key", str(TICKS_S))

    def used(self, counts_tables: bool = True) -> int:
        """Return used_memory, or that without the tables around the keys."""
        self.wait_for_ticks()
        connection = Connection(self.port)
        while connection.ask("CLIENT", "LIST").count(b"\n") > 1:
            pass  # those before us, whose buffers count, are not closed yet
        info: bytes = connection.ask("INFO", "memory")
        stats: list[Any] = connection.ask("MEMORY", "STATS")
        connection.close()
        tables = 0 if counts_tables else stats[stats.index(b"db.0") + 1][1]
        return int(info.split(b"used_memory:")[1].split()[0]) - int(tables)

    def texts(self, command: str, keys: list[bytes]) -> list[bytes]:
        """Ask the same for all of these keys."""
        replies = self.all([[command, key] for key in keys])
        return [reply for reply in replies if isinstance(reply, bytes)]

    def items(self, keys: list[bytes]) -> list[tuple[bytes, bytes]]:
        return list(zip(keys, self.texts("GET", keys), strict=True))

    def keys(self) -> list[bytes]:
        found = self.ask("KEYS", "*")
        assert isinstance(found, list)
        return found

    def advice(self, optimization: str, samples: int = 100_000) -> Advice:
        self.wait_for_ticks()
        client = Client(Options(port=self.port))
        client.connect()
        found, server, _ = inspect_server(client, samples)
        client.close()
        return next(one for one in advise(found, server) if one.optimization.startswith(optimization))


@pytest.fixture(scope="module", params=["redoubt", "redis"])
def target(request: pytest.FixtureRequest) -> Iterator[Target]:
    is_ours = request.param == "redoubt"
    # Latency tracking takes 48 KiB at the first call of each command, which is no data.
    with server_process() if is_ours else redis_process("--latency-tracking", "no") as process:
        yield Target(process.port, is_ours)


def document(random: Random) -> bytes:
    items = [{"name": f"item {random.randrange(1000)}", "price": random.random()} for _ in range(30)]
    return json.dumps({"items": items}).encode()


def written_anew(target: Target, advice: Advice, keys: list[bytes]) -> list[Words]:
    """Take the CONFIG SET out of the advice; the values are the same as before."""
    words = advice.how.partition(". ")[0].split()
    assert words[:2] == ["CONFIG", "SET"]
    target.ask(*words)
    dumps = target.texts("DUMP", keys)
    return [["RESTORE", key, 0, dump] for key, dump in zip(keys, dumps, strict=True)]


def compressed(target: Target, advice: Advice, keys: list[bytes]) -> list[Words]:
    if target.is_ours:
        return written_anew(target, advice, keys)
    return [["SET", key, lz4.block.compress(text)] for key, text in target.items(keys)]


def renamed(target: Target, advice: Advice, keys: list[bytes]) -> list[Words]:
    assert set(advice.how.split(", ")) == {
        "application:customer:session:*:cart as a:c:s:*:c",
        "application:customer:settings:* as a:c:s:*",
    }
    names = patterns(keys)
    return [["SET", names[key].short, text] for key, text in target.items(keys)]


def grouped(target: Target, advice: Advice, keys: list[bytes]) -> list[Words]:
    hashes = len(keys) // int(advice.how.partition("(keys / ")[2].partition(")")[0])
    commands: list[Words] = []
    for key, text in target.items(keys):
        prefix, _, rest = key.rpartition(b":")
        commands.append(["HSET", b"%s:%d" % (prefix, crc32(rest) % hashes), rest, text])
    return commands


def in_cents(target: Target, advice: Advice, keys: list[bytes]) -> list[Words]:
    return [["SET", key, text.replace(b".", b"")] for key, text in target.items(keys)]


@dataclass(frozen=True, slots=True)
class Case:
    """Data, the technique that is made for it, and the commands that write the data as advised."""

    optimization: str
    data: Callable[[Random], list[Words]]
    advised: Callable[[Target, Advice, list[bytes]], list[Words]]
    is_for_redis: bool = False  # and saves nothing on our server
    counts_tables: bool = True  # they grow in steps, which says nothing about names


CASES = [
    Case(
        "compress long values (LZ4)",
        lambda random: [["SET", f"document:{number}", document(random)] for number in range(300)],
        compressed,
    ),
    Case(
        "shorten key names",
        lambda random: [
            ["SET", name, "x" * 20]
            for number in range(1_500)
            for name in (
                f"application:customer:session:{number}:cart",
                f"application:customer:settings:{number}",
            )
        ],
        renamed,
        counts_tables=False,
    ),
    Case(
        "group small keys",
        lambda random: [["SET", f"flag:{number}", f"is {random.randrange(99)}"] for number in range(3_000)],
        grouped,
    ),
    Case(
        "use listpacks for hashes",
        lambda random: [
            ["HSET", f"h:{number}", *[w for n in range(700) for w in (f"field{n}", f"is {random.random()}")]]
            for number in range(10)
        ],
        written_anew,
    ),
    Case(
        "use listpacks for sorted sets",
        lambda random: [
            ["ZADD", f"z:{number}", *[w for n in range(200) for w in (random.randrange(999), f"member{n}")]]
            for number in range(30)
        ],
        written_anew,
    ),
    Case(
        "use intsets",
        lambda random: [
            ["SADD", f"s:{number}", *[random.randrange(1 << 20) for _ in range(700)]] for number in range(20)
        ],
        written_anew,
    ),
    Case(
        "compress lists",
        lambda random: [
            ["RPUSH", f"l:{number}", *[f"user {random.randrange(9_999)} has logged in" for _ in range(4_000)]]
            for number in range(5)
        ],
        written_anew,
    ),
    Case(
        "store numbers as integers",
        lambda random: [
            ["SET", f"price:{n}", f"{random.randrange(10_000, 99_999)}.50"] for n in range(3_000)
        ],
        in_cents,
        is_for_redis=True,
    ),
]


@pytest.mark.process
@pytest.mark.differential
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.optimization)
def test_applied_advice_saves_the_estimated_memory(target: Target, case: Case) -> None:
    if case.is_for_redis and target.is_ours:
        pytest.skip("saves nothing here")
    target.ask("FLUSHALL")
    target.all(case.data(Random(1)))
    advice = target.advice(case.optimization)
    before = target.used(case.counts_tables)
    advised = case.advised(target, advice, target.keys())
    target.ask("FLUSHALL")
    target.all(advised)
    saved = before - target.used(case.counts_tables)
    assert abs(saved - advice.saved_bytes) <= TOLERANCE * saved + advice.margin_bytes, (saved, advice)


@pytest.mark.process
@pytest.mark.differential
def test_idle_keys_are_found_and_a_few_samples_stand_for_all(target: Target) -> None:
    if target.is_ours:
        pytest.skip("a whole bucket of keys must have been idle for a day, which RESTORE cannot pretend")
    target.ask("FLUSHALL")
    target.ask("SET", "seed", "x" * 1_000)
    dump = target.texts("DUMP", [b"seed"])[0]
    idle = [2 * 24 * 3600, 0, 0]
    target.all([["RESTORE", f"key:{n}", 0, dump, "IDLETIME", idle[n % 3]] for n in range(3_000)])
    advice = target.advice("set a TTL", samples=500)
    assert 0 < advice.margin_bytes < advice.saved_bytes / 4
    before = target.used()
    target.all([["DEL", f"key:{n}"] for n in range(0, 3_000, 3)])
    saved = before - target.used()
    assert abs(saved - advice.saved_bytes) <= TOLERANCE * saved + advice.margin_bytes, (saved, advice)


def test_key_names_are_grouped_into_patterns_with_distinct_short_forms() -> None:
    users = [f"user:{name}:mail".encode() for name in "abcdefghijklmnopqrstuvwxyz"]
    names = patterns([*users, b"user:a7:seen", b"update:9", b"unit:9", b"plain"])
    assert {name.pattern for name in names.values()} == {
        b"user:*:mail",
        b"user:*:seen",
        b"update:*",
        b"unit:*",
        b"plain",
    }
    assert names[b"user:a7:seen"].short == b"u:a7:s"
    assert names[b"unit:9"].short != names[b"update:9"].short


def test_advice_is_formatted_with_its_savings() -> None:
    one = Advice("shorten key names", 3 << 20, 1 << 10, 9, "user:* as u:*")
    assert format_advice([one], 12 << 20).splitlines()[3:] == [
        "    3.00M +- 1.00K (25 %): shorten key names, 9 keys",
        "          user:* as u:*",
    ]
    assert "No optimization" in format_advice([], 1)


@pytest.mark.process
def test_memory_advice_exits_with_zero_or_reports_the_error(
    target: Target, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(Options(port=target.port)) == 0
    assert capsys.readouterr().out.startswith(f"127.0.0.1:{target.port} holds ")
    assert run(Options(port=target.port, mode_options={"--memory-samples": "x"})) == 1
    silent = free_port()
    assert run(Options(port=silent)) == 1
    assert f"Could not connect to Redis at 127.0.0.1:{silent}: " in capsys.readouterr().err
