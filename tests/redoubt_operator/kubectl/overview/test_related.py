"""`kubectl redoubt status CLUSTER` lists the cluster's users and backups, as far as the user may."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from aiohttp import web

from redoubt_operator.kube.resources import BACKUPS, SCHEDULES, USERS
from redoubt_operator.model.user_requests import UserReason
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, command
from tests.redoubt_operator.related_resources import HOUR_S, backup, put_all, user

Capture = pytest.CaptureFixture[str]
LAST_SUCCESS = "Backups: Last success 3h ago (first), 1 available."


class RefusingApi(FakeApi):
    """An API server with the cluster shop/cache, which gives a fixed response for some paths."""

    def __init__(self, refusals: dict[str, int], policy: list[str] | None = None) -> None:
        super().__init__()
        self.refusals = refusals
        spec = {} if policy is None else {"userPolicy": {"namespaces": policy}}
        self.put(f"{CLUSTERS}/cache", {"spec": spec, "status": {"message": "well"}})
        put_all(self, user("shop/app"), user("bank/app"), backup("first", time.time() - 3.5 * HOUR_S))

    async def handle(self, request: web.Request) -> web.Response:
        status = self.refusals.get(request.path)
        if status is None:
            return await super().handle(request)
        if status == 404:
            return web.Response(status=404, text="404 page not found\n")
        return web.json_response({"kind": "Status", "reason": "No", "message": "not \x1bnow"}, status=status)


def overview(api: FakeApi, folder: Path, capsys: Capture) -> list[str]:
    ended = command(api, folder, capsys, "status", "cache")
    assert (ended.status, ended.errors) == (0, "")
    return ended.output.partition("well\n")[2].partition("SHARD")[0].splitlines()


def test_only_the_resources_of_the_cluster_count(tmp_path: Path, capsys: Capture) -> None:
    api = RefusingApi({})
    deleted = user("shop/deleted")
    deleted["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    put_all(
        api,
        deleted,
        user("shop/of-another-cluster", clusterName="basket"),
        user("bank/of-a-namesake", clusterNamespace=""),
        user("shop/without-spec") | {"spec": None},
        user("shop/local", UserReason.RULES_REFUSED, "Bad \x1b[31mrule.", clusterNamespace=""),
        backup("other", time.time()) | {"spec": {"clusterName": "basket"}},
    )
    assert overview(api, tmp_path, capsys) == [
        LAST_SUCCESS,
        "! RedoubtUsers: 2 of 3 ready.",
        "  shop/local: RulesRefused: Bad [31mrule.",
    ]


@pytest.mark.parametrize(
    ("policy", "forbidden", "lines"),
    [
        (None, [""], ["RedoubtUsers: 1 of 1 ready (shop/app)."]),
        (["bank"], [""], ["RedoubtUsers: 2 of 2 ready (bank/app, shop/app)."]),
        (
            ["bank"],
            ["", "bank"],
            [
                "RedoubtUsers: 1 of 1 ready (shop/app).",
                "  No permission to list RedoubtUsers in namespace bank.",
            ],
        ),
        (
            ["*"],
            [""],
            [
                "RedoubtUsers: 1 of 1 ready (shop/app).",
                "  No permission to list RedoubtUsers in all namespaces.",
            ],
        ),
        (None, ["", "shop"], ["RedoubtUsers: No permission to list RedoubtUsers in namespace shop."]),
    ],
)
def test_a_person_with_some_namespaces_sees_the_users_there(
    tmp_path: Path, capsys: Capture, policy: list[str] | None, forbidden: list[str], lines: list[str]
) -> None:
    api = RefusingApi({USERS.path(namespace): 403 for namespace in forbidden}, policy)
    assert overview(api, tmp_path, capsys) == [LAST_SUCCESS, *lines]


def test_a_list_that_fails_is_a_note(tmp_path: Path, capsys: Capture) -> None:
    api = RefusingApi({BACKUPS.path("shop"): 403, SCHEDULES.path("shop"): 503, USERS.path(""): 404})
    assert overview(api, tmp_path, capsys) == [
        "Backups: No permission to list RedoubtBackups in namespace shop.",
        "  Cannot list RedoubtBackupSchedules: not now.",
        "RedoubtUsers: The RedoubtUser CRD is not installed.",
    ]
