"""Seeded rounds of faults and changes: one in `make test-e2e`, several minutes of them in `make proof`."""

from __future__ import annotations

from random import Random

import pytest

from campaigns.chaos import Chaos
from campaigns.chaos_options import ChaosOptions
from devcluster.deployment import Deployment
from testbed.archive_store import ArchiveStore
from tests.effort import effort

SEED = effort(test=387, proof=1687)  # Seed 387 starts with a new password and an isolated replica.
DURATION_S = effort(test=0.0, proof=180.0)  # A run has at least one round.
OPTIONS = effort(
    test=ChaosOptions(pause_s=0.05, final_restores=0, has_calm_periods=False), proof=ChaosOptions()
)
OPERATIONS_MIN = effort(test=100, proof=1000)


@pytest.mark.cluster
def test_no_promise_is_broken(deployment: Deployment, archive_store: ArchiveStore) -> None:
    chaos = Chaos(deployment, Random(SEED), archive_store, OPTIONS)
    chaos.run(DURATION_S, print)
    assert chaos.violations == [] and chaos.operations > OPERATIONS_MIN
    assert chaos.restores.refusals == [] and chaos.restores.exact > 0
