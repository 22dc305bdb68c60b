"""`helm install`, `upgrade`, `rollback` and `uninstall` on a devcluster: none of them restarts a server.

All tests share one cluster of three shards that serves throughout, as it would in a company that upgrades its
operator; each test leaves the operator installed or not, and the next begins with what it needs.
"""

from __future__ import annotations

import base64
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis
import yaml

from devcluster.deployment import Deployment
from tests.charts.installation import (
    CLUSTER_CHART,
    LONE,
    OPERATOR_CHART,
    ROOT,
    SMALL,
    SYSTEM,
    Installed,
    parsed,
    resource,
)
from tests.packaging.registry import running_registry

pytestmark = pytest.mark.cluster

CRD = "redoubtclusters.redoubt.dev"
SHOP = "shop"


@pytest.fixture(scope="module")
def shop(bare: Installed) -> Iterator[str]:
    """A namespace with a cluster of three shards, installed from its chart; helm returns when it is Ready."""
    if not bare.has_operator():
        bare.install_operator()
    values = SMALL | {"shards": 3}
    place = ["--namespace", SHOP, "--create-namespace", "--wait", "--timeout=240s"]
    bare.helm("install", "cache", str(CLUSTER_CHART), *place, values=values)
    yield SHOP
    bare.helm("uninstall", "cache", "--namespace", SHOP, "--wait")


@pytest.fixture
def client(bare: Installed, shop: str) -> Iterator[Callable[[str], bool]]:
    """Write and read one key over the whole cluster; False where that fails."""
    secret = bare.cluster.get("secret", "cache-auth", shop)
    password = base64.b64decode(secret["data"]["password"]).decode()

    def is_served(key: str) -> bool:
        pods = bare.pods(shop, "redoubt.dev/cluster=cache")
        nodes = [
            redis.cluster.ClusterNode(pod["status"]["podIP"], 6379)
            for pod in pods
            if pod["status"].get("podIP")
        ]
        try:
            with redis.cluster.RedisCluster(startup_nodes=nodes, password=password) as connected:
                connected.set(key, "here")
                return bool(connected.get(key) == b"here")
        except redis.RedisError, redis.exceptions.RedisClusterException:
            return False

    yield is_served


