"""A replacement member proves that it could serve before the rolling update gives up a healthy member."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import ActionTarget, Handover
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.observation import NO_ADMISSION, Admission, Unknown
from redoubt_operator.plan.prediction import predict
from redoubt_operator.resource import quantity
from redoubt_operator.resource.maxmemory import MIB
from tests.redoubt_operator.created import pod_of
from tests.redoubt_operator.judge import keys_of
from tests.redoubt_operator.plan.rollout.test_wrong_commits import Namespace, limit

NO_SPACE = "No space left on device"
UNLIMITED = {"resources": {}}
RESTART = {"podTemplate": {"labels": {"team": "shop"}}}


class Admitting(Namespace):
    """A world with a LimitRange, and with volumes that fill up and cannot be expanded."""

    def __init__(self, **spec):
        super().__init__(**spec)
        self.default_limit_mib, self.snapshot_mib, self.is_older = None, 30, False
        self.saves, self.errors = {}, {}
        self.admission, self.dry_runs, self.admits_dry_runs = None, 0, True

    def observe(self):
        return replace(super().observe(), admission=self.admission)

    def reconcile(self, prefix=None, *, loses_status=False):
        wanted = super().reconcile(prefix, loses_status=loses_status)
        self.admission = None
        if wanted.dry_run is not None:
            self.dry_runs += 1
            pod = pod_of(wanted.dry_run, 0, self.now_s)
            default = self.default_limit_mib and self.default_limit_mib * MIB
            self.admission = Admission(pod.revision, pod.memory_limit_bytes or default)
            self.admission = self.admission if self.admits_dry_runs else NO_ADMISSION
        return wanted

    def _create_pod(self, manifest):
        super()._create_pod(manifest)
        host = self.hosts[manifest["metadata"]["name"]]
        if host.pod.memory_limit_bytes is None and self.default_limit_mib:
            host.pod = replace(host.pod, memory_limit_bytes=self.default_limit_mib * MIB)

    def _free_bytes(self, pod):
        size = quantity.bytes_of(self.volumes[pod.claim][0].size_requested) if pod.claim else 2**40
        return size - self.snapshot_mib * MIB * bool(self.saves.get(pod.uid))

    def _member(self, host, told_names, users):
        member, uid = super()._member(host, told_names, users), host.pod.uid
        if isinstance(member.status, Unknown):
            return member
        status = replace(
            member.status,
            saves=-1 if self.is_older else self.saves.get(uid, 0),
            disk_free_bytes=self._free_bytes(host.pod),
            write_error=self.errors.get(uid, ""),
            disk_refuses_writes=int(uid in self.errors),
        )
        return replace(member, status=status)

    def _act(self, action):
        if isinstance(action, SaveSnapshot):
            pod = self.hosts[action.target.pod].pod
            if self._free_bytes(pod) < self.snapshot_mib * MIB:
                self.errors[pod.uid] = NO_SPACE
            else:
                self.saves[pod.uid] = self.saves.get(pod.uid, 0) + 1
        elif self.is_mounted(getattr(action, "claim", None)) and not hasattr(action, "patch"):
            self.change_claims([action.claim], is_terminating=True)
        else:
            super()._act(action)

    def is_mounted(self, claim):
        return any(one.pod.claim == claim for one in self.hosts.values())

    def step(self):
        super().step()
        for name, (claim, _) in list(self.volumes.items()):
            if claim.is_terminating and not self.is_mounted(name):
                del self.volumes[name]

    def _patch_claim(self, action):
        assert "spec" not in action.patch, "the StorageClass cannot expand a volume"
        super()._patch_claim(action)

    def count(self, kind):
        return sum(isinstance(one, kind) for one in self.log)


def filled(keys=100, default_limit_mib=None, **spec):
    world = Admitting(**spec)
    world.default_limit_mib = default_limit_mib
    world.converge()
    world.write(keys)
    world.converge()
    return world


def halted_by_limit_range(**spec):
    """The dry runs fail at first, so only the new member reveals its limit."""
    world = filled(**UNLIMITED, **spec)
    world.default_limit_mib, world.admits_dry_runs = 170, False
    world.edit(**RESTART)
    world.run(30)
    world.admits_dry_runs = True
    return world


@pytest.mark.parametrize("spec", [{}, {"replicasPerShard": 0}, {"storage": {"size": "1Gi"}}])
@pytest.mark.parametrize("remedy", ["revert", "raise the limit", "correct the LimitRange"])
def test_an_update_creates_no_pod_that_would_be_admitted_without_room(spec, remedy):
    world = filled(**UNLIMITED, **spec)
    before, world.default_limit_mib = world.uids(), 170
    world.edit(**RESTART)
    world.run(30)
    assert "memory limit of 170Mi" in world.stall() and world.uids() == before
    assert "LimitRange" in world.stall() and "spec.podTemplate" not in world.stall()
    if remedy == "correct the LimitRange":
        world.default_limit_mib = 194
    else:
        world.edit(**({"podTemplate": {}} if remedy == "revert" else limit("194Mi")))
    world.settle()
    assert {one.pod.memory_limit_bytes for one in world.hosts.values()} <= {None, 194 * MIB}
    assert (world.uids() == before, keys_of(world)) == (remedy == "revert", 100)


@pytest.mark.parametrize("spec", [{}, {"update": {"surge": False}}, {"replicasPerShard": 0}, {"shards": 3}])
@pytest.mark.parametrize("remedy", [{"podTemplate": {}}, limit("194Mi")])
def test_a_limit_range_that_leaves_no_room_halts_the_update(spec, remedy):
    world = halted_by_limit_range(**spec)
    keys = keys_of(world)
    assert "memory limit of 170Mi" in world.stall() and "194Mi or more" in world.stall()
    assert world.count(Handover) == 0 and "spec.podTemplate" not in world.stall()
    world.edit(**remedy)
    world.settle()
    masters = [one.pod for one in world.hosts.values() if one.server.is_serving]
    assert keys_of(world) == keys and 170 * MIB not in {one.memory_limit_bytes for one in masters}


def test_no_second_replica_is_given_up_for_a_member_without_room():
    world = halted_by_limit_range(replicasPerShard=2)
    assert [one.pod.memory_limit_bytes for one in world.hosts.values()].count(None) == 2


def small_member(world):
    [small] = [one for one in world.hosts.values() if one.pod.memory_limit_bytes == 170 * MIB]
    return small


def reasons(world):
    return [one["reason"] for one in world.status.get("blockers", ())]


@pytest.mark.parametrize("spec", [{}, {"update": {"surge": False}}, {"replicasPerShard": 0}])
@pytest.mark.parametrize("limit_mib", [256, None])
def test_the_update_resumes_after_the_limit_range_is_corrected(spec, limit_mib):
    world = halted_by_limit_range(**spec)
    before = world.uids()
    world.default_limit_mib = limit_mib
    world.converge()
    assert {one.pod.memory_limit_bytes for one in world.hosts.values()} == {limit_mib and limit_mib * MIB}
    assert (world.uids() & before, keys_of(world)) == (set(), 100)


def test_a_small_member_stays_until_a_new_pod_would_have_enough_memory():
    world = halted_by_limit_range()
    before, world.default_limit_mib = world.uids(), 180
    world.run(30)
    assert (world.uids(), reasons(world)) == (before, ["RollHalted"])


@pytest.mark.parametrize("spec", [{"update": {"surge": False}}, {"storage": {"size": "1Gi"}}])
@pytest.mark.parametrize("down_for", [0, 5])
def test_a_failover_to_the_small_member_does_not_resume_the_update(spec, down_for):
    world = halted_by_limit_range(**spec)
    before, first, small = world.uids(), world.master(0), small_member(world)
    world.kill(first.pod.name, down_for)
    while world.master(0) is not small:
        world.run(1)
    world.run(30)
    assert (world.uids(), world.master(0), world.count(Handover)) == (before, first, 1)
    assert reasons(world) == ["RollHalted"]


def test_a_switchover_to_a_small_temporary_replica_does_not_remove_the_first_member():
    world = halted_by_limit_range(replicasPerShard=0)
    before, first, small = world.uids(), world.master(0), small_member(world)
    world._act(
        Handover(ActionTarget(first.pod.name, first.pod.uid, first.pod.ip), small.server.node_id, "", 0)
    )
    world.run(30)
    assert (world.uids(), world.master(0), world.count(Handover)) == (before, first, 1)


@pytest.mark.parametrize("change", [{}, RESTART])
@pytest.mark.parametrize(("new_mib", "is_kept"), [(170, True), (200, False), (256, False)])
def test_a_crashed_member_is_not_replaced_by_a_pod_without_room(change, new_mib, is_kept):
    world = filled(100, 256, storage={"size": "1Gi"}, **UNLIMITED)
    world.run(20)
    world.default_limit_mib = 170
    world.edit(**change)
    world.run(5)
    first, world.default_limit_mib = world.master(0).pod, new_mib
    world.kill(first.name, down_for=1_000)
    world.run(10)
    assert (first.uid in world.uids()) == is_kept


def test_a_restarted_member_that_awaits_its_sync_is_not_replaced_by_a_pod_without_room():
    world = filled(100, 256, storage={"size": "1Gi"}, **UNLIMITED)
    before, world.default_limit_mib = world.uids(), 170
    world.edit(**RESTART)
    world.run(5)
    [replica] = [one for one in world.hosts.values() if one is not world.master(0)]
    for _ in range(3):
        replica.server.synced = False
        world.reconcile()
    world.run(10)
    assert world.uids() == before


def test_a_revert_reports_a_small_replica_until_the_limit_range_is_corrected():
    world = halted_by_limit_range(update={"surge": False})
    first = world.master(0)
    world.edit(podTemplate={})
    world.run(30)
    assert (reasons(world), world.condition("Stalled")) == (["MemberTooSmall"], "True")
    world.default_limit_mib = 256
    world.run(2)
    world.converge()
    assert (reasons(world), world.master(0)) == ([], first)
    assert {one.pod.memory_limit_bytes for one in world.hosts.values()} == {None, 256 * MIB}


def with_deleted_pods(count, new_mib, **spec):
    """Delete the replica, and then the master, after a LimitRange was lowered."""
    world = filled(100, 256, **UNLIMITED, **spec)
    world.default_limit_mib = new_mib
    for host in sorted(world.hosts.values(), key=lambda one: one is world.master(0))[:count]:
        world.delete(host.pod.name)
        world.run(15)
    return world


@pytest.mark.parametrize(("count", "new_mib"), [(1, 170), (2, 128)])
def test_deleted_pods_that_return_too_small_stall_until_the_limit_range_is_corrected(count, new_mib):
    world = with_deleted_pods(count, new_mib)
    assert (reasons(world), world.condition("Stalled")) == (["MemberTooSmall"], "True")
    assert "A LimitRange or a webhook sets this limit. Raise that limit to 194Mi" in world.stall()
    world.default_limit_mib = 194
    world.run(2)
    world.converge()
    assert (min(world.limits_mib()), world.condition("Stalled"), keys_of(world)) == (194, "False", 100)


@pytest.mark.parametrize(
    ("new_mib", "spec"), [(170, {}), (128, {"memory": {"evictionPolicy": "allkeys-lru"}})]
)
def test_a_shard_that_is_only_full_or_can_evict_does_not_stall(new_mib, spec):
    assert with_deleted_pods(2, new_mib, **spec).condition("Stalled") == "False"


@pytest.mark.parametrize(
    ("replicas", "is_named", "result"), [(1, False, "Refused"), (2, True, "Refused"), (2, False, "Done")]
)
def test_no_requested_switchover_promotes_a_small_replica(replicas, is_named, result):
    world = with_deleted_pods(1, 170, replicasPerShard=replicas)
    world.annotate(switchover=f"0/{small_member(world).pod.name}" if is_named else "0")
    world.run(10)
    row = world.status["lastSwitchover"]
    assert (row["result"], world.count(Handover)) == (result, int(result == "Done"))
    assert ("memory limit of 170Mi" in row["message"]) == (result == "Refused")


def test_a_member_that_runs_out_of_memory_is_replaced_after_the_limit_range_is_corrected():
    world = filled(1, 170, **UNLIMITED)
    [replica] = [one for one in world.hosts.values() if one is not world.master(0)]
    replica.pod = replace(replica.pod, container=replace(replica.pod.container, started_at_s=world.now_s))
    world.kill(replica.pod.name, down_for=1_000, reason="OOMKilled")
    world.run(10)
    assert replica.pod.uid in world.uids()
    world.default_limit_mib = 256
    world.converge()
    assert world.limits_mib() == {170, 256}


@pytest.mark.parametrize(("keys", "spec"), [(50, UNLIMITED), (100, limit("170Mi"))])
def test_no_dry_run_is_made_for_a_member_with_room_or_with_the_limit_of_the_spec(keys, spec):
    assert filled(keys, 170, **spec).dry_runs == 0


def test_the_revert_of_an_increase_is_not_halted_by_the_larger_members():
    world = filled(100, replicasPerShard=2, **limit("170Mi"))
    first = world.master(0)
    world.edit(**limit("256Mi"), **RESTART)
    while sum(one.pod.memory_limit_bytes == 256 * MIB for one in world.hosts.values()) < 2:
        world.run(1)
    world.edit(**limit("170Mi"), podTemplate={})
    world.converge()
    assert (world.limits_mib(), world.master(0)) == ({170}, first)


def test_a_halt_is_predicted_only_if_a_larger_member_would_be_given_up():
    def objection():
        return predict(world.spec, world.origin, world.observe(), world.now_s).judge_limit(170 * MIB)

    world = halted_by_limit_range(update={"surge": False})
    assert "would halt" in objection()
    world.edit(podTemplate={})
    assert objection() == ""


def test_a_small_added_replica_is_predicted():
    world = filled(100, 256, **UNLIMITED)
    world.edit(replicasPerShard=2)
    judge_limit = predict(world.spec, world.origin, world.observe(), world.now_s).judge_limit
    assert ("would stall" in judge_limit(170 * MIB), judge_limit(256 * MIB)) == (True, "")


def test_fewer_replicas_remove_the_small_one_without_a_stall():
    world = filled(100, 256, **UNLIMITED, replicasPerShard=2)
    world.default_limit_mib = 170
    replica = min(name for name, one in world.hosts.items() if one is not world.master(0))
    world.delete(replica)
    world.run(15)
    small = small_member(world)
    assert reasons(world) == ["MemberTooSmall"]
    world.edit(replicasPerShard=1)
    world.reconcile()
    assert world.condition("Stalled") == "False"
    world.converge()
    assert small not in world.hosts.values() and min(world.limits_mib()) == 256


@pytest.mark.parametrize(("added_keys", "is_shown"), [(2, False), (60, True)])
def test_the_status_follows_the_memory_usage_without_a_limit(added_keys, is_shown):
    """A prediction uses the status if it cannot scrape the Pods."""

    def shown():
        return world.status["shards"][0]["members"][0]["memoryUsed"]

    class Measured(Admitting):
        def _member(self, host, told_names, users):
            member = super()._member(host, told_names, users)
            if isinstance(member.status, Unknown) or isinstance(member.sample, Unknown):
                return member
            return replace(
                member, sample=replace(member.sample, used_memory_bytes=member.status.dataset_bytes)
            )

    world = Measured(**UNLIMITED)
    world.converge()
    world.write(100)
    world.run(70)
    before = shown()
    world.write(added_keys)
    world.run(70)
    assert (shown() != before) == is_shown


def test_a_failover_to_a_new_volume_does_not_end_its_trial():
    world = filled(update={"surge": False})
    first = world.master(0)
    world.edit(storage={"size": "50Mi"})
    while not any(one.pod.claim and one.server and one.server.synced for one in world.hosts.values()):
        world.reconcile()
        world.step()
    world.kill(first.pod.name)
    world.run(30)
    assert NO_SPACE in world.stall() and first.pod.uid in world.uids()


@pytest.mark.parametrize(
    ("keys", "before_mib", "spec"),
    [
        (50, None, {}),
        (100, 170, {}),  # The servers were full before the update.
        (100, 256, {"memory": {"evictionPolicy": "allkeys-lru"}}),
    ],
)
def test_a_member_that_is_no_worse_than_its_master_or_can_evict_is_accepted(keys, before_mib, spec):
    world = filled(keys, before_mib, **UNLIMITED, **spec)
    world.default_limit_mib = 170
    world.edit(**RESTART)
    for _ in range(30):
        world.run(1)
        assert world.condition("Stalled") == "False"
    assert world.limits_mib() == {170}


@pytest.mark.parametrize("size", ["10Mi", "50Mi"])  # The second has no room to replace its snapshot.
@pytest.mark.parametrize("spec", [{}, {"update": {"surge": False}}, {"replicasPerShard": 0}])
@pytest.mark.parametrize("remedy", [None, {"size": "10Gi"}])
def test_a_volume_that_is_too_small_halts_the_update(size, spec, remedy):
    world = filled(**spec)
    world.edit(storage={"size": size})
    world.run(30)
    assert NO_SPACE in world.stall() and "spec.storage.size" in world.stall()
    assert (world.count(Handover), world.status["volumeSize"]) == (0, "0")
    world.edit(storage=remedy)
    world.converge()
    sizes = {claim.size_requested for claim, _ in world.volumes.values()}
    assert (sizes, keys_of(world)) == ({"10Gi"} if remedy else set(), 100)


def test_storage_can_be_withdrawn_after_a_smaller_shard_has_moved():
    world = filled(shards=2)
    world.edit(storage={"size": "100Mi"}, update={"shardsAtOnce": 1})
    while not all(one.pod.claim for one in world.shard(0)):
        world.run(1)
    world.snapshot_mib = 80
    world.run(30)
    assert NO_SPACE in world.stall() and world.status["volumeSize"] == "0"
    world.edit(storage=None)
    world.converge()
    assert (world.volumes, keys_of(world)) == ({}, 200)


@pytest.mark.parametrize(
    ("change", "is_older", "has_trial"),
    [
        ({"storage": {"size": "70Mi"}}, False, True),  # Smaller than the data in memory, which compresses.
        ({"storage": {"size": "70Mi"}}, True, False),
        ({"storage": {"size": "1Gi"}}, False, True),
        ({"storage": {"size": "10Mi"}, "persistence": {"mode": "none"}}, False, False),
    ],
)
def test_a_sufficient_volume_is_accepted(change, is_older, has_trial):
    world = filled()
    world.is_older = is_older
    world.edit(**change)
    for _ in range(30):
        world.run(1)
        assert world.condition("Stalled") == "False"
    assert (world.status["volumeSize"], bool(world.saves)) == (change["storage"]["size"], has_trial)


@pytest.mark.parametrize("is_master_full", [False, True])
def test_a_routine_update_makes_no_trial_and_halts_only_for_a_new_disk_error(is_master_full):
    world = filled(storage={"size": "70Mi"})
    before = world.uids()
    world.edit(**RESTART)
    while world.uids() <= before:
        world.reconcile()
        world.step()
    failing = (world.uids() - before) | ({world.master(0).pod.uid} if is_master_full else set())
    world.errors = dict.fromkeys(failing, NO_SPACE)
    world.run(10)
    assert (world.count(Handover), world.count(SaveSnapshot)) == (int(is_master_full), 0)
    world.errors = {}
    world.converge()
    assert world.uids().isdisjoint(before)
