"""The status is written by compare-and-set."""

from copy import deepcopy

import pytest

from redoubt_operator.act.status_write import replace_status
from redoubt_operator.kube.errors import ApiError
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.kube.test_client import CLUSTER_PATH

CLUSTER = {"kind": "RedoubtCluster", "metadata": {"namespace": "ns", "name": "cache"}, "spec": {}}


def test_a_former_leader_cannot_replace_the_status_of_its_successor() -> None:
    async def scenario() -> None:
        api = FakeApi()
        read = deepcopy(api.put(CLUSTER_PATH, deepcopy(CLUSTER)))
        async with serve(api) as kube:
            await replace_status(kube, read, {"message": "successor"})
            with pytest.raises(ApiError):
                await replace_status(kube, read, {"message": "former leader"})
        assert api.objects[CLUSTER_PATH]["status"] == {"message": "successor"}

    run(scenario())


def test_an_edit_of_the_spec_does_not_lose_the_status() -> None:
    async def scenario() -> None:
        api = FakeApi()
        read = deepcopy(api.put(CLUSTER_PATH, deepcopy(CLUSTER)))
        api.put(CLUSTER_PATH, deepcopy(read) | {"spec": {"shards": 2}})
        async with serve(api) as kube:
            await replace_status(kube, read, {"message": "written"})
        assert api.objects[CLUSTER_PATH]["status"] == {"message": "written"}

    run(scenario())