def fields_of_spec(bare: Installed) -> set[str]:
    crd = bare.cluster.read(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{CRD}")
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return set(schema["properties"]["spec"]["properties"])


def newer(directory: Path) -> Path:
    """The operator's chart as a later version would be: another image, another field in the CRD."""
    chart = directory / "redoubt-operator"
    shutil.copytree(OPERATOR_CHART, chart)
    about = yaml.safe_load((chart / "Chart.yaml").read_text())
    (chart / "Chart.yaml").write_text(yaml.safe_dump(about | {"version": "0.2.0", "appVersion": "0.2.0"}))
    [crd] = parsed((chart / "files" / "crd.yaml").read_text())
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    schema["properties"]["spec"]["properties"]["fromTheFuture"] = {"type": "string"}
    (chart / "files" / "crd.yaml").write_text(yaml.dump(crd, Dumper=yaml.CSafeDumper))
    return chart


def test_helm_waits_until_the_cluster_is_ready_and_the_operator_has_two_replicas(
    bare: Installed, shop: str
) -> None:
    conditions = {one["type"]: one["status"] for one in bare.resource("cache", shop)["status"]["conditions"]}
    assert (conditions["Ready"], conditions["Reconciling"], conditions["Stalled"]) == (
        "True",
        "False",
        "False",
    )
    assert len(bare.operator_pods()) == 2
    holder = bare.cluster.get("lease", "redoubt-operator", SYSTEM)["spec"]["holderIdentity"]
    assert holder in {pod["metadata"]["name"] for pod in bare.operator_pods()}


def test_upgrade_and_rollback_take_the_crd_with_them_and_restart_no_server(
    bare: Installed, shop: str, client: Callable[[str], bool], tmp_path: Path
) -> None:
    before, fields = bare.members("cache", shop), fields_of_spec(bare)

    bare.install_operator(newer(tmp_path))
    assert fields_of_spec(bare) == fields | {"fromTheFuture"}
    bare.cluster.wait_until(
        lambda: images(bare) == {"redoubt-operator:0.2.0"}, message="the old pods are gone"
    )
    assert bare.members("cache", shop) == before

    bare.helm("rollback", "redoubt-operator", "--namespace", SYSTEM, "--wait", "--timeout=240s")
    bare.cluster.wait_until(
        lambda: images(bare) == {"redoubt-operator:0.1.0"}, message="the old pods are gone"
    )
    assert fields_of_spec(bare) == fields
    assert bare.members("cache", shop) == before
    assert client("after-rollback")


def images(bare: Installed) -> set[str]:
    return {pod["spec"]["containers"][0]["image"] for pod in bare.operator_pods()}


def test_uninstalling_the_operator_leaves_clusters_serving_and_installing_it_adopts_them(
    bare: Installed, shop: str, client: Callable[[str], bool]
) -> None:
    uid = bare.resource("cache", shop)["metadata"]["uid"]
    before = bare.members("cache", shop)

    bare.uninstall_operator()
    assert not bare.cluster.list("deployments", SYSTEM)
    assert bare.resource("cache", shop)["metadata"]["uid"] == uid
    assert bare.members("cache", shop) == before
    assert client("without-operator")

    # A killed master is replaced by its replica, as ever: that is the servers' own work.
    deployment = Deployment(bare.cluster, "cache", shop)
    deployment.wait_synced()
    victim = deployment.master_of(0)["metadata"]["name"]
    bare.cluster.faults.kill(victim, shop)
    bare.cluster.wait_until(lambda: client("after-kill"), message="the cluster serves every slot again")

    bare.install_operator()
    deployment.wait_synced()
    bare.wait_ready("cache", shop)
    after = bare.members("cache", shop)
    assert bare.resource("cache", shop)["metadata"]["uid"] == uid
    assert {name: one for name, one in after.items() if name != victim} == {
        name: one for name, one in before.items() if name != victim
    }
    assert after[victim] == (before[victim][0], 1)


def test_an_operator_applied_with_kubectl_becomes_a_release_without_being_replaced(
    bare: Installed, shop: str, tmp_path: Path
) -> None:
    bare.uninstall_operator()
    bare.cluster.kubectl("apply", "-k", str(ROOT / "manifests"))
    deployed = ["deployment", "redoubt-operator", SYSTEM]
    uid = bare.cluster.get(*deployed)["metadata"]["uid"]
    before = bare.members("cache", shop)

    place = ["--namespace", SYSTEM, "--take-ownership", "--force-conflicts", "--wait", "--timeout=240s"]
    bare.helm("install", "redoubt-operator", str(OPERATOR_CHART), *place)
    assert bare.cluster.get(*deployed)["metadata"]["uid"] == uid
    # Fields of the same value belong to kubectl as well, so the first change of each is a conflict.
    bare.install_operator(newer(tmp_path), ("--force-conflicts",))
    assert bare.cluster.get(*deployed)["metadata"]["uid"] == uid
    bare.wait_ready("cache", shop)
    assert bare.members("cache", shop) == before


def test_an_operator_of_single_namespaces_needs_no_rights_elsewhere(bare: Installed, shop: str) -> None:
    for name in ("watched", "unwatched"):
        bare.cluster.kubectl("create", "namespace", name)
    bare.install_operator(watchNamespaces=[shop, "watched"], watchNodes=False)
    try:
        bare.cluster.wait_until(lambda: len(bare.operator_pods()) == 2, message="the old Pods are gone")
        assert not bare.cluster.try_kubectl("get", "clusterrole", "redoubt-operator").stdout
        for name in ("watched", "unwatched"):
            bare.apply(resource("small", name, SMALL))
        bare.wait_ready("small", "watched")
        # A dead container is noticed by the watch of pods, not only by the resync.
        bare.cluster.faults.kill("small-0-0", "watched")
        bare.cluster.wait_until(
            lambda: bare.members("small", "watched")["small-0-0"][1] == 1, message="a restart"
        )
        bare.wait_ready("small", "watched")
        assert bare.resource("small", "unwatched")["status"] == {"observedGeneration": -1}
        assert not bare.pods("unwatched")
        for pod in bare.operator_pods():
            log = bare.cluster.kubectl("logs", pod["metadata"]["name"], "-n", SYSTEM)
            assert "forbidden" not in log.lower(), log

        # A watched namespace goes, and the others are served as before; then it comes back.
        operators = {pod["metadata"]["name"] for pod in bare.operator_pods()}
        bare.cluster.kubectl("delete", "namespace", "watched")

        def is_left_out() -> bool:
            logs = (bare.cluster.kubectl("logs", name, "-n", SYSTEM) for name in operators)
            return any("Skipping a watched namespace" in log for log in logs)

        bare.cluster.wait_until(is_left_out, message="the operator to leave the namespace out", interval_s=2)
        bare.apply(resource("other", shop, LONE))
        bare.wait_ready("other", shop)
        bare.cluster.kubectl("create", "namespace", "watched")
        bare.install_operator(watchNamespaces=[shop, "watched"], watchNodes=False)
        bare.apply(resource("small", "watched", LONE))
        bare.wait_ready("small", "watched")
        restarts = {
            pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["restartCount"]
            for pod in bare.operator_pods()
        }
        assert restarts == dict.fromkeys(operators, 0)
    finally:
        bare.cluster.kubectl("delete", "rdc", "--all-namespaces", "--field-selector=metadata.name!=cache")
        bare.uninstall_operator()


def test_a_release_is_installed_from_its_registry_as_the_page_says(bare: Installed, tmp_path: Path) -> None:
    [line] = re.findall(
        r"^helm (install .*oci://\$R/.*)$",
        (ROOT / "docs/getting-started/installation.md").read_text(),
        re.M,
    )
    bare.uninstall_operator()
    with running_registry(tmp_path) as registry:
        place = f"{registry.address}/redoubt"
        subprocess.run([ROOT / "tools/charts", tmp_path / "dist", place], check=True)
        packed = sorted((tmp_path / "dist").glob("*.tgz"))
        subprocess.run(
            [ROOT / "tools/publish", place, *packed], env={**os.environ, "IMAGES": "0"}, check=True
        )
        # A registry on loopback has no certificate.
        bare.helm(*shlex.split(line.replace("$R", place)), "--plain-http")
    assert bare.has_operator() and images(bare) == {f"{place}/redoubt-operator:0.1.0"}
    bare.uninstall_operator()  # others want it by its defaults
