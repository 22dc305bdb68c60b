"""The operator notices a promoted replica by polling the replicas of a dead master."""

from __future__ import annotations

import asyncio

from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.observe.promotion import wait_for_promotion
from redoubt_operator.servers.connections import Address, ConnectionPool
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import PASSWORD, server, status_reply


def test_the_wait_for_a_promotion_ends_when_a_replica_serves() -> None:
    async def scenario() -> None:
        async with server() as heir, server() as other:
            links = ConnectionPool(lambda _: None)
            for uid, fake in (("a", heir), ("b", other)):
                fake.replies["REDOUBT STATUS"] = status_reply(role="replica", slots=0)
                await links.get(Address(uid, fake.ip, PORT_CLIENT), [PASSWORD])
            waiting = asyncio.create_task(wait_for_promotion(links, ["a", "b", "gone"]))
            await asyncio.sleep(0.05)
            assert not waiting.done(), "nobody serves yet"
            other.die()
            heir.replies["REDOUBT STATUS"] = status_reply()
            heir.commands.clear()
            assert await waiting
            assert len(heir.commands) <= 1, "the first reply after the promotion ends the wait"
            links.close()

    run(scenario())


def test_the_wait_for_a_promotion_times_out_without_a_serving_master() -> None:
    async def scenario() -> None:
        async with server() as fake:
            links = ConnectionPool(lambda _: None)
            await links.get(Address("a", fake.ip, PORT_CLIENT), [PASSWORD])
            for changes in ({"slots": 0}, {"phase": "yielding"}):
                fake.replies["REDOUBT STATUS"] = status_reply(**changes)
                assert not await wait_for_promotion(links, ["a"], within_s=0.05)
            assert not await wait_for_promotion(links, [], within_s=60.0)
            links.close()

    run(scenario())
