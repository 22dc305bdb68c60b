"""The RedoubtUser controller, between a fake API server and a simulated cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from redoubt_operator.kube.client import Kube
from redoubt_operator.model.keyring import digest_of, secret_value
from redoubt_operator.model.names import Key
from redoubt_operator.runtime.user_controller import UserController
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.plan.auth.test_users import accepted
from tests.redoubt_operator.runtime.test_credential_secrets import SECRETS, values
from tests.redoubt_operator.world import running

API = "/apis/redoubt.dev/v1alpha1/namespaces"
USER, SECRET = f"{API}/ns/redoubtusers/shop", f"{SECRETS}/shop-redoubt-user"
CLUSTER, NAME = Key("default", "demo"), "redoubtuser.ns.shop"


class Operator:
    """A controller and a cluster that reconciles only when the controller wakes it."""

    def __init__(self, api: FakeApi, kube: Kube) -> None:
        self.api, self.kube = api, kube
        self.world = running({"shards": 1, "userPolicy": {"namespaces": ["ns"]}})
        self.restart()

    def restart(self) -> None:
        self.woken = {CLUSTER}
        self.controller = UserController(self.kube, lambda: ("ns", "default"), lambda: True, self.woken.add)

    async def settle(self) -> None:
        for _ in range(4):
            if CLUSTER in self.woken:
                self.woken.clear()
                self.world.users.requests = self.controller.requests(CLUSTER)
                self.world.converge()
                self.controller.report(CLUSTER, self.world.reconcile().users)
            await self.controller.reconcile()

    def refuse(self, suffix: str, status: int) -> None:
        self.api.answers_to, self.api.answers = suffix, [(status, {})] * 100

    def reason(self) -> str:
        return self.api.objects[USER]["status"]["conditions"][0]["reason"]

    def password(self) -> str:
        return values(self.api, "shop-redoubt-user")["password"]


@asynccontextmanager
async def operating() -> AsyncIterator[Operator]:
    api = FakeApi()
    api.put(f"{API}/default/redoubtclusters/demo", {})
    spec = {"clusterName": "demo", "clusterNamespace": "default", "acl": ["+get"]}
    api.put(USER, {"metadata": {"generation": 1}, "spec": spec})
    async with serve(api) as kube:
        yield Operator(api, kube)


def test_a_user_gets_a_secret_and_a_restarted_operator_changes_nothing() -> None:
    async def scenario() -> None:
        async with operating() as op:
            await op.settle()
            uri = f"redis://{NAME}:{op.password()}@demo.default.svc:6379"
            assert (op.reason(), values(op.api, "shop-redoubt-user")["uri"]) == ("Applied", uri)
            before = len(op.api.writes), len(op.world.log)
            op.restart()
            await op.settle()
            assert (len(op.api.writes), len(op.world.log)) == before

    run(scenario())


def test_deleting_the_secret_replaces_the_password() -> None:
    async def scenario() -> None:
        async with operating() as op:
            await op.settle()
            old = op.password()
            del op.api.objects[SECRET]
            await op.settle()
            assert op.password() != old and accepted(op.world, NAME) == {(digest_of(op.password()),)}

    run(scenario())


def test_a_user_deleted_without_an_operator_is_revoked_once_the_list_succeeds() -> None:
    async def scenario() -> None:
        async with operating() as op:
            await op.settle()
            del op.api.objects[USER]
            op.restart()
            op.refuse("/ns/redoubtusers", 403)
            await op.settle()
            assert accepted(op.world, NAME) == {(digest_of(op.password()),)}
            op.api.answers.clear()
            await op.settle()
            assert accepted(op.world, NAME) == {None}

    run(scenario())


def test_the_crd_can_be_installed_later(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with operating() as op:
            op.refuse("/redoubtusers", 404)
            await op.settle()
            assert caplog.text.count("Cannot list RedoubtUsers") == 2, "once for each namespace"
            op.api.answers.clear()
            await op.settle()
            assert op.reason() == "Applied"

    run(scenario())


@pytest.mark.parametrize("reason", ["NameTaken", "ApiRefused", "NamespaceNotAllowed", "ClusterNotFound"])
def test_a_refused_user_gets_a_reason_but_no_access_and_no_secret(reason: str) -> None:
    async def scenario() -> None:
        async with operating() as op:
            if reason == "NameTaken":
                op.api.put(SECRET, {"data": {"password": secret_value("theirs")}})
            elif reason == "ApiRefused":
                op.refuse("/secrets", 403)
            elif reason == "NamespaceNotAllowed":
                op.world.edit(userPolicy={})
            else:
                op.api.objects[USER]["spec"]["clusterName"] = "typo"
            before = op.api.objects.get(SECRET)
            await op.settle()
            assert (op.reason(), accepted(op.world, NAME)) == (reason, {None})
            message = op.api.objects[USER]["status"]["message"]
            assert ("spec.clusterNamespace" in message) == (reason == "ClusterNotFound")
            assert op.api.objects.get(SECRET) == before

    run(scenario())


def test_the_secret_is_created_with_the_object_metadata_and_follows_changes() -> None:
    async def scenario() -> None:
        async with operating() as op:
            passwords = set()
            for labels in ({"team": "shop"}, {"team": "web"}, {}):
                op.world.edit(objectMetadata={"secrets": {"labels": labels}})
                op.woken.add(CLUSTER)
                await op.settle()
                assert op.api.objects[SECRET]["metadata"]["labels"].get("team") == labels.get("team")
                passwords.add(op.password())
            assert [verb for verb, path in op.api.writes if SECRETS in path] == ["POST", "PATCH", "PATCH"]
            assert len(passwords) == 1

    run(scenario())


def test_a_replaced_password_is_revoked_although_the_secret_cannot_be_updated() -> None:
    async def scenario() -> None:
        async with operating() as op:
            await op.settle()
            op.api.objects[SECRET]["data"]["password"] = secret_value("new")
            op.api.answers_to, op.api.answers = SECRET, [(200, {}), (403, {})] * 10
            await op.settle()
            assert (op.reason(), accepted(op.world, NAME)) == ("ApiRefused", {(digest_of("new"),)})

    run(scenario())


def test_additional_keys_follow_a_new_password_and_leave_with_the_field() -> None:
    async def scenario() -> None:
        async with operating() as op:
            op.api.objects[USER]["spec"]["connectionKeys"] = {"LOGIN": "$(username) $(password)"}
            for _ in range(2):
                await op.settle()
                assert values(op.api, "shop-redoubt-user")["LOGIN"] == f"{NAME} {op.password()}"
                op.api.objects[SECRET]["data"]["password"] = secret_value("rotated")
            del op.api.objects[USER]["spec"]["connectionKeys"]
            await op.settle()
            assert "LOGIN" not in values(op.api, "shop-redoubt-user")
            writes = len(op.api.writes)
            await op.settle()
            assert len(op.api.writes) == writes

    run(scenario())
