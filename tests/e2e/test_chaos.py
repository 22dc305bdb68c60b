"""A few minutes of everything that can go wrong, drawn with one seed; `make chaos` goes on."""

from __future__ import annotations

from random import Random

import pytest

from devcluster.archive_store import ArchiveStore
from devcluster.chaos import Chaos
from devcluster.deployment import Deployment

SEED = 1687
DURATION_S = 180


# Its last round may begin just before the time is over, and a busy machine settles slowly.
@pytest.mark.cluster
@pytest.mark.timeout(900)
def test_no_promise_is_broken(deployment: Deployment, archive_store: ArchiveStore) -> None:
    chaos = Chaos(deployment, Random(SEED), archive_store)
    chaos.run(DURATION_S, print)
    assert chaos.broken == [] and chaos.attempts > 1000
    assert chaos.restores.refusals == [] and chaos.restores.exact > 0
