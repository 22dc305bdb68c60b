"""`--watch`: pages and Events that follow what happens, until interrupted."""

from __future__ import annotations

import asyncio
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from rich.text import Text

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kubectl.cluster_watch import watch_cluster
from redoubt_operator.kubectl.clusters import NoSuchCluster
from redoubt_operator.kubectl.live_screen import ENTER, HOME, LEAVE, redraw
from tests.redoubt_operator.fake_api import FakeApi, serve
from tests.redoubt_operator.kubectl_command import (
    CLUSTERS,
    EVERY_S,
    Watching,
    interruptible,
    kubeconfig,
    watched,
)
from tests.redoubt_operator.related_resources import put_all, user

CACHE = f"{CLUSTERS}/cache"


def api_with_cache(**status: Any) -> FakeApi:
    api = FakeApi()
    shards = [{"shard": 0, "state": "Serving", "slots": "0-16383", "members": []}]
    api.put(CACHE, {"metadata": {"generation": 1}, "status": {"message": "well", "shards": shards, **status}})
    return api


def watch_cache(api: FakeApi, watching: Watching, story: Callable[[], Awaitable[None]]) -> str:
    return watched(
        api, watching, lambda kube: watch_cluster(kube, "shop", "cache", watching.console, EVERY_S), story
    )


@pytest.mark.parametrize("watching", [Watching(False), Watching(True, "dumb")], ids=["pipe", "dumb"])
def test_without_a_terminal_each_change_is_a_page_of_its_own(watching: Watching) -> None:
    api = api_with_cache()

    async def story() -> None:
        await watching.shows("well")
        looked = len(api.requests)
        while len(api.requests) < looked + 5:
            await asyncio.sleep(EVERY_S)
        api.objects[CACHE]["status"]["message"] = "unwell"
        await watching.shows("unwell")

    first, second = watch_cache(api, watching, story).split("\n\n")
    assert "\x1b" not in first + second
    assert first.splitlines()[1:4] == [
        "cache (namespace shop)   Unknown   0 slots, 0/0 masters/replicas",
        "well",
        "slots  " + 64 * "0",
    ]
    assert second.splitlines()[2] == "unwell"


def test_a_new_user_is_a_change_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redoubt_operator.kubectl.cluster_watch.LIST_INTERVAL_S", 0.0)
    api, watching = api_with_cache(), Watching(False)

    async def story() -> None:
        await watching.shows("well")
        put_all(api, user("shop/app"))
        await watching.shows("RedoubtUsers")

    first, second = watch_cache(api, watching, story).split("\n\n")
    assert "Backups: None." in first and "RedoubtUsers" not in first
    assert "RedoubtUsers: 1 of 1 ready (shop/app)." in second


def test_a_terminal_is_drawn_over_and_keeps_the_last_page() -> None:
    api, watching = api_with_cache(), Watching(True)

    async def story() -> None:
        await watching.shows(HOME, 3)
        api.objects[CACHE]["status"]["message"] = "moving"
        await watching.shows("moving")

    written = watch_cache(api, watching, story)
    before, live = written.split(ENTER)
    pictures, after = live.split(LEAVE)
    assert before == ""
    assert pictures.startswith(HOME)
    assert after.splitlines()[1] == "moving"


def test_an_api_server_that_does_not_answer_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redoubt_operator.kube.transport.PAUSE_FIRST_S", 0.001)
    api, watching = api_with_cache(), Watching(True)

    async def story() -> None:
        await watching.shows("well")
        api.answers, api.answers_to = [(503, {})] * 4, "/cache"
        await watching.shows("API server request failed, retrying")
        api.objects[CACHE]["status"]["message"] = "again"
        await watching.shows("again\n")

    assert "again" in watch_cache(api, watching, story)


def test_a_cluster_that_is_deleted_ends_it_with_a_word() -> None:
    api, watching = api_with_cache(), Watching(False)

    async def story() -> None:
        await watching.shows("well")
        del api.objects[CACHE]
        await asyncio.Event().wait()

    with pytest.raises(NoSuchCluster, match="RedoubtCluster cache not found"):
        watch_cache(api, watching, story)


def test_a_forbidden_request_ends_the_watch() -> None:
    api, watching = api_with_cache(), Watching(False)

    async def story() -> None:
        await watching.shows("well")
        api.answers = [(403, {})]
        await asyncio.Event().wait()

    with pytest.raises(ApiError, match="403"):
        watch_cache(api, watching, story)


def test_a_page_that_is_too_high_says_how_much_is_missing() -> None:
    watching = Watching(True)
    watching.console.size = (80, 3)
    redraw(watching.console, [Text(str(number)) for number in range(5)])
    assert "3 more lines do not fit the window" in watching.output.getvalue()
    assert watching.output.getvalue().count("\n") == 2


def test_a_shorter_page_leaves_nothing_of_the_one_before() -> None:
    watching = Watching(is_terminal=True)
    watching.console.size = (5, 3)
    redraw(watching.console, [Text("12345"), Text("6")])
    assert watching.output.getvalue() == "\x1b[H\x1b[K12345\n\x1b[K6\n\x1b[J"


@pytest.mark.process
def test_interrupted_on_a_terminal_it_ends_as_kubectl_does(tmp_path: Path) -> None:
    """The whole program, in a pseudo-terminal: the old screen is back, and nobody reads a traceback."""

    async def scenario() -> None:
        async with serve(api_with_cache()) as kube:
            config = kubeconfig(tmp_path / "kubeconfig", kube.configuration.host)
            master, slave = pty.openpty()
            program = subprocess.Popen(
                [sys.executable, "-m", "redoubt_operator.kubectl.plugin", "status", "cache", "--watch"],
                env={**os.environ, "KUBECONFIG": str(config), "TERM": "xterm"},
                stdin=slave,
                stdout=slave,
                stderr=slave,
            )
            os.close(slave)
            written = b""
            while HOME.encode() not in written:
                written += await asyncio.to_thread(os.read, master, 65536)
            program.send_signal(signal.SIGINT)
            status = await asyncio.to_thread(program.wait, 120)
            written += os.read(master, 65536)
            os.close(master)
        assert (status, written.count(LEAVE.encode()), b"Traceback" in written) == (1, 1, False)

    with interruptible():
        asyncio.run(asyncio.wait_for(scenario(), 240))
