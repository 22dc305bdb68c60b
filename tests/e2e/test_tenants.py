"""A tenant's resources cause no request outside its namespace, by the audit log of a real API server."""

import json
import os
import re
import subprocess
from pathlib import Path
from textwrap import dedent

import pytest
import yaml

from devcluster.cluster import REPOSITORY, DevCluster
from devcluster.control_plane import AUDIT_DIRECTORY
from devcluster.deployment import MANIFESTS, OPERATOR_NAMESPACE, TIMEOUT_S, Deployment
from devcluster.pytest_plugin import GO_TUNING
from testbed.utilities import program
from tests.e2e.conftest import create, wait_for_writes
from tests.e2e.rights_in_use import requests

pytestmark = pytest.mark.cluster

PATH = "../../other/secrets/canary"
MISTAKES = {"auth": {"secretName": PATH}, "users": [{"name": "app", "passwordSecretName": PATH}]}
WATCHED = {"pods", "persistentvolumeclaims"}


def is_expected(request):
    """Apart from its tenant, the operator may use only its Lease, its own Pod, its watches and the nodes."""
    verb, resource, group = request.right
    if request.namespace == OPERATOR_NAMESPACE:
        return resource == "leases" or (verb, resource) == ("get", "pods")
    if not request.namespace and resource in ("nodes", "nodeclaims", "persistentvolumes"):
        return verb in ("get", "list", "watch")
    if not request.namespace:
        return verb in ("list", "watch") and (resource in WATCHED or group == "redoubt.dev")
    return request.namespace == "tenant"


def crd_without_name_patterns():
    crd = json.dumps(yaml.load((MANIFESTS / "crd.yaml").read_text(), yaml.CSafeLoader))
    return crd.replace("^[a-z0-9][-.a-z0-9]*$", ".")


def references_found(cluster):
    """Run the command of the security advisory as printed."""
    command = re.search(r"```sh\n(.*?)```", (REPOSITORY / "SECURITY.md").read_text(), re.S)[1]
    environment = cluster.environment
    environment["PATH"] += f"{os.pathsep}{Path(program('jq')).parent}"
    shell = ["bash", "-eo", "pipefail", "-c", dedent(command)]
    return subprocess.check_output(shell, env=environment, text=True).splitlines()


def is_accepted(cluster):
    patch = json.dumps({"spec": MISTAKES})
    try:
        cluster.kubectl("patch", "rdc/demo", "-n", "tenant", "--as=eve", "--type=merge", "-p", patch)
    except RuntimeError as error:
        assert "spec.auth.secretName" in str(error)
        return False
    return True


def test_a_stored_path_reaches_no_other_namespace_and_the_cluster_still_fails_over(tmp_path):
    variables = GO_TUNING | {AUDIT_DIRECTORY: str(tmp_path)}
    with DevCluster(nodes=2, state=tmp_path / "state", variables=variables) as cluster:
        cluster.faults.delivers_before_kill = True
        tenant = Deployment(cluster, "demo", "tenant")
        tenant.install_operator()
        for namespace in ("tenant", "other"):
            cluster.kubectl("create", "namespace", namespace)
        role = "--clusterrole=redoubt-operator-edit"
        cluster.kubectl("create", "rolebinding", "eve", "-n", "tenant", role, "--user=eve")
        Deployment(cluster, namespace="other").write_secret("canary", password="not-yours")
        password = create(tenant, shards=1).password
        assert not is_accepted(cluster)
        assert references_found(cluster) == []

        cluster.kubectl("apply", "-f", "-", input=crd_without_name_patterns())
        tenant.wait_until(lambda: is_accepted(cluster), TIMEOUT_S, "the older CRD accepts the path")
        tenant.install_operator()
        tenant.wait_until(lambda: tenant.blockers("InvalidReference"), TIMEOUT_S, "the blocker")
        assert references_found(cluster) == [
            f'RedoubtCluster tenant/demo: {field} is "{PATH}"'
            for field in ("passwordSecretName", "secretName")
        ]

        with tenant.writer(0) as writer:
            wait_for_writes(tenant, writer)
            tenant.kill_master(0, TIMEOUT_S)
            wait_for_writes(tenant, writer)
        tenant.wait_synced()
        assert tenant.missing_keys(writer) == []
        assert tenant.read_secret("demo-connection")["password"].decode() == password
    asked = set(requests(tmp_path))
    assert any(one.namespace == "tenant" and one.right.resource == "secrets" for one in asked)
    assert [one for one in asked if not is_expected(one)] == []
