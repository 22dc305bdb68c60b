"""`kubectl redoubt memory`: real servers behind the report, its patterns and findings, and broken shards."""

from __future__ import annotations

import asyncio
import json
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from random import Random
from string import ascii_lowercase
from typing import Any

import pytest

from redoubt.config.key_prefixes import KeyPrefixes
from redoubt_operator.kubectl.arguments import read_arguments
from redoubt_operator.kubectl.memory import command
from redoubt_operator.kubectl.memory.findings import findings_of
from redoubt_operator.kubectl.memory.page import memory_page
from redoubt_operator.kubectl.memory.patterns import patterns_of
from redoubt_operator.kubectl.memory.profile import OLD_SERVER, Profile, SampledKey
from redoubt_operator.kubectl.memory.report import build_report
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import serve_all_slots

MIB = 2**20


def collected(clients: list[list[str]], *options: str) -> dict[str, Any]:
    profiles = [Profile(index, f"demo-{index}-0") for index in range(len(clients))]
    parsed = read_arguments(["memory", "demo", *options])
    return asyncio.run(command.collect_report(profiles, lambda one: clients[one.shard], parsed))


def printing(text: str) -> list[str]:
    return ["sh", "-c", 'echo "$0"', text]


def page_of(report: dict[str, Any]) -> str:
    return "\n".join(line.plain for line in memory_page(report, 80))


@pytest.mark.process
def test_the_report_of_a_real_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "SAMPLES", 1)
    with Member("server", pod_profile("cluster")) as member, ThreadPoolExecutor(1) as pool:
        member.start()
        serve_all_slots(member)
        client = member.client
        client.must("MSET", *(word for at in range(6000) for word in (f"{{s}}:{at}:cart", "x" * 500)))
        client.must("SET", b"big\x1b[2J\xff\n", "x" * 2 * MIB, "EX", 9999)
        client.must("ACL", "SETUSER", "team", "on", ">p", "~team:*", "+@all")
        cli = [sys.executable, "-m", "redoubt.cli", "--no-auth-warning", "-p", str(member.port)]
        clients = [[*cli, "-a", member.profile.password], [*cli, "--user", "team", "-a", "p"]]
        running = pool.submit(collected, clients, "--hot-keys", "--duration", "2")
        while not running.done():
            client.must("GET", "{s}:7:cart")
        report, size = running.result(), client.must("MEMORY", "USAGE", "{s}:1000:cart")
    carts = report["prefixes"][0]
    assert (carts["prefix"], carts["noTtlPercent"], carts["estimated"]) == ("{s}:*:cart", 100, True)
    assert (carts["keys"], carts["bytes"]) == pytest.approx((6000, 6000 * size), rel=0.03)
    assert [report[name][0]["key"] for name in ("largestKeys", "busiestKeys")] == [
        r"big\x1b[2J\xff\n",
        "{s}:7:cart",
    ]
    page = page_of(report)
    assert "6,001 keys" in page and "on 1 of 2 shards" in page and "Shard 1: NOPERM" in page
    assert re.search(r"~100%  \{s\}:\*:cart +\{s\}: +\{s\}:\d+:cart", page)
    assert "\x1b" not in page and not report["complete"]


@pytest.mark.parametrize(
    ("client", "message"),
    [
        (["sh", "-c", "echo Unrecognized option or bad number of args >&2"], OLD_SERVER),
        (["sh", "-c", r"printf 'Forbidden\033[2J' >&2"], "Forbidden[2J"),
        (printing('{"examined": 5}'), "The output ended early."),
        *(
            (printing(text), "Pod demo-1-0 sent an invalid profile.")
            for text in ("[]", "x", '{"keys": [["k", 1, 0, 0, "s", 1, 0, NaN]]}', '{"hot": [[1, 1]]}')
        ),
    ],
)
def test_a_shard_that_cannot_be_read_is_named(client: list[str], message: str) -> None:
    report = collected([printing(json.dumps({"done": True})), client])
    assert report["errors"] == [{"shard": 1, "message": message}]
    assert [one["shard"] for one in report["shards"]] == [0]


def test_a_shard_that_hangs_shows_progress_and_times_out(monkeypatch, capsys) -> None:
    monkeypatch.setattr(command, "PROGRESS_S", 0)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    report = collected([["sh", "-c", "exec sleep 600"]], "--timeout", "0.1")
    assert page_of(report).startswith("Shard 0: Pod demo-0-0 did not finish")
    assert "0 of 1 shards are done." in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "pattern"),
    [
        ("user:123:cart", "user:*:cart"),
        ("session:deadbeef-0a1b-4c2d-8e3f-123456789abc", "session:*"),
        ("api/v2/orders/7", "api/v2/orders/*"),
        ("sess_8f3a", "sess_*"),
        ("{order1042}:items", "{order*}:items"),
        ("login:ann.lee@example.com", "login:*"),
        ("leaderboard", "leaderboard"),
        ("", ""),
    ],
)
def test_ids_collapse(name: str, pattern: str) -> None:
    assert patterns_of([name.encode()]) == [pattern.encode()]


