"""Only a volume that is pinned to one deleted or out-of-service node counts as stranded."""

import time
from dataclasses import replace

import pytest

from redoubt_operator.model.names import TAINT_OUT_OF_SERVICE
from redoubt_operator.model.observation import Claim, Pod
from redoubt_operator.observe.stranded_volumes import HOSTNAME, stranded_volumes
from tests.redoubt_operator.fake_api import FakeApi, run, serve

PENDING = Pod("cache-0-1", "pod", "1", 0, 1, unschedulable="no node fits", claim="data")
CLAIM = Claim("data", "claim", "1", 0, 1, volume="pv", selected_node="node-1")
TAINTED = {"spec": {"taints": [{"key": TAINT_OUT_OF_SERVICE}]}}


def term(key, *values, part="matchExpressions"):
    return {part: [{"key": key, "operator": "In", "values": list(values)}]}


def stranded(terms, nodes, pod=PENDING, status=None):
    api = FakeApi()
    affinity = {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}} if terms else {}
    api.put("/api/v1/persistentvolumes/pv", {"spec": affinity})
    for name, node in nodes.items():
        api.put(f"/api/v1/nodes/{name}", node)
    api.answers = [(status, {})] if status else []
    found = {}

    async def scenario():
        async with serve(api) as kube:
            found.update(await stranded_volumes(kube, (pod,), (CLAIM,)))

    run(scenario())
    return found, len(api.requests)


@pytest.mark.parametrize(
    "pin",
    [
        term(HOSTNAME, "node-1"),
        term("topology.topolvm.io/node", "node-1"),
        term("metadata.name", "node-1", part="matchFields"),
    ],
)
def test_the_state_of_the_node_decides(pin):
    assert stranded([pin], {})[0] == stranded([pin], {"node-1": TAINTED})[0] == {"claim": "node-1"}
    assert stranded([pin], {"node-1": {"spec": {"unschedulable": True}}})[0] == {}


@pytest.mark.parametrize(
    "terms",
    [
        [],
        [term("topology.kubernetes.io/zone", "empty-zone")],
        [term(HOSTNAME, "node-1", "short")],
        [term(HOSTNAME, "node-1"), term(HOSTNAME, "short")],
        [term(HOSTNAME, "short")],
    ],
)
def test_a_volume_that_may_be_usable_is_not_stranded(terms):
    assert stranded(terms, {"short.internal": {"metadata": {"labels": {HOSTNAME: "short"}}}})[0] == {}


def test_a_forbidden_read_proves_nothing():
    assert stranded([term(HOSTNAME, "node-1")], {}, status=403)[0] == {}


def test_a_scheduled_or_new_pod_costs_no_request():
    for pod in (replace(PENDING, unschedulable=""), replace(PENDING, created_at_s=time.time() + 60)):
        assert stranded([term(HOSTNAME, "node-1")], {}, pod) == ({}, 0)
