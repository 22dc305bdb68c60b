"""Changes of memory, storage, quotas and TLS that cannot work do no harm, and their revert succeeds."""

import json
import os
import time

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509 import ExtendedKeyUsage
from cryptography.x509.oid import ExtendedKeyUsageOID

from devcluster.deployment import TIMEOUT_S
from devcluster.faults import Fault
from redoubt_operator.certificates.signing import sign_member_certificate
from tests.charts.installation import resource
from tests.e2e.conftest import pod_uids
from tests.e2e.reverting import (
    REPLICATED,
    claims,
    fill,
    master,
    plugin,
    problems,
    settle,
    under_quota,
    wait_for_problem,
    with_limit,
)
from tests.redoubt_operator.certificates.test_pem_variants import KEYS, VARIANTS, ca

pytestmark = [pytest.mark.cluster, pytest.mark.proof]

RESTART = {"podTemplate": {"labels": {"team": "shop"}}}
LOCKED_OUT = "No client can log in"


def stored(**storage):
    return REPLICATED | {"storage": {"size": "1Gi", **storage}}


def prediction(deployment, spec):
    manifest = resource(deployment.name, deployment.namespace, spec)
    return plugin(deployment, "check", "-f", "-", manifest=manifest).stdout


def set_default_memory(deployment, memory):
    limits = [{"type": "Container", "default": {"memory": memory}}]
    manifest = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "defaults"}}
    deployment.platform.apply(manifest | {"spec": {"limits": limits}}, deployment.namespace)


def test_less_memory_is_refused_for_data_and_evicts_in_a_cache(deployment):
    settle(deployment, REPLICATED)
    keys, members = fill(deployment, 90), pod_uids(deployment)
    for limit in ("170Mi", "128Mi"):
        deployment.apply(**REPLICATED | with_limit(limit))
        wait_for_problem(deployment, "spec.resources.limits.memory")
        assert master(deployment).set("key:0", limit)
    settle(deployment, REPLICATED)
    assert (pod_uids(deployment), master(deployment).dbsize()) == (members, keys)
    settle(deployment, REPLICATED | with_limit("128Mi") | {"memory": {"evictionPolicy": "allkeys-lru"}})
    assert members.isdisjoint(pod_uids(deployment)) and keys / 3 < master(deployment).dbsize() < keys


def test_a_limit_range_cannot_make_an_update_end_on_a_full_master(platform):
    with under_quota(platform, {"pods": "10"}) as deployment:
        spec = {"topology": "Replicated"}
        settle(deployment, spec)
        keys, first = fill(deployment, 90), deployment.master_of(0)["metadata"]["uid"]
        set_default_memory(deployment, "170Mi")
        spec |= RESTART
        deployment.wait_until(
            lambda: "memory limit of 170Mi" in prediction(deployment, spec), TIMEOUT_S, "check sees the data"
        )
        assert "Effect: halted update" in prediction(deployment, spec)
        deployment.apply(**spec)
        wait_for_problem(deployment, "memory limit of 170Mi")
        assert deployment.master_of(0)["metadata"]["uid"] == first and master(deployment).set("key:0", "new")
        set_default_memory(deployment, "256Mi")
        settle(deployment, spec)
        assert deployment.master_of(0)["metadata"]["uid"] != first
        assert master(deployment).set("key:0", "newer") and master(deployment).dbsize() == keys


def test_a_deleted_replica_that_returns_too_small_stalls_until_the_limit_range_is_corrected(platform):
    with under_quota(platform, {"pods": "10"}) as deployment:
        spec = {"topology": "Replicated"}
        settle(deployment, spec)
        keys, first = fill(deployment, 90), deployment.master_of(0)["metadata"]["uid"]
        set_default_memory(deployment, "170Mi")
        [replica] = [one["metadata"] for one in deployment.pods() if one["metadata"]["uid"] != first]
        platform.kubectl("delete", "pod", replica["name"], "-n", deployment.namespace)
        wait_for_problem(deployment, "A LimitRange or a webhook sets this limit")
        deployment.wait_synced()
        assert deployment.condition("Stalled") == "True" and "The cause may be" not in problems(deployment)
        refused = plugin(deployment, "switchover", deployment.name, "0")
        assert refused.returncode and "memory limit of 170Mi" in refused.stdout + refused.stderr
        set_default_memory(deployment, "256Mi")
        settle(deployment, spec)
        assert deployment.master_of(0)["metadata"]["uid"] == first
        assert master(deployment).set("key:0", "new") and master(deployment).dbsize() == keys


