"""Links to servers over real sockets: order, deadlines, and who is told when a link ends."""

from __future__ import annotations

import asyncio

import pytest

from redoubt.resp.replies import ErrorReply, SimpleString
from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.servers.connections import Address, CommandRefused, ConnectionFailed, ConnectionPool
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import PASSWORD, free_address, server


def address(ip: str, uid: str = "uid-1") -> Address:
    return Address(uid, ip, PORT_CLIENT)


def test_a_full_server_of_an_older_release_is_reported_with_its_error() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies["REDOUBT RESERVE"] = ErrorReply(b"ERR max number of clients reached")
            with pytest.raises(CommandRefused, match="max number of clients"):
                await ConnectionPool(lambda _: None).get(address(fake.ip), [PASSWORD])

    run(scenario())


def test_link_authenticates_once_and_is_kept() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies["PING"] = SimpleString(b"PONG")
            links = ConnectionPool(lambda _: None)
            first = await links.get(address(fake.ip), [PASSWORD])
            assert await first.call("PING") == SimpleString(b"PONG")
            assert await links.get(address(fake.ip), [PASSWORD]) is first
            assert fake.commands == [["AUTH", PASSWORD], ["PING"]]
            assert fake.connections == 1
            links.close()

    run(scenario())


def test_commands_sent_together_get_their_own_replies() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies |= {"ONE": b"1", "TWO": ErrorReply(b"ERR two"), "THREE": 3}
            links = ConnectionPool(lambda _: None)
            link = await links.get(address(fake.ip), [PASSWORD])
            futures = [link.send(word) for word in ("ONE", "TWO", "THREE")]
            assert [await link.receive(future) for future in futures] == [b"1", ErrorReply(b"ERR two"), 3]
            links.close()

    run(scenario())


def test_a_lost_connection_is_reported_immediately_and_once() -> None:
    async def scenario() -> None:
        ended: list[str] = []
        async with server() as fake:
            links = ConnectionPool(ended.append)
            await links.get(address(fake.ip), [PASSWORD])
            fake.die()
            while not ended:
                await asyncio.sleep(0.001)
            assert fake.commands == [["AUTH", PASSWORD]], "the closed connection tells it, not a probe"
            assert ended == ["uid-1"]
            with pytest.raises(ConnectionFailed, match="after the server's state was read"):
                links.existing("uid-1")
            with pytest.raises(ConnectionFailed, match="connection refused"):
                await links.get(address(fake.ip), [PASSWORD])
            assert ended == ["uid-1"]

    run(scenario())


def test_a_deliberately_dropped_connection_is_not_reported() -> None:
    async def scenario() -> None:
        ended: list[str] = []
        async with server() as fake:
            links = ConnectionPool(ended.append)
            await links.get(address(fake.ip), [PASSWORD])
            links.drop("uid-1")
            await asyncio.sleep(0.05)
            assert ended == []

    run(scenario())


def test_silent_server_costs_the_deadline_and_its_link_is_not_used_again() -> None:
    async def scenario() -> None:
        ended: list[str] = []
        async with server() as fake:
            fake.silent_from = "SLOW"
            links = ConnectionPool(ended.append)
            link = await links.get(address(fake.ip), [PASSWORD])
            with pytest.raises(ConnectionFailed, match="timed out"):
                await link.call("SLOW", deadline_s=0.05)
            assert not link.is_open, "a late reply would answer the next question"
            assert await links.get(address(fake.ip), [PASSWORD]) is not link
            assert ended == [], "silence is no death"
            links.close()

    run(scenario())


def test_wrong_password_is_refused_and_no_link_stays() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies["AUTH"] = ErrorReply(
                b"WRONGPASS invalid username-password pair or user is disabled."
            )
            links = ConnectionPool(lambda _: None)
            with pytest.raises(CommandRefused) as refused:
                await links.get(address(fake.ip), ["wrong"])
            assert refused.value.text.startswith("WRONGPASS")
            assert len(links) == 0

    run(scenario())


def test_peer_that_speaks_no_resp_is_not_understood() -> None:
    async def scenario() -> None:
        ip = free_address()

        async def babble(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.read(100)
            writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

        babbler = await asyncio.start_server(babble, ip, PORT_CLIENT)
        with pytest.raises(ConnectionFailed, match="invalid reply"):
            await ConnectionPool(lambda _: None).get(address(ip), [PASSWORD])
        babbler.close()

    run(scenario())


def test_secrets_are_redacted_from_an_error_that_quotes_the_command() -> None:
    async def scenario() -> None:
        async with server() as fake:
            links = ConnectionPool(lambda _: None)
            link = await links.get(address(fake.ip), [PASSWORD])
            # Redis quotes 128 characters of the arguments, whatever they are.
            quoted = (
                b"ERR unknown command 'SET', with args beginning with: 'correct horse' 'correct ho', sorry"
            )
            fake.replies["SET"] = ErrorReply(quoted)
            with pytest.raises(CommandRefused) as refused:
                await link.call("SET", "correct horse", secrets=["correct horse", ""])
            assert refused.value.text.endswith("with args beginning with: '(redacted)' '(redacted)', sorry")
            fake.replies["AUTH"] = ErrorReply(f"ERR unknown command 'AUTH' '{PASSWORD}'".encode())
            with pytest.raises(CommandRefused, match=r"AUTH' '\(redacted\)'"):
                await links.get(address(fake.ip, "uid-2"), [PASSWORD])
            links.close()

    run(scenario())


def test_a_server_in_another_pod_gets_no_password() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies["REDOUBT RESERVE"] = SimpleString(b"OK uid-2 drill/id")
            fake.replies["REDOUBT CHALLENGE"] = SimpleString(b"nonce")
            pool = ConnectionPool(lambda _: None)
            with pytest.raises(ConnectionFailed, match="another Pod"):
                await pool.get(address(fake.ip), [PASSWORD])
            assert fake.commands == []
            assert (await pool.get(address(fake.ip, "uid-2"), [PASSWORD])).password == PASSWORD
            pool.close()

    run(scenario())
