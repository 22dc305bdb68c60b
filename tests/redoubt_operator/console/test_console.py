"""The console's side in the operator: what it keeps, whom it answers, and whose rights orders need."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from importlib.resources import files

import aiohttp
import pytest

from redoubt.reports import metrics
from redoubt_operator.console import server as server_module
from redoubt_operator.console.member_details import FAMILIES, read_metrics, slow_commands
from redoubt_operator.console.metric_history import POINTS, STEP_S, MetricHistory
from redoubt_operator.console.related_tables import ROWS_MAX
from redoubt_operator.console.server import ConsoleServer
from redoubt_operator.console.state import RELATED_AGE_MAX_S, ConsoleState
from redoubt_operator.console.timeline import KEPT_MAX, Timeline
from redoubt_operator.kube.events import ClusterEvent
from redoubt_operator.kubectl.overview.related import Listing, Related
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import ClusterMeta, HostNode, Observation
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.user_requests import UserReason
from redoubt_operator.telemetry.metrics import PodSample
from tests.redoubt.harness import Harness
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.fake_server import free_address
from tests.redoubt_operator.related_resources import backup, user

KEY = Key("ns", "cache")
CLUSTER_PATH = "/apis/redoubt.dev/v1alpha1/namespaces/ns/redoubtclusters/cache"
SAMPLE = Sample(taken_at_s=0.0, used_memory_bytes=10, maxmemory_bytes=100, keys=3)
SEEN = Observation(
    meta=ClusterMeta("ns", "cache", "uid", 1),
    lease_transitions=1,
    pods=(),
    claims=(),
    services=(),
    config_maps=(),
    budgets=(),
    auth=None,
    nodes=(HostNode("node-1", zone="a"),),
    members=(),
    status={},
)


def test_hour_has_a_point_each_half_minute_and_gaps_where_nothing_was_scraped() -> None:
    hour = MetricHistory()
    hour.put(1000 * STEP_S, {"cache-0-0": SAMPLE})
    hour.put(1003 * STEP_S + 5, {"cache-0-0": replace(SAMPLE, keys=7)})
    document = hour.document(1004 * STEP_S)
    keys = document["members"]["cache-0-0"]["keys"]
    assert len(keys) == POINTS
    assert keys[-5:] == [3, None, None, 7, None]
    assert document["endsAt"] == 1004 * STEP_S


def test_the_metric_history_drops_samples_older_than_an_hour() -> None:
    hour = MetricHistory()
    hour.put(0, {"cache-0-0": SAMPLE, "cache-0-1": SAMPLE})
    hour.put((2 * POINTS + 5) * STEP_S, {"cache-0-0": SAMPLE})
    document = hour.document((2 * POINTS + 5) * STEP_S)
    assert list(document["members"]) == ["cache-0-0"], "nothing was seen of the other for an hour"
    assert [one for one in document["members"]["cache-0-0"]["keys"] if one is not None] == [3]


def happening(at_s: float, about: str, message: str) -> ClusterEvent:
    return ClusterEvent(at_s, "Normal", "Reason", about, message, 1, f"{at_s}")


def test_the_timeline_merges_actions_and_events_without_duplicates() -> None:
    timeline = Timeline(began_s=100.0)
    timeline.add(110.0, "Normal", "PodCreated", "shard 0 has 0 of 2 members")
    timeline.add(111.0, "Step", "Meet", "they do not know each other")
    timeline.add(112.0, "Normal", "PodCreated", "shard 0 has 0 of 2 members")
    events = [
        happening(50.0, "cache", "told by the operator before"),
        happening(110.5, "cache", "what we have written ourselves"),
        happening(120.0, "cache-0-0", "pulled"),
    ]
    assert timeline.read(events, "cache")
    assert not timeline.read(events, "cache"), "the same is no news"
    assert [(one["text"], one["count"]) for one in timeline.document()] == [
        ("told by the operator before", 1),
        ("they do not know each other", 1),
        ("shard 0 has 0 of 2 members", 2),
        ("cache-0-0: pulled", 1),
    ]


def test_timeline_keeps_the_newest() -> None:
    timeline = Timeline(began_s=0.0)
    for number in range(KEPT_MAX + 50):
        timeline.add(float(number), "Step", "Meet", str(number))
    kept = timeline.document()
    assert (len(kept), kept[-1]["text"]) == (KEPT_MAX, str(KEPT_MAX + 49))


def test_member_samples_are_parsed_from_metrics() -> None:
    text = """# TYPE redoubt_memory_bytes gauge
