"""Backups, losses, restores and retention in any order, against a model of the store."""

from __future__ import annotations

import json
from typing import Any

from hypothesis import example, given, settings
from hypothesis import strategies as st

from redoubt_operator.act.events import Recorder
from redoubt_operator.model import names
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.runtime.backup_controller import BackupController
from redoubt_operator.telemetry.metrics import Metrics
from tests.effort import effort
from tests.redoubt_operator.fake_api import FakeApi, run, serve

SHOP = "/apis/redoubt.dev/v1alpha1/namespaces/shop"
PODS = "/api/v1/namespaces/shop/pods"
STORE = {"claimName": "store"}
BACKUP = {"clusterName": "cache", "store": STORE}
ROUNDS = 6  # A backup and its retention need at most this many reconciles.


class Shop:
    """A namespace with one schedule. Each public method is a step, and plays Kubernetes or a person."""

    def __init__(self, api: FakeApi, controller: BackupController, keep_last: int) -> None:
        self.api, self.controller = api, controller
        self.store: dict[str, bool] = {}  # Whether each backup has all data, oldest first.
        self.is_lost = False
        self.restores: dict[str, tuple[str, str]] = {}  # The backup and the phase, by cluster.
        self.planned: dict[str, tuple[int, set[str]]] = {}  # What the operator could know, by Pod UID.
        self.due = 0
        self.generation = 0
        self.uid = "cache"
        self.last_before_deletion: set[str] = set()
        self.last_before_loss: set[str] = set()  # Of each loss since the last backup with all data.
        self.losses: list[str] = []  # The messages of the unacknowledged losses.
        self.loss_count = 0
        spec = {"schedule": "0 3 * * *", "suspend": True, "keepLast": keep_last, "backup": BACKUP}
        api.put(f"{SHOP}/redoubtbackupschedules/nightly", {"kind": names.SCHEDULE_KIND, "spec": spec})
        running = {"name": names.CONTAINER, "state": {"running": {}}}
        status = {"podIP": "10.0.0.1", "conditions": [{"type": "Ready", "status": "True"}]}
        member = {"metadata": {"labels": names.cluster_selector("cache")}}
        api.put(f"{PODS}/cache-0-0", member | {"status": status | {"containerStatuses": [running]}})
        self._publish()

    async def fire(self) -> None:
        if all(one.get("phase") in ("Complete", "Failed") for one in self.statuses().values()):
            self.due += 1
            meta = {"labels": {names.LABEL_SCHEDULE: "nightly"}}
            resource = {"kind": names.BACKUP_KIND, "metadata": meta, "spec": BACKUP}
            self.api.put(f"{SHOP}/redoubtbackups/nightly-{self.due:03}", resource)

    async def reconcile(self) -> None:
        before = set(self._jobs())
        await self.controller.reconcile("shop")
        for path in set(self._jobs()) - before:
            self.planned[self.api.objects[path]["metadata"]["uid"]] = (self.generation, self._needed())

    async def run_pods(self) -> None:
        for pod in self._jobs().values():
            if "status" not in pod:
                report = self._run(
                    pod["spec"]["containers"][0]["args"], *self.planned[pod["metadata"]["uid"]]
                )
                ended = {"exitCode": int("reason" in report), "message": json.dumps(report)}
                state = {"name": names.BACKUP_CONTAINER, "state": {"terminated": ended}}
                pod["status"] = {"containerStatuses": [state]}
        await self.reconcile()

    async def evict_pods(self) -> None:
        for path in self._jobs():
            del self.api.objects[path]

    async def back_up(self) -> None:
        await self.fire()
        for _ in range(ROUNDS):
            await self.run_pods()

    async def lose(self) -> None:
        self.loss_count += 1
        self.losses = [*self.losses * self.is_lost, f"{rfc3339(60.0 * self.loss_count)}: A shard is lost."]
        self.last_before_loss |= {*list(self.store)[-1:]}
        self.is_lost = True
        self._publish()

    async def acknowledge(self) -> None:
        self.is_lost = False
        self._publish()

    async def recreate(self) -> None:
        if self.store:
            self.generation, self.is_lost = self.generation + 1, False
            self._restore("cache")

    async def reapply(self) -> None:
        """Delete the cluster with its volumes, and create it empty."""
        self.generation, self.is_lost = self.generation + 1, False
        self.last_before_deletion |= {*[name for name, is_intact in self.store.items() if is_intact][-1:]}
        self.last_before_deletion |= {*self.last_before_loss, *list(self.store)[-1:]}
        self.restores.pop("cache", None)
        self.uid = f"cache-{self.generation}"
        self._publish()

    async def restore_beside(self) -> None:
        if self.store:
            self._restore("copy")

    async def fail_restores(self) -> None:
        self._end_restores("Failed")

    async def finish_restores(self) -> None:
        self._end_restores("Complete")

    def statuses(self) -> dict[str, dict[str, Any]]:
        found = (one for path, one in self.api.objects.items() if "/redoubtbackups/" in path)
        return {one["metadata"]["name"]: one.get("status", {}) for one in found}

    def _run(self, words: list[str], generation: int, needed: set[str]) -> dict[str, Any]:
        if words[0] == "prune":
            expired = [word for word in words if word.startswith("nightly-")]
            intact = [name for name, is_intact in self.store.items() if is_intact]
            self.store = {name: one for name, one in self.store.items() if name not in expired}
            assert any(self.store.values()) or not intact, "the last backup from before a loss is gone"
            assert self.last_before_deletion.isdisjoint(expired), "an empty cluster displaced its predecessor"
            assert self.last_before_loss.isdisjoint(expired), "the last backup before a further loss is gone"
            assert needed.isdisjoint(expired), "a backup was deleted during its restore"
            return {"deleted": expired}
        assert "--replaces" not in words
        if generation != self.generation:
            return {"reason": "SourceForbids", "message": "another cluster"}
        assert self.restores.get("cache", ("", "Complete"))[1] == "Complete", "an unfinished restore"
        self.store[words[words.index("--name") + 1]] = not self.is_lost
        if not self.is_lost:
            self.last_before_loss.clear()
        return {"keys": 1, "shards": 1}

    def _needed(self) -> set[str]:
        return {backup for backup, phase in self.restores.values() if phase != "Complete"}

    def _restore(self, cluster: str) -> None:
        self.restores[cluster] = (next(iter(self.store)), "Running")
        self._publish()

    def _end_restores(self, end: str) -> None:
        for cluster, (backup, phase) in self.restores.items():
            self.restores[cluster] = (backup, end if phase == "Running" else phase)
        self._publish()

    def _jobs(self) -> dict[str, dict[str, Any]]:
        return {path: one for path, one in self.api.objects.items() if path.startswith(f"{PODS}/nightly-")}

    def _publish(self) -> None:
        for name in {"cache", *self.restores}:
            lost = {"type": "DataLost", "status": str(self.is_lost and name == "cache")}
            lost["message"] = " ".join(self.losses)
            spec: dict[str, Any] = {}
            uid = self.uid if name == "cache" else name
            status = {"slots": 16384, "identity": {"uid": uid}, "conditions": [lost]}
            if name in self.restores:
                backup, phase = self.restores[name]
                spec["bootstrap"] = {"backup": {"name": backup, "store": STORE}}
                status["restore"] = {"phase": phase}
            cluster = {"metadata": {"uid": uid}, "spec": spec, "status": status}
            self.api.put(f"{SHOP}/redoubtclusters/{name}", cluster)


