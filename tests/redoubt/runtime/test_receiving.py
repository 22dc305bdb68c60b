"""The compiled `accept` and `receive` and their Python twins return the same results."""

from __future__ import annotations

import errno
import os
import select
import socket
from functools import partial
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.runtime.net import receiving
from testbed.processes import PROCESS_TIMEOUT_S
from tests.redoubt.twins import twin_of


@settings(max_examples=50)
@given(st.lists(st.sampled_from([1, 100, 65536, 255_999, 256_000, 256_001]), max_size=4))
def test_input_arrives_whole_and_is_followed_by_its_end(sizes: list[int]) -> None:
    for module in (receiving, twin_of(receiving)):
        writer, reader = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        with writer, reader:
            writer.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
            for size in sizes:
                data = Random(size).randbytes(size)
                sent = writer.send(data)
                pieces = list(iter(partial(module.receive, reader.fileno()), None))
                assert b"".join(pieces) == data[:sent]
                assert max(map(len, pieces)) <= module.READ_BYTES == 256_000
            writer.close()
            assert module.receive(reader.fileno()) == b""


@pytest.mark.parametrize("host", ["127.0.0.1", "127.255.10.200", "::1", "/"])
def test_a_connection_has_the_addresses_that_redis_shows(host: str, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    family = {"::1": socket.AF_INET6, "/": socket.AF_UNIX}.get(host, socket.AF_INET)
    form = "[{}]:{}" if family == socket.AF_INET6 else "{}:{}"
    path = "é" + "s" * 105
    try:
        listener = socket.create_server(path if host == "/" else (host, 0), family=family)
    except OSError:
        assert family == socket.AF_INET6
        pytest.skip("this machine has no IPv6")
    with listener:
        listener.setblocking(False)
        for module in (receiving, twin_of(receiving)):
            assert module.accept(listener.fileno()) is None
            with socket.socket(family) as client:
                client.connect(listener.getsockname())
                select.select([listener], [], [], PROCESS_TIMEOUT_S)
                descriptor, *addresses = module.accept(listener.fileno())
                assert (os.get_blocking(descriptor), os.get_inheritable(descriptor)) == (False, False)
                os.close(descriptor)
                if host == "/":
                    assert addresses == ["", f"{path}:0"]
                else:
                    assert addresses == [form.format(*one.getsockname()) for one in (client, listener)]


def test_an_invalid_descriptor_is_an_error() -> None:
    for module in (receiving, twin_of(receiving)):
        for function in (module.accept, module.receive):
            with pytest.raises(OSError) as raised:
                function(1 << 30)
            assert raised.value.errno == errno.EBADF
