"""Passwords on their way to Secrets and servers, and how soon a changed Secret is noticed."""

from __future__ import annotations

import asyncio
import base64
import logging
import time
from typing import Any

import pytest

from redoubt.resp.replies import OK, ErrorReply
from redoubt_operator.act.password_steps import (
    change_user,
    create_secret,
    replace_password,
    set_passwords,
    store_passwords,
)
from redoubt_operator.model.actions import (
    ActionTarget,
    CreateSecret,
    DeleteUser,
    ReplacePassword,
    SetPasswords,
    SetUser,
    StorePasswords,
)
from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.names import PORT_CLIENT, Key
from redoubt_operator.model.observation import ClusterMeta, Observation
from redoubt_operator.model.password_record import Password, PasswordRecord, PasswordState, read_record_secret
from redoubt_operator.observe import secret_watch
from redoubt_operator.observe.secret_watch import SecretWatch
from redoubt_operator.servers.connections import Address, CommandRefused, ConnectionPool
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.fake_server import server

SEEN = Observation(ClusterMeta("ns", "cache", "uid-1", 1), 5, (), (), (), (), (), None, (), (), {})
SECRETS = "/api/v1/namespaces/ns/secrets"
BECAUSE = "the test wants it"


def manifest(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "ns", "name": name}}


def password_in(api: FakeApi, name: str) -> str:
    return base64.b64decode(api.objects[f"{SECRETS}/{name}"]["data"]["password"]).decode()


def test_a_new_password_is_in_the_record_before_anybody_can_read_it() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            assert await create_secret(kube, CreateSecret(manifest("cache-auth"), BECAUSE), SEEN, Keyring())
            assert [body["metadata"]["name"] for body in api.bodies] == ["cache-auth-in-use", "cache-auth"]
            assert password_in(api, "cache-auth") == password_in(api, "cache-auth-in-use")
            kept = read_record_secret(api.objects[f"{SECRETS}/cache-auth-in-use"], "cache", Keyring())
            assert kept.record is not None and kept.record.is_generated

    run(scenario())


def test_a_deleted_secret_gets_the_password_that_is_known() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            action = CreateSecret(manifest("cache-auth"), BECAUSE, digest=digest_of("sesame"))
            assert await create_secret(kube, action, SEEN, Keyring(["sesame"]))
            assert password_in(api, "cache-auth") == "sesame"
            assert f"{SECRETS}/cache-auth-in-use" not in api.objects

    run(scenario())


def test_the_generated_secret_gets_another_password_only_over_the_version_that_was_seen() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            await create_secret(kube, CreateSecret(manifest("cache-auth"), BECAUSE), SEEN, Keyring())
            first = password_in(api, "cache-auth")
            with pytest.raises(Exception, match="409"):
                await replace_password(kube, ReplacePassword("0", BECAUSE), SEEN.meta)
            assert password_in(api, "cache-auth") == first
            version = api.objects[f"{SECRETS}/cache-auth"]["metadata"]["resourceVersion"]
            await replace_password(kube, ReplacePassword(version, BECAUSE), SEEN.meta)
            assert len(password_in(api, "cache-auth")) == len(first) == 32
            assert password_in(api, "cache-auth") != first == password_in(api, "cache-auth-in-use")
            kept = read_record_secret(api.objects[f"{SECRETS}/cache-auth-in-use"], "cache", Keyring())
            assert kept.record is not None and abs(kept.record.used_since_s - time.time()) < 60

    run(scenario())


def test_the_record_is_written_only_over_the_version_that_was_seen() -> None:
    async def scenario() -> None:
        api, keyring = FakeApi(), Keyring(["one", "two"])
        async with serve(api) as kube:

            async def store(password: str, version: str, *, outlives: bool = False) -> None:
                record = PasswordRecord((Password(digest_of(password), PasswordState.WORKING),))
                await store_passwords(kube, StorePasswords(record, version, outlives, BECAUSE), SEEN, keyring)

            await store("one", "")
            live = api.objects[f"{SECRETS}/cache-auth-in-use"]
            assert read_record_secret(live, "cache", Keyring()).owner_uid == "uid-1"
            with pytest.raises(Exception, match="409"):
                await store("two", "1")
            await store("two", live["metadata"]["resourceVersion"], outlives=True)
            assert password_in(api, "cache-auth-in-use") == "two"
            assert (
                read_record_secret(api.objects[f"{SECRETS}/cache-auth-in-use"], "cache", Keyring()).owner_uid
                == ""
            )

    run(scenario())


def test_a_new_password_is_added_by_digest_and_verified_before_use() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies |= {"ACL SETUSER": OK, "CONFIG SET": OK}
            keyring, links = Keyring(["old", "new"]), ConnectionPool(lambda _: None)
            await links.get(Address("uid-1", fake.ip, PORT_CLIENT), ["old"])
            target = ActionTarget("cache-0-0", "uid-1", fake.ip)
            action = SetPasswords(target, BECAUSE, added=(digest_of("new"),), sent=digest_of("new"))
            await set_passwords(links, action, keyring, 1.0)
            assert fake.commands[1:] == [
                ["ACL", "SETUSER", "default", f"#{digest_of('new')}"],
                ["AUTH", "new"],
                ["CONFIG", "SET", "masterauth", "new"],
            ]
            assert fake.connections == 2 and links.existing("uid-1").password == "new"
            fake.commands.clear()
            await set_passwords(links, SetPasswords(target, BECAUSE, only=digest_of("new")), keyring, 1.0)
            assert fake.commands == [["CONFIG", "SET", "requirepass", "new"], ["AUTH", "new"]]
            links.close()

    run(scenario())


