"""`kubectl redoubt check -f` predicts what the operator then does, and changes nothing."""

import re

import pytest

from devcluster.deployment import TIMEOUT_S
from devcluster.toolchain import can_resize_pods
from tests.charts.installation import resource
from tests.e2e.conftest import pod_uids, wait_for_reconciles
from tests.e2e.reverting import REPLICATED, fill, plugin, problems, settle, under_quota, with_limit
from tests.effort import effort

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]

# Each change builds on the accepted changes before it. The cluster has 60 MiB of data.
CHANGES = [
    ("nothing", {}),
    ("refusal", with_limit("128Mi")),
    ("refusal", {"podTemplate": {"priorityClassName": "missing"}}),
    ("live change", {"config": {"maxclients": "500"}}),
    ("nothing", {"replicasPerShard": 1}),
    ("live change", {"config": {}}),
    ("refusal", {"memory": {"percentOfLimit": 10}}),
    ("refusal", {"shards": 2}),
    ("refusal", {"auth": {"secretName": "missing"}}),
    ("refusal", {"tls": {"mode": "Allowed", "certificateSecretName": "missing"}}),
    ("refusal", {"hibernate": True}),
    ("live change", {"memory": {"evictionPolicy": "volatile-lru"}}),
    ("live change", {"replicasPerShard": 2}),
    ("live change", {"replicasPerShard": 1}),
    ("rolling update", {"podTemplate": {"labels": {"team": "shop"}}}),
    ("rolling update", {"storage": {"size": "1Gi"}}),
    ("refusal", {"storage": {"size": "512Mi"}}),
    ("refusal", {"storage": {"size": "100Gi"}}),
    ("live change", {"network": {"stableAddresses": True}}),
    ("rolling update", {"topology": "Cluster", "shards": 1}),
    ("resharding", {"shards": 2}),
    ("rolling update", with_limit("128Mi")),
    ("refusal", {"shards": 1}),
    # The plugin assumes that Kubernetes can resize a Pod in place.
    ("live change" if can_resize_pods() else None, with_limit("256Mi")),
    ("resharding", {"shards": 1}),
    ("rolling update", {"tls": {"mode": "Allowed"}}),
]


def configuration(deployment):
    return deployment.client(deployment.addresses()[0][0]).config_get("*"), pod_uids(deployment)


def has_metrics(deployment, keys):
    """A devcluster has no proxy to its Pods, so the plugin depends on the metrics in the status."""
    shards = deployment.status("shards")
    return all(
        abs(one.get("keys", 0) - keys / len(shards)) < keys / 6 for row in shards for one in row["members"]
    )


def effect_of_applying(deployment, spec):
    """Apply a spec, and classify the result by the Pods and the servers."""
    members, before, shards = (
        pod_uids(deployment),
        configuration(deployment),
        deployment.status("currentShards"),
    )
    try:
        deployment.apply(**spec)
    except RuntimeError:
        return "refusal"

    def is_stalled():
        return '"Stalled"' in problems(deployment)

    def is_done():
        return deployment.is_settled() and deployment.condition("TLSApplied") != "False"

    wait_for_reconciles(deployment, 2)
    deployment.wait_until(lambda: is_stalled() or is_done(), TIMEOUT_S, "the operator stalls or finishes")
    if is_stalled():
        assert pod_uids(deployment) == members
        return "refusal"
    if deployment.status("currentShards") != shards:
        return "resharding"
    if members.isdisjoint(pod_uids(deployment)):
        return "rolling update"
    return "nothing" if configuration(deployment) == before else "live change"


def test_each_prediction_comes_true(platform):
    with under_quota(platform, {"requests.storage": "10Gi"}) as deployment:
        spec = REPLICATED

        def predicted(wanted):
            ran = plugin(
                deployment, "check", "-f", "-", manifest=resource("demo", deployment.namespace, wanted)
            )
            assert ran.returncode == int("Effect: refusal" in ran.stdout), ran.stderr
            return re.search("Effect: (.*)", ran.stdout)[1], ran.stdout

        assert predicted(spec)[0] == "creation"
        settle(deployment, spec)
        keys = fill(deployment, 60)
        for expected, change in CHANGES[: effort(test=4, proof=len(CHANGES))]:
            deployment.wait_until(lambda: has_metrics(deployment, keys), TIMEOUT_S, "the status has metrics")
            generation = deployment.resource()["metadata"]["generation"]
            effect, output = predicted(spec | change)
            assert deployment.resource()["metadata"]["generation"] == generation
            actual = effect_of_applying(deployment, spec | change)
            assert expected is None or effect == actual == expected, (change, output)
            spec = spec if actual == "refusal" else spec | change
            settle(deployment, spec)
        for verb, status in (("pause", "True"), ("resume", "False")):
            assert (plugin(deployment, verb, "demo").returncode, deployment.condition("Paused")) == (
                0,
                status,
            )
        ran = plugin(deployment, "check", "demo", "--strict")
        assert ran.returncode == 1 and "Set spec.image to an image with a version tag." in ran.stdout


@pytest.mark.skipif(not can_resize_pods(), reason="Kubernetes resizes Pods in place from 1.33.")
def test_a_resize_needs_quota_for_every_pod(platform):
    with under_quota(platform, {"limits.memory": "700Mi"}) as deployment:

        def checked(memory):
            manifest = resource("demo", deployment.namespace, REPLICATED | with_limit(memory))
            return plugin(deployment, "check", "-f", "-", manifest=manifest)

        settle(deployment, REPLICATED)
        refused, accepted = checked("351Mi"), checked("350Mi")
        assert refused.returncode == 1 and "no room for the changed members" in refused.stdout
        assert accepted.returncode == 0 and "Effect: live change" in accepted.stdout
        assert effect_of_applying(deployment, REPLICATED | with_limit("350Mi")) == "live change"


def test_a_quota_for_one_volume_costs_no_replica_and_allows_the_revert(platform):
    with under_quota(platform, {"requests.storage": "1500Mi"}) as deployment:
        spec = REPLICATED | {"update": {"surge": False}}
        stored = spec | {"storage": {"size": "1Gi"}}
        settle(deployment, spec)
        ran = plugin(deployment, "check", "-f", "-", manifest=resource("demo", deployment.namespace, stored))
        assert ran.returncode == 1 and "no room for the changed members: requests.storage" in ran.stdout
        deployment.apply(**stored)
        deployment.wait_until(lambda: "exceeded quota" in problems(deployment), TIMEOUT_S, "the update halts")
        assert (len(deployment.running_pods()), deployment.condition("Ready")) == (2, "True")
        settle(deployment, spec)


def test_an_update_without_a_replica_needs_quota_for_a_temporary_member(platform):
    with under_quota(platform, {"pods": "1"}) as deployment:
        spec = REPLICATED | {"replicasPerShard": 0}
        labeled = spec | {"podTemplate": {"labels": {"team": "shop"}}}
        settle(deployment, spec)
        ran = plugin(deployment, "check", "-f", "-", manifest=resource("demo", deployment.namespace, labeled))
        assert ran.returncode == 1 and "no room for the temporary member" in ran.stdout
        assert effect_of_applying(deployment, labeled) == "refusal"