redoubt_memory_bytes{part="keys"} 7
# TYPE redoubt_command_latency_seconds histogram
redoubt_command_latency_seconds_bucket{class="read",le="0.001"} 2
redoubt_command_latency_seconds_bucket{class="read",le="+Inf"} 3
redoubt_command_latency_seconds_sum{class="read"} 0.5
redoubt_command_latency_seconds_count{class="read"} 3
# TYPE redis_commands_total counter
redis_commands_total{cmd="get"} 3
# TYPE redis_connected_clients gauge
redis_connected_clients 4
"""
    found = read_metrics(text)
    assert found["memory"] == {"keys": 7}
    assert found["latency"] == {"read": [[0.001, 2]]}
    assert found["commands"] == {"get": {"calls": 3}}
    assert found["clients"] == {"connected": 4}


def test_search_indexes_are_read_from_the_metrics_of_a_server() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("HSET", "a", "name", "anvil")
    client.ask("FT.CREATE", "products", "SCHEMA", "name", "TEXT")
    client.ask("FT.SEARCH", "products", "anvil")
    found = read_metrics("".join(metrics.render(harness.node.state, set(FAMILIES))))
    assert found["indexes"]["products"].pop("sizeBytes") > 0
    assert found["indexes"] == {"products": {"documents": 1, "progress": 1}}
    assert found["searchLatency"][-1][1] == 1


def test_slow_commands_are_shown_without_their_arguments() -> None:
    reply = [[7, 1700000000, 12345, [b"set", b"user:1:email", b"secret"], b"127.0.0.1:1", b""]]
    assert slow_commands(reply) == [{"at": 1700000000, "us": 12345, "command": "SET", "arguments": 2}]


def test_a_slow_pipeline_is_shown_with_its_last_command() -> None:
    argv = [b"(one of 63 pipelined commands up to)", b"set", b"user:1:email", b"secret"]
    assert slow_commands([[7, 1700000000, 12345, argv, b"127.0.0.1:1", b""]]) == [
        {"at": 1700000000, "us": 12345, "command": "SET", "arguments": 2, "pipelined": 63}
    ]


@asynccontextmanager
async def console(
    api: FakeApi, leader: str = ""
) -> AsyncIterator[tuple[ConsoleState, aiohttp.ClientSession]]:
    """Serve a console on loopback; yield what it shows and a browser's connection to it."""
    async with serve(api) as kube:
        address, port = free_address(), 8081
        site = ConsoleServer(ConsoleState(), kube, lambda: leader)
        runner = await site.start(address, port)
        try:
            async with aiohttp.ClientSession(f"http://{address}:{port}") as browser:
                yield site.state, browser
        finally:
            await runner.cleanup()


async def read_event(stream: aiohttp.ClientResponse) -> tuple[str, dict[str, object]]:
    """Read the next event of a stream, past the lines that keep it open."""
    name = ""
    async for line in stream.content:
        kind, _, text = line.decode().rstrip("\n").partition(": ")
        if kind == "event":
            name = text
        elif kind == "data":
            return name, json.loads(text)
    raise AssertionError("the stream has ended")


def test_the_stream_sends_each_change_and_the_deletion_of_a_cluster() -> None:
    async def scenario() -> None:
        async with console(FakeApi()) as (board, browser):
            board.on_observed(KEY, SEEN, {"phase": "Running"})
            async with browser.get("/api/clusters/ns/cache/stream") as stream:
                name, document = await read_event(stream)
                assert (name, document["status"]) == ("cluster", {"phase": "Running"})
                assert document["nodes"] == {"node-1": {"zone": "a", "isReady": True, "isCordoned": False}}
                board.on_observed(KEY, SEEN, {"phase": "FailingOver"})
                assert (await read_event(stream))[1]["status"] == {"phase": "FailingOver"}
                board.set_samples([PodSample(KEY, 0, "cache-0-0", "master", SAMPLE)])
                figures = (await read_event(stream))[1]["figures"]
                assert figures["cache-0-0"]["memoryUsed"] == 10  # type: ignore[index]
                board.on_action(KEY, "Warning", "FailoverForced", "its master is dead")
                timeline = (await read_event(stream))[1]["timeline"]
                assert timeline[-1]["text"] == "its master is dead"  # type: ignore[index]
                board.on_deleted(KEY)
                assert (await read_event(stream))[0] == "gone"
            async with browser.get("/api/clusters/ns/cache/hour") as gone:
                assert (gone.status, await gone.text()) == (404, "Cluster ns/cache not found")

    run(scenario())


def test_the_list_has_every_cluster_and_the_leader() -> None:
    async def scenario() -> None:
        async with console(FakeApi(), leader="operator-1") as (board, browser):
            board.on_observed(KEY, SEEN, {"phase": "Running", "shards": []})
            async with browser.get("/api/clusters") as answer:
                assert await answer.json() == {
                    "leader": "operator-1",
                    "clusters": [{"namespace": "ns", "name": "cache", "phase": "Running"}],
                }

    run(scenario())


def test_page_loads_nothing_from_elsewhere_and_answers_no_foreign_name() -> None:
    async def scenario() -> None:
        async with console(FakeApi()) as (_, browser):
            async with browser.get("/") as page:
                assert page.status == 200
                assert "default-src 'none'" in page.headers["Content-Security-Policy"]
                assert "//" not in (await page.text()).replace("<!doctype", "")
            async with browser.get("/", headers={"Host": "attacker.example:8081"}) as refused:
                assert refused.status == 403
                assert "Host attacker.example is not allowed" in await refused.text()
            async with browser.get("/main.js") as script:
                assert script.content_type == "text/javascript"

    run(scenario())


