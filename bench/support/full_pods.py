"""Specs, writers and backups for `bench.full_pods`."""

from __future__ import annotations

import json
import random
import threading
import time
from typing import Any, Final, Self

import redis

from devcluster.deployment import Deployment
from redoubt_operator.model.names import API_VERSION, BACKUP_KIND

STORAGE: Final = {"size": "10Gi"}
WRITES_PER_S: Final = 5000
WRITES_PER_BATCH: Final = 100
PIPELINE_BYTES: Final = 200_000
RETRY_S: Final = 0.01
FILL_SCRIPT: Final = "for i = ARGV[2], ARGV[3] - 1 do redis.call('SET', ARGV[1] .. i, ARGV[4]) end"


def check(condition: object, failure: str) -> None:
    if not condition:
        raise RuntimeError(failure)


def spec_of(limit: str, **fields: Any) -> dict[str, Any]:
    """Return the spec of a Replicated cluster with one replica and volumes."""
    resources = {"requests": {"cpu": "50m", "memory": "256Mi"}, "limits": {"memory": limit}}
    return {
        "topology": "Replicated",
        "replicasPerShard": 1,
        "resources": resources,
        "storage": STORAGE,
    } | fields


def fill(client: redis.Redis, prefix: str, count: int, value_bytes: int, batch: int | None = None) -> None:
    """Write keys with scripts of `batch` SETs. A batch of 0 uses pipelines, as the Cluster topology needs."""
    step = batch or max(PIPELINE_BYTES // (value_bytes + 50), 1)
    for first in range(0, count, step):
        value, end = random.randbytes(value_bytes), min(first + step, count)
        if batch == 0:
            pipeline = client.pipeline(transaction=False)
            for number in range(first, end):
                pipeline.set(f"{prefix}{number}", value)
            pipeline.execute()
        else:
            client.execute_command("EVAL", FILL_SCRIPT, 0, prefix, first, end, value)


def back_up(deployment: Deployment, timeout_s: float) -> dict[str, Any]:
    """Create a verified backup on a volume, and return its status. Both have the cluster's name."""
    name, platform = deployment.name, deployment.platform
    volume = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": STORAGE["size"]}}}
    backup = {"clusterName": name, "store": {"claimName": name}, "verify": "Restore"}
    for version, kind, spec in (("v1", "PersistentVolumeClaim", volume), (API_VERSION, BACKUP_KIND, backup)):
        resource = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        platform.kubectl("apply", "-f", "-", input=json.dumps(resource))

    def status() -> dict[str, Any]:
        path = f"/apis/{API_VERSION}/namespaces/{deployment.namespace}/redoubtbackups/{name}"
        return dict(platform.read(path).get("status") or {})

    deployment.wait_until(lambda: status().get("finishedAt"), timeout_s, "the backup has ended")
    result = status()
    check(result["phase"] == "Complete" and result["attempts"] == 1, f"the backup failed: {result}")
    return result


class SteadyWriter(threading.Thread):
    """Overwrites random keys at a steady rate, and measures the longest time that a batch takes."""

    def __init__(self, deployment: Deployment, keys: int, value_bytes: int) -> None:
        super().__init__(daemon=True)
        self._client = deployment.cluster_client()
        self._keys = keys
        self._value_bytes = value_bytes
        self._stopping = threading.Event()
        self._began = self._ended = time.monotonic()
        self._writes = self._errors = 0
        self._pause_s = 0.0

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self.join()
        self._ended = time.monotonic()
        self._client.close()

    def run(self) -> None:
        while not self._stopping.wait(max(self._began + self._writes / WRITES_PER_S - time.monotonic(), 0)):
            began = time.monotonic()
            while not self._write() and not self._stopping.wait(RETRY_S):
                self._errors += 1
            self._pause_s = max(self._pause_s, time.monotonic() - began)
            self._writes += WRITES_PER_BATCH

    def _write(self) -> bool:
        pipeline, value = self._client.pipeline(), random.randbytes(self._value_bytes)
        for _ in range(WRITES_PER_BATCH):
            pipeline.set(f"key:{random.randrange(self._keys)}", value)
        try:
            pipeline.execute()
        except redis.RedisError, redis.exceptions.RedisClusterException:
            return False
        return True

    def summary(self) -> str:
        seconds = self._ended - self._began
        return (
            f"{seconds:.0f} s, {self._writes / seconds:.0f} writes per second, "
            f"longest write pause {self._pause_s:.2f} s, {self._errors} errors"
        )
