"""The door to the Kubernetes API against a real HTTP server: fences, retries, what is skipped."""

from __future__ import annotations

import asyncio
import socket
from copy import deepcopy

import pytest

from redoubt_operator.kube import transport
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.events import latest_warning
from redoubt_operator.kube.resources import CLUSTERS, CONFIG_MAPS, PODS, Resource
from tests.redoubt_operator.fake_api import FakeApi, run, serve

PODS_PATH = "/api/v1/namespaces/ns/pods"
MAPS_PATH = "/api/v1/namespaces/ns/configmaps"
CLUSTER_PATH = "/apis/redoubt.dev/v1alpha1/namespaces/ns/redoubtclusters/cache"


def config_map(value: str) -> dict[str, object]:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"namespace": "ns", "name": "cache-config", "labels": {"redoubt.dev/cluster": "cache"}},
        "data": {"redoubt.conf": value},
    }


def test_paths_follow_group_namespace_and_subresource() -> None:
    assert PODS.path("ns", "a") == "/api/v1/namespaces/ns/pods/a"
    assert CLUSTERS.path("ns", "a", "status").endswith("/namespaces/ns/redoubtclusters/a/status")
    assert Resource("v1", "Node", "nodes").path("", "n") == "/api/v1/nodes/n"
    assert CLUSTERS.path("") == "/apis/redoubt.dev/v1alpha1/redoubtclusters"


def test_list_asks_the_watch_cache_for_our_label_only() -> None:
    async def scenario() -> None:
        api = FakeApi()
        api.put(f"{PODS_PATH}/a", {"kind": "Pod", "metadata": {"labels": {"redoubt.dev/cluster": "cache"}}})
        api.put(f"{PODS_PATH}/b", {"kind": "Pod", "metadata": {"labels": {"redoubt.dev/cluster": "other"}}})
        async with serve(api) as kube:
            pods = await kube.list_objects(PODS, "ns", {"redoubt.dev/cluster": "cache"})
        assert [pod["metadata"]["name"] for pod in pods] == ["a"]
        assert api.requests == [
            ("GET", PODS_PATH, {"resourceVersion": "0", "labelSelector": "redoubt.dev/cluster=cache"})
        ]
        assert api.tokens == ["bearer secret"]

    run(scenario())