@pytest.mark.parametrize("mode", ["rdb", "aof"])
def test_a_volume_that_is_too_small_is_reverted_or_corrected(deployment, needs, mode):
    needs(Fault.FULL_DISK)

    def sized(size):
        return stored(size=size, className="devcluster-sized") | {"persistence": {"mode": mode}}

    settle(deployment, REPLICATED)
    with master(deployment) as client:
        for number in range(480):
            client.set(f"key:{number}", os.urandom(65536))  # A snapshot cannot compress these 30 MiB.
    for remedy in (REPLICATED, sized("1Gi")):
        deployment.apply(**sized("10Mi"))
        wait_for_problem(deployment, "No space left")
        assert "spec.storage.size" in problems(deployment) and master(deployment).set("key:0", "new")
        assert "0 errors" in prediction(deployment, remedy)
        settle(deployment, remedy)
        deployment.wait_until(
            lambda: all(one["status"]["capacity"]["storage"] == "1Gi" for one in claims(deployment)),
            TIMEOUT_S,
            "the small volume is gone",
        )
    assert master(deployment).save() and master(deployment).dbsize() == 480


def test_a_volume_that_fits_only_the_compressed_data_is_accepted(deployment, needs):
    needs(Fault.FULL_DISK)
    settle(deployment, REPLICATED)
    keys = fill(deployment, 30)
    settle(deployment, stored(size="10Mi", className="devcluster-sized"))
    assert master(deployment).save() and master(deployment).dbsize() == keys


def test_a_wrong_class_is_corrected_at_creation_and_reverted_later(deployment):
    deployment.apply(**stored(className="missing"))
    wait_for_problem(deployment, "spec.storage.className")
    settle(deployment, stored())
    keys, volumes = fill(deployment, 1), {one["metadata"]["uid"] for one in claims(deployment)}
    deployment.apply(**stored(className="missing"))
    wait_for_problem(deployment, "spec.storage.className")
    settle(deployment, stored())
    deployment.wait_until(lambda: len(claims(deployment)) == 2, TIMEOUT_S, "the pending claim is gone")
    assert {one["metadata"]["uid"] for one in claims(deployment)} == volumes
    assert master(deployment).dbsize() == keys


def test_an_expansion_can_be_reverted_until_the_volumes_have_grown(platform):
    with under_quota(platform, {"requests.storage": "10Gi"}) as deployment:
        settle(deployment, stored())
        name = claims(deployment)[0]["spec"]["storageClassName"]
        platform.kubectl("patch", "storageclass", name, "-p", json.dumps({"allowVolumeExpansion": True}))
        deployment.apply(**stored(size="100Gi"))
        wait_for_problem(deployment, "spec.storage.size")
        deployment.apply(**stored(size="100Gi"), replicasPerShard=2)
        deployment.wait_until(
            lambda: deployment.status("members") == "1/2", TIMEOUT_S, "a new replica gets the earlier size"
        )
        settle(deployment, stored())
        deployment.apply(**stored(size="2Gi"))  # No driver expands these volumes.
        expanding = ("True", "Expanding 2 volumes to spec.storage.size.")
        deployment.wait_until(
            lambda: deployment.condition_and_message("Reconciling") == expanding, TIMEOUT_S, "the expansion"
        )
        settle(deployment, stored())
        for spec, error in ((stored(size="512Mi"), "cannot be decreased"), (REPLICATED, "cannot be removed")):
            with pytest.raises(RuntimeError, match=error):
                deployment.apply(**spec)


def test_a_full_quota_replaces_each_member_once(platform):
    with under_quota(platform, {"limits.memory": "512Mi"}) as deployment:
        settle(deployment, REPLICATED)
        keys, seen = fill(deployment, 1), pod_uids(deployment)
        deployment.apply(**REPLICATED, podTemplate={"labels": {"team": "shop"}})

        def is_updated():
            seen.update(pod_uids(deployment))
            return deployment.is_settled()

        deployment.wait_until(is_updated, TIMEOUT_S, "the update ends")
        assert (len(seen), master(deployment).dbsize()) == (4, keys)


def test_check_asks_the_quota_for_added_members_only(platform):
    with under_quota(platform, {"limits.memory": "768Mi"}) as deployment:
        settle(deployment, REPLICATED)
        assert "0 errors" in prediction(deployment, REPLICATED | {"replicasPerShard": 2})
        assert "no room for 2 more members" in prediction(deployment, REPLICATED | {"replicasPerShard": 3})
        spec = REPLICATED | {"replicasPerShard": 2}
        settle(deployment, spec)
        assert "exceeded quota" in prediction(deployment, REPLICATED | {"replicasPerShard": 3})
        assert "Effect: rolling update" in prediction(deployment, spec | RESTART)


def test_check_asks_the_quota_for_an_added_shard(platform):
    with under_quota(platform, {"limits.memory": "512Mi"}) as deployment:
        spec = REPLICATED | {"topology": "Cluster", "shards": 1, "replicasPerShard": 0}
        settle(deployment, spec)
        assert "0 errors" in prediction(deployment, spec | {"shards": 2})
        assert "no room for 2 more members" in prediction(deployment, spec | {"shards": 3})