STEPS = (
    *("back_up", "fire", "reconcile", "run_pods", "evict_pods", "lose", "acknowledge"),
    *("recreate", "reapply", "restore_beside", "fail_restores", "finish_restores"),
)


@settings(max_examples=effort(test=25, proof=1000))
@given(st.integers(1, 2), st.lists(st.sampled_from(STEPS), min_size=4, max_size=14))
@example(1, ["recreate", "fail_restores", "back_up"])
@example(1, ["reapply", "back_up", "reapply", "back_up"])
@example(1, ["restore_beside", "back_up"])
@example(1, ["fire", "reconcile", "lose", "back_up", "back_up"])
@example(1, ["lose", "back_up", "acknowledge", "lose", "back_up"])
@example(1, ["lose", "back_up", "lose", "back_up", "reapply", "back_up"])
def test_retention_keeps_the_backups_that_a_recovery_needs(keep_last: int, steps: list[str]) -> None:
    async def play() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            recorder = Recorder(kube, "test")
            shop = Shop(api, BackupController(kube, recorder, list, lambda: True, "x", Metrics()), keep_last)
            for step in ("back_up", *steps):
                await getattr(shop, step)()
                for name, status in shop.statuses().items():
                    if status.get("phase") == "Complete" and not shop.store.get(name, True):
                        assert status["dataLost"] and "may lack data" in status["message"]
            # A cluster that has lost data is still backed up, and its backups do not pile up.
            for step in ("recreate", "restore_beside", "finish_restores", "back_up", "back_up", "lose"):
                await getattr(shop, step)()
            for _ in range(keep_last + 1):
                await shop.back_up()
            kept = shop.store.keys() - shop.last_before_deletion
            marks = [one.get("dataLost") for name, one in shop.statuses().items() if name in kept]
            assert marks == [None] + [True] * keep_last
            await shop.acknowledge()
            await shop.back_up()
            assert len(shop.statuses().keys() & shop.store.keys() - shop.last_before_deletion) == keep_last

    run(play())
