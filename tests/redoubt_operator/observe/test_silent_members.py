"""A member's notification wakes the operator, and a silent member delays only one observation."""

import asyncio

import pytest

from redoubt.cluster.managed.notifications import MESSAGE
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.model.observation import Unknown
from redoubt_operator.observe.members import Queries, query_member
from redoubt_operator.servers.connections import DEADLINE_S, Address, ConnectionPool
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import PASSWORD, FakeServer, server, status_reply


async def answers(pool: ConnectionPool, fake: FakeServer) -> bool:
    member = await query_member(pool, Address("uid", fake.ip, PORT_CLIENT), Keyring([PASSWORD]), Queries())
    return not isinstance(member.status, Unknown)


def test_the_operator_subscribes_once_and_only_to_a_server_that_can_notify() -> None:
    async def scenario() -> None:
        notices: list[str] = []
        pool = ConnectionPool(lambda _: None, notices.append)
        async with server() as fake:
            assert await answers(pool, fake) and await answers(pool, fake)
            assert fake.asked("REDOUBT", "NOTIFY") == []
            fake.replies["REDOUBT STATUS"] = status_reply(witnesses_version=0)
            assert await answers(pool, fake)
            pool.existing("uid").data_received(MESSAGE)
            assert await answers(pool, fake) and await answers(pool, fake)
            assert (notices, len(fake.asked("REDOUBT", "NOTIFY")), fake.connections) == (["uid"], 1, 1)
            pool.close()

    run(scenario())


@pytest.mark.parametrize("was_connected", [False, True])
def test_an_overdue_member_is_not_awaited_until_it_answers_again(was_connected: bool) -> None:
    async def scenario() -> None:
        has_returned = asyncio.Event()
        pool = ConnectionPool(lambda _: None, lambda _: has_returned.set())
        async with server() as fake:
            fake.silent_from = "REDOUBT" if was_connected else "AUTH"
            assert not await answers(pool, fake)
            fake.silent_from = "AUTH"
            assert [await answers(pool, fake) for _ in range(3)] == [False] * 3
            assert fake.connections == 2, "three observations ended within one attempt to connect"
            await asyncio.sleep(DEADLINE_S)  # On the loop's idle clock.
            fake.silent_from = None
            await answers(pool, fake)
            await has_returned.wait()
            assert await answers(pool, fake)
            pool.close()

    run(scenario())


@pytest.mark.parametrize("has_returned", [False, True])
def test_a_member_that_a_standby_found_silent_is_overdue_from_the_start(has_returned: bool) -> None:
    async def scenario() -> None:
        pool = ConnectionPool(lambda _: None, overdue_uids=["uid"])
        async with server() as fake:
            fake.silent_from = None if has_returned else "AUTH"
            assert [await answers(pool, fake) for _ in range(3)] == [has_returned] * 3
            assert fake.connections == 1
            pool.close()

    run(scenario())
