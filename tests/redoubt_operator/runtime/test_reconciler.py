"""Whole reconciliations against a small API server and scripted servers: pace, writes, outages."""

from __future__ import annotations

import asyncio
import base64
import json
import logging
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from redoubt.resp.replies import ErrorReply
from redoubt_operator.act.events import Recorder
from redoubt_operator.act.execute import Executor
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.names import Key
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.runtime.reconciler import REQUEUE_AFTER_ACTING_MAX_S, Reconciler
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.fake_server import FakeServer, server, status_reply

KEY = Key("ns", "cache")
CLUSTER = "/apis/redoubt.dev/v1alpha1/namespaces/ns/redoubtclusters/cache"
PODS = "/api/v1/namespaces/ns/pods"
SECRET = "/api/v1/namespaces/ns/secrets/cache-auth"


class World:
    """A reconciler, the API server under it, and what it told others."""

    def __init__(
        self,
        api: FakeApi,
        reconciler: Reconciler,
        monitor: Monitor,
        links: ConnectionPool,
    ) -> None:
        self.api = api
        self.reconciler = reconciler
        self.monitor = monitor
        self.links = links
        self.ended: list[Key | None] = []
        self.has_backlog = False

    def pods(self) -> list[str]:
        return sorted(path.rpartition("/")[2] for path in self.api.objects if path.startswith(PODS))

    def refuse(self, *refused: str) -> None:
        """Let the API refuse requests with this method and path."""

        async def judge() -> None:
            self.api.answers = [(403, {})] if self.api.requests[-1][:2] == refused else []

        self.api.gate = judge

    def place(self, fake: FakeServer, pod: str, shard: int) -> None:
        """Let a pod that was created run, with a scripted server in it."""
        live = self.api.objects[f"{PODS}/{pod}"]
        live["spec"]["nodeName"] = "node-1"
        live["status"] = {
            "phase": "Running",
            "podIP": fake.ip,
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{"name": "server", "state": {"running": {}}, "restartCount": 0}],
        }
        self.api.put(f"{PODS}/{pod}", live)
        node_id = f"{pod[-1]}" * 40
        fake.replies["REDOUBT STATUS"] = status_reply(node_id=node_id, lease_transitions=5)


@asynccontextmanager
async def world(spec: dict[str, Any]) -> AsyncIterator[World]:
    api = FakeApi()
    manifest = {"apiVersion": "redoubt.dev/v1alpha1", "kind": "RedoubtCluster", "spec": spec}
    api.put(CLUSTER, manifest)
    api.objects[CLUSTER]["metadata"]["generation"] = 1
    async with serve(api) as kube:
        metrics = Metrics()
        links = ConnectionPool(lambda uid: made.ended.append(made.reconciler.connection_closed(uid)))
        monitor = Monitor(metrics, lambda _: None)
        observer = Observer(kube, links, monitor, watch_nodes=False)
        executor = Executor(kube, links, Recorder(kube, "test"), metrics, lambda: True)
        reconciler = Reconciler(
            kube,
            links,
            monitor,
            observer,
            executor,
            metrics,
            lambda: 5,
            time.monotonic,
            has_urgent_backlog=lambda: made.has_backlog,
        )
        made = World(api, reconciler, monitor, links)
        yield made
        links.close()


def test_a_new_resource_gets_its_objects_and_later_reconciles_write_nothing() -> None:
    async def scenario() -> None:
        async with world({"shards": 2, "replicasPerShard": 1}) as w:
            assert await w.reconciler.reconcile(KEY) is not None
            assert w.pods() == ["cache-0-0", "cache-0-1", "cache-1-0", "cache-1-1"]
            assert SECRET in w.api.objects
            await w.reconciler.reconcile(KEY)
            written = len(w.api.writes)
            versions = {path: one["metadata"]["resourceVersion"] for path, one in w.api.objects.items()}
            await w.reconciler.reconcile(KEY)
            assert w.api.writes[written:] == []
            assert {p: one["metadata"]["resourceVersion"] for p, one in w.api.objects.items()} == versions
            assert w.api.objects[CLUSTER]["status"]["observedGeneration"] == 1

    run(scenario())


def test_spec_of_the_user_is_never_written() -> None:
    async def scenario() -> None:
        async with world({"shards": 1}) as w:
            await w.reconciler.reconcile(KEY)
            assert w.api.objects[CLUSTER]["spec"] == {"shards": 1}
            own = [(verb, path) for verb, path in w.api.writes if path.startswith(CLUSTER)]
            assert own == [("PATCH", f"{CLUSTER}/status")]

    run(scenario())