def test_many_rare_words_are_ids_but_many_teams_are_not() -> None:
    words = ["".join(Random(seed).choices(ascii_lowercase, k=8)).encode() for seed in range(200)]
    names = [b"user:%b:%b" % (word, end) for word in words for end in (b"cart", b"name", b"feed")]
    names += [b"%b:%d" % (team, number) for team in words[:60] for number in range(5)]
    found = set(patterns_of([*names, *words[60:], b"ranks"], frozenset({b"ranks"})))
    teams = {team + b":*" for team in words[:60]}
    assert found == teams | {b"user:*:cart", b"user:*:name", b"user:*:feed", b"*", b"ranks"}


@pytest.mark.parametrize(
    ("name", "prefix"),
    [
        (b":1:django.contrib.sessions.cache%x9", ":1:django.contrib.sessions."),
        (b"user:1%d:cart", "user:"),
        (b"order1%d", "order"),
        (b"my app:%d", "my"),
        (b"%d:cart", ""),
    ],
)
def test_a_pattern_has_an_example_and_a_prefix_that_the_server_accepts(name: bytes, prefix: str) -> None:
    profile = shard(0, 50)
    profile.keys = [SampledKey(name % at, 9, 0, 0, "hash", 100, False, 1) for at in range(100)]
    [row] = build_report([profile], 10)["prefixes"]
    assert row["keyPrefix"] == prefix and KeyPrefixes().parse([prefix]) == tuple(prefix.split())
    assert row["exampleKey"].encode() in {key.name for key in profile.keys}


def shard(index: int, used_mib: int, slots: int = 100, **info: object) -> Profile:
    info = {"used_memory_values": used_mib * MIB, "maxmemory": 100 * MIB, **info}
    keys = [
        SampledKey(b"session:%d" % at, 9, 0, at % slots, "hash", MIB // 100, at >= 94, used_mib)
        for at in range(100)
    ]
    return Profile(index, "pod", {name: str(one) for name, one in info.items()}, keys=keys, is_complete=True)


GROWING = {"dataset_growth_bytes": 5 * MIB, "dataset_growth_seconds": 1800}


@pytest.mark.parametrize(
    ("profiles", "finding"),
    [
        ([shard(0, 50), shard(1, 52)], ""),
        ([shard(0, 50, **GROWING, dataset_steady_growth_bytes=0)], ""),
        ([shard(0, 50, **GROWING, dataset_steady_growth_bytes=MIB * 5 // 2)], "will be full in about 10h."),
        ([shard(0, 50, **GROWING | {"dataset_growth_seconds": 120})], ""),
        (
            [shard(0, 55), shard(1, 50, **GROWING)],
            "Shard 1 uses 50% of maxmemory, and will be full in about 5h.",
        ),
        ([shard(0, 100)], "Shard 0 uses 100% of maxmemory. A full shard refuses writes."),
        ([shard(0, 100, maxmemory_policy="allkeys-lru")], "A full cache evicts keys."),
        (
            [shard(0, 20), shard(1, 60)],
            "1.5 times the data of an average shard. Run kubectl redoubt rebalance.",
        ),
        ([shard(0, 2), shard(1, 6)], ""),
        ([shard(0, 20), shard(1, 60, slots=1)], "About 100% is in slot 0"),
        ([shard(0, 20, mem_clients_normal=30 * MIB)], "Client buffers use 30.0Mi on shard 0."),
    ],
)
def test_findings_name_only_what_stands_out(profiles: list[Profile], finding: str) -> None:
    found = findings_of(build_report(profiles, 10))
    found.remove("session:* holds about 100% of the data, and about 94% of its keys have no TTL.")
    assert len(found) == bool(finding) and finding in "".join(found)


def test_a_large_slot_is_explained_by_its_largest_key() -> None:
    large = shard(1, 20, used_memory_values=80 * MIB)
    large.keys.append(SampledKey(b"feed", 4, 0, 7, "list", 60 * MIB, False, 1))
    assert "keys such as feed." in "".join(findings_of(build_report([shard(0, 20), large], 10)))


@pytest.mark.parametrize(("cpu_us", "is_hot"), [(40, False), (400_000, True)])
def test_an_idle_shard_has_no_hot_key(cpu_us: int, is_hot: bool) -> None:
    profile = shard(0, 20)
    profile.hot_keys = [(b"counter", cpu_us)]
    assert ("The key counter" in "".join(findings_of(build_report([profile], 10)))) == is_hot