def test_reads_are_never_older_than_our_own_newest_write_of_that_kind() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            await kube.create(
                {"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "ns", "name": "a"}}
            )
            await kube.list_objects(PODS, "ns", {})
            await kube.list_objects(CONFIG_MAPS, "ns", {})
        assert [query["resourceVersion"] for verb, _, query in api.requests if verb == "GET"] == ["101", "0"]

    run(scenario())


@pytest.mark.parametrize(
    ("status", "said"), [(410, "too old"), (504, "Timeout: Too large resource version: 101, current: 7")]
)
def test_a_version_that_the_cache_does_not_have_is_forgotten_and_the_storage_asked(
    status: int, said: str
) -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            await kube.create(
                {"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "ns", "name": "a"}}
            )
            api.answers, api.words = [(status, {})], said
            assert len(await kube.list_objects(PODS, "ns", {})) == 1
            assert await kube.get(PODS, "ns", "a") is not None
        asked = [query.get("resourceVersion") for verb, _, query in api.requests if verb == "GET"]
        assert asked == ["101", None, "0"]

    run(scenario())


def test_the_newest_warning_about_an_object_is_found() -> None:
    async def scenario() -> None:
        api = FakeApi()
        told = [("a", "Warning", "1", "old"), ("a", "Warning", "2", "new"), ("a", "Normal", "3", "fine")]
        for number, (uid, kind, at, message) in enumerate([*told, ("b", "Warning", "4", "of another")]):
            event = {"involvedObject": {"uid": uid}, "type": kind, "lastTimestamp": at, "message": message}
            api.put(f"/api/v1/namespaces/ns/events/{number}", event)
        async with serve(api) as kube:
            assert await latest_warning(kube, "ns", "a") == "new"
            assert await latest_warning(kube, "ns", "c") == ""

    run(scenario())


def test_apply_is_skipped_only_while_the_live_object_is_the_one_we_left() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            path = f"{MAPS_PATH}/cache-config"
            assert await kube.apply(config_map("a"), None)
            assert not await kube.apply(config_map("a"), api.objects[path]), "nothing differs"
            assert await kube.apply(config_map("b"), api.objects[path]), "we render it differently"
            api.put(path, api.objects[path] | {"data": {"redoubt.conf": "by hand"}})
            assert await kube.apply(config_map("b"), api.objects[path]), "somebody changed it"
            assert api.objects[path]["data"] == {"redoubt.conf": "b"}
        assert all(query["fieldManager"] == "redoubt-operator" for _, _, query in api.requests)

    run(scenario())


def test_apply_conflicts_with_an_object_created_since_the_read() -> None:
    async def scenario() -> None:
        api = FakeApi()
        path = f"{MAPS_PATH}/cache-config"
        async with serve(api) as kube:
            theirs = api.put(path, config_map("theirs"))
            with pytest.raises(ApiError) as taken:
                await kube.apply(config_map("ours"), None)
            assert taken.value.is_conflict, "there was none when we looked"
            ours = config_map("ours") | {"metadata": {**theirs["metadata"], "uid": "uid-of-ours"}}
            with pytest.raises(ApiError) as replaced:
                await kube.apply(config_map("new"), ours)
            assert replaced.value.is_conflict, "ours was there when we looked"
            assert api.objects[path] == theirs

    run(scenario())


def test_the_first_change_converts_created_fields_to_apply_ownership() -> None:
    async def scenario() -> None:
        api = FakeApi()
        path = f"{MAPS_PATH}/cache-config"
        others = {"manager": "kubectl", "operation": "Update"}
        created = {"manager": "redoubt-operator", "operation": "Update", "fieldsV1": {"f:data": {}}}
        async with serve(api) as kube:
            await kube.apply(config_map("a"), None)
            api.objects[path]["metadata"]["managedFields"] = [others, created]
            await kube.apply(config_map("b"), api.objects[path])
            owned = api.objects[path]["metadata"]["managedFields"]
            assert owned == [others, {**created, "operation": "Apply"}]
            requests = len(api.writes)
            await kube.apply(config_map("c"), api.objects[path])
            assert len(api.writes) == requests + 1

    run(scenario())


def test_the_ownership_conversion_survives_a_concurrent_status_write() -> None:
    async def scenario() -> None:
        api = FakeApi()
        path = f"{MAPS_PATH}/cache-config"
        created = {"manager": "redoubt-operator", "operation": "Update"}
        async with serve(api) as kube:
            await kube.apply(config_map("a"), None)
            api.objects[path]["metadata"]["managedFields"] = [created]
            seen = deepcopy(api.objects[path])
            controllers = {"manager": "controller", "operation": "Update", "subresource": "status"}
            written = {**seen["metadata"], "managedFields": [created, controllers]}
            api.put(path, {**seen, "metadata": written})
            await kube.apply(config_map("b"), seen)
            owned = api.objects[path]["metadata"]["managedFields"]
            assert owned == [{**created, "operation": "Apply"}, controllers]
            assert api.objects[path]["data"] == {"redoubt.conf": "b"}

    run(scenario())


def test_create_does_not_change_an_existing_object() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            assert await kube.create(config_map("a"))
            assert not await kube.create(config_map("b"))
        assert api.objects[f"{MAPS_PATH}/cache-config"]["data"] == {"redoubt.conf": "a"}

    run(scenario())


def test_delete_hits_exactly_the_object_that_was_seen() -> None:
    async def scenario() -> None:
        api = FakeApi()
        pod = api.put(f"{PODS_PATH}/a", {"kind": "Pod"})
        uid, version = pod["metadata"]["uid"], pod["metadata"]["resourceVersion"]
        async with serve(api) as kube:
            with pytest.raises(ApiError) as changed:
                await kube.delete(PODS, "ns", "a", uid, "1")
            assert changed.value.is_conflict
            with pytest.raises(ApiError):
                await kube.delete(PODS, "ns", "a", "another uid")
            assert f"{PODS_PATH}/a" in api.objects
            assert await kube.delete(PODS, "ns", "a", uid, version, grace_period_s=0)
            assert not await kube.delete(PODS, "ns", "a", uid, version), "gone already"
        assert api.bodies[2]["gracePeriodSeconds"] == 0

    run(scenario())


def test_status_is_not_written_to_a_namesake_created_since() -> None:
    async def scenario() -> None:
        api = FakeApi()
        uid = api.put(CLUSTER_PATH, {"kind": "RedoubtCluster", "spec": {}})["metadata"]["uid"]
        async with serve(api) as kube:
            await kube.apply_status("ns", "cache", uid, {"message": "fine"})
            assert api.objects[CLUSTER_PATH]["status"] == {"message": "fine"}
            with pytest.raises(ApiError) as refused:
                await kube.apply_status("ns", "cache", "uid-of-the-old-one", {"message": "old"})
            assert refused.value.is_conflict

    run(scenario())


@pytest.mark.parametrize("status", [429, 500, 502, 503, 504])
def test_passing_errors_are_retried(status: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "PAUSE_FIRST_S", 0.001)

    async def scenario() -> None:
        api = FakeApi()
        api.answers = [(status, {})] * (transport.ATTEMPTS - 1)
        async with serve(api) as kube:
            assert await kube.list_objects(PODS, "ns", {}) == []
        assert len(api.requests) == transport.ATTEMPTS

    run(scenario())


def test_retries_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "PAUSE_FIRST_S", 0.001)

    async def scenario() -> None:
        api = FakeApi()
        api.answers = [(503, {})] * 100
        async with serve(api) as kube:
            with pytest.raises(ApiError) as refused:
                await kube.list_objects(PODS, "ns", {})
        assert refused.value.status == 503
        assert len(api.requests) == transport.ATTEMPTS

    run(scenario())


def test_retry_after_is_honoured_up_to_a_limit() -> None:
    async def scenario() -> None:
        api = FakeApi()
        api.answers = [(429, {"Retry-After": "1"})]
        async with serve(api) as kube:
            begun = asyncio.get_running_loop().time()
            await kube.list_objects(PODS, "ns", {})
            assert asyncio.get_running_loop().time() - begun >= 1.0  # on the loop's idle clock
            assert kube._pause_s(1, 3600.0) == transport.RETRY_AFTER_MAX_S

    run(scenario())


@pytest.mark.parametrize("status", [400, 401, 403, 404, 409, 422])
def test_other_refusals_are_final(status: int) -> None:
    async def scenario() -> None:
        api = FakeApi()
        api.answers = [(status, {})] * 2
        async with serve(api) as kube:
            with pytest.raises(ApiError) as refused:
                await kube.list_objects(PODS, "ns", {})
        assert refused.value.status == status
        assert "Injected by the test" in str(refused.value)
        assert len(api.requests) == 1

    run(scenario())


def test_server_that_does_not_answer_costs_the_deadline_only() -> None:
    async def scenario() -> None:
        api = FakeApi()

        async def hold() -> None:
            await asyncio.sleep(5)

        api.gate = hold
        async with serve(api) as kube:
            with pytest.raises(ApiError) as silent:
                await kube.request("GET", PODS, "ns", attempts=1, timeout_s=0.05)
            assert silent.value.status == 0
            assert silent.value.is_transient
            api.gate = None

    run(scenario())


def test_writes_wait_for_slow_webhooks_and_are_not_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "READ_TIMEOUT_S", 0.05)

    async def scenario() -> None:
        api = FakeApi()

        async def ask_webhook() -> None:
            await asyncio.sleep(0.2)

        api.gate = ask_webhook
        async with serve(api) as kube:
            assert await kube.create(config_map("a")), "longer than a read may take"
            monkeypatch.setattr(transport, "WRITE_TIMEOUT_S", 0.05)
            asked = len(api.requests)
            with pytest.raises(ApiError) as unanswered:
                await kube.create(config_map("b"))
            assert unanswered.value.is_transient
            assert len(api.requests) == asked + 1
            api.gate = None

    run(scenario())


def test_server_that_is_away_is_a_passing_error() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            with socket.socket() as closed, pytest.raises(ApiError) as away:
                closed.bind(("127.0.0.1", 0))
                kube.configuration.host = f"http://127.0.0.1:{closed.getsockname()[1]}"
                await kube.request("GET", PODS, "ns", attempts=1)
            assert away.value.is_transient

    run(scenario())
