"""Restore a cluster of `write_clusters.py` in the simulator, for today's servers and planner.

The Pods keep their UIDs and addresses, as after a power failure of all nodes. No container runs until a
test starts it, so a test can choose which stored members return.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from redoubt.resp.replies import Reply
from redoubt_operator.model import actions as do
from redoubt_operator.model import names
from redoubt_operator.model.observation import HostNode
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from testbed.simulator.world import World
from tests.redoubt_operator.created import patched
from tests.sim.kubernetes import Kubernetes
from tests.sim.operator_model import OperatorModel
from tests.sim.shards import Client, fields_of

FILES: Final = Path(__file__).parent
# The restored world starts after the last event of every stored world.
START_MS: Final = 1_700_000_300_000
WAIT_MS_MAX: Final = 30_000
POLL_MS: Final = 250


class StoredCluster:
    """One RedoubtCluster with its Pods and volumes. Two sites share a `world`."""

    def __init__(self, name: str, world: World | None = None) -> None:
        self.folder = FILES / name
        self.stored = json.loads((self.folder / "cluster.json").read_text())
        assert self.stored["now_ms"] < START_MS
        self.world = world or World(1, START_MS)
        self.client = Client(self.world)
        self.kubernetes = Kubernetes(self.world)
        self.kubernetes.reports_readiness = True
        self.kubernetes.status = self.stored["status"]
        self.kubernetes.act(do.ApplyObject(self.stored["config_map"], ""))
        for claim, row in self._rows("claim/"):
            self._restore_claim(claim, row)
        for pod, row in self._rows("pod/"):
            self._restore_pod(pod, row)

    @property
    def status(self) -> Any:
        return self.kubernetes.status

    def start(self, *pods: str) -> None:
        """Start the containers of some Pods, or of all Pods, and wait until they have loaded their files."""
        for pod in pods or self.kubernetes.pods:
            self.kubernetes.release(pod)
        self.world.run(2_000)

    def start_operator(self) -> None:
        spec = read_spec(self.stored["spec"])
        assert isinstance(spec, ClusterSpec), spec
        operator = OperatorModel(self.world, self.kubernetes, spec, 2)
        operator.queue_ms, operator.idle_poll_ms = 300, 100

    def ask(self, pod: str, *words: str | int) -> Reply | None:
        return self.client.ask(self.kubernetes.pods[pod].address, *words, limit_ms=1_000)

    def fields(self, pod: str) -> dict[str, str]:
        """Return the REDOUBT STATUS of a member."""
        return fields_of(self.ask(pod, "REDOUBT", "STATUS"))

    def condition(self, type_: str) -> tuple[str, str] | None:
        found = (one for one in self.status["conditions"] if one["type"] == type_)
        return next(((one["status"], one["reason"]) for one in found), None)

    def wait_ready(self) -> None:
        """Wait until today's operator has replaced the stored status, and all replicas are in sync."""
        self.wait(lambda: self.status is not self.stored["status"] and self.condition("Ready")[0] == "True")

    def wait(self, condition: Callable[[], bool]) -> None:
        """Run the world until a condition holds. The condition may send commands."""
        for _ in range(WAIT_MS_MAX // POLL_MS):
            self.world.run(POLL_MS)
            if condition():
                return
        raise AssertionError(f"The condition did not hold in time. The status says: {self.status['message']}")

    def _rows(self, prefix: str) -> list[tuple[str, Any]]:
        return [(key.removeprefix(prefix), row) for key, row in self.stored.items() if key.startswith(prefix)]

    def _restore_claim(self, name: str, row: dict[str, Any]) -> None:
        self.kubernetes._create_claim(row["manifest"])
        claim, disk = self.kubernetes.volumes[name]
        for patch in row["patches"]:
            claim = patched(claim, patch)
        for file in sorted(filter(Path.is_file, (self.folder / name).rglob("*"))):
            disk[f"/data/{file.relative_to(self.folder / name)}"] = file.read_bytes()
        self.kubernetes.volumes[name] = (claim, disk)

    def _restore_pod(self, name: str, row: dict[str, Any]) -> None:
        kubernetes, schedule = self.kubernetes, self.kubernetes.schedule
        kubernetes.reused_addresses[name] = row["ip"]
        kubernetes.schedule = lambda shard: HostNode(row["node"], zone=row["zone"])
        kubernetes._serial = int(row["uid"].removeprefix("uid-")) - 1  # The next Pod gets the stored UID.
        # The simulator reads the image only from this annotation, which the Pods of 9e8ae098 lack.
        image = row["manifest"]["spec"]["containers"][0]["image"]
        row["manifest"]["metadata"]["annotations"].setdefault(names.ANNOTATION_IMAGE, image)
        kubernetes._create_pod(row["manifest"])
        kubernetes.schedule = schedule
        # The node is up and refuses connections. Otherwise a peer's first dial would wait for its timeout.
        self.world.place(row["ip"], kubernetes._directives(), kubernetes.pods[name].disk)
        kubernetes.hold(name)
