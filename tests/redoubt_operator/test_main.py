"""What the process decides by itself: whether nodes are watched, and what SIGTERM interrupts."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import aiohttp
import pytest

from redoubt_operator.main import _may_watch_nodes, _unless_stopped
from redoubt_operator.runtime import health_server
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import FakeApi, run, serve


def test_only_a_403_disables_the_node_watch() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            api.answers = [(403, {})]
            assert not await _may_watch_nodes(kube)
            assert await _may_watch_nodes(kube)
            api.answers = [(500, {}), (500, {}), (500, {}), (500, {})]
            assert await _may_watch_nodes(kube)

    run(scenario())


def test_work_that_ends_before_the_signal_is_done() -> None:
    async def scenario() -> None:
        assert await _unless_stopped(asyncio.sleep(0), asyncio.Event())

    run(scenario())


def test_a_stop_signal_cancels_the_awaited_task() -> None:
    async def scenario() -> None:
        stop = asyncio.Event()
        cancelled = asyncio.Event()

        async def wait() -> None:
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                cancelled.set()
                raise

        asyncio.get_running_loop().call_later(0.01, stop.set)
        assert not await _unless_stopped(wait(), stop)
        await asyncio.wait_for(cancelled.wait(), 1)

    run(scenario())


def test_metrics_come_in_the_format_that_the_scraper_accepts() -> None:
    async def scenario() -> None:
        server = await health_server.start(Metrics(), lambda: True, "127.0.0.1", 0)
        address = f"http://127.0.0.1:{server.addresses[0][1]}/metrics"
        async with aiohttp.ClientSession() as session:
            openmetrics = "application/openmetrics-text; version=1.0.0"
            for accepted, end in (("text/plain", ""), (openmetrics, "# EOF\n")):
                async with session.get(address, headers={"Accept": accepted}) as answer:
                    assert answer.headers["Content-Type"].startswith(accepted.partition(";")[0])
                    assert (await answer.text()).endswith(end)
        await server.cleanup()

    run(scenario())


@pytest.mark.process
def test_the_operator_imports_no_terminal_libraries() -> None:
    """Its image has no packages for terminals."""
    code = (
        "import sys; sys.modules['rich'] = sys.modules['prompt_toolkit'] = None; import redoubt_operator.main"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
