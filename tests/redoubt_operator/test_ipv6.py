"""Pods that have IPv6 addresses only: servers are started, met, asked and scraped as with IPv4."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import aiohttp
import pytest

from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import ClusterMeta, Unknown
from redoubt_operator.observe import scrapes as monitor
from redoubt_operator.observe.members import Queries, query_member
from redoubt_operator.plan.manifests import pods
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.runtime import health_server
from redoubt_operator.servers.connections import Address, ConnectionPool
from redoubt_operator.telemetry.metrics import Metrics
from testbed.ports import free_port
from testbed.processes import environment
from tests.redoubt_operator.event_loops import run_with_real_servers

IP = "::1"


def has_ipv6() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as one:
            one.bind((IP, 0))
    except OSError:
        return False
    return True


pytestmark = [
    pytest.mark.process,
    pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6 loopback address"),
]


def arguments_of_a_pod() -> list[str]:
    """Return what the operator starts a server with, as the kubelet fills in the pod's address."""
    spec = read_spec({})
    assert isinstance(spec, ClusterSpec)
    container = pods.pod(spec, ClusterMeta("shop", "cart", "uid-1", 1), 0, 0, "")["spec"]["containers"][0]
    return [word.replace("$(POD_IP)", IP) for word in container["args"][1:]]


def wait_for(port: int) -> None:
    """Wait until a server has begun to listen."""
    give_up_s = time.monotonic() + 60
    while time.monotonic() < give_up_s:
        try:
            socket.create_connection((IP, port), timeout=1).close()
        except OSError:
            time.sleep(0.05)
        else:
            return
    raise TimeoutError(f"nobody listens on [{IP}]:{port}")


def test_servers_on_ipv6_addresses_are_met_asked_and_scraped(tmp_path: Path) -> None:
    ports = [free_port() for _ in range(6)]
    client, bus, metrics = ports[:2], ports[2:4], ports[4]

    async def scenario() -> None:
        links, keyring = ConnectionPool(lambda _: None), Keyring([""])
        first, second = (Address(f"uid-{port}", IP, port) for port in client)

        async def nodes_of(address: Address) -> list[tuple[str, int, int]]:
            member = await query_member(links, address, keyring, Queries())
            assert not isinstance(member.nodes, Unknown), member.nodes.reason
            return sorted((node.ip, node.port, node.bus_port) for node in member.nodes)

        link = await links.get(first, [""])
        await link.call("CLUSTER", "MEET", IP, client[1], bus[1])
        both = sorted(zip([IP, IP], client, bus, strict=True))
        while await nodes_of(first) != both or await nodes_of(second) != both:
            await asyncio.sleep(0.05)
        links.close()

        scraper = monitor.Monitor(Metrics(), lambda _: None, metrics)
        key = Key("shop", "cart")
        scraper.watch(key, [monitor.ScrapeTarget("uid-1", "cart-0-0", IP, 0, is_master=True)], 1.0)
        scraping = asyncio.create_task(scraper.run())
        while isinstance(scraper.samples(key).get("uid-1", Unknown("", 0.0)), Unknown):
            await asyncio.sleep(0.05)
        scraping.cancel()

    with ExitStack() as running:
        for number in range(2):
            folder = tmp_path / str(number)
            folder.mkdir()
            words = ["--port", str(client[number]), "--cluster-port", str(bus[number])]
            words += ["--metrics-port", str(ports[4 + number]), "--cluster-enabled", "yes"]
            words += ["--protected-mode", "no", "--save", "", "--dir", str(folder)]
            process = subprocess.Popen(
                [sys.executable, "-m", "redoubt.main", *arguments_of_a_pod(), *words], env=environment()
            )
            running.callback(process.wait)
            running.callback(process.kill)
        for port in client:
            wait_for(port)
        run_with_real_servers(scenario())


def test_the_operators_own_port_is_served_on_an_ipv6_address() -> None:
    async def scenario() -> None:
        server = await health_server.start(Metrics(), lambda: True, IP, 0)
        port = server.addresses[0][1]
        async with aiohttp.ClientSession() as session, session.get(f"http://[{IP}]:{port}/readyz") as answer:
            assert answer.status == 200
        await server.cleanup()

    run_with_real_servers(scenario())
