"""The file with which members start: a server has its users from it as if somebody had told it."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from redoubt.resp.replies import OK
from redoubt_operator.act.password_steps import change_user
from redoubt_operator.model.actions import ActionTarget, SetUser
from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.model.password_record import ManagedUser, Password, PasswordRecord, PasswordState
from redoubt_operator.observe.members import Queries, query_member
from redoubt_operator.plan.manifests.startup_config import startup_config
from redoubt_operator.servers.connections import Address, ConnectionPool
from testbed.processes import Connection
from tests.redoubt_operator.act.test_password_servers import server_at
from tests.redoubt_operator.event_loops import run_with_real_servers
from tests.redoubt_operator.fake_server import free_address

ONE, TWO = digest_of("one"), digest_of("two")
PASSWORDS = (Password(digest_of("own"), PasswordState.WORKING),)


def test_only_rules_that_a_server_has_taken_and_users_that_are_listed_are_in_it() -> None:
    users = (
        ManagedUser("app", (ONE, TWO), ("~a:*", "+get")),
        ManagedUser("new", (ONE,)),
        ManagedUser("gone", (ONE,), ("+get",), unlisted_since_s=1.0),
    )
    assert startup_config(PasswordRecord(PASSWORDS, users=users)).splitlines() == [
        "include /etc/redoubt/redoubt.conf",
        f'user "app" "reset" "on" "#{ONE}" "#{TWO}" "~a:*" "+get"',
    ]


@pytest.mark.process
def test_a_restarted_server_accepts_the_previous_password_of_default_but_no_expired_one(
    tmp_path: Path,
) -> None:
    earlier = (Password(ONE, PasswordState.PREVIOUS), Password(TWO, PasswordState.ENDED))
    _, *users = startup_config(PasswordRecord((*PASSWORDS, *earlier))).splitlines()
    (tmp_path / "start.conf").write_text("\n".join(users))
    ip, words = free_address(), ("--requirepass", "own", "--include", str(tmp_path / "start.conf"))
    with server_at(ip, "--dir", str(tmp_path), *words), closing(Connection(PORT_CLIENT, ip)) as client:

        def accepted() -> list[str]:
            return [one for one in ("own", "one", "two") if client.ask("AUTH", one) == OK]

        assert accepted() == ["own", "one"]
        client.ask("CONFIG", "SET", "requirepass", "own")  # The operator ends the period with this command.
        assert accepted() == ["own"]


@pytest.mark.process
@pytest.mark.parametrize("channels", ["resetchannels", "allchannels"])
def test_users_from_the_startup_config_equal_users_set_at_runtime(tmp_path: Path, channels: str) -> None:
    rules = (
        ("~app:*", '~say"it"\\', "%R~é", "+@read", "-get", "(~log:* +append)", "&news:*")
        if channels == "resetchannels"
        else ("~*", "+@read")
    )
    users = (ManagedUser("app", (ONE, TWO), rules), ManagedUser("nobody", (ONE,), ()))
    (tmp_path / "redis.conf").write_text(f"acl-pubsub-default {channels}\n")
    text = startup_config(PasswordRecord(PASSWORDS, users=users))
    (tmp_path / "start.conf").write_text(
        text.replace("/etc/redoubt/redoubt.conf", str(tmp_path / "redis.conf"))
    )
    ip = free_address()

    async def scenario() -> None:
        links = ConnectionPool(lambda _: None)
        address, target = Address("uid-1", ip, PORT_CLIENT), ActionTarget("cache-0-0", "uid-1", ip)

        async def shown() -> object:
            member = await query_member(
                links, address, Keyring(["own"]), Queries(users=frozenset({"app", "nobody"}))
            )
            return member.users

        started = await shown()
        assert isinstance(started, dict) and set(started) == {"app", "nobody"}
        for one in users:
            await change_user(links, SetUser(target, one.name, "", one.digests, one.rules), 3.0)
        assert started == await shown()
        links.close()

    with server_at(
        ip, "--dir", str(tmp_path), "--requirepass", "own", "--include", str(tmp_path / "start.conf")
    ):
        run_with_real_servers(scenario())
