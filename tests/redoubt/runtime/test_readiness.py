"""The compiled epoll set and its Python twin report the same events, and wake up for uvloop."""

from __future__ import annotations

import asyncio
import errno
import socket
from contextlib import ExitStack, closing

import pytest
import uvloop
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.runtime.net import readiness
from redoubt.runtime.net.readiness import FLAG_BITS, READABLE, WRITABLE
from tests.redoubt.twins import twin_of

FLAGS = st.integers(0, READABLE | WRITABLE)
READY = {"idle": WRITABLE, "input": READABLE | WRITABLE}


@settings(max_examples=50)
@given(st.lists(st.tuples(st.lists(FLAGS, max_size=4), st.sampled_from([*READY, "closed"])), max_size=5))
def test_only_the_watched_events_are_reported(cases) -> None:
    for module in (readiness, twin_of(readiness)):
        with closing(uvloop.new_event_loop()) as loop, ExitStack() as stack:
            epoll, expected = module.Readiness(loop), []
            for changes, peer_state in cases:
                ours, peer = map(stack.enter_context, socket.socketpair())
                before = 0
                for flags in changes:
                    if flags != before:
                        epoll.change(ours.fileno(), before, flags)
                    before = flags
                if peer_state == "input":
                    peer.send(b"x")
                elif peer_state == "closed":
                    peer.close()
                ready = before and (
                    before & READY[peer_state] if peer_state in READY else READABLE | WRITABLE
                )
                expected += [ours.fileno() << FLAG_BITS | ready] if ready else []
            assert sorted(epoll.wait(False)) == sorted(epoll.wait(False)) == sorted(expected)


def test_an_invalid_descriptor_is_an_error() -> None:
    with closing(uvloop.new_event_loop()) as loop, pytest.raises(OSError) as raised:
        readiness.Readiness(loop).change(1 << 30, 0, READABLE)
    assert raised.value.errno == errno.EBADF


def test_a_scheduled_callback_prevents_a_sleep() -> None:
    async def check() -> tuple[bool, list[int]]:
        loop = asyncio.get_running_loop()
        epoll = readiness.Readiness(loop)
        loop.call_soon(int)
        return epoll.is_loop_due(), [event for event in epoll.wait(True) if event != readiness.LOOP_EVENT]

    assert uvloop.run(check()) == (True, [])
