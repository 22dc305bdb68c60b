"""A short run of the memory campaign, and proof that its checks notice what they are meant to notice."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from campaigns.memory import checks
from campaigns.memory.campaign import Options, run_round
from campaigns.memory.checks import check_contents
from campaigns.memory.drift import SteadyShard
from campaigns.memory.phases.clients import read_at_once
from campaigns.memory.phases.copies import STARTING, UNIDENTIFIED, declined_offers
from campaigns.memory.round import Round
from campaigns.memory.trend import DESCRIPTORS, RSS, trends
from campaigns.memory.values import MIXTURE, JsonDocuments, Strings
from testbed.pods.client import Violation, encode
from testbed.pods.limits import Cgroup, Limit, find_cgroup_parent
from testbed.pods.profile import pod_profile
from testbed.pods.shard import wait_until
from testbed.processes import server_command

pytestmark = pytest.mark.process
LIMIT_BYTES = 256 << 20


@pytest.fixture(scope="module")
def running() -> Iterator[Round]:
    round = Round(replace(pod_profile(limit_bytes=LIMIT_BYTES), cgroup_parent=None), Random(1))
    try:
        round.begin()
        yield round
    finally:
        round.end()


@pytest.fixture
def round(running: Round) -> Round:
    running.shard.master.client.must("FLUSHALL")
    running.data.series.clear()
    return running


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("policy", "phases"),
    [
        ("allkeys-lru", ("cache",)),
        pytest.param("noeviction", ("large-replies", "stale-replica"), marks=pytest.mark.proof),
    ],
)
def test_a_full_shard_stays_within_its_memory_limit(policy: str, phases: tuple[str, ...]) -> None:
    version = subprocess.run([*server_command(), "--version"], capture_output=True, text=True, check=True)
    if "build=compiled" not in version.stdout:
        pytest.skip("only the compiled server compacts its heap")
    options = Options(tuple(server_command()), LIMIT_BYTES, find_cgroup_parent(), phases, policy, "rdb")
    assert run_round(options, 2, print) == ""


def test_the_drift_test_notices_leaked_connections(round: Round) -> None:
    master, replica = round.shard.members
    shard = SteadyShard(round, replica.client)
    shard.fill(level=0.03)
    with ExitStack() as leaked:
        for _ in range(4):
            for _ in range(10):
                leaked.enter_context(closing(master.connect()))
            shard.run_for(0)
    shard.check()
    assert ("master", DESCRIPTORS) in [(one.role, one.metric) for one in trends(shard.samples) if one.drifts]


@pytest.mark.parametrize(
    ("values", "drifts"),
    [
        pytest.param([50, 70, 90] + [100] * 9, False, id="warm-up"),
        pytest.param([100] * 11 + [200], False, id="one peak"),
        pytest.param(list(range(100, 112)), True, id="slow leak"),
    ],
)
def test_only_lasting_growth_after_the_warm_up_is_drift(values: list[int], drifts: bool) -> None:
    assert [one.drifts for one in trends([{("master", RSS): value} for value in values])] == [drifts]


def test_the_model_agrees_with_a_server_for_every_kind_of_entry(round: Round) -> None:
    for kind, sizes in MIXTURE:
        series = round.data.new_series(kind, sizes[0])
        round.data.apply(series, [(index, 1) for index in series.extend(20)])
        round.data.overwrite(series)
    round.data.thin(0.3)
    check_contents(round.data)


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (("DEL", "{key}"), "but the acknowledged write was"),
        (("APPEND", "{key}", "x"), "but the acknowledged write was"),
        (("SET", "other", "x"), "has 4 keys instead of 3"),
    ],
)
def test_a_lost_changed_or_additional_key_is_a_violation(
    round: Round, command: tuple[str, ...], error: str
) -> None:
    series = round.data.new_series(Strings, 100)
    round.data.apply(series, [(index, 1) for index in series.extend(3)])
    round.shard.master.client.must(*(word.format(key=series.kind.key(1).decode()) for word in command))
    with pytest.raises(Violation, match=error):
        check_contents(round.data)


def test_a_large_value_that_stays_unreadable_is_a_violation(round, monkeypatch):
    monkeypatch.setattr(checks, "READABLE_S_MAX", 0.1)
    series = round.data.new_series(JsonDocuments, 3_000_000)
    round.data.apply(series, [(index, 1) for index in series.extend(1)])
    check_contents(round.data)
    refused = encode("EVAL_RO", "return {err = ARGV[1]}", 0, checks.REFUSED_READ[1:])
    monkeypatch.setattr(series.kind, "read", lambda index, variant: refused)
    with pytest.raises(Violation, match="the reply does not fit"):
        check_contents(round.data)


def test_a_read_after_a_long_stall_of_the_master_fails_only_for_its_own_error(round, request) -> None:
    master, replica = round.shard.members
    request.addfinalizer(master.resume)
    master.pause()
    wait_until(lambda: replica.status()["cluster-ok"] == "0", "the replica suspects its master")
    with master.frozen_for(0.5):
        read_at_once(round.shard, replica, [encode("GET", "key")])
    with pytest.raises(Violation, match="without naming the memory limit: CLUSTERDOWN"):
        read_at_once(round.shard, replica, [encode("EVAL_RO", "return {err = 'CLUSTERDOWN now'}", 0)])


def test_a_refusal_below_maxmemory_is_a_violation(round: Round) -> None:
    with pytest.raises(Violation, match="failed at 0% of maxmemory"):
        round.data.check_refusal(round.shard.master, "SET", "OOM command not allowed", 0.0)


@pytest.mark.parametrize("uses_cgroups", [True, False])
def test_a_process_that_exceeds_the_limit_is_killed(uses_cgroups: bool) -> None:
    parent = find_cgroup_parent() if uses_cgroups else None
    if uses_cgroups and parent is None:
        pytest.skip("this user cannot create a memory cgroup")
    limit = Limit(32 << 20, parent)
    program = "hoard = b'x' * (64 << 20); input()"
    with subprocess.Popen(limit.command([sys.executable, "-c", program]), stdin=subprocess.PIPE) as process:
        limit.watch(process)
        process.wait()
    was_exceeded = limit.was_exceeded
    limit.remove()
    assert was_exceeded


def test_a_cgroup_of_version_2_uses_its_own_files(tmp_path: Path) -> None:
    (tmp_path / "cgroup.controllers").write_text("memory")
    group = Cgroup(tmp_path, 1000)
    (group.path / "memory.events").write_text("max 7\noom 3\noom_kill 2\noom_group_kill 0\n")
    assert ((group.path / "memory.max").read_text(), group.oom_kills()) == ("1000", 2)


def test_only_a_new_replica_may_decline_an_offer_of_an_unidentified_master_and_only_once() -> None:
    log = "\n".join([STARTING, UNIDENTIFIED, UNIDENTIFIED])
    assert declined_offers(log, is_new=True) == 1
    assert declined_offers(log, is_new=False) == 0
    assert declined_offers(f"{log}\n{STARTING}", is_new=True) == 0
