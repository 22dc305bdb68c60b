"""A standby finds the servers that failed with the leader, and does nothing while the leader is healthy."""

import asyncio

import pytest

from redoubt_operator.model.names import LABEL_APP
from redoubt_operator.runtime import leader_election, takeover
from redoubt_operator.runtime.leader_election import Election
from redoubt_operator.runtime.settings import LeaseTimes, Settings
from tests.redoubt_operator.event_loops import LOOP_CLOCK
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.fake_server import server

TIMES = LeaseTimes(duration_s=1, renew_deadline_s=0.6, retry_s=0.05)


@pytest.fixture(autouse=True)
def quick_network(monkeypatch):
    open_connection = asyncio.open_connection

    async def connect(ip, port):
        if ip == "silent":
            await asyncio.Event().wait()
        if ip == "refusing":
            raise ConnectionRefusedError
        return await open_connection(ip, port)

    monkeypatch.setattr(asyncio, "open_connection", connect)
    monkeypatch.setattr(leader_election, "time", LOOP_CLOCK)
    monkeypatch.setattr(takeover, "DEADLINE_S", 0.1)
    monkeypatch.setattr(takeover, "CHECK_S", 0.05)


def put_pod(api, name, ip, node="a", app="redoubt"):
    metadata = {"uid": name, "labels": {LABEL_APP: app}}
    pod = {"metadata": metadata, "spec": {"nodeName": node}, "status": {"podIP": ip}}
    api.put(f"/api/v1/namespaces/ns/pods/{name}", pod)


async def leader_and_standby(api, kube, watched=()):
    put_pod(api, "first", "silent", app="redoubt-operator")
    put_pod(api, "lost", "silent")
    leader = Election(kube, "ns", "first", TIMES)
    await leader.acquire()
    settings = Settings(namespace="ns", watch_namespaces=watched)
    return leader, takeover.Takeover(settings, kube, Election(kube, "ns", "second", TIMES))


@pytest.mark.parametrize(("watched", "expected"), [((), {"lost"}), (("other",), set())])
def test_only_silent_servers_on_the_node_of_a_lost_leader_are_reported(watched, expected):
    async def scenario():
        api = FakeApi()
        async with serve(api) as kube, server() as fake:
            put_pod(api, "running", fake.ip)
            put_pod(api, "crashed", "refusing")
            put_pod(api, "starting", "")
            put_pod(api, "elsewhere", "silent", node="b")
            _, standby = await leader_and_standby(api, kube, watched)
            await standby.run()
            assert standby.silent_uids == expected

    run(scenario())


def test_a_standby_reads_no_pod_while_the_leader_renews():
    async def scenario():
        api = FakeApi()
        async with serve(api) as kube:
            leader, standby = await leader_and_standby(api, kube)
            both = asyncio.gather(leader.keep(pytest.fail), standby.run())
            await asyncio.sleep(TIMES.duration_s)
            await leader.release()
            await both
            assert [path for _, path, _ in api.requests if "pods" in path] == []

    run(scenario())


@pytest.mark.parametrize("hangs", [False, True])
def test_a_failing_list_of_pods_does_not_stop_the_takeover(hangs):
    async def scenario():
        api, has_ended = FakeApi(), asyncio.Event()

        async def hold_lists():
            if hangs and api.requests[-1][1].endswith("/pods"):
                await has_ended.wait()

        async with serve(api) as kube:
            _, standby = await leader_and_standby(api, kube)
            api.answers_to, api.answers, api.gate = "/pods", [(403, {})] * 100, hold_lists
            await standby.run()
            has_ended.set()
            assert any(path.endswith("/pods") for _, path, _ in api.requests)
            assert standby.silent_uids == set()

    run(scenario())
