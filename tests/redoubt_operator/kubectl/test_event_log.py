"""`kubectl redoubt events`: what happened to a cluster and its pods, in order of time."""

from __future__ import annotations

import asyncio
import signal
import sys
from asyncio.subprocess import PIPE
from pathlib import Path
from typing import Any

import pytest

from redoubt_operator.kubectl.event_log import event_lines, read_events, show_events
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.kubectl_command import (
    CLUSTERS,
    EVERY_S,
    Watching,
    command,
    interruptible,
    kubeconfig,
    watched,
)

EVENTS = "/api/v1/namespaces/shop/events"
Capture = pytest.CaptureFixture[str]


def put(api: FakeApi, name: str, about: str, at: str, **fields: Any) -> None:
    """Place an Event about a pod, or about a cluster if its name has no dash."""
    kind = "Pod" if "-" in about else "RedoubtCluster"
    event = {
        "involvedObject": {"kind": kind, "name": about},
        "type": "Normal",
        "reason": "Pulled",
        "message": f"{name} happened",
        "lastTimestamp": f"2026-01-31T{at}Z",
    }
    api.put(f"{EVENTS}/{name}", event | fields)


def filled() -> FakeApi:
    api = FakeApi()
    api.put(f"{CLUSTERS}/cache", {"status": {}})
    put(api, "third", "cache-0-1", "12:00:03", type="Warning", reason="BackOff", count=12)
    put(api, "first", "cache", "12:00:01", reason="Ready", message="all \x1b[31mis well")
    put(api, "second", "cache-0-0", "12:00:02")
    put(api, "foreign", "cache-web-0", "12:00:02")
    put(api, "other", "cachet-0-0", "12:00:02")
    put(api, "basket", "basket", "12:00:02")
    return api


def test_events_of_the_cluster_and_its_pods_come_oldest_first(tmp_path: Path, capsys: Capture) -> None:
    shown = command(filled(), tmp_path, capsys, "events", "cache").output.splitlines()
    assert shown == [
        "TIME                  TYPE     REASON              OBJECT     MESSAGE",
        "2026-01-31T12:00:01Z  Normal   Ready               cache      all [31mis well",
        "2026-01-31T12:00:02Z  Normal   Pulled              cache-0-0  second happened",
        "2026-01-31T12:00:03Z  Warning  BackOff             cache-0-1  third happened (12 times)",
    ]


def test_eighty_columns_hold_the_events() -> None:
    async def scenario() -> None:
        async with serve(filled()) as kube:
            lines = event_lines(await read_events(kube, "shop", "cache"), "cache", 80)
        assert lines[1].plain == "12:00:01Z  Normal   Ready               cache      all [31mis well"
        assert max(len(line.plain) for line in lines) <= 80

    run(scenario())


def test_events_of_the_newer_kind_have_the_time_and_number_of_their_series() -> None:
    async def scenario() -> None:
        api = FakeApi()
        series = {"count": 3, "lastObservedTime": "2026-01-31T12:00:09.000000Z"}
        put(api, "new", "cache", "", lastTimestamp=None, eventTime="2026-01-31T12:00:01.5Z", series=series)
        async with serve(api) as kube:
            (event,) = await read_events(kube, "shop", "cache")
        assert event.text == "new happened (3 times)"
        assert event_lines([event], "cache", None)[1].plain.startswith("2026-01-31T12:00:09Z")

    run(scenario())


def test_a_deleted_cluster_has_events_and_an_unknown_name_is_an_error(
    tmp_path: Path, capsys: Capture
) -> None:
    api = filled()
    del api.objects[f"{CLUSTERS}/cache"]
    assert "second happened" in command(api, tmp_path, capsys, "events", "cache").output
    ended = command(api, tmp_path, capsys, "events", "cahce")
    assert (ended.status, ended.output) == (1, "")
    assert "RedoubtCluster cahce not found in namespace shop" in ended.errors


def test_a_cluster_without_events_is_no_error(tmp_path: Path, capsys: Capture) -> None:
    api = FakeApi()
    api.put(f"{CLUSTERS}/cache", {})
    ended = command(api, tmp_path, capsys, "events", "cache")
    assert (ended.status, ended.output) == (0, "")
    assert ended.errors == "No Events found for cache. By default, Events expire after one hour.\n"


def test_events_that_come_continue_the_table() -> None:
    api, watching = FakeApi(), Watching(is_terminal=False)
    put(api, "first", "cache", "12:00:01")

    async def story() -> None:
        await watching.shows("first")
        put(api, "second", "cache-0-0", "12:00:02")
        await watching.shows("second")
        put(api, "second", "cache-0-0", "12:00:03", count=2)
        await watching.shows("(2 times)")

    written = watched(
        api, watching, lambda kube: show_events(kube, "shop", "cache", watching.console, EVERY_S), story
    )
    assert [line.split()[0] for line in written.splitlines()] == ["TIME"] + [
        f"2026-01-31T12:00:0{second}Z" for second in (1, 2, 3)
    ]


@pytest.mark.process
def test_an_interrupted_watch_ends_as_that_of_kubectl(tmp_path: Path) -> None:
    """Exit status 1 and not a word: the whole program is run, since signals are for its main thread."""

    async def scenario() -> None:
        async with serve(filled()) as kube:
            config = kubeconfig(tmp_path / "kubeconfig", kube.configuration.host)
            line = ("events", "cache", "--watch", "--kubeconfig", str(config))
            program = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "redoubt_operator.kubectl.plugin", *line, stdout=PIPE, stderr=PIPE
            )
            assert program.stdout is not None
            assert (await program.stdout.readline()).startswith(b"TIME")
            program.send_signal(signal.SIGINT)
            _, errors = await program.communicate()
        assert (program.returncode, errors) == (1, b"")

    with interruptible():
        asyncio.run(asyncio.wait_for(scenario(), 240))
