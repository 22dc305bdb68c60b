"""A replica saves the data of a restore or migration at once, and not only at its next save point."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.observation import Unknown
from tests.redoubt_operator.plan.backup.test_volume_adoption import BACKUP, SERVER, VOLUMES, end_bootstrap
from tests.redoubt_operator.views import rounds
from tests.redoubt_operator.world import SMALL, World


class Saving(World):
    """A world whose servers have REDOUBT SAVE."""

    def _member(self, host, told_names, users):
        member = super()._member(host, told_names, users)
        if isinstance(member.status, Unknown):
            return member
        return replace(member, status=replace(member.status, saves=0))


@pytest.mark.parametrize("bootstrap", [BACKUP, SERVER], ids=["backup", "replicaOf"])
@pytest.mark.parametrize(
    ("mode", "exit_code", "is_saved"),
    [("rdb", 0, True), ("rdb", 1, False), ("aof", 0, False), ("none", 0, False)],
)
def test_each_replica_saves_once_if_only_a_snapshot_can_keep_the_data(bootstrap, mode, exit_code, is_saved):
    world = Saving({**SMALL, **VOLUMES, "persistence": {"mode": mode}, "bootstrap": bootstrap})
    rounds(world, 12)
    world.write(100)
    end_bootstrap(world, exit_code)
    rounds(world, 5)
    saved = sorted(one.target.pod for one in world.log if isinstance(one, SaveSnapshot))
    replicas = sorted(name for name, host in world.hosts.items() if not host.server.is_serving)
    assert replicas
    assert saved == (replicas if is_saved else [])
