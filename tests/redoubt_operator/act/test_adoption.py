"""Objects that have lost their owner reference return to their cluster, and no others do."""

import pytest

from redoubt_operator.model.observation import ClusterMeta
from redoubt_operator.observe.ownership import is_orphan
from redoubt_operator.plan.manifests.objects import owned_object
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, world

META = ClusterMeta("ns", "cache", "new", 1)


@pytest.mark.parametrize(
    ("cluster", "changes", "expected"),
    [
        ("cache", {}, True),
        ("cache-members", {}, False),
        ("cache", {"labels": {"redoubt.dev/cluster": "cache"}}, False),
        ("cache", {"ownerReferences": [{"kind": "Deployment", "uid": "web"}]}, False),
        ("cache", {"deletionTimestamp": "2026-01-01T00:00:00Z"}, False),
    ],
)
def test_an_orphan_has_the_operators_labels_and_no_owner(cluster, changes, expected):
    service = owned_object("v1", "Service", "cache-members", ClusterMeta("ns", cluster, "old", 1), {})
    service["metadata"] |= {"ownerReferences": [], **changes}
    assert is_orphan(service, META) is expected


@pytest.mark.parametrize("is_deleting", [False, True])
def test_a_new_resource_adopts_all_objects_and_one_that_is_being_deleted_adopts_none(is_deleting):
    async def scenario():
        async with world({"shards": 1}) as w:
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            objects = w.api.objects
            owned = {path for path, one in objects.items() if one["metadata"].pop("ownerReferences", None)}
            assert {"Pod", "Service", "ConfigMap", "Secret"} <= {objects[path]["kind"] for path in owned}
            change = {"deletionTimestamp": "2026-01-01T00:00:00Z"} if is_deleting else {"uid": "new"}
            objects[CLUSTER]["metadata"] |= change
            del objects[CLUSTER]["status"]
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            owners = {path: one["metadata"].get("ownerReferences") for path, one in objects.items()}
            found = {path: one[0]["uid"] for path, one in owners.items() if one}
            assert found == ({} if is_deleting else dict.fromkeys(owned, "new"))

    run(scenario())
