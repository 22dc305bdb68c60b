"""The disaster recovery guide, run as printed. Two namespaces stand for the two Kubernetes clusters."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from campaigns.sites.application import Application
from campaigns.sites.counters import Counters, try_increment
from campaigns.sites.load_balancers import LoadBalancers
from devcluster.cluster import DevCluster
from devcluster.deployment import REPOSITORY, TIMEOUT_S, Deployment, Platform
from devcluster.nodes.cluster import NodeCluster
from devcluster.pytest_plugin import new_namespace
from redoubt_operator.resource.sites import NOT_A_MEMBER, SELF_IS_FIXED
from testbed.archive_store import ArchiveStore
from testbed.s3 import CREDENTIALS
from tests.e2e.guide_commands import commands_by_section
from tests.e2e.lifecycle import restore_archive, wait

pytestmark = pytest.mark.cluster

GUIDE = "disaster-recovery.md"
DELAY_S = 0.04


class Regions:
    """The contexts eu and us, and a shell in which both exist."""

    def __init__(self, stack: ExitStack, cluster: DevCluster | NodeCluster, directory: Path) -> None:
        self.directory = directory
        self.sites, self.networks = {}, {}
        page = (REPOSITORY / "docs" / "how-to" / GUIDE).read_text()
        manifest = textwrap.dedent(re.search(r"```yaml\n(.*?) *```", page, re.DOTALL)[1])
        for number, name in enumerate(("eu", "us")):
            namespace = stack.enter_context(contextmanager(new_namespace)(cluster))
            self.sites[name] = Deployment(cluster, "demo", namespace)
            self.networks[name] = stack.enter_context(LoadBalancers(cluster, namespace, number, DELAY_S))
            manifest = manifest.replace(f"demo.{name}.example.com:6379", self.networks[name].entry)
        (directory / "demo.yaml").write_text(manifest)
        config = json.loads(cluster.kubectl("config", "view", "--raw", "-o", "json"))
        [context] = config["contexts"]
        config["contexts"] += [
            {"name": name, "context": {**context["context"], "namespace": site.namespace}}
            for name, site in self.sites.items()
        ]
        (directory / "kubeconfig").write_text(json.dumps(config))
        self.environment = {**cluster.environment, "KUBECONFIG": str(directory / "kubeconfig")}
        self.environment["PATH"] += os.pathsep + str(Path(sys.executable).parent)

    def follow(self, section: str) -> str:
        script = commands_by_section(GUIDE)[section]
        ran = subprocess.run(
            ["bash", "-ec", script], cwd=self.directory, env=self.environment, capture_output=True, text=True
        )
        assert ran.returncode == 0, (
            ran.stderr,
            [one.resource().get("status") for one in self.sites.values()],
        )
        return ran.stdout


@pytest.fixture
def regions(platform: Platform, tmp_path: Path) -> Iterator[Regions]:
    if not isinstance(platform, DevCluster | NodeCluster):
        pytest.skip("a node of your own has no addresses for the load balancers")
    with ExitStack() as stack:
        yield Regions(stack, platform, tmp_path)


def patch(site: Deployment, **spec: object) -> None:
    words = ("patch", "rdc", site.name, "-n", site.namespace, "--type=merge")
    site.platform.kubectl(*words, "-p", json.dumps({"spec": spec}))


def test_the_guide_sets_up_rehearses_recovers_and_fails_back(regions: Regions, endpoint: str) -> None:
    eu, us = regions.sites.values()
    assert "Standby" in regions.follow("Set up the sites")
    for site in (eu, us):
        site.ca_file = regions.directory / "ca.crt"
        site.wait_ready()
    for mistake, message in (({"self": "eu"}, SELF_IS_FIXED), ({"primary": "usa"}, NOT_A_MEMBER)):
        with pytest.raises(RuntimeError, match=message):
            patch(us, sites=mistake)
    # The archive of us spans its time as a standby, as a primary and as a demoted primary.
    store = ArchiveStore(endpoint, CREDENTIALS)
    store.install(us)
    patch(us, archive={"store": store.spec})

    with eu.cluster_client() as at_eu, us.cluster_client() as at_us:
        application = Application(eu, regions.networks["eu"].entry)
        with Counters({"eu": at_eu, "us": at_us}) as counters, application:
            wait(us, lambda: us.condition("Archived") == "True", "the standby archives")
            regions.follow("Rehearse with a switchover")
            wait(us, lambda: counters.are_at("us"), "us takes all writes")
            application.take_longest_wait_s()
        assert not counters.failure and not application.failure
        expected = {key: b"%d" % count for key, count in (counters.counts | application.counts).items()}
        wait(eu, lambda: {key: at_eu.get(key) for key in expected} == expected, "eu has every write")

        for network in regions.networks.values():
            network.cut()
        at_us.set("isolated", "lost")
        wait(eu, lambda: eu.blockers("SiteUnreachable"), "eu reports the outage")
        assert (eu.condition("Ready"), eu.status("sites")["lagSeconds"] >= 5) == ("True", True)
        assert try_increment(at_eu, "early") is None
        regions.follow("Recover from the loss of a site")
        assert at_eu.set("promoted", "kept")

        for network in regions.networks.values():
            network.cut(is_cut=False)
        regions.follow("Fail back")
        wait(us, lambda: us.condition("Ready") == "True", "us serves")
        assert at_us.set("back", "kept")
    expected |= {"promoted": b"kept", "back": b"kept"}
    for site in (us, eu):
        site.wait_until(lambda site=site: read_all_inside(site) == expected, TIMEOUT_S, "equal data")
    wait(us, lambda: "diverged-" in json.dumps(us.status("shards")), "the status lists the diverged writes")
    wait(us, lambda: us.condition("DataLost") == "True" and us.status("keptCopies"), "us reports the loss")
    assert len(us.status("keptCopies")) == 1

    copy = Deployment(us.platform, "copy", us.namespace)
    restore_archive(us, copy, store)
    copy.ca_file = regions.directory / "copy-ca.crt"
    copy.ca_file.write_bytes(copy.read_secret("copy-tls")["ca.crt"])
    assert "sites" not in copy.resource()["spec"]
    assert read_all_inside(copy) == expected


def read_all_inside(site: Deployment) -> dict[str, bytes]:
    with site.cluster_client() as client:
        return {key.decode(): client.get(key) for key in client.scan_iter()}
