"""A `Managed` cluster with `spec.durability`, and the actions of its user. No client sends WAIT."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from redoubt.resp.replies import ErrorReply
from redoubt_operator.model.durability import durability_by_shard
from redoubt_operator.model.names import ANNOTATION_ACCEPT_DATA_LOSS
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from tests.sim.managed import SMALL, Managed

SYNCHRONOUS: Final = {"mode": "Synchronous"}
LIMIT_MS: Final = 60_000


class Durable(Managed):
    """A settled cluster with a few keys in shard 0."""

    def __init__(self, seed: int, shards: int, replicas: int, **spec: Any) -> None:
        spec = {"durability": SYNCHRONOUS, **spec}
        super().__init__(seed, shards, replicas, **spec)
        self.raw = {**SMALL, "shards": shards, "replicasPerShard": replicas, **spec}
        self.wait(self.is_settled)
        for _ in range(3):
            self.write(0)

    def edit(self, **fields: Any) -> None:
        self.raw |= fields
        spec = read_spec(self.raw)
        assert isinstance(spec, ClusterSpec), spec
        self.spec = self.operator.spec = spec
        self.replicas = spec.replicas_per_shard
        self.operator.meta = replace(self.operator.meta, generation=self.operator.meta.generation + 1)
        self.kubernetes.changes += 1

    def recreate(self, *, grace_ms: int, **fields: Any) -> None:
        """Delete the resource with its Pods and its status, and create it again on the retained volumes."""
        kubernetes = self.kubernetes
        self.operator.stop()
        for name in list(kubernetes.pods):
            kubernetes.delete(name, grace_ms)
        self.wait(lambda: not kubernetes.pods)
        kubernetes.status, kubernetes.objects = {}, {}
        self.lead()
        self.edit(**fields)
        self.world.run_until(lambda: bool(kubernetes.status), LIMIT_MS)

    def override(self, request: str) -> str:
        """Set the annotation, and return the final result."""
        self.operator.meta = replace(self.operator.meta, annotations={ANNOTATION_ACCEPT_DATA_LOSS: request})
        self.kubernetes.changes += 1

        def result() -> str:
            row = self.kubernetes.status.get("lastDataLossOverride", {})
            return row["result"] if row.get("request") == request and row["result"] != "Accepted" else ""

        self.wait(result)
        return result()

    def names(self) -> list[str]:
        """Return the Pods of shard 0, the master first."""
        master = self.pod_of_master(0)
        return [one.pod.name for one in sorted(self.pods_of(0), key=lambda one: one is not master)]

    def state(self) -> str | None:
        return durability_by_shard(self.kubernetes.status).get(0)

    def evidence(self, reason: str) -> str:
        blockers = self.kubernetes.status["blockers"]
        return next((one["evidence"] for one in blockers if one["reason"] == reason), "")

    def is_settled(self) -> bool:
        status = self.kubernetes.status
        return (
            status.get("observedGeneration") == self.operator.meta.generation
            and set(durability_by_shard(status).values()) <= {"Synchronous"}
            and self.is_healthy()
        )

    def wait(self, is_done: Callable[[], Any], *, writes: bool = False) -> None:
        """Run until a condition holds. With `writes`, shard 0 must never reject a write or degrade."""
        end_ms = self.world.now_ms + LIMIT_MS
        while not is_done():
            assert self.world.now_ms < end_ms, (self.kubernetes.status, self.operator.refusals[-3:])
            self.world.run(100)
            if writes and self.master_of(0):
                self._write_once()

    def _write_once(self) -> None:
        key, value = self.key_of(0)
        reply = self.client.ask(self.master_of(0), "SET", key, value)
        assert reply is not None and self.state() != "Degraded"
        if isinstance(reply, ErrorReply):
            assert reply.text.startswith(b"MOVED"), reply.text
        else:
            self.acknowledged[key] = value
