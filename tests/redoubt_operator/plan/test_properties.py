"""The planner's invariants over generated worlds: faults, edits and operator deaths in any order.

Each property has the name under which ARCHITECTURE lists it; histories.py has what happens, judge.py what is
safe.
"""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from redoubt_operator.model.actions import (
    AddSlots,
    ApplyObject,
    AssignMaster,
    DeleteClaim,
    DeletePod,
    Forget,
    RaiseLease,
)
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.plan.manifests import pods
from redoubt_operator.plan.planner import plan
from redoubt_operator.plan.tls.phases import with_tls_phase
from testbed.data_plane.state import ALL_SLOTS, count
from tests.redoubt_operator.histories import CHANGES, EXAMPLES, HISTORIES, SPECS, Fault
from tests.redoubt_operator.judge import Judge, keys_of, live_through, recover
from tests.redoubt_operator.world import SMALL


@pytest.mark.parametrize("elects", [True, pytest.param(False, marks=pytest.mark.slow)])
@given(spec=SPECS, history=HISTORIES)
@example(
    spec={**SMALL, "shards": 3, "replicasPerShard": 0, "storage": {"size": "1Gi"}},
    history=[  # members that were just created are outdated, and one of them has never answered
        (Fault("replicas", 2), 10, False),
        (Fault("silence", 1), 2, True),
        (Fault("image", 0), 4, True),
    ],
)
@example(
    spec={**SMALL, "shards": 1, "replicasPerShard": 0},
    history=[  # a member that is about to go does not answer, and runs on
        (Fault("default off", 0), 1, False),
        (Fault("silence", 0), 0, False),
        (Fault("delete", 0), 1, False),
    ],
)
@example(
    spec={**SMALL, "shards": 1, "replicasPerShard": 0, "tls": {"mode": "Allowed"}},
    history=[  # what members mount is deleted while a new authority spreads
        (Fault("certificate deleted", 1), 1, False),
        (Fault("kill", 0), 1, False),
        (Fault("certificate deleted", 0), 0, False),
    ],
)
@EXAMPLES
def test_any_prefix_then_crash_converges(elects, spec, history):
    """Also slots-never-orphaned and no-master-restarted-before-switchover, judged at every action."""
    world = Judge(spec, elects=elects)
    live_through(world, history)
    recover(world)
    assert all(world.master(index) is not None for index in range(spec["shards"]))
    assert (
        sum(count(h.server.slots) for h in world.hosts.values() if h.server and h.server.is_serving) == SLOTS
    )


USERS_CHANGE = st.builds(
    Fault,
    st.sampled_from(
        [
            *("user's password", "user's password", "user's secret deleted", "users", "user's rules"),
            *("kill", "delete", "silence", "new leader", "replicas", "nothing"),
        ]
    ),
    st.integers(0, 11),
)


@pytest.mark.slow
@given(
    spec=SPECS,
    history=st.lists(st.tuples(USERS_CHANGE, st.integers(0, 12), st.booleans()), min_size=3, max_size=10),
)
@EXAMPLES
def test_no_user_refused(spec, history):
    """Judged at every look, while Secrets, rules and members change and the operator dies in between."""
    world = Judge(spec)
    live_through(world, history)
    recover(world)


@pytest.mark.slow
@given(spec=SPECS, history=HISTORIES)
@example(
    spec={**SMALL, "shards": 2, "replicasPerShard": 1},
    history=[  # the claim of a dead master comes back under the epoch of the one that serves
        (Fault("back-off", 2), 2, False),
        (Fault("lose node", 0), 0, False),
        (Fault("back-off", 1), 0, False),
    ],
)
@EXAMPLES
def test_second_reconcile_writes_nothing(spec, history):
    world = Judge(spec)
    live_through(world, history)
    recover(world)
    for _ in range(3):
        wanted = plan(world.spec, world.observe(), world.now_s)
        assert (wanted.actions, wanted.status) == ((), None)
        world.now_s += 61


@given(spec=SPECS, history=HISTORIES, hidden=st.sets(st.integers(0, 8), min_size=1, max_size=3))
@EXAMPLES
def test_no_destructive_step_on_partial_view(spec, history, hidden):
    world = Judge(spec)
    live_through(world, history)
    names = sorted(name for name, host in world.hosts.items() if host.server is not None)
    for pick in hidden:
        if names:
            world.hosts[names[pick % len(names)]].is_silent = True
    blind = {host.pod.shard for host in world.hosts.values() if host.is_silent and host.server is not None}
    for action in plan(world.spec, world.observe(), world.now_s).actions:
        assert not isinstance(action, Forget) or not blind or "lost" in action.because
        if isinstance(action, DeletePod):
            assert action.shard not in blind or world.hosts[action.pod].server is None
        if isinstance(action, AddSlots | DeleteClaim) or (
            isinstance(action, AssignMaster) and action.is_newest
        ):
            assert action.shard not in blind, action


@given(spec=SPECS, dropped=st.sampled_from(["labels", "data", "spec"]))
@EXAMPLES
def test_operator_upgrade_restarts_no_pod(spec, dropped):
    """Objects as an operator of another version rendered them are applied again, and that is all."""
    world = Judge(spec)
    world.converge()
    for key, manifest in world.objects.items():
        older = {name: part for name, part in manifest.items() if name != dropped}
        metadata = {name: part for name, part in manifest["metadata"].items() if name != dropped}
        world.objects[key] = {**older, "metadata": metadata}
    world.lease_transitions += 1
    wanted = plan(world.spec, world.observe(), world.now_s)
    assert {type(action) for action in wanted.actions} <= {ApplyObject, RaiseLease}


