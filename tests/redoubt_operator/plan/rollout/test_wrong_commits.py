"""The planner withholds a change that cannot work, and a revert leaves nothing behind."""

import json
from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod, DeletePod
from redoubt_operator.model.observation import ApiRefusal, Unknown
from redoubt_operator.plan.owned.volumes import EXPANSION_S
from redoubt_operator.plan.prediction import predict
from redoubt_operator.plan.rollout.quota_usage import fits_after_removal, pod_usage
from redoubt_operator.plan.tls.certificates import PROPAGATION_S
from redoubt_operator.resource.maxmemory import MIB
from tests.redoubt_operator.judge import Judge, keys_of
from tests.redoubt_operator.world import SMALL, Refusal

VOLUMES = {"size": "1Gi"}
NO_CLASS = {"size": "1Gi", "className": "missing"}


class Namespace(Judge):
    """A world with a Pod quota and without the StorageClass `missing`. A key takes 0.9 MiB."""

    def __init__(self, **spec):
        super().__init__({**SMALL, "shards": 1, **spec})
        self.pods_max, self.loaded_certificate = 100, ""
        self.over_quota = set()  # Kinds for which the quota has no room at all.
        self.quota_delay_s, self.removals_s = 0, []  # A removed Pod still counts for this long.

    def _member(self, host, told_names, users):
        member = super()._member(host, told_names, users)
        if isinstance(member.status, Unknown):
            return member
        size = member.status.keys * 9 * MIB // 10
        return replace(
            member, status=replace(member.status, dataset_bytes=size, certificate=self.loaded_certificate)
        )

    def _ask_api(self, action):
        pods = len(self.hosts) + sum(self.now_s - one < self.quota_delay_s for one in self.removals_s)
        kinds = self.over_quota | ({"Pod"} if pods >= self.pods_max else set())
        self.api_refuses = dict.fromkeys(kinds, "exceeded quota: all")
        super()._ask_api(action)

    def _remove(self, name):
        self.removals_s.append(self.now_s)
        super()._remove(name)

    def _create_claim(self, manifest):
        super()._create_claim(manifest)
        name = manifest["metadata"]["name"]
        if self.volumes[name][0].class_name == "missing":
            self.change_claims([name], phase="Pending")

    def _scheduled(self, pod):
        if pod.claim and self.volumes[pod.claim][0].phase == "Pending":
            return replace(pod, unschedulable="pod has unbound immediate PersistentVolumeClaims")
        return super()._scheduled(pod)

    def change_claims(self, names, **fields):
        for name in names:
            claim, disk = self.volumes[name]
            self.volumes[name] = replace(claim, **fields), disk

    def run(self, steps=15):
        for _ in range(steps):
            self.reconcile()
            self.reconcile()  # The second reconcile sees a deleted Pod while the Pod terminates.
            self.step()

    def uids(self):
        return {one.pod.uid for one in self.hosts.values()}

    def limits_mib(self):
        return {one.pod.memory_limit_bytes // MIB for one in self.hosts.values()}

    def stall(self):
        return next(one["message"] for one in self.status["conditions"] if one["type"] == "Stalled")


def filled(**spec):
    world = Namespace(**spec)
    world.converge()
    world.write(100)
    world.converge()
    return world


def limit(memory):
    return {"resources": {"limits": {"memory": memory}}}


@pytest.mark.parametrize(
    ("field", "change"),
    [
        ("resources.limits.memory", limit("170Mi")),
        ("podTemplate.resources.limits.memory", {"podTemplate": limit("128Mi")}),
        ("memory.percentOfLimit", {"memory": {"percentOfLimit": 20}}),
        ("config.maxmemory", {"config": {"maxmemory": "50mb"}}),
        ("resources.limits.memory", limit("25Mi") | {"memory": {"evictionPolicy": "allkeys-lru"}}),
    ],
)
def test_too_little_memory_touches_no_member(field, change):
    world = filled()
    good, members, maxmemory = world.raw, world.uids(), world.master(0).server.config["maxmemory"]
    world.edit(**change)
    world.run()
    assert f"spec.{field}" in world.stall() and world.master(0).server.config["maxmemory"] == maxmemory
    world.raw = good
    world.edit()
    world.converge()
    assert (world.uids(), world.condition("Stalled")) == (members, "False")


def test_the_limit_in_the_hint_is_accepted():
    world = filled()
    world.edit(**limit("128Mi"))
    world.run(1)
    assert "limit of 194Mi" in world.stall() and "Warning: an allkeys policy" in world.stall()
    world.edit(**limit("194Mi"))
    world.converge()
    assert world.limits_mib() == {194}


def test_a_scale_out_in_the_same_commit_makes_room_first():
    world = filled()
    world.edit(**limit("170Mi"), shards=2)
    world.run(60)
    assert (world.limits_mib(), keys_of(world), world.condition("Stalled")) == ({170}, 100, "False")


def test_a_scale_in_in_the_same_commit_counts():
    world = filled(**limit("512Mi"), shards=2)
    world.edit(**limit("256Mi"), shards=1)
    world.run(40)
    assert world.limits_mib() == {512} and "needs 208 MiB" in world.stall()


def test_a_cluster_that_wakes_with_less_memory_is_measured_first():
    world = filled(storage=VOLUMES)
    world.edit(hibernate=True)
    world.run()
    world.edit(**limit("128Mi"), hibernate=False)
    world.run()
    assert (world.limits_mib(), keys_of(world)) == ({256}, 100)


def test_a_full_cluster_can_revert_an_increase_that_never_took_effect():
    world = filled(**limit("180Mi"), update={"surge": True})
    world.pods_max = 2
    world.edit(**limit("1Ti"), image="next")
    world.run(3)
    world.edit(**limit("180Mi"), image=None)
    world.converge()
    assert world.condition("Stalled") == "False"


def test_a_cache_evicts_before_its_first_smaller_pod_starts():
    world = filled(memory={"evictionPolicy": "allkeys-lru"})
    world.edit(**limit("128Mi"))
    world.reconcile()
    assert int(world.master(0).server.config["maxmemory"]) // MIB == 51
    world.converge()
    assert world.limits_mib() == {128}


@pytest.mark.parametrize(
    ("change", "evicted"),
    [
        (limit("128Mi"), "78 MiB"),
        ({"shards": 1}, "27 MiB"),
        (limit("200Mi"), ""),
        ({"image": "next"}, ""),
    ],
)
def test_a_prediction_warns_of_the_keys_that_a_cache_would_evict(change, evicted):
    world = filled(shards=2)
    world.edit(memory={"evictionPolicy": "allkeys-lru"}, **change)
    notes = " ".join(predict(world.spec, world.origin, world.observe(), world.now_s).notes)
    assert f"evict about {evicted}" in notes if evicted else "evict" not in notes


@pytest.mark.parametrize("storage", [VOLUMES, VOLUMES | {"className": "fast"}, None])
def test_a_wrong_class_at_creation_can_be_corrected(storage):
    world = Namespace(storage=NO_CLASS)
    world.run(70)
    assert "spec.storage.className" in world.stall() and world.status["volumeSize"] == "0"
    world.edit(storage=storage)
    world.converge()
    assert [claim.phase for claim, _ in world.volumes.values()] == ["Bound"] * 2 * bool(storage)


def test_a_pending_claim_for_existing_data_is_never_deleted():
    world = Namespace(storage=NO_CLASS)
    world.run(2)
    world.change_claims(world.volumes, has_source=True)
    world.edit(storage=VOLUMES)
    world.run()
    assert [claim.has_source for claim, _ in world.volumes.values()] == [True, True]


@pytest.mark.parametrize("before", [VOLUMES, None])
@pytest.mark.parametrize(("surge", "seconds"), [(False, 15), (False, 70), (True, 140)])
def test_a_wrong_class_on_a_running_cluster_can_be_reverted(before, surge, seconds):
    world = filled(storage=before, update={"surge": surge})
    members, volumes = world.uids(), set(world.volumes)
    world.edit(storage=NO_CLASS)
    world.run(seconds)
    assert world.status["volumeSize"] == ("1Gi" if before else "0")
    world.edit(storage=before)
    world.converge()
    assert (set(world.volumes), keys_of(world), world.uids() == members) == (volumes, 100, surge)


def test_storage_can_be_withdrawn_until_a_master_uses_it():
    world = filled()
    world.edit(storage=VOLUMES)
    world.run(3)
    assert world.volumes and world.status["volumeSize"] == "0"
    world.edit(storage=None)
    world.converge()
    assert (world.volumes, keys_of(world)) == ({}, 100)


def test_an_expansion_is_complete_when_the_claims_report_it():
    world = filled(storage=VOLUMES)
    world.change_claims(world.volumes, size_actual="1Gi")
    world.edit(storage={"size": "2Gi"})
    world.run()
    assert (world.condition("Reconciling"), world.condition("Stalled")) == ("True", "False")
    world.now_s += EXPANSION_S
    world.run(1)
    assert "still has 1Gi instead of 2Gi" in world.stall() and world.status["volumeSize"] == "1Gi"
    world.change_claims(world.volumes, size_actual="2Gi")
    world.run(1)
    assert (world.condition("Reconciling"), world.status["volumeSize"]) == ("False", "2Gi")


@pytest.mark.parametrize(("surge", "wait_s"), [(False, 0), (True, 40)])
def test_a_full_quota_replaces_each_member_once(surge, wait_s):
    world = filled(update={"surge": surge})
    world.pods_max = 2
    world.edit(podTemplate={"labels": {"team": "shop"}})
    for _ in range(wait_s + 40):
        world.run(1)
        assert world.condition("Stalled") == "False"
    assert sum(isinstance(one, DeletePod) for one in world.log) == 2
    assert world.condition("Reconciling") == "False"


@pytest.mark.parametrize(("surge", "wait_s"), [(False, 0), (True, 40)])
def test_a_quota_that_stays_exceeded_is_reported(surge, wait_s):
    world = filled(update={"surge": surge})
    world.pods_max = 1
    world.edit(podTemplate={"labels": {"team": "shop"}})
    world.run(wait_s + 45)
    assert "exceeded quota" in world.stall() and "Raise the ResourceQuota" in world.stall()
    assert "spec.podTemplate" not in json.dumps(world.status["blockers"])


class MemoryQuota(Namespace):
    """A quota on `limits.memory` that also answers the dry run before an eviction."""

    quota_mib = 10_000

    def _ask_api(self, action):
        new = action.manifest if isinstance(action, CreatePod) else getattr(action, "replacement", None)
        if new is None:
            return
        name, requested = new["metadata"]["name"], int(pod_usage(new)["limits.memory"]) // MIB
        sizes = {name: one.pod.memory_limit_bytes // MIB for name, one in self.hosts.items()}
        if sum(sizes.values()) + requested <= self.quota_mib:
            return
        text = (
            f'pods "{name}" is forbidden: exceeded quota: rq, requested: limits.memory={requested}Mi, '
            f"used: limits.memory={sum(sizes.values())}Mi, limited: limits.memory={self.quota_mib}Mi"
        )
        if isinstance(action, DeletePod):
            old = {"spec": {"containers": [limit(f"{sizes[name]}Mi")]}}
            if action.is_spare or fits_after_removal(text, old):
                return
        self.api_refusals.append(ApiRefusal(f"Pod {name}", text, action.shard))
        raise Refusal(text)


def growing(quota_mib, surge):
    """Start an update from two Pods of 256Mi to two Pods of 384Mi."""
    world = MemoryQuota(update={"surge": surge}, **limit("256Mi"))
    world.converge()
    world.quota_mib = quota_mib
    world.edit(podTemplate={"labels": {"team": "shop"}}, **limit("384Mi"))
    return world


@pytest.mark.parametrize("surge", [False, True])
@pytest.mark.parametrize("remedy", ["revert", "raise"])
def test_an_update_halts_with_its_replica_if_the_removal_frees_too_little_quota(surge, remedy):
    world = growing(512, surge)
    uids = world.uids()
    world.run(50)
    halt = next(one for one in world.status["blockers"] if one["reason"] == "RollHalted")
    assert "keeps running" in halt["evidence"] and "Raise the ResourceQuota" in halt["hint"]
    assert world.uids() == uids and world.condition("Ready") == "True"
    if remedy == "revert":
        world.edit(podTemplate={}, **limit("256Mi"))
    else:
        world.quota_mib = 768
    world.run(40)
    assert world.limits_mib() == {256 if remedy == "revert" else 384}
    assert (world.condition("Reconciling"), world.condition("Stalled")) == ("False", "False")


def test_a_spare_member_is_removed_although_its_replacement_exceeds_the_quota():
    world = growing(256 + 256 + 384, surge=True)
    world.run(80)
    assert world.limits_mib() == {384} and world.condition("Reconciling") == "False"


def test_a_quota_names_the_changed_size_among_the_fields_of_an_update():
    world = filled(update={"surge": False})
    world.pods_max = 1
    world.edit(podTemplate={"labels": {"team": "shop"}}, **limit("1Gi"))
    world.run(45)
    assert "The cause may be in spec.resources.limits.memory. Raise the ResourceQuota" in world.stall()


def test_tls_is_applied_when_the_members_report_the_certificate():
    world = filled(tls={"mode": "Required"})
    secrets = world.certificates.secrets
    secrets["demo-tls"], world.loaded_certificate = replace(secrets["demo-tls"], fingerprint="new"), "old"
    world.run(1)
    assert (world.condition("TLSApplied"), world.condition("Stalled")) == ("False", "False")
    world.now_s += PROPAGATION_S
    world.run(1)
    assert "has not loaded the certificate" in world.stall()
    world.loaded_certificate = "new"
    world.run(1)
    assert (world.condition("TLSApplied"), world.condition("Stalled")) == ("True", "False")


@pytest.mark.parametrize(("mode", "endpoint"), [("Required", "hostname"), ("Off", "ip")])
def test_only_a_tls_cluster_advertises_names_after_stable_addresses(mode, endpoint):
    world = filled(tls={"mode": mode}, network={"stableAddresses": True})
    world.edit(network={})
    config = world.master(0).server.config
    for _ in range(5):
        world.reconcile()
        assert config["stable-addresses"] or config["cluster-preferred-endpoint-type"] == endpoint
    assert not config["stable-addresses"]


@pytest.mark.parametrize(
    ("obstacle", "blocker"),
    [
        ('persistentvolumeclaim "missing" not found', "RollHalted"),
        ("3 node(s) didn't match Pod's node affinity/selector", "RollHalted"),
        ("3 node(s) didn't match pod topology spread constraints (missing required label)", "RollHalted"),
        ("3 node(s) didn't match pod topology spread constraints", "SurgeWaits"),
        ("3 node(s) did not have enough free storage", "SurgeWaits"),
    ],
)
def test_surge_gives_up_a_member_only_if_that_makes_room(obstacle, blocker):
    world = filled(storage=VOLUMES, update={"surge": True})
    world._scheduled = lambda pod: replace(pod, unschedulable=obstacle)
    world.edit(image="next")
    world.run(3)
    world.now_s += 90
    world.run(1)
    assert {one["reason"] for one in world.status["blockers"]} & {"RollHalted", "SurgeWaits"} == {blocker}