def test_resource_that_is_gone_is_forgotten() -> None:
    async def scenario() -> None:
        async with world({"shards": 1}) as w, server() as fake:
            await w.reconciler.reconcile(KEY)
            w.place(fake, "cache-0-0", 0)
            await w.reconciler.reconcile(KEY)
            assert len(w.links) == 1
            del w.api.objects[CLUSTER]
            assert await w.reconciler.reconcile(KEY) is None
            assert len(w.links) == 0
            assert dict(w.monitor.samples(KEY)) == {}
            assert w.reconciler.clusters_on_node("node-1") == []

    run(scenario())


def test_status_that_is_refused_stops_no_action_and_is_tried_again() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w:

            async def refuse() -> None:
                w.api.answers = [(422, {})] if w.api.requests[-1][1] == f"{CLUSTER}/status" else []

            w.api.gate = refuse
            first = await w.reconciler.reconcile(KEY)
            assert w.pods() == ["cache-0-0"]
            second = await w.reconciler.reconcile(KEY)
            assert first is not None and second is not None and first <= second <= REQUEUE_AFTER_ACTING_MAX_S
            w.api.gate = None
            await w.reconciler.reconcile(KEY)
            assert "status" in w.api.objects[CLUSTER]

    run(scenario())


def test_same_failing_actions_are_tried_ever_more_slowly() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w:
            w.refuse("POST", PODS)
            pauses = [await w.reconciler.reconcile(KEY) for _ in range(8)]
            assert w.pods() == []
            assert None not in pauses
            growing = [pause for pause in pauses if pause is not None]
            assert growing == sorted(growing)
            assert growing[0] <= 0.2 < growing[-1] <= REQUEUE_AFTER_ACTING_MAX_S

    run(scenario())


def test_end_of_a_masters_link_names_its_cluster_and_the_outage_is_measured() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 1}) as w, server() as master, server() as other:
            await w.reconciler.reconcile(KEY)
            w.place(master, "cache-0-0", 0)
            w.place(other, "cache-0-1", 0)
            other.replies["REDOUBT STATUS"] = status_reply(
                node_id="1" * 40, role="replica", slots=0, master_id="0" * 40, synced=1, link_up=1
            )
            before_s = time.time()
            await w.reconciler.reconcile(KEY)
            pods = {name: w.api.objects[f"{PODS}/{name}"]["metadata"]["uid"] for name in w.pods()}
            assert w.reconciler.failover_candidates_of(pods["cache-0-0"]) == (pods["cache-0-1"],)
            assert w.reconciler.failover_candidates_of(pods["cache-0-1"]) == (), "nobody succeeds a replica"
            master.die()
            while not w.ended:
                await asyncio.sleep(0.005)
            assert w.ended == [KEY]
            requeue_after_s = await w.reconciler.reconcile(KEY)
            assert requeue_after_s is not None and requeue_after_s <= 0.2, "an outage is looked at often"
            await asyncio.sleep(0.1)
            other.replies["REDOUBT STATUS"] = status_reply(node_id="1" * 40, config_epoch=9, slots=16384)
            await w.reconciler.reconcile(KEY)
            rendered = w.reconciler._metrics.render().decode()
            [line] = [
                line
                for line in rendered.splitlines()
                if line.startswith("redoubt_operator_last_outage_seconds{")
            ]
            assert 0.1 <= float(line.split()[-1]) <= time.time() - before_s
            del w.api.objects[CLUSTER]
            await w.reconciler.reconcile(KEY)
            rendered = w.reconciler._metrics.render().decode()
            assert "redoubt_operator_last_outage_seconds{" not in rendered
            assert "redoubt_operator_outage_seconds_total{" not in rendered

    run(scenario())


def test_secret_that_cannot_be_read_for_a_while_does_not_blind_us() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w, server() as fake:
            await w.reconciler.reconcile(KEY)
            w.place(fake, "cache-0-0", 0)
            await w.reconciler.reconcile(KEY)

            async def refuse() -> None:
                w.api.answers = [(403, {})] if w.api.requests[-1][1] == SECRET else []

            w.api.gate = refuse
            asked = len(fake.asked("REDOUBT", "STATUS"))
            await w.reconciler.reconcile(KEY)
            assert len(fake.asked("REDOUBT", "STATUS")) == asked + 1

    run(scenario())