CHANGING = st.lists(st.tuples(CHANGES, st.integers(0, 12), st.booleans()), max_size=10)


@pytest.mark.slow
@given(spec=SPECS, history=CHANGING)
@example(
    spec={**SMALL, "shards": 2, "replicasPerShard": 0, "storage": {"size": "1Gi"}},
    history=[  # masters that were restarted give all their slots away
        (Fault("kill", 1), 0, True),
        (Fault("kill", 0), 0, False),
        (Fault("shards", 9), 0, True),
        (Fault("kill", 0), 9, False),
        (Fault("shards", 0), 0, False),
    ],
)
@example(
    spec={**SMALL, "shards": 1, "replicasPerShard": 0, "storage": {"size": "1Gi"}},
    history=[  # the pod of a shard that has just joined is deleted, and its volume stays
        (Fault("shards", 1), 0, False),
        (Fault("new leader"), 5, False),
        (Fault("new leader"), 4, False),
        (Fault("delete", 1), 1, False),
    ],
)
@example(
    spec={**SMALL, "shards": 1, "replicasPerShard": 0},
    history=[  # a new shard is rolled before it has any slots
        (Fault("shards", 4), 0, False),
        (Fault("replicas", 1), 0, False),
        (Fault("kill", 0), 9, False),
        (Fault("image", 0), 0, False),
    ],
)
@example(
    spec={**SMALL, "shards": 2, "replicasPerShard": 0, "storage": {"size": "1Gi"}},
    history=[  # an empty shard leaves whose node is lost, and its volume stays behind
        (Fault("shards", 3), 0, False),
        (Fault("kill", 0), 8, False),
        (Fault("kill", 0), 4, False),
        (Fault("kill", 0), 6, False),
        (Fault("shards", 0), 0, False),
        (Fault("lose node", 0), 0, False),
    ],
)
@EXAMPLES
def test_slots_never_orphaned(spec, history):
    """Also scale-in-only-when-empty-and-it-fits, judged at every action, while the shards change, too."""
    world = Judge(spec)
    live_through(world, history)
    recover(world)
    wanted = world._valid_spec().shards
    serving = [host for host in world.hosts.values() if host.server and host.server.is_serving]
    assert sorted(host.pod.shard for host in serving) == list(range(wanted))
    assert sum(host.server.slots for host in serving) == ALL_SLOTS, "every slot once"
    for _ in range(2):
        again = plan(world.spec, world.observe(), world.now_s)
        assert (again.actions, again.status) == ((), None), "second-reconcile-writes-nothing"
        world.now_s += 61


@pytest.mark.slow
@given(
    spec=SPECS.filter(lambda spec: "topology" not in spec),
    shards=st.lists(st.integers(1, 6), min_size=1, max_size=4),
    waits=st.integers(0, 12),
)
@EXAMPLES
def test_scale_in_only_when_empty_and_it_fits(spec, shards, waits):
    """Without faults no key is lost, however often and however fast people change their mind."""
    world = Judge(spec)
    world.converge()
    world.write(100)
    before = keys_of(world)
    for number in shards:
        world.edit(shards=number)
        for _ in range(waits):
            world.reconcile()
            world.step()
    world.converge(rounds=200)
    assert {host.pod.shard for host in world.hosts.values()} == set(range(shards[-1]))
    assert keys_of(world) == before
    assert world.condition("DataLost") == "False"


@given(spec=SPECS, images=st.lists(st.integers(0, 2), min_size=1, max_size=3))
@EXAMPLES
def test_one_member_of_a_shard_down_at_a_time(spec, images):
    """A roll replaces every pod, never two of a shard together, never a serving master, and loses no key."""
    world = Judge(spec)
    world.converge()
    world.write(100)
    for image in images:
        world.edit(image=f"redoubt-server:{image}")
        for _ in range(4):
            world.reconcile()
            world.step()
    world.converge(rounds=120)
    seen = world.observe()
    wanted = pods.revision(with_tls_phase(world._valid_spec(), seen, seen.pods, world.now_s))
    assert {host.pod.revision for host in world.hosts.values()} == {wanted}
    assert [world.master(index).server.keys for index in range(spec["shards"])] == [100] * spec["shards"]
    assert world.condition("DataLost") == "False"


@given(spec=SPECS, taken=st.sets(st.sampled_from(["demo", "demo-members", "demo-0", "demo-1"])))
@EXAMPLES
def test_others_objects_stay_theirs_and_the_cluster_serves_without(spec, taken):
    """Only a ConfigMap of others keeps a cluster from being made, since its pods mount it."""
    world = Judge(spec)
    for name in taken:
        world.take_name("PodDisruptionBudget" if name[-1].isdigit() else "Service", name)
    before = dict(world.foreign)
    world.converge()
    assert world.foreign == before
    named = [one["evidence"] for one in world.status["blockers"] if one["reason"] == "NameTaken"]
    assert sorted(one.split()[1] for one in named) == sorted(taken)
    assert world.condition("Stalled") == ("True" if taken else "False")
