"""Whole reconciles publish the connection Secret, read `auth.secretKey` and retain the CA."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from redoubt_operator.model.keyring import secret_value
from redoubt_operator.observe.projection import user_secret
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from redoubt_operator.runtime.reconciler import REQUEUE_AFTER_ACTING_S
from tests.redoubt_operator.fake_api import FakeApi, run
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, World, world

SECRETS = "/api/v1/namespaces/ns/secrets"
TLS = {"shards": 1, "tls": {"mode": "Required"}}


def values(api: FakeApi, name: str = "cache-connection") -> dict[str, str]:
    return {
        key: base64.b64decode(one).decode() for key, one in api.objects[f"{SECRETS}/{name}"]["data"].items()
    }


async def settle(w: World) -> None:
    for _ in range(10):
        writes = len(w.api.writes)
        await w.reconciler.reconcile(KEY)
        if len(w.api.writes) == writes:
            return
    pytest.fail(f"the operator keeps writing: {w.api.writes[-3:]}")


def test_the_secret_follows_the_working_password_under_a_custom_key() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "auth": {"secretName": "redis", "secretKey": "redis-password"}}) as w:
            w.api.put(f"{SECRETS}/redis", {"data": {"password": secret_value("wrong")}})
            await settle(w)
            assert "Secret redis has no key redis-password" in w.api.objects[CLUSTER]["status"]["message"]
            assert "spec.auth.secretKey" in w.api.objects[CLUSTER]["status"]["blockers"][0]["hint"]
            w.api.put(f"{SECRETS}/redis", {"data": {"redis-password": secret_value("p@ss/1\n")}})
            await settle(w)
            expected = {
                "host": "cache.ns.svc",
                "port": "6379",
                "username": "default",
                "password": "p@ss/1",
                "uri": "redis://default:p%40ss%2F1@cache.ns.svc:6379",
                "ca.crt": "",
            }
            assert values(w.api) == expected
            w.api.objects[f"{SECRETS}/cache-connection"]["data"]["uri"] = ""
            w.api.put(f"{SECRETS}/redis", {"data": {"redis-password": secret_value("two")}})
            await w.reconciler.reconcile(KEY)
            assert values(w.api) == expected, "the edit is reverted, and the new password does not work yet"
            await settle(w)
            assert values(w.api)["uri"] == "redis://default:two@cache.ns.svc:6379"
            assert user_secret(w.api.objects[f"{SECRETS}/cache-connection"]).passwords == ()

    run(scenario())


@pytest.mark.parametrize("auth", [{"enabled": False}, {"defaultUser": "Disabled"}])
def test_the_password_of_the_internal_users_is_not_published(auth: dict[str, Any]) -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "auth": auth}) as w:
            await settle(w)
            assert (values(w.api)["password"], values(w.api)["uri"]) == ("", "redis://cache.ns.svc:6379")

    run(scenario())


def test_a_foreign_secret_is_noted_and_left_alone() -> None:
    async def scenario() -> None:
        async with world({"shards": 1}) as w:
            w.api.put(f"{SECRETS}/cache-connection", {"data": {"uri": secret_value("theirs")}})
            await settle(w)
            note = "Secret cache-connection has no owner, so the operator publishes no connection Secret."
            assert values(w.api) == {"uri": "theirs"} and note in w.api.objects[CLUSTER]["status"]["notes"]

    run(scenario())


def test_the_secret_has_both_cas_during_a_rotation() -> None:
    async def scenario() -> None:
        async with world(TLS) as w:
            await settle(w)
            old = values(w.api, "cache-ca")["tls.crt"]
            assert values(w.api)["ca.crt"] == old and values(w.api)["uri"].startswith("rediss://")
            del w.api.objects[f"{SECRETS}/cache-ca"]
            await settle(w)
            assert values(w.api)["ca.crt"] == values(w.api, "cache-ca")["tls.crt"] + old

    run(scenario())


@pytest.mark.parametrize("policies", [["Retain"], ["Delete", "Retain"], ["Retain", "Delete"]])
def test_a_recreated_cluster_keeps_its_ca_together_with_its_volumes(policies: list[str]) -> None:
    async def scenario() -> None:
        async with world(TLS) as w:
            for reclaim in policies:
                w.api.objects[CLUSTER]["spec"]["storage"] = {"size": "1Gi", "reclaim": reclaim}
                await settle(w)
            before, spec = values(w.api)["ca.crt"], w.api.objects[CLUSTER]["spec"]
            w.api.objects = {
                path: one for path, one in w.api.objects.items() if not one["metadata"].get("ownerReferences")
            }
            w.api.put(CLUSTER, {"spec": spec})
            await settle(w)
            is_retained = policies[-1] == "Retain"
            assert (values(w.api)["ca.crt"] == before) is is_retained
            ca = w.api.objects.pop(f"{SECRETS}/cache-ca")
            assert ca["metadata"]["ownerReferences"], "an older operator accepts only an owned CA"
            await settle(w)
            assert values(w.api, "cache-ca")["tls.crt"] != before, "deleting the CA still rotates the CA"
            assert not is_retained or values(w.api, "cache-ca-retained") == values(w.api, "cache-ca")

    run(scenario())


def test_a_full_secret_quota_is_noted_and_delays_no_other_work() -> None:
    async def scenario() -> None:
        async with world(TLS | {"storage": {"size": "1Gi"}}) as w:
            await settle(w)
            added = ("cache-connection", "cache-ca-retained")
            for name in added:  # An earlier release did not create these Secrets.
                del w.api.objects[f"{SECRETS}/{name}"]
            w.api.answers_to, w.api.answers, w.api.words = "/secrets", [(403, {})] * 100, "exceeded quota"
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            status = w.api.objects[CLUSTER]["status"]
            assert [one["status"] for one in status["conditions"] if one["type"] == "Stalled"] == ["False"]
            assert all(f"rejected Secret {name}: exceeded quota" in str(status["notes"]) for name in added)
            pod = "/api/v1/namespaces/ns/pods/cache-0-1"
            del w.api.objects[pod]
            assert await w.reconciler.reconcile(KEY) == REQUEUE_AFTER_ACTING_S
            assert pod in w.api.objects

    run(scenario())


def test_additional_keys_follow_the_password_and_leave_with_the_field() -> None:
    async def scenario() -> None:
        keys = {"redis-password": "$(password)", "connection": "$(uri)/1", "addr": "$(host):$(port)"}
        async with world({"shards": 1, "auth": {"secretName": "redis", "connectionKeys": keys}}) as w:
            for password, quoted in (("one", "one"), ("$(host)/", "%24%28host%29%2F")):
                w.api.put(f"{SECRETS}/redis", {"data": {"password": secret_value(password)}})
                await settle(w)
                uri = f"redis://default:{quoted}@cache.ns.svc:6379/1"
                assert [values(w.api)[key] for key in keys] == [password, uri, "cache.ns.svc:6379"]
            data = w.api.objects[f"{SECRETS}/cache-connection"]["data"]
            data |= {"addr": "", "theirs": secret_value("kept")}
            await settle(w)
            assert values(w.api)["addr"] == "cache.ns.svc:6379"
            for remaining in ({"addr": "$(host)"}, {}):
                w.api.objects[CLUSTER]["spec"]["auth"]["connectionKeys"] = remaining
                await settle(w)
                assert values(w.api).keys() & {*keys, "theirs"} == {*remaining, "theirs"}

    run(scenario())


@pytest.mark.parametrize(
    "keys", [{"password": "$(uri)"}, {"a/b": "$(uri)"}, {"a": "password"}, {"a": "$(uri)$(db)"}, {"a": 1}]
)
def test_a_mistaken_additional_key_makes_the_spec_invalid(keys: dict[str, Any]) -> None:
    spec = read_spec({"auth": {"connectionKeys": keys}})
    assert isinstance(spec, InvalidSpec) and spec.messages[0].startswith("spec.auth.connectionKeys[")
