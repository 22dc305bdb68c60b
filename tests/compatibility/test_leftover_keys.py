"""Keys that a released server kept after giving their slots away never return (`write_leftover_keys.py`)."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from testbed.simulator.sockets import SocketWorld
from tests.compatibility.write_leftover_keys import KEPT, MODES, OVERWRITTEN
from tests.marks import SLOW_MODULE
from tests.sim.kubernetes import Kubernetes
from tests.sim.life.cluster import Cluster
from tests.sim.life.layout import Layout

pytestmark = SLOW_MODULE
FIXTURE = Path(__file__).parent / "aeb1d7ae" / "leftover-keys"
RECOVERY_MS_MAX = 60_000


class RetainedVolumes(Kubernetes):
    """Binds each claim to the stored volume of its name."""

    folder: Path

    def _create_claim(self, manifest: Mapping[str, Any]) -> None:
        super()._create_claim(manifest)
        volume = self.folder / manifest["metadata"]["name"]
        for file in filter(Path.is_file, volume.rglob("*")):
            self.volumes[volume.name][1].setdefault(f"/data/{file.relative_to(volume)}", file.read_bytes())


class Upgraded(Cluster):
    def create_kubernetes(self) -> Kubernetes:
        kubernetes = RetainedVolumes(self.world)
        kubernetes.folder, kubernetes.reports_readiness = FIXTURE / self.layout.persistence, True
        return kubernetes

    def values(self) -> dict[str, bytes]:
        master = self.master_of(0)
        ask = self.client.ask
        return {key.decode(): ask(master, "GET", key) for key in ask(master, "KEYS", "*")}


@pytest.mark.parametrize("mode", MODES)
def test_leftover_keys_do_not_return_with_their_slots(mode: str) -> None:
    expected = dict.fromkeys(KEPT, b"old") | dict.fromkeys(OVERWRITTEN, b"new")
    with SocketWorld(0) as world:
        layout = Layout(shards=2, replicas=0, volumes="network", persistence=mode, resharding="on")
        cluster = Upgraded(layout, world)
        cluster.edit(shards=1)
        world.run_until(cluster.has_recovered, RECOVERY_MS_MAX)
        assert cluster.values() == expected
        world.kill(cluster.master_of(0))
        world.run_until(cluster.has_recovered, RECOVERY_MS_MAX)
        assert cluster.values() == expected
