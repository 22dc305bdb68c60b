"""One short run of the life simulation on a devcluster. `make proof` plays an hour of seeds."""

from __future__ import annotations

import pytest

from devcluster.cluster import DevCluster
from devcluster.deployment import Platform
from testbed.archive_store import ArchiveStore
from tests.e2e.life.runs import play
from tests.sim.life.transcripts import steps_of

# Release aeb1d7ae loses half of the keys when the ending scales to one shard and kills the member.
TRANSCRIPT = """
cluster shards=2 replicas=0 volumes=network persistence=rdb dataset=tiny resharding=on
workload mode=idle
keys do=delete every=2
"""


@pytest.mark.cluster
def test_the_ending_exposes_no_damage(platform: Platform, archive_store: ArchiveStore) -> None:
    if not isinstance(platform, DevCluster):
        pytest.skip("the runner needs simulated nodes")
    steps = steps_of(TRANSCRIPT)
    outcome = play(platform, archive_store, steps)
    assert (outcome.violation, outcome.played) == (None, steps)
