"""A link's count of unsent bytes is never left stale, because a slot migration waits for it to fall."""

import socket
from contextlib import suppress
from unittest.mock import Mock

import pytest

from redoubt.interfaces import LANE_BUS, Link, LinkOwner
from redoubt.runtime.net import stream as stream_module
from tests.redoubt.twins import is_compiled


@pytest.mark.skipif(is_compiled(stream_module), reason="compiled code accepts no mocks")
@pytest.mark.parametrize("buffered_bytes", [0, 1000])
def test_output_counts_as_unsent_only_if_a_later_event_will_update_the_count(buffered_bytes):
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as out,
    ):
        out.setblocking(False)
        with suppress(BlockingIOError):
            while True:
                out.send(bytes(1 << 20))
        link = Link(LinkOwner(), LANE_BUS)
        stream = stream_module.Stream(Mock(sampled={}), link, -1)
        stream.descriptor, stream.transport = (
            out.fileno(),
            Mock(is_local=False, get_write_buffer_size=lambda: buffered_bytes),
        )
        stream.note_backlog(link)
        assert (link.unsent_bytes > 0) is stream.is_backed_up is (buffered_bytes > 0)
