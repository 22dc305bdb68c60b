"""The compiled `send` and its Python twin deliver the same bytes and raise the same errors."""

from __future__ import annotations

import errno
import socket
from functools import partial
from random import Random
from termios import FIONREAD
from types import ModuleType

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.runtime.net import sending
from tests.redoubt.twins import needs_kernels, twin_of

pytestmark = needs_kernels


def send_all(module: ModuleType, messages: list[bytes], is_closed: bool) -> list[object]:
    """Send over a new socket pair. Return the count or the error of each call."""
    results: list[object] = []
    accepted = b""
    writer, reader = socket.socketpair()
    with writer, reader:
        writer.setblocking(False)
        writer.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
        if is_closed:
            reader.shutdown(socket.SHUT_RD)
        for message in messages:
            try:
                count = module.send(writer.fileno(), message)
            except OSError as error:
                results.append((type(error), error.errno))
            else:
                results.append(count)
                accepted += message[:count]
        writer.close()
        assert b"".join(iter(lambda: reader.recv(1 << 16), b"")) == accepted
    return results


@settings(max_examples=50)
@given(st.lists(st.sampled_from([0, 1, 100, 4096, 16384, 100_000]), max_size=6), st.booleans())
def test_whole_partial_and_refused_sends_match(sizes: list[int], is_closed: bool) -> None:
    messages = [Random(size).randbytes(size) for size in sizes]
    assert send_all(sending, messages, is_closed) == send_all(twin_of(sending), messages, is_closed)


def test_a_full_socket_raises_blocking_io_error() -> None:
    assert send_all(sending, [bytes(100_000)] * 2, False)[1] == (BlockingIOError, errno.EAGAIN)


def test_an_invalid_descriptor_is_an_error() -> None:
    for module in (sending, twin_of(sending)):
        with pytest.raises(OSError) as raised:
            module.send(-1, b"x")
        assert raised.value.errno == errno.EBADF
        with pytest.raises(OSError):
            module.queued_bytes(1 << 30, FIONREAD)
        pieces = [bytes(5000)]
        assert (module.send_pieces(-1, pieces), pieces) == (0, [bytes(5000)])


@settings(max_examples=50)
@given(
    st.lists(st.sampled_from([0, 2, 2047, 2048, 6000, 16384, 16385, 100_000]), max_size=6),
    st.sampled_from([1, 300]),
)
def test_pieces_are_either_sent_or_kept(sizes: list[int], repeats: int) -> None:
    original = [Random(size).randbytes(size) for size in sizes] * repeats
    first = original[:1024]
    for module in (sending, twin_of(sending)):
        pieces = list(original)
        writer, reader = socket.socketpair()
        with writer, reader:
            writer.setblocking(False)
            writer.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
            taken = module.send_pieces(writer.fileno(), pieces)
            assert module.queued_bytes(reader.fileno(), FIONREAD) == taken
            writer.close()
            received = b"".join(iter(partial(reader.recv, 1 << 16), b""))
        size = sum(map(len, first))
        assert bool(taken) == ((0 < size <= 16384 and first == original) or size >= 2048 * len(first) > 2048)
        assert len(received) == taken
        assert received == b"".join(first)[:taken]
        assert pieces == ([] if taken == size and first == original else original)
