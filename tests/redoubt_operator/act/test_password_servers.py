"""The steps of a changed password with a real server: what it is told is what it does."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from redoubt_operator.act.password_steps import change_user, set_passwords
from redoubt_operator.model.actions import ActionTarget, DeleteUser, SetPasswords, SetUser
from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.model.password_record import AclUser, Login
from redoubt_operator.observe.members import Queries, query_member
from redoubt_operator.servers.connections import Address, CommandRefused, ConnectionPool, connect
from testbed.preloaded import SERVER, Program
from testbed.processes import until
from tests.redoubt_operator.event_loops import run_with_real_servers
from tests.redoubt_operator.fake_server import free_address

pytestmark = pytest.mark.process

OLD, NEW = digest_of("old"), digest_of("new")


def listens(ip: str) -> bool:
    try:
        socket.create_connection((ip, PORT_CLIENT), timeout=1).close()
    except OSError:
        return False
    return True


@contextmanager
def server_at(ip: str, *words: str) -> Iterator[None]:
    """Run a server on the client port of an address of its own, as in a pod."""
    address = ("--bind", ip, "--port", PORT_CLIENT)
    process = Program(SERVER, [*address, "--save", "", "--protected-mode", "no", *words])
    try:
        until(lambda: process.poll() is not None or listens(ip), "the server to start")
        assert process.poll() is None, process.output()
        yield
    finally:
        process.kill()
        process.wait()


@pytest.mark.parametrize("written", ["old\n", ""])
def test_a_server_accepts_both_then_uses_the_new_one_and_last_knows_only_that(
    tmp_path: Path, written: str
) -> None:
    """Also a server without a password, which is how older versions start from an empty password file."""
    secret = tmp_path / "password"
    secret.write_text(written)
    ip = free_address()
    files = ("--requirepass-file", str(secret), "--masterauth-file", str(secret)) if written else ()

    async def scenario() -> None:
        keyring, links = Keyring(["new", "old"]), ConnectionPool(lambda _: None)
        address, target = Address("uid-1", ip, PORT_CLIENT), ActionTarget("cache-0-0", "uid-1", ip)

        async def login() -> object:
            return (await query_member(links, address, keyring, Queries())).login

        before = Login((OLD,), OLD) if written else Login((), "", is_nopass=True)
        assert await login() == before
        missing = (NEW,) if written else (NEW, OLD)
        await set_passwords(links, SetPasswords(target, "", added=missing), keyring, 3.0)
        assert await login() == Login((OLD, NEW) if written else (NEW, OLD), before.sent)
        await set_passwords(links, SetPasswords(target, "", sent=NEW), keyring, 3.0)
        await set_passwords(links, SetPasswords(target, "", removed=(OLD,)), keyring, 3.0)
        assert await login() == Login((NEW,), NEW)
        await set_passwords(links, SetPasswords(target, "", added=(OLD,)), keyring, 3.0)
        await set_passwords(links, SetPasswords(target, "", only=NEW), keyring, 3.0)
        links.close()
        assert await login() == Login((NEW,), NEW), "a new connection tries what is known"
        links.close()

    with server_at(ip, "--dir", str(tmp_path), *files):
        run_with_real_servers(scenario())


def test_a_user_is_made_changed_and_deleted_under_its_clients(tmp_path: Path) -> None:
    ip = free_address()

    async def scenario() -> None:
        links = ConnectionPool(lambda _: None)
        address, target = Address("uid-1", ip, PORT_CLIENT), ActionTarget("cache-0-0", "uid-1", ip)

        async def shown() -> object:
            questions = Queries(("maxmemory",), users=frozenset({"app"}))
            member = await query_member(links, address, Keyring(["old"]), questions)
            assert member.config == {"maxmemory": "0"}
            return member.users

        async def try_as_app(password: str) -> object:
            client = await connect(address, ["old"], lambda: None)
            try:
                await client.call("AUTH", "app", password)
                return await client.call("GET", "app:1")
            finally:
                client.close()

        assert await shown() == {}
        await change_user(links, SetUser(target, "app", "", (OLD,), ("~app:*", "+@read")), 3.0)
        rules = "sanitize-payload ~app:* resetchannels -@all +@read"
        assert await shown() == {"app": AclUser(True, (OLD,), rules)}
        await change_user(links, SetUser(target, "app", "", (OLD, NEW)), 3.0)
        assert await shown() == {"app": AclUser(True, (OLD, NEW), rules)}
        assert [await try_as_app(one) for one in ("old", "new")] == [None, None]
        with pytest.raises(CommandRefused, match="Unknown command or category"):
            await change_user(links, SetUser(target, "app", "", (NEW,), ("+nonsense",)), 3.0)
        assert await shown() == {"app": AclUser(True, (OLD, NEW), rules)}, "all of it or nothing"
        await change_user(links, DeleteUser(target, "app", ""), 3.0)
        with pytest.raises(CommandRefused, match="WRONGPASS"):
            await try_as_app("new")
        links.close()

    with server_at(ip, "--dir", str(tmp_path), "--requirepass", "old"):
        run_with_real_servers(scenario())
