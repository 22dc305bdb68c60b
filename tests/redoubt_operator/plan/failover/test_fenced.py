"""The operator disregards a replaced master for as long as its successor may have the data."""

from dataclasses import replace

import pytest

from redoubt_operator.model.observation import Phase, Unknown
from redoubt_operator.plan.core.view import ServerState
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.failover.fenced import without_replaced_masters
from tests.redoubt_operator.world import running


@pytest.mark.parametrize(
    ("state", "recorded_lead", "reported_lead", "is_disregarded"),
    [
        pytest.param(ServerState.UNREACHABLE, 1, None, True, id="the successor is cut off"),
        pytest.param(ServerState.DEAD, 1, None, True, id="the successor is down"),
        pytest.param(ServerState.REACHABLE, 1, 1, True, id="the successor has restarted"),
        pytest.param(ServerState.LOST, 1, None, False, id="the successor will not return"),
        pytest.param(ServerState.REACHABLE, 1, -1, False, id="the volumes are older than the status"),
        pytest.param(ServerState.UNREACHABLE, -1, None, False, id="the recorded master has been replaced"),
        pytest.param(ServerState.UNREACHABLE, 0, None, False, id="the epochs are equal"),
    ],
)
def test_a_master_behind_the_recorded_one(state, recorded_lead, reported_lead, is_disregarded):
    world = running({"topology": "Replicated"})
    seen = world.observe()
    view = build_view(world.spec, seen, seen.pods, seen.claims)
    master, other = view.shards[0].master, view.shards[0].replicas[0]
    epoch = master.status.config_epoch
    assert world.status["shards"][0]["masterEpoch"] == epoch

    status = None
    if reported_lead is not None:
        status = replace(
            master.status, phase=Phase.YIELDING, slots=0, boot_slots=16384, config_epoch=epoch + reported_lead
        )
    shard = replace(
        view.shards[0],
        servers=(master, replace(other, state=state, status=status)),
        last_master=other.pod.name,
        last_master_epoch=epoch + recorded_lead,
    )
    corrected = without_replaced_masters(replace(view, shards=(shard,)), world.now_s)

    answer = next(one.status for one in corrected.members if one.pod_uid == master.pod.uid)
    assert (isinstance(answer, Unknown) or not answer.is_serving) is is_disregarded
