"""The number of shards is edited while clients write: nothing is lost, and no cluster client sees an error.

bench/slot_moves.py measures the write pauses, and campaigns/resharding.py repeats the round of kills.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from campaigns.resharding import ReshardingRounds
from campaigns.upgrade import LONG_ENOUGH, TOO_SHORT
from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault
from devcluster.workloads.dataset import Dataset
from testbed.clients import clients, shards_of
from tests.e2e.conftest import RESOURCES, wait_for_reconciles
from tests.effort import effort

pytestmark = pytest.mark.cluster

# For shards of many keys: two thirds of it are maxmemory.
ROOMY = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "512Mi"}}
SHARDS = effort(test=2, proof=3)
KEYS = effort(test=10_000, proof=200_000)
SHARED_SPEC = {"shards": SHARDS, "replicasPerShard": 1, "resources": ROOMY}
LIBRARY = "#!lua name=answers\nredis.register_function('answer', function() return 42 end)"


def on_masters(deployment: Deployment, *command: str | int) -> list[Any]:
    hosts = [deployment.master_of(shard)["status"]["podIP"] for shard in shards_of(deployment)]
    return [deployment.client(host).execute_command(*command) for host in hosts]


def load(deployment: Deployment, count: int, size: int = 100) -> Dataset:
    dataset = Dataset(count, size)
    client = deployment.cluster_client()
    dataset.write(client)
    client.close()
    return dataset


def lost(deployment: Deployment, dataset: Dataset) -> int:
    client = deployment.cluster_client()
    try:
        return dataset.lost(client)
    finally:
        client.close()


@pytest.fixture(scope="module")
def dataset(shared: Deployment) -> Dataset:
    return load(shared, KEYS)


def test_a_shard_comes_and_goes_under_writers_and_no_client_sees_an_error(
    serving: Deployment, dataset: Dataset
) -> None:
    on_masters(serving, "FUNCTION", "LOAD", LIBRARY)
    for label, shards in (("out", SHARDS + 1), ("in", SHARDS)):
        with clients(serving, label) as working:
            serving.apply(**SHARED_SPEC | {"shards": shards})
            serving.wait_shards(shards)
        assert working.failures() == []
        assert shards_of(serving) == list(range(shards))
        assert on_masters(serving, "FCALL", "answer", 0) == [42] * shards
        assert min(on_masters(serving, "DBSIZE")) > 0.8 * KEYS / shards, "the keys are spread evenly"
    serving.wait_synced()
    assert lost(serving, dataset) == 0
    assert serving.condition("DataLost") == "False"


def test_a_spec_that_changes_back_in_mid_move_cancels_the_move_cleanly(
    serving: Deployment, dataset: Dataset
) -> None:
    def has_begun() -> bool:
        status = serving.resource()["status"]
        return bool(status.get("moves")) or status["currentShards"] > SHARDS

    with clients(serving, "back") as working:
        # Almost no migration completes within this write pause, so the change finds one in progress.
        serving.apply(**SHARED_SPEC | {"shards": SHARDS + 1}, config=TOO_SHORT)
        serving.wait_until(has_begun, TIMEOUT_S, "slots migrate")
        serving.apply(**SHARED_SPEC, config=LONG_ENOUGH)
        serving.wait_shards(SHARDS)
    assert working.failures() == []
    assert lost(serving, dataset) == 0
    assert not serving.resource()["status"].get("moves")
    assert shards_of(serving) == list(range(SHARDS))


@pytest.mark.proof
def test_from_1_to_3_to_12_and_back_to_3_shards_no_canary_is_lost(deployment: Deployment) -> None:
    deployment.apply(shards=1, replicasPerShard=1, resources=RESOURCES)
    deployment.wait_ready()
    deployment.wait_synced()
    dataset = load(deployment, 20_000)
    with deployment.cluster_writer(pause_s=0.005) as application:
        for shards in (3, 12, 3):
            deployment.apply(shards=shards, replicasPerShard=1, resources=RESOURCES)
            deployment.wait_shards(shards)
            assert lost(deployment, dataset) == 0
    assert application.errors == []
    assert deployment.missing_keys(application) == []
    deployment.wait_synced()
    assert shards_of(deployment) == [0, 1, 2]


@pytest.mark.proof  # test_upgrade.py also replaces the operator during a migration, and kills a master.
def test_the_operator_and_a_server_are_killed_during_moves_and_it_converges(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.KILL)
    rounds = ReshardingRounds(deployment, Random(20))
    rounds.begin()
    for number in range(2):
        print(rounds.run(number))
        assert rounds.lost == []


def test_lesson_6_scale_in_waits_for_an_unreachable_shard_and_then_resumes(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    needs(Fault.FREEZE)
    deployment.apply(shards=4, replicasPerShard=0, resources=RESOURCES)
    deployment.wait_ready()
    dataset = load(deployment, 4000)
    silent = deployment.master_of(1)["metadata"]["name"]
    before = {pod["metadata"]["uid"] for pod in deployment.pods()}
    deployment.platform.faults.freeze(silent, deployment.namespace)
    try:
        deployment.apply(shards=3, replicasPerShard=0, resources=RESOURCES)
        deployment.wait_until(deployment.blockers, TIMEOUT_S, "a blocker says why")
        wait_for_reconciles(deployment)
        assert {pod["metadata"]["uid"] for pod in deployment.pods()} == before
    finally:
        deployment.platform.faults.thaw(silent, deployment.namespace)
    deployment.wait_shards(3)
    assert lost(deployment, dataset) == 0


def test_lesson_5_scale_in_without_headroom_blocks_with_numbers(deployment: Deployment) -> None:
    tight = {"requests": {"cpu": "50m", "memory": "96Mi"}, "limits": {"memory": "128Mi"}}
    deployment.apply(shards=2, replicasPerShard=0, resources=tight)
    deployment.wait_ready()
    host = deployment.master_of(0)["status"]["podIP"]
    limit = int(deployment.client(host).config_get("maxmemory")["maxmemory"])
    size = 10_000
    dataset = load(deployment, int(limit * 1.3 / (size + 200)), size)
    before = {pod["metadata"]["uid"] for pod in deployment.pods()}
    deployment.apply(shards=1, replicasPerShard=0, resources=tight)
    deployment.wait_until(lambda: deployment.blockers("NoHeadroom"), TIMEOUT_S, "a blocker says why")
    (blocker,) = deployment.blockers()
    print(f"{blocker['reason']}: {blocker['evidence']}")
    assert re.search(r"would receive [\d.]+ MiB\.", blocker["evidence"])
    assert deployment.condition("Stalled") == "True"
    wait_for_reconciles(deployment)
    assert {pod["metadata"]["uid"] for pod in deployment.pods()} == before
    deployment.apply(shards=2, replicasPerShard=0, resources=tight)
    deployment.wait_until(lambda: deployment.condition("Stalled") == "False", TIMEOUT_S, "it is taken back")
    assert lost(deployment, dataset) == 0