def test_user_passwords_and_digests_do_not_leak(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """A refusal quotes what it refuses; neither that nor a missing Secret may bring a secret to light."""
    password, previous = "correct horse", "battery staple"
    digests = [digest_of(password), digest_of(previous)]
    user = {"name": "app", "passwordSecretName": "app-password", "acl": ["~*", "+get"]}
    secrets = SECRET.rpartition("/")[0]

    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0, "users": [user]}) as w, server() as fake:
            values = [base64.b64encode(one.encode()).decode() for one in (password, previous)]
            w.api.put(f"{secrets}/app-password", {"data": dict(zip("ab", values, strict=True))})
            fake.replies |= {"ACL LIST": [b"user default on nopass sanitize-payload ~* &* +@all"]}
            refusal = f"ERR Error in ACL SETUSER modifier '#{digests[0]}': bad".encode()
            fake.replies["ACL SETUSER"] = ErrorReply(refusal)
            await w.reconciler.reconcile(KEY)
            w.place(fake, "cache-0-0", 0)
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            del w.api.objects[f"{secrets}/app-password"]
            await w.reconciler.reconcile(KEY)
            [told] = fake.asked("ACL", "SETUSER")
            assert {f"#{one}" for one in digests} <= set(told)
            reasons = {one["reason"] for one in w.api.objects[CLUSTER]["status"]["blockers"]}
            assert reasons == {"UserRefused", "PasswordMissing"}
            others = [body for body in w.api.bodies if (body or {}).get("kind") != "Secret"]
            assert any((body or {}).get("kind") == "Event" for body in others)
            seen = json.dumps(others) + str(fake.commands[0]) + caplog.text
            seen += "".join(str(vars(record)) for record in caplog.records)
            assert not [one for one in (password, previous, *values) if one in seen + str(fake.commands)]
            assert not [one for one in digests if one in seen]
            record = w.api.objects[f"{secrets}/cache-auth-in-use"]["data"]["record"]
            assert password not in base64.b64decode(record).decode(), "kept by digest only"

    with caplog.at_level(logging.DEBUG):
        run(scenario())


def test_metrics_say_which_shards_a_master_serves() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w, server() as fake:
            await w.reconciler.reconcile(KEY)
            serving = 'redoubt_operator_shard_serving{cluster="cache",namespace="ns",shard="0"}'
            assert f"{serving} 0.0" in w.reconciler._metrics.render().decode()
            w.place(fake, "cache-0-0", 0)
            await w.reconciler.reconcile(KEY)
            assert f"{serving} 1.0" in w.reconciler._metrics.render().decode()
            del w.api.objects[CLUSTER]
            await w.reconciler.reconcile(KEY)
            assert "redoubt_operator_shard_serving{" not in w.reconciler._metrics.render().decode()

    run(scenario())


def test_metrics_say_that_data_were_lost_until_the_cluster_is_gone() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w, server() as fake:
            lost = 'redoubt_operator_data_lost{cluster="cache",namespace="ns"}'
            await w.reconciler.reconcile(KEY)
            w.place(fake, "cache-0-0", 0)
            await w.reconciler.reconcile(KEY)
            assert f"{lost} 0.0" in w.reconciler._metrics.render().decode()
            resource = w.api.objects[CLUSTER]
            [condition] = [one for one in resource["status"]["conditions"] if one["type"] == "DataLost"]
            condition |= {"status": "True", "reason": "NoCopyLeft", "message": "shard 0"}
            w.api.put(CLUSTER, resource)
            await w.reconciler.reconcile(KEY)
            assert f"{lost} 1.0" in w.reconciler._metrics.render().decode()
            del w.api.objects[CLUSTER]
            await w.reconciler.reconcile(KEY)
            assert lost not in w.reconciler._metrics.render().decode()

    run(scenario())


def test_a_pod_is_recreated_and_the_metrics_say_why_a_person_is_needed_while_the_spec_is_invalid():
    def series(w, type_):
        lines = w.reconciler._metrics.render().decode().splitlines()
        return [one for one in lines if one.startswith("redoubt_operator_condition{") and f'"{type_}"' in one]

    async def scenario():
        async with world({"shards": 1, "replicasPerShard": 0}) as w:
            await w.reconciler.reconcile(KEY)
            assert ['"NotBlocked"' in one and one.endswith(" 0.0") for one in series(w, "Stalled")] == [True]
            w.api.objects[CLUSTER]["spec"]["shards"] = "many"
            del w.api.objects[f"{PODS}/cache-0-0"]
            await w.reconciler.reconcile(KEY)
            assert len(w.pods()) == 1
            assert ['"InvalidSpec"' in one and one.endswith(" 1.0") for one in series(w, "Stalled")] == [True]
            del w.api.objects[CLUSTER]
            await w.reconciler.reconcile(KEY)
            assert series(w, "Stalled") == series(w, "Ready") == []

    run(scenario())
