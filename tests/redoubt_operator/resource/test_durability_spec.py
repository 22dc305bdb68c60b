"""Validation of `spec.durability`. tests/e2e/test_durability.py sends the same specs to an API server."""

from typing import Any

import pytest

from redoubt_operator.plan.manifests.pods import revision
from redoubt_operator.resource.durability import NEEDS_AOF, NEEDS_MODE, NEEDS_READ_ONLY, NEEDS_REPLICAS
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec
from tests.redoubt_operator.world import World

ON = {"mode": "Synchronous"}
FSYNC = {"durability": {**ON, "fsync": True}}
UNSAFE: list[tuple[dict[str, Any], str]] = [
    ({"durability": {"replicas": 1}}, NEEDS_MODE),
    ({"durability": ON, "replicasPerShard": 0}, NEEDS_REPLICAS),
    ({"durability": {**ON, "replicas": 2}}, NEEDS_REPLICAS),
    ({**FSYNC, "persistence": {"mode": "aof", "fsync": "always"}}, NEEDS_AOF),
    ({**FSYNC, "persistence": {"mode": "aof"}, "storage": {"size": "1Gi"}}, NEEDS_AOF),
    ({"durability": ON, "config": {"replica-read-only": "no"}}, NEEDS_READ_ONLY),
]


@pytest.mark.parametrize(("raw", "message"), UNSAFE)
def test_an_unsafe_combination_is_refused_by_name(raw: dict[str, Any], message: str) -> None:
    assert read_spec(raw) == InvalidSpec((f"spec.{message}",))


@pytest.mark.parametrize("durability", [ON, {"mode": "Asynchronous", "replicas": 3, "fsync": True}])
def test_durability_restarts_no_pod(durability: dict[str, Any]) -> None:
    spec = read_spec({"durability": durability})
    assert isinstance(spec, ClusterSpec)
    assert revision(spec) == revision(ClusterSpec())


DEGRADE = {"mode": "Synchronous", "whenUnavailable": "Degrade"}
STORAGE = {"storage": {"size": "1Gi"}}


@pytest.mark.parametrize(
    ("spec", "fix"),
    [
        ({"topology": "Replicated", "replicasPerShard": 1, "durability": DEGRADE}, "two replicas"),
        ({"topology": "Replicated", "replicasPerShard": 2, "durability": DEGRADE}, ""),
        ({"shards": 2, "replicasPerShard": 2, "durability": DEGRADE}, "three shards"),
        ({"shards": 3, "durability": DEGRADE}, ""),
        ({"durability": {"mode": "Synchronous"}, **STORAGE}, "to aof"),
        ({"durability": {"mode": "Synchronous"}, "persistence": {"mode": "aof"}, **STORAGE}, ""),
        (STORAGE, ""),
    ],
)
def test_the_status_warns_if_durability_does_less_than_it_suggests(spec, fix):
    world = World(spec)
    world.reconcile()
    assert [one.endswith(f"{fix}.") for one in world.status.get("warnings", ())] == [True] * bool(fix)
