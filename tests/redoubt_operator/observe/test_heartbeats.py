"""A master that falls silent or stops serving triggers one reconcile, and a healthy master triggers none."""

from __future__ import annotations

import pytest

from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.observe.heartbeats import Heartbeats
from redoubt_operator.servers.connections import Address, ConnectionPool
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import PASSWORD, server, status_reply


@pytest.mark.parametrize(
    "reply",
    [b"", status_reply(role="replica", slots=0), status_reply(cluster_ok=0), b"-ERR no\r\n", b":1\r\n"],
    ids=["silent", "demoted", "in a minority", "error", "nonsense"],
)
def test_a_change_of_a_master_is_reported_once(reply: bytes) -> None:
    async def scenario() -> None:
        async with server() as master:
            pool, changed = ConnectionPool(lambda _: None), []
            master.replies["REDOUBT STATUS"] = status_reply(cluster_ok=1)
            connection = await pool.get(Address("a", master.ip, PORT_CLIENT), [PASSWORD])
            heartbeats = Heartbeats(pool, lambda: ["a"], changed.append)
            await heartbeats.poll_all()
            assert changed == []
            master.replies["REDOUBT STATUS"] = reply
            await heartbeats.poll_all()
            await heartbeats.poll_all()
            assert changed == ["a"]
            assert connection.is_open
            pool.close()

    run(scenario())
