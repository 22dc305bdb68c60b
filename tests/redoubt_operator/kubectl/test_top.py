"""`kubectl redoubt top`: rates between two scrapes, the highest first, and who did not answer."""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from redoubt.reports import metrics
from redoubt_operator.kubectl import top, top_users
from redoubt_operator.kubectl.cluster_snapshot import ClusterSnapshot
from redoubt_operator.observe.samples import CLIENTS, COMMANDS, HITS, KEYS, LIMIT, MISSES, OFFSET, USED
from tests.redoubt.clients.test_user_limits import Server
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, command

MIB = 1024 * 1024
MEMBERS = (
    ("cache-0-0", "master"),
    ("cache-0-1", "replica"),
    ("cache-1-0", "master"),
    ("cache-1-1", "replica"),
)


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    """A cluster of two shards, the last of whose members does not answer; scrapes are a second apart."""
    scrapes = itertools.count(1)

    async def look(_: object, manifest: dict[str, Any]) -> ClusterSnapshot:
        number = next(scrapes)
        idle = {USED: 20.0 * MIB, LIMIT: 100.0 * MIB, KEYS: 1234.0, CLIENTS: 3.0, OFFSET: 1000.0 * number}
        busy = idle | {COMMANDS: 500.0 * number, HITS: 3.0 * number, MISSES: 1.0 * number}
        behind = idle | {OFFSET: 1000.0 * number - 100}
        return ClusterSnapshot(manifest, {"cache-0-0": idle, "cache-0-1": behind, "cache-1-0": busy}, {})

    monkeypatch.setattr(top, "scrape_members", look)
    monkeypatch.setattr(top, "APART_S", 0.0)
    monkeypatch.setattr(top, "clock", itertools.count(100.0).__next__)
    served = FakeApi()
    rows = [
        {
            "shard": shard,
            "master": f"cache-{shard}-0",
            "members": [{"pod": pod, "role": role} for pod, role in MEMBERS[2 * shard : 2 * shard + 2]],
        }
        for shard in (0, 1)
    ]
    served.put(f"{CLUSTERS}/cache", {"status": {"shards": rows}})
    return served


def test_busiest_member_stands_first_and_silent_ones_last(
    api: FakeApi, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ended = command(api, tmp_path, capsys, "top", "cache")
    head, *rows = [line.split() for line in ended.output.splitlines()]
    assert head[:4] == ["POD", "ROLE", "COMMANDS/S", "CLIENTS"]
    assert rows[0] == ["cache-1-0", "master", "500", "3", "20Mi/100Mi", "20%", "1,234", "75%", "0"]
    assert rows[2] == ["cache-0-1", "replica", "0", "3", "20Mi/100Mi", "20%", "1,234", "0", "100", "B"]
    assert rows[3] == ["cache-1-1", "replica", "no", "metrics"]


def test_order_is_a_choice(api: FakeApi, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ended = command(api, tmp_path, capsys, "top", "--sort", "lag")
    assert ended.output.splitlines()[1].startswith("cache-0-1")
    refused = command(api, tmp_path, capsys, "top", "--sort", "beauty")
    assert (refused.status, "invalid choice: 'beauty'" in refused.errors) == (2, True)


def test_cluster_that_does_not_exist_is_named(
    api: FakeApi, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ended = command(api, tmp_path, capsys, "top", "cash")
    assert (ended.status, ended.errors) == (
        1,
        "kubectl redoubt: RedoubtCluster cash not found in namespace shop",
    )


def test_users_are_summed_over_the_members(
    api: FakeApi, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    server = Server("shop commands=100")
    shop, web = server.log_in(), server.log_in("web")

    async def scrape_texts(_: object, manifest: object, families: Iterable[str]) -> dict[str, str]:
        shop.pipeline(*["PING"] * 200)
        web.pipeline("LRANGE missing 0 -1", "FLUSHALL")
        server.advance(1000)
        text = "".join(metrics.render(server.node.state, set(families)))
        return {"cache-0-0": text, "cache-1-0": text, "cache-1-1": ""}

    monkeypatch.setattr(top_users, "scrape_texts", scrape_texts)
    monkeypatch.setattr(top_users, "clock", itertools.count(100.0).__next__)
    head, *rows, note = command(api, tmp_path, capsys, "top", "cache", "--users").output.splitlines()
    assert head.split()[:4] == ["USER", "CLIENTS", "COMMANDS/S", "CPU"]
    assert rows[0].split() == ["shop", "2", "200", "0m", "5Ki", "0Ki", "0", "0", "100%"]
    assert rows[1].split() == ["web", "2", "4", "2m", "0Ki", "0Ki", "2", "2", "0%"]
    assert note == "No user metrics from cache-1-1."
    assert command(api, tmp_path, capsys, "top", "--sort", "cpu").status == 2
