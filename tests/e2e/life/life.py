"""One run on a devcluster: a cluster with its clients, its schedule, and its source or its standby.

`steps.py` acts on a `Life`, and `ending.py` ends it. Each run has its own namespace.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from itertools import count
from typing import Any, Final

from devcluster.cluster import DevCluster
from testbed import process_cluster
from testbed.archive_store import ArchiveStore
from testbed.processes import redis_process
from tests.e2e.conftest import RESOURCES
from tests.e2e.life.backups import Restore, Schedule
from tests.e2e.life.clients import BUSY_KEYS, Client, Servers, Writer
from tests.e2e.life.members import UNREACHABLE, Members
from tests.e2e.life.model import Model
from tests.sim.life.layout import SITES, Layout
from tests.sim.life.script import Violation

# The other arguments of the step `cluster` have no effect here.
ARGUMENTS: Final = (
    *("topology", "shards", "replicas", "volumes", "persistence", "dataset"),
    *("resharding", "changes", "backups", "standby", "source", "seed"),
)
# Most slots stay empty even with the larger number.
SCATTERED_KEYS: Final = {"tiny": 24, "ordinary": 600, "full": 600}
# Real Pods start more slowly than simulated ones, so a fault or a wait may last this many times longer.
PACE: Final = 3
POLL_S: Final = 0.5


class Life:
    def __init__(
        self, resources: ExitStack, platform: DevCluster, store: ArchiveStore, layout: Layout, image: str
    ) -> None:
        """Create nothing yet. The store's prefix is also the namespace."""
        self.resources, self.platform, self.store, self.layout = resources, platform, store, layout
        self.cluster = self.members("demo")
        self.standby = self.members("standby") if layout.standby else None
        self.scattered = [b"scattered:%d" % number for number in range(SCATTERED_KEYS[layout.dataset])]
        self.model = Model([*self.scattered, *BUSY_KEYS])
        self.writer = Writer(self.model, layout.seed)
        self.spec: dict[str, Any] = {
            "topology": layout.topology,
            "shards": layout.shards,
            "replicasPerShard": layout.replicas,
            "persistence": {"mode": layout.persistence},
            "resources": RESOURCES,
            **({} if layout.volumes == "none" else {"storage": {"size": "1Gi"}}),
            **({"image": image} if image else {}),
        }
        self.source: Servers | None = None  # The clients use the source until the cutover.
        self.cutover: subprocess.Popen[str] | None = None
        self.restore: Restore | None = None  # The clients wait while the cluster itself is restored.
        self.copies: list[Restore] = []
        self.numbers = count()
        # A fault has left a shard without a second copy: until the cluster is calm again, and at any time.
        self.is_at_risk = self.was_at_risk = False
        self._endings: dict[str, tuple[float, Callable[[], object]]] = {}

    def members(self, name: str) -> Members:
        return Members(self.platform, name, self.store.prefix)

    def start(self) -> None:
        """Bring the cluster to health, with its dataset and under a busy workload."""
        if self.layout.source:
            self._start_migration()
        else:
            self.cluster.apply(**self.spec)
            if self.standby is not None:
                self._link(self.standby)
            self.cluster.expect("recovery", "it is ready", self.cluster.is_calm)
        self.schedule = Schedule(self.cluster, self.store, self.layout.backups or 1)
        self.cluster.expect("data", "it takes the dataset", lambda: self.change(self.scattered, b"first"))
        self.follow()
        self.writer.start()
        self.resources.callback(self.writer.stop)

    @property
    def is_open(self) -> bool:
        return self.source is None and self.restore is None

    @property
    def may_be_emptied(self) -> bool:
        return self.was_at_risk and not self.layout.can_hibernate

    def servers(self) -> Servers:
        return self.source or (self.cluster.servers() if self.is_open else Servers())

    def is_calm(self) -> bool:
        return not self.lasts("hibernate") and self.is_open and self.cluster.is_calm()

    def change(self, keys: list[bytes], value: bytes | None) -> bool:
        """Set or delete keys, and let a calm cluster save them. Return whether all writes succeeded."""
        with closing(Client(self.servers())) as client:
            is_done = all(client.write(self.model, key, value) for key in keys)
        with suppress(*UNREACHABLE, LookupError):
            if self.is_calm() and not self.model.is_exposed:
                self.cluster.reach_save_point()
                self.model.save(keys)
        return is_done

    def note_risk(self) -> None:
        """Call this before a fault after which the manual allows the loss of unsaved writes."""
        self.is_at_risk = self.was_at_risk = True
        if self.source is None or self.cutover is not None:
            self.model.expose()

    # Time.

    def end_later(self, name: str, duration_ms: int, end: Callable[[], object]) -> None:
        """End a lasting step after this time. Without a duration, only `repair` ends the step."""
        self._endings[name] = (time.monotonic() + PACE * (duration_ms or float("inf")) / 1000, end)

    def lasts(self, name: str) -> bool:
        return name in self._endings

    def repair(self) -> None:
        while self._endings:
            self._endings.popitem()[1][1]()

    def run(self, duration_ms: int) -> None:
        """Wait for this time, and up to `PACE` times longer while the cluster is changing."""
        began_s = time.monotonic()
        time.sleep(min(POLL_S, duration_ms / 1000))
        while True:
            is_calm = self.follow()
            left_s = began_s + duration_ms / 1000 * (1 if is_calm else PACE) - time.monotonic()
            if left_s <= 0:
                return
            time.sleep(min(POLL_S, left_s))

    def follow(self) -> bool:
        """Bring the faults, the clients and the model up to date. Return whether nothing is in progress."""
        for name, (end_s, _) in list(self._endings.items()):
            if time.monotonic() >= end_s:
                self._endings.pop(name)[1]()
        if self.cutover is not None and self.cutover.poll() is not None:
            self._end_cutover(self.cutover)
        if not self.is_open and self.cluster.holds("DataRestored"):
            self._open()
        self.writer.servers = self.servers()
        is_synced = not self.lasts("hibernate") and self.cluster.are_replicas_synced()
        if is_synced and (self.source is not None or self.is_calm()):
            self.is_at_risk = self.model.is_exposed = False
        return not self._endings and not self.is_at_risk and self.is_calm() and self.schedule.is_idle()

    # Migrations and sites.

    def _start_migration(self) -> None:
        """The source is Redis. A sharded source has the three shards that a Redis Cluster needs."""
        if self.layout.source > 1:
            servers = self.resources.enter_context(process_cluster.cluster(3, start=redis_process))
        else:
            servers = [self.resources.enter_context(redis_process(*process_cluster.AT_ONCE))]
        self.source = Servers(tuple((process_cluster.HOST, one.port) for one in servers))
        bootstrap = {"replicaOf": {"addresses": [process_cluster.address(servers[0])]}}
        self.cluster.apply(**self.spec, bootstrap=bootstrap)

    def _end_cutover(self, cutover: subprocess.Popen[str]) -> None:
        self.cutover = None
        print(f"  cutover: {cutover.communicate()[0].strip()}", flush=True)
        if cutover.returncode == 0:
            self._open()

    def _open(self) -> None:
        """Move the clients to the cluster. The source of a migration must refuse writes by now."""
        source, self.source, self.restore = self.source, None, None
        with self.writer.writing, closing(Client(source or Servers())) as client:
            self.writer.servers = self.servers()
            if source is not None and any(client.write(Model([key]), key, b"late") for key in BUSY_KEYS):
                raise Violation("migration", "the source acknowledges a write after the cutover")

    def _link(self, standby: Members) -> None:
        sites = dict(zip(SITES, (self.cluster, standby), strict=True))
        standby.apply(**{**self.spec, "shards": self.layout.standby})
        standby.write_secret("link", password="link")
        for site in sites.values():
            site.expect("recovery", "it is ready", site.is_calm)
        members = [{"name": name, "addresses": [f"{one.service_ip()}:6379"]} for name, one in sites.items()]
        for name, site in sites.items():
            shared = {"primary": SITES[0], "members": members, "passwordSecretName": "link"}
            site.patch(spec={"sites": {"self": name, **shared}})
