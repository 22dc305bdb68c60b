"""The Lease waits behind no other request, and the environment's proxy is found."""

from __future__ import annotations

import asyncio
import ssl

import pytest

from redoubt_operator.kube.connections import CONNECTIONS_MAX, ApiConnections
from redoubt_operator.kube.resources import LEASES, PODS
from tests.redoubt_operator.fake_api import FakeApi, run, serve


def test_the_lease_is_reached_while_a_slow_server_holds_every_other_connection() -> None:
    async def scenario() -> None:
        api, may_answer = FakeApi(), asyncio.Event()

        async def hold_pods() -> None:
            if api.requests[-1][1].endswith("/pods"):
                await may_answer.wait()

        api.gate = hold_pods
        async with serve(api) as kube:
            lists = asyncio.gather(*(kube.list_objects(PODS, "ns", {}) for _ in range(2 * CONNECTIONS_MAX)))
            while len(api.requests) < CONNECTIONS_MAX:
                await asyncio.sleep(0.005)
            assert await kube.get(LEASES, "ns", "redoubt-operator") is None
            assert len(api.requests) == CONNECTIONS_MAX + 1
            may_answer.set()
            await lists

    run(scenario())


@pytest.mark.parametrize(
    ("server", "given", "expected"),
    [
        ("https://api.example.com", None, "http://proxy.example.com:3128"),
        ("https://api.near.example.com:6443", None, None),
        ("https://api.example.com", "http://own.example.com", "http://own.example.com"),
        ("https://10.96.0.1:443", None, None),
        ("https://10.112.0.1:443", None, "http://proxy.example.com:3128"),
        ("https://[fd00:10::1]:443", None, None),
        ("https://[fd00:11::1]:443", None, "http://proxy.example.com:3128"),
        ("https://192.0.2.1", None, None),
        ("https://api.example.org:6443", None, None),
        ("https://api.example.org", None, "http://proxy.example.com:3128"),
    ],
)
@pytest.mark.parametrize("scheme", ["http://", ""])
def test_which_proxy_is_taken(monkeypatch: pytest.MonkeyPatch, scheme, server, given, expected) -> None:
    monkeypatch.setenv("https_proxy", f"{scheme}proxy.example.com:3128")
    exempt = ".near.example.com, 10.96.0.0/12,fd00:10::/108,192.0.2.1,api.example.org:6443,10.0.0.0/99"
    monkeypatch.setenv("no_proxy", exempt)

    async def scenario() -> None:
        connections = ApiConnections(server, given, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        await connections.close()
        assert connections.proxy == expected

    run(scenario())
