"""Backups, retention and restores. The controller, the planner and `redoubt-backup` are the real code.

- A complete backup has every write that was acknowledged before its start and that the cluster has kept.
- Retention keeps the newest backup without the mark `dataLost`, and the backup of each unfinished restore.

A job Pod runs in one piece between two steps. The faults in progress continue and end meanwhile.
"""

from __future__ import annotations

from itertools import count
from pathlib import Path
from typing import Final

from redoubt.backup.format.manifest import MANIFEST
from testbed.simulator.world import World
from tests.sim.job_pods import LOST_NODE, arguments_of, is_on_lost_node, lose_node, run_job_pod
from tests.sim.life.model import Write
from tests.sim.life.namespace import STORE, Namespace
from tests.sim.life.restored import Contents, Restored
from tests.sim.life.scattered import Scattered
from tests.sim.life.script import Violation
from tests.sim.operator_model import META

# The period of the controller and of the kubelet. The product's is longer, which would only cost time.
ADVANCE_MS: Final = 500


class Backups:
    """The store, the schedule and the restored clusters of one run."""

    def __init__(self, scattered: Scattered, claims: Path) -> None:
        self.scattered, self.claims = scattered, claims
        self.cluster, self.world = scattered.cluster, scattered.world
        self.namespace = Namespace(self.cluster, self.cluster.layout.backups)
        # The status of each backup that has been complete, oldest first.
        self.completed: dict[str, dict[str, object]] = {}
        # The acknowledged writes that a restored backup lacked, with the name of that backup.
        self.missing: dict[Write, str] = {}
        self.next_node_loss = ""  # The moment at which the next job Pod loses its node: start or end.
        self._contents: dict[str, Contents] = {}
        self._compared: list[Restored] = []
        self._advanced_ms = self.world.now_ms
        # Clusters share no address. A real backup Pod refuses the members of another cluster by their
        # identity (tests/backup/test_ownership.py), which the simulated servers lack.
        self._networks = count(2)

    def unfinished_restores(self) -> dict[str, Restored]:
        clusters = self.namespace.clusters.items()
        return {
            name: one for name, one in clusters if isinstance(one, Restored) and one not in self._compared
        }

    def restorable(self) -> list[str]:
        """Return the complete backups that no Pod is about to delete, oldest first."""
        prunings = [words for words in map(arguments_of, self.namespace.jobs.values()) if words[0] == "prune"]
        return [
            one for one in self.completed if self._is_stored(one) and all(one not in at for at in prunings)
        ]

    def is_idle(self) -> bool:
        return all(one.get("status", {}).get("podDeleted") for one in self.namespace.backups.values())

    def restore(self, name: str, backup: str, shards: int = 1, claim: str = STORE, delay_ms: int = 0) -> None:
        """Create a cluster from a backup. A cluster with the same name leaves the namespace."""
        world = World(self.cluster.layout.seed, self.world.now_ms)
        starts_ms, network = world.now_ms + delay_ms, next(self._networks)
        self.namespace.clusters[name] = Restored(world, shards, backup, claim, starts_ms, network)

    def evict_jobs(self) -> None:
        """Delete all job Pods, also those whose result the operator has not read."""
        for jobs in (
            self.namespace.jobs,
            *(one.kubernetes.jobs for one in self.unfinished_restores().values()),
        ):
            for name in [name for name, pod in jobs.items() if not is_on_lost_node(pod)]:
                del jobs[name]

    def follow_hints(self) -> None:
        """Taint the lost node of each restore that asks for that. Kubernetes then deletes the node's Pods."""
        for kubernetes in (one.kubernetes for one in self.unfinished_restores().values()):
            if any(
                f"taint node {LOST_NODE} " in one["hint"] for one in kubernetes.status.get("blockers", ())
            ):
                kubernetes.jobs = {
                    name: pod for name, pod in kubernetes.jobs.items() if not is_on_lost_node(pod)
                }
                kubernetes.changes += 1

    def advance(self) -> None:
        """Let the controller, the job Pods and the restored clusters take their next step, if that is due."""
        if self.world.now_ms < self._advanced_ms + ADVANCE_MS:
            return
        waiting = [pod for pod in self.namespace.jobs.values() if "status" not in pod]
        if self.scattered.disturbances.is_operator_working():
            self.namespace.reconcile()
        for name, backup in self.namespace.backups.items():
            if backup.get("status", {}).get("phase") == "Complete":
                self.completed[name] = backup["status"]
        for pod in waiting:
            self._run_backup_pod(pod)
        for restored in self.unfinished_restores().values():
            self._advance_restore(restored)
        self._check_retention()
        self._advanced_ms = self.world.now_ms

    def _run_backup_pod(self, pod: dict[str, object]) -> None:
        source, words = self.namespace.clusters[META.name], arguments_of(pod)
        # A second attempt only reports the backup that an evicted Pod has completed.
        if words[0] == "create" and not self._is_stored(name := words[words.index("--name") + 1]):
            self._contents[name] = (
                self._contents[source.backup] if isinstance(source, Restored) else self._model()
            )
        self._run(pod, source.world)

    def _run(self, pod: dict[str, object], world: World) -> None:
        loss, self.next_node_loss = self.next_node_loss, ""
        if loss != "start":
            run_job_pod(pod, world, self.claims)
        if loss:
            lose_node(pod)

    def _model(self) -> Contents:
        scattered = self.scattered
        return Contents(
            {journal: frozenset(journal.acknowledged) for journal in scattered.clients.journals},
            {key: frozenset(values) for key, values in scattered.values.items()},
            scattered.was_at_risk(),
        )

    def _advance_restore(self, restored: Restored) -> None:
        if restored.phase == "Failed":
            return
        restored.world.run(max(ADVANCE_MS, self.world.now_ms - restored.world.now_ms))
        for pod in list(restored.kubernetes.jobs.values()):
            if "status" not in pod and self.world.now_ms >= restored.starts_ms:
                self._run(pod, restored.world)
                restored.kubernetes.changes += 1
        if restored.phase == "Complete":
            self._compared.append(restored)
            contents = self._contents[restored.backup]
            # A backup of a restored cluster shares the contents, and thus the loss, of an earlier backup.
            same = [status for name, status in self.completed.items() if self._contents[name] is contents]
            missing = restored.compare(contents, any(one.get("dataLost") for one in same))
            self.missing |= dict.fromkeys(missing, restored.backup)

    def _check_retention(self) -> None:
        for restored in self.unfinished_restores().values():
            if not self._is_stored(restored.backup):
                raise Violation("retention", f"backup {restored.backup} was deleted during its restore")
        intact = [name for name, status in self.completed.items() if not status.get("dataLost")]
        # A backup that the controller has not seen yet may be the successor.
        phases = {name: one.get("status", {}).get("phase") for name, one in self.namespace.backups.items()}
        unseen = [
            name for name in self._contents if name not in self.completed and phases.get(name) != "Failed"
        ]
        is_known = not any(map(self._is_stored, unseen))
        if intact and is_known and not self._is_stored(intact[-1]):
            raise Violation("retention", f"the newest unmarked backup {intact[-1]} was deleted")

    def _is_stored(self, backup: str) -> bool:
        return (self.claims / STORE / backup / MANIFEST).exists()
