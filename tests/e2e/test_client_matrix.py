"""A short client matrix: all eight libraries as writers and publishers, without TLS.

The campaign runs the rest. Other tests share the machine, so this module does not judge durations.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from campaigns.client_matrix.drivers import LANGUAGES
from campaigns.client_matrix.events import EVENTS
from campaigns.client_matrix.matrix import Matrix, spec_of
from campaigns.client_matrix.verdict import fault, without_timeouts
from devcluster.deployment import Platform
from testbed.clients import clients

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def matrix(platform: Platform) -> Iterator[Matrix]:
    """Two shards in memory, whose members return under new names, and a Replicated cluster with volumes."""
    sharded = spec_of("Cluster") | {"shards": 2}
    del sharded["storage"]
    with ExitStack() as resources:
        made = Matrix(platform, LANGUAGES, resources)
        for spec in (sharded, spec_of("Replicated")):
            made.add_cluster(spec)
        yield made


def failures(matrix: Matrix, name: str) -> dict[str, list[str]]:
    event = EVENTS[name]
    outcomes = matrix.run(event)
    assert {one.cell.library for one in outcomes} == set(LANGUAGES)
    faults = ((one, fault(event, without_timeouts(one))) for one in outcomes)
    return {str(one.cell): [found, *one.errors] for one, found in faults if found}


def test_lesson_3_a_rolling_update_loses_no_write_and_no_client_sees_an_error(matrix: Matrix) -> None:
    sharded, _ = matrix.clusters
    with clients(sharded, "update") as working:
        assert failures(matrix, "rolling-update") == {}
    assert working.failures() == []
    assert sharded.condition("DataLost") == "False"


def test_the_addresses_of_a_removed_shard_strand_no_client(matrix: Matrix) -> None:
    assert failures(matrix, "scale-in") == {}