def test_check_reports_that_nobody_can_log_in_without_the_default_user(deployment):
    spec = REPLICATED | {"replicasPerShard": 0}
    locked = spec | {"auth": {"defaultUser": "Disabled"}}
    settle(deployment, spec)
    assert LOCKED_OUT not in prediction(deployment, spec) and LOCKED_OUT in prediction(deployment, locked)
    deployment.apply(**locked)
    assert LOCKED_OUT in plugin(deployment, "check", deployment.name).stdout
    deployment.write_secret("app", password="a password for the tests")
    deployment.apply(**locked, users=[{"name": "app", "passwordSecretName": "app", "acl": ["~*", "+@all"]}])
    assert LOCKED_OUT not in plugin(deployment, "check", deployment.name).stdout
    deployment.log_in_as("app", "a password for the tests")
    deployment.wait_settled()
    assert master(deployment).set("key", "value")


def test_a_second_disruption_budget_is_reported(deployment):
    settle(deployment, REPLICATED)
    kubectl, selector = deployment.platform.kubectl, f"--selector=redoubt.dev/cluster={deployment.name}"
    kubectl("create", "pdb", "own", selector, "--max-unavailable=1")
    deployment.apply(**REPLICATED | RESTART)
    wait_for_problem(deployment, "Delete your own PodDisruptionBudget")
    kubectl("delete", "pdb", "own")
    settle(deployment, REPLICATED | RESTART)


def test_a_rejected_pod_template_costs_no_member_without_surge(deployment):
    settle(deployment, REPLICATED)
    members = pod_uids(deployment)
    deployment.apply(**REPLICATED, update={"surge": False}, podTemplate={"priorityClassName": "missing"})
    wait_for_problem(deployment, "spec.podTemplate.priorityClassName")
    settle(deployment, REPLICATED)
    assert pod_uids(deployment) == members


def test_tls_clients_receive_certified_names_after_stable_addresses_end(deployment, tmp_path):
    spec = REPLICATED | {"topology": "Cluster", "shards": 1, "tls": {"mode": "Required"}}
    deployment.apply(**spec, network={"stableAddresses": True})
    deployment.wait_ready()
    deployment.ca_file = tmp_path / "ca.crt"
    deployment.ca_file.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])
    settle(deployment, spec)

    def advertised():
        [(_, _, *nodes)] = master(deployment).execute_command("CLUSTER", "SLOTS")
        return {host.decode().partition(".")[2] for host, *_ in nodes}

    assert advertised() == {f"{deployment.name}-members.default.svc"}
    deployment.wait_until(
        lambda: not any(master(deployment).config_get("stable-addresses").values()),
        TIMEOUT_S,
        "the addresses end",
    )
    assert advertised() == {f"{deployment.name}-members.default.svc"}


def test_a_renewed_certificate_is_applied_only_when_the_members_have_loaded_it(deployment, tmp_path):
    root = ca("root").public_bytes(Encoding.PEM)
    issuer_key = KEYS["issuer"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def renew(issuer, variant, services=(f"{deployment.name}.default.svc",)):
        hosts = [f"*.{deployment.name}-members.default.svc", *services]
        leaf, key = sign_member_certificate(issuer, issuer_key, "demo", hosts, time.time())
        files = {"tls.crt": leaf + issuer.public_bytes(Encoding.PEM), "tls.key": key, "ca.crt": root}
        deployment.write_secret(
            "renewed", **{name: VARIANTS[variant](pem).decode() for name, pem in files.items()}
        )

    def loaded():
        return {deployment.member_status(host)["certificate"] for host, _ in deployment.addresses()}

    deployment.ca_file = tmp_path / "ca.crt"
    deployment.ca_file.write_bytes(root)
    renew(ca("issuer"), "indented")
    settle(deployment, REPLICATED | {"tls": {"mode": "Required", "certificateSecretName": "renewed"}})
    first = loaded()
    renew(ca("issuer", ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])), "CR")
    wait_for_problem(deployment, "CertificateUnusable")
    renew(ca("issuer"), "CR", services=())
    wait_for_problem(deployment, f"without the name {deployment.name}.default.svc")
    renew(ca("issuer"), "no final line break")
    deployment.wait_until(
        lambda: deployment.tls_applied() == "CertificateNotLoaded" or first.isdisjoint(loaded()),
        TIMEOUT_S,
        "the rotation",
    )
    deployment.wait_until(lambda: deployment.tls_applied() == "Required", TIMEOUT_S, "TLSApplied")
    assert first.isdisjoint(loaded())
