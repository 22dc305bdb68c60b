"""An outgoing connection succeeds if any address of the name answers, however long the lookup takes."""

import asyncio
import socket
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from redoubt.config.config import Config
from redoubt.runtime.net.dialer import connect

HOST = "127.0.0.1"


@pytest.fixture
def ports():
    with ExitStack() as stack:
        found = {name: stack.enter_context(socket.socket()) for name in ("open", "silent", "closed")}
        for one in found.values():
            one.bind((HOST, 0))
        found["open"].listen()
        found["silent"].listen(0)  # A full queue drops further connections without a reply.
        stack.enter_context(socket.create_connection(found["silent"].getsockname()))
        yield {name: one.getsockname()[1] for name, one in found.items()}


def reached(ports, names, timeout_s=600.0, lookup_s=0.0, source=""):
    async def lookup(host, port, **options):
        if host == source:
            return socket.getaddrinfo(host, port, **options)
        await asyncio.sleep(lookup_s)
        return [socket.getaddrinfo(HOST, ports[name], **options)[0] for name in names]

    async def run():
        loop, config = asyncio.get_running_loop(), Config()
        loop.getaddrinfo, config.bind_source_addr = lookup, source
        network = SimpleNamespace(reactor=SimpleNamespace(loop=loop), config=config)
        with await connect(network, "primary.test", 0, timeout_s) as tcp:
            return tcp.getpeername()[1]

    return asyncio.run(asyncio.wait_for(run(), 60))


def test_silent_and_closed_addresses_are_passed_over(ports):
    assert reached(ports, ["silent", "closed", "open"]) == ports["open"]


def test_the_lookup_does_not_count_for_the_timeout(ports):
    assert reached(ports, ["open"], timeout_s=1.0, lookup_s=1.1) == ports["open"]


def test_a_source_address_of_another_family_is_not_used(ports):
    assert reached(ports, ["open"], source="::1") == ports["open"]


def test_a_host_refuses_only_if_all_its_addresses_do(ports):
    with pytest.raises(ConnectionRefusedError):
        reached(ports, ["closed", "closed"])
    with pytest.raises(ConnectionError) as failure:
        reached(ports, ["closed", "silent"], timeout_s=0.05)
    assert failure.type is ConnectionError