def test_the_page_preloads_all_scripts() -> None:
    page = files("redoubt_operator.console") / "page"
    asked = re.findall(r'(?:href|src)="(\w+\.js)"', (page / "index.html").read_text())
    assert sorted(asked) == sorted(one.name for one in page.iterdir() if one.name.endswith(".js"))


def test_order_is_given_with_the_persons_token_and_with_none_of_ours(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        api = FakeApi()
        api.put(CLUSTER_PATH, {"metadata": {}})
        async with console(api) as (board, browser):
            board.on_observed(KEY, SEEN, {})
            path = "/api/clusters/ns/cache/orders"
            mine = {"Authorization": "Bearer of-a-person"}
            async with browser.post(path, headers=mine, json={"order": "pause"}) as answer:
                assert await answer.json() == {
                    "isGood": True,
                    "text": "Paused reconciliation. The operator makes no changes until you resume.",
                }
            assert api.objects[CLUSTER_PATH]["metadata"]["annotations"] == {"redoubt.dev/paused": "true"}
            assert api.tokens == ["Bearer of-a-person"]
            api.answers = [(403, {})]
            async with browser.post(path, headers=mine, json={"order": "resume"}) as answer:
                assert (answer.status, (await answer.json())["isGood"]) == (403, False)

    run(scenario())


@pytest.mark.parametrize(
    ("headers", "body", "status", "words"),
    [
        ({}, '{"order": "pause"}', 401, "A bearer token is required: kubectl create token SERVICEACCOUNT"),
        ({"Authorization": "Bearer x"}, '{"order": "explode"}', 400, "Unknown action explode"),
        ({"Authorization": "Bearer x"}, "[]", 400, "Expected a JSON body such as"),
        ({"Authorization": "Bearer x"}, "", 400, "Expected a JSON body such as"),
    ],
)
def test_order_that_cannot_be_given_is_refused_in_words(
    headers: dict[str, str], body: str, status: int, words: str
) -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with console(api) as (board, browser):
            board.on_observed(KEY, SEEN, {})
            async with browser.post("/api/clusters/ns/cache/orders", headers=headers, data=body) as answer:
                assert answer.status == status
                assert words in await answer.text()
            assert api.requests == []

    run(scenario())


def test_events_are_polled_only_while_a_browser_is_connected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_module, "EVENTS_EVERY_S", 0.01)

    async def scenario() -> None:
        api = FakeApi()
        async with console(api) as (board, browser):
            board.on_observed(KEY, SEEN, {})
            await asyncio.sleep(0.05)
            assert api.requests == []
            async with browser.get("/api/clusters/ns/cache/stream") as stream:
                await read_event(stream)
                while len(api.requests) < 4:
                    await asyncio.sleep(0.01)
            while True:  # until the server has noticed that the browser left
                before = len(api.requests)
                await asyncio.sleep(0.1)
                if len(api.requests) == before:
                    return

    run(scenario())


def test_tables_are_bounded_and_begin_with_failed_users_and_new_backups() -> None:
    state = ConsoleState()
    state.on_observed(KEY, SEEN, {})
    users = [*(user(f"shop/app-{number}") for number in range(99)), user("z/z", UserReason.RULES_REFUSED)]
    backups = [backup(f"backup-{number}", 1000.0 + number) for number in range(300)]
    state.set_related(KEY, Related(Listing(tuple(users)), Listing(tuple(backups))))
    tables = state.document(KEY)["related"]
    found = {kind: (one["total"], len(one["rows"]), one["rows"][0]["name"]) for kind, one in tables.items()}
    assert found == {"users": (100, ROWS_MAX, "z/z"), "backups": (300, ROWS_MAX, "backup-299")}


def test_a_page_that_opens_later_does_not_get_an_old_poll() -> None:
    now_s = 1000.0
    state = ConsoleState(lambda: now_s)
    state.on_observed(KEY, SEEN, {})
    related = Related(Listing((user("shop/app"),)))
    state.set_related(KEY, related)
    changed = state.change_event(KEY)
    state.set_related(KEY, related)
    assert not changed.is_set()
    now_s += RELATED_AGE_MAX_S + 1
    assert (state.document(KEY)["overview"], state.document(KEY)["related"]) == ([], {})
    state.set_related(KEY, related)
    assert changed.is_set()
    assert [one["title"] for one in state.document(KEY)["overview"]] == ["Backups", "RedoubtUsers"]


def test_the_page_does_not_receive_stored_specs() -> None:
    state = ConsoleState()
    stored = '{"env":[{"value":"hunter2"}]}'
    state.on_observed(KEY, SEEN, {"phase": "Running", "lastValidSpec": stored, "lastWorkingSpec": stored})
    assert state.document(KEY)["status"] == {"phase": "Running"}