def test_a_refusal_leaks_no_digest_and_a_failed_login_ends_the_step(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with server() as fake:
            digest = digest_of("new")
            links = ConnectionPool(lambda _: None)
            await links.get(Address("uid-1", fake.ip, PORT_CLIENT), ["old"])
            action = SetPasswords(ActionTarget("p", "uid-1", fake.ip), BECAUSE, added=(digest,), sent=digest)
            fake.replies["ACL SETUSER"] = ErrorReply(
                f"ERR Error in ACL SETUSER modifier '#{digest}'".encode()
            )
            with pytest.raises(CommandRefused) as refused:
                await set_passwords(links, action, Keyring(["new"]), 1.0)
            assert digest not in refused.value.text and "(redacted)" in refused.value.text
            fake.replies |= {"ACL SETUSER": OK, "AUTH": ErrorReply(b"WRONGPASS no")}
            with pytest.raises(CommandRefused, match="WRONGPASS"):
                await set_passwords(links, action, Keyring(["new"]), 1.0)
            assert fake.asked("CONFIG", "SET") == []
            links.close()

    with caplog.at_level(logging.DEBUG):
        run(scenario())
    assert digest_of("new") not in caplog.text


def test_default_is_turned_off_only_where_the_operators_own_user_may_log_in() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies |= {"ACL SETUSER": OK, "AUTH redoubt-operator": ErrorReply(b"WRONGPASS no")}
            links, target = ConnectionPool(lambda _: None), ActionTarget("cache-0-0", "uid-1", fake.ip)
            await links.get(Address("uid-1", fake.ip, PORT_CLIENT), ["old"])
            turned_off = SetPasswords(target, BECAUSE, is_on=False)
            with pytest.raises(CommandRefused, match="WRONGPASS"):
                await set_passwords(links, turned_off, Keyring(["old"]), 1.0)
            assert fake.asked("ACL") == []
            fake.replies["AUTH redoubt-operator"] = OK
            await set_passwords(links, turned_off, Keyring(["old"]), 1.0)
            await set_passwords(links, SetPasswords(target, BECAUSE, is_on=True), Keyring(["old"]), 1.0)
            assert fake.commands[-3:] == [
                ["AUTH", "redoubt-operator", "old"],
                ["ACL", "SETUSER", "default", "off"],
                ["ACL", "SETUSER", "default", "on"],
            ]
            links.close()

    run(scenario())


def test_a_user_is_changed_by_one_command_and_a_refusal_leaks_no_digest() -> None:
    async def scenario() -> None:
        async with server() as fake:
            fake.replies |= {"ACL SETUSER": OK, "ACL DELUSER": 1}
            links, target, digest = (
                ConnectionPool(lambda _: None),
                ActionTarget("p", "uid-1", fake.ip),
                digest_of("one"),
            )
            await links.get(Address("uid-1", fake.ip, PORT_CLIENT), ["old"])
            changes = [
                SetUser(target, "app", BECAUSE, (digest,), ("~*", "(~a +get)")),
                SetUser(target, "app", BECAUSE, (digest,)),
                DeleteUser(target, "app", BECAUSE),
            ]
            for one in changes:
                await change_user(links, one, 1.0)
            assert fake.commands[1:] == [
                ["ACL", "SETUSER", "app", "reset", "on", f"#{digest}", "~*", "(~a +get)"],
                ["ACL", "SETUSER", "app", "resetpass", f"#{digest}"],
                ["ACL", "DELUSER", "app"],
            ]
            assert digest not in repr(changes)
            text = f"ERR Error in ACL SETUSER modifier '#{digest}': no"
            fake.replies["ACL SETUSER"] = ErrorReply(text.encode())
            with pytest.raises(CommandRefused) as refused:
                await change_user(links, changes[0], 1.0)
            assert digest not in refused.value.text and "(redacted)" in refused.value.text
            links.close()

    run(scenario())


def test_a_changed_a_deleted_and_a_new_secret_wake_their_cluster_and_no_other() -> None:
    async def scenario() -> None:
        api = FakeApi()
        woken: list[Key] = []
        for name in ("a-auth", "b-auth", "c-auth"):
            api.put(f"{SECRETS}/{name}", manifest(name))
        async with serve(api) as kube:
            watch = SecretWatch(kube, woken.append)
            for name in ("a", "b", "c"):
                live = api.objects[f"{SECRETS}/{name}-auth"]["metadata"]["resourceVersion"]
                watch.record(Key("ns", name), {f"{name}-auth": live})
            watch.record(Key("ns", "d"), {"d-auth": ""})
            await watch.compare()
            assert woken == []
            api.put(f"{SECRETS}/a-auth", manifest("a-auth"))
            del api.objects[f"{SECRETS}/b-auth"]
            api.put(f"{SECRETS}/d-auth", manifest("d-auth"))
            await watch.compare()
            assert sorted(woken) == [Key("ns", "a"), Key("ns", "b"), Key("ns", "d")]
            watch.forget(Key("ns", "a"))
            api.answers = [(403, {})] * 3
            woken.clear()
            await watch.compare()
            assert woken == [], "what cannot be read has not changed"

    run(scenario())


def test_secrets_are_compared_again_and_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(secret_watch, "PERIOD_S", 0.01)

    async def scenario() -> None:
        api = FakeApi()
        woken: list[Key] = []
        async with serve(api) as kube:
            watch = SecretWatch(kube, woken.append)
            watch.record(Key("ns", "a"), {"a-auth": ""})
            running = asyncio.create_task(watch.run())
            while len(api.requests) < 2:
                await asyncio.sleep(0.005)
            assert woken == []
            api.put(f"{SECRETS}/a-auth", manifest("a-auth"))
            while not woken:
                await asyncio.sleep(0.005)
            running.cancel()

    run(scenario())
