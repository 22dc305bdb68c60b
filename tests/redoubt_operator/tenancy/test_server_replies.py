"""A tenant chooses its image, so nothing that a server returns may harm the operator or other clusters."""

import asyncio
import math
import shlex
from contextlib import asynccontextmanager
from dataclasses import astuple

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import PORT_CLIENT, PORT_METRICS, PORT_PROGRESS
from redoubt_operator.model.observation import JobPod, Unknown
from redoubt_operator.observe.job_pods import progress_of
from redoubt_operator.observe.members import Queries, query_member, status_of
from redoubt_operator.observe.samples import SERIES, History, read_series
from redoubt_operator.observe.scrapes import Monitor, ScrapeTarget, summarize
from redoubt_operator.plan.core.deletion_hints import kept_files_hint
from redoubt_operator.servers.connections import Address, ConnectionFailed, ConnectionPool, connect
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import NODE_ID, free_address, server, status_reply

NODE = f"{NODE_ID} 127.0.0.1:6379@16379 myself,master - 0 0 3 connected"


@pytest.mark.parametrize("value", ["NaN", "+Inf", "-Inf", "1e308", "-1e308"])
def test_a_metric_without_a_usable_value_is_skipped(value):
    history = History()
    for at_s in (1.0, 2.0):
        history.add(at_s, read_series("".join(f"{name} {value}\n" for name in SERIES * 2)))
    assert summarize(history.sample(), history).is_seen
    assert all(math.isfinite(one) for one in astuple(history.sample()) if isinstance(one, float))


@asynccontextmanager
async def web_server(port, respond):
    paths = []

    async def handle(request):
        paths.append(request.path)
        return respond()

    application = web.Application()
    application.router.add_get("/{tail:.*}", handle)
    async with TestServer(application, host=free_address(), port=port) as running:
        yield running.host, paths


@pytest.mark.parametrize(
    "respond",
    [
        lambda: web.Response(status=302, headers={"Location": "/elsewhere"}),
        lambda: web.json_response({"keys": "x" * (2 << 20)}),
    ],
    ids=["redirect", "large"],
)
def test_a_redirect_or_a_large_response_from_a_pod_is_refused(respond):
    async def scenario():
        async with web_server(PORT_PROGRESS, respond) as (ip, paths):
            assert await progress_of(JobPod("job", "uid", "1", "owner", 1, ip)) == {}
            assert "/elsewhere" not in paths
        monitor = Monitor(Metrics(), lambda _: None)
        running = asyncio.create_task(monitor.run())
        async with web_server(PORT_METRICS, respond) as (ip, paths):
            await asyncio.sleep(0)
            assert isinstance(await monitor.read(ScrapeTarget("uid", "pod", ip, 0, True), ""), Unknown)
            assert "/elsewhere" not in paths
        running.cancel()

    run(scenario())


@pytest.mark.parametrize("reply", [b"x" * (16 << 20), [[]] * 300_000], ids=["string", "array"])
def test_an_endless_reply_closes_the_connection_but_many_ordinary_replies_do_not(reply):
    async def scenario():
        async with server() as fake:
            fake.replies |= {"LARGE": reply, "ORDINARY": b"x" * (1 << 20)}
            connection = await connect(Address("uid", fake.ip, PORT_CLIENT), [], lambda: None)
            for _ in range(20):
                assert len(await connection.call("ORDINARY", deadline_s=60)) == 1 << 20
            with pytest.raises(ConnectionFailed, match="too large"):
                await connection.call("LARGE", deadline_s=60)

    run(scenario())


@pytest.mark.parametrize(
    ("command", "reply", "part"),
    [
        ("CLUSTER NODES", f"{NODE} 0-99999999999\n".encode(), "nodes"),
        ("CLUSTER NODES", f"{NODE} 9-1\n".encode(), "nodes"),
        ("CLUSTER NODES", f"{NODE} 0-16383\n".encode() * 100, "nodes"),
        ("CLUSTER NODES", f"{NODE}\n".encode() * 5000, "nodes"),
        ("REDOUBT STATUS", status_reply(site_lag_ms="9" * 400), "status"),
    ],
    ids=["slot", "reversed", "overlapping", "nodes", "number"],
)
def test_a_number_that_would_cause_unbounded_work_makes_the_reply_invalid(command, reply, part):
    async def scenario():
        async with server() as fake:
            fake.replies[command] = reply
            pool = ConnectionPool(lambda _: None)
            member = await query_member(pool, Address("uid", fake.ip, PORT_CLIENT), Keyring(), Queries())
            pool.close()
            return getattr(member, part)

    assert run(scenario()).reason.startswith("invalid reply")


def test_only_the_name_of_a_diverged_file_reaches_the_commands_of_a_hint():
    reported = "a; echo b,$(id),../.bashrc,.bashrc,diverged-3.rdb\n,diverged-3-1.rdb"
    hint = kept_files_hint("cache-0-0", status_of(status_reply(diverged_files=reported)).kept_files)
    fetch, delete = (shlex.split(command)[4:] for command in hint.split("`")[1::2])
    assert fetch == ["cat", "/data/diverged-3-1.rdb", ">diverged-3-1.rdb"]
    assert delete == ["rm", "/data/diverged-3-1.rdb"]
