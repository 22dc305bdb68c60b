"""Measure the latency of single commands at a fixed rate, for `bench.latency --unpipelined`.

One command is outstanding at a time. Latency counts from the scheduled time, so a slow reply also counts
against the commands that it delays. The servers take turns at short bursts, so they share the noise.
"""

from __future__ import annotations

import ssl
import tempfile
import time
from collections.abc import Mapping
from contextlib import ExitStack, closing
from typing import Final

from bench.support.masters import STANDALONE, pinned, running_master
from bench.support.self_signed import self_signed
from bench.support.traffic.workload import OK, VALUE, Client, bulk, request
from testbed.ports import free_port

CONNECTIONS: Final = 8
# Each burst includes periodic work, which all servers do at least ten times per second under load.
BURST_S: Final = 0.25
EXCHANGES: Final = [
    exchange
    for key in range(1000)
    for exchange in ((request(f"SET key:{key} {VALUE}"), OK), (request(f"GET key:{key // 2}"), bulk(VALUE)))
]


def measure(
    programs: Mapping[str, list[str]], has_tls: bool, rate: int, seconds: float
) -> dict[str, list[float]]:
    """Start the servers, and return each server's sorted latencies in seconds."""
    with ExitStack() as stack:
        tls = self_signed(stack.enter_context(tempfile.TemporaryDirectory()), "EC") if has_tls else {}
        masters, clients = [], {}
        for name, command in programs.items():
            settings = {**tls, "tls-port": str(free_port())} if has_tls else {}
            masters.append(stack.enter_context(running_master(name, command, STANDALONE, settings)))
            port = int(settings.get("tls-port", masters[-1].port))
            clients[name] = [stack.enter_context(closing(_connect(port, tls))) for _ in range(CONNECTIONS)]
        stack.enter_context(pinned(masters))
        bursts = [
            {name: _burst(clients[name], rate) for name in programs}
            for _ in range(1 + max(round(seconds / BURST_S), 1))
        ]
    # The first burst warms the server up.
    return {name: sorted(latency for burst in bursts[1:] for latency in burst[name]) for name in programs}


def _connect(port: int, tls: Mapping[str, str]) -> Client:
    client = Client(port)
    if tls:
        context = ssl.create_default_context(cafile=tls["tls-cert-file"])
        client.socket = context.wrap_socket(client.socket, server_hostname="bench")
    return client


def _burst(clients: list[Client], rate: int) -> list[float]:
    latencies_s = []
    began_s = time.perf_counter()
    for number in range(max(int(rate * BURST_S), 1)):
        client = clients[number % CONNECTIONS]
        command, reply = EXCHANGES[number % len(EXCHANGES)]
        due_s = began_s + number / rate
        while time.perf_counter() < due_s:
            pass  # A sleep would overshoot by more than a command takes.
        client.socket.sendall(command)
        client.expect(reply)
        latencies_s.append(time.perf_counter() - due_s)
    return latencies_s
