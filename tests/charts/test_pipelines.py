"""Flux's controllers and Helm install, change, break, revert, pause and uninstall without harm to the data.

The Flux objects are those of docs/how-to/gitops.md, with a Git server on loopback.
"""

import json
import shutil
import subprocess
import time

import pytest

from devcluster.cluster import DevCluster
from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.pytest_plugin import GO_TUNING
from testbed.flux import git_server, running_flux
from tests.charts.installation import CLUSTER_CHART, ROOT, SMALL, Installed, documents, resource
from tests.e2e.conftest import pod_uids
from tests.e2e.reverting import SURGE, plugin, wait_for_problem

# The first run builds the controllers.
pytestmark = [pytest.mark.cluster, pytest.mark.proof, pytest.mark.timeout(5400)]

FIRST = SMALL | SURGE
SECOND = FIRST | {"shards": 2}
MISTAKES = {
    "spec.image": {"image": "redoubt-server:missing"},
    "spec.storage.className": {"storage": {"size": "1Gi", "className": "missing"}},
}


class Flux:
    def __init__(self, installed, root, url):
        self.installed, self.root, self.url, self.kubectl = installed, root, url, installed.cluster.kubectl

    def git(self, *words, repository="shop.git"):
        author = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
        return subprocess.check_output(
            ["git", *author, *words], cwd=self.root / repository, text=True
        ).strip()

    def write(self, spec):
        (self.root / "shop.git/redoubt/demo.yaml").write_text(json.dumps(resource("demo", "shop", spec)))

    def install(self, spec):
        shutil.copytree(ROOT / "manifests", self.root / "redoubt.git/manifests")
        (self.root / "shop.git/redoubt").mkdir(parents=True)
        self.write(spec)
        for repository in ("redoubt.git", "shop.git"):
            for command in ("init -b main", "add .", "commit -m Start", "tag v0.1.0"):
                self.git(*command.split(), repository=repository)
        for one in documents("how-to/gitops.md"):
            if one["kind"] in ("GitRepository", "Kustomization"):
                self.installed.apply(json.loads(json.dumps(one).replace("https://git.example.com", self.url)))
        self.sync()

    def change(self, spec, *, works=True):
        self.write(spec)
        self.git("commit", "-am", "Change")
        self.sync(works=works)

    def revert(self):
        self.git("revert", "--no-edit", "HEAD")
        self.sync()

    def sync(self, *, works=True):
        """Reconcile now instead of after the interval, as `flux reconcile --with-source` does."""
        token, revision = f"at-{time.time_ns()}", f"main@sha1:{self.git('rev-parse', 'HEAD')}"
        for name in ("gitrepository/shop", "kustomization/shop-caches"):
            place = ("-n", "flux-system", name)
            self.kubectl("annotate", *place, "--overwrite", f"reconcile.fluxcd.io/requestedAt={token}")
            self.wait(place, f"jsonpath={{.status.lastHandledReconcileAt}}={token}")
        self.wait(place, f"jsonpath={{.status.last{'Applied' if works else 'Attempted'}Revision}}={revision}")
        self.wait(place, f"condition=Ready={works}")

    def wait(self, place, goal):
        self.kubectl("wait", *place, f"--for={goal}", "--timeout=600s", timeout_s=700)

    def remove_operator(self):
        self.kubectl("delete", "kustomization/redoubt-operator", "-n", "flux-system")


class Helm:
    WAIT = ("--wait", f"--timeout={TIMEOUT_S}s")

    def __init__(self, installed):
        self.installed = installed

    def install(self, spec):
        self.installed.install_operator()
        self.change(spec)

    def change(self, spec, *, works=True):
        wait = self.WAIT if works else ()
        self.installed.helm(
            "upgrade", "--install", "demo", str(CLUSTER_CHART), "-n", "shop", *wait, values=spec
        )

    def revert(self):
        self.installed.helm("rollback", "demo", "-n", "shop", *self.WAIT)

    def sync(self):
        self.change(SECOND)

    def remove_operator(self):
        self.installed.uninstall_operator()


@pytest.fixture(params=["helm", "flux"])
def pipeline(request, helm, tmp_path, tmp_path_factory):
    with DevCluster(nodes=3, state=tmp_path_factory.mktemp("pipeline"), variables=GO_TUNING) as cluster:
        cluster.kubectl("create", "namespace", "shop")
        if request.param == "helm":
            yield Helm(Installed(cluster, helm))
            return
        with git_server(tmp_path) as url, running_flux(cluster, tmp_path_factory.mktemp("flux")):
            yield Flux(Installed(cluster, helm), tmp_path, url)


def test_the_life_of_a_cluster_in_a_pipeline(pipeline):
    cluster = pipeline.installed.cluster
    demo = Deployment(cluster, "demo", "shop")
    data = {f"key:{number}": b"kept" for number in range(100)}
    pipeline.install(FIRST)
    demo.cluster_client().mset_nonatomic(data)

    ran = plugin(demo, "check", "-f", "-", manifest=resource("demo", "shop", SMALL | {"shards": 2}))
    assert "Effect: resharding" in ran.stdout and "spec.update.surge (removed)" in ran.stdout, ran
    pipeline.change(SECOND)
    demo.wait_shards(2)
    members = pod_uids(demo)
    for field, mistake in MISTAKES.items():
        pipeline.change(SECOND | mistake, works=False)
        wait_for_problem(demo, field)
        pipeline.revert()
        demo.wait_settled()

    annotate = ("annotate", "rdc/demo", "-n", "shop")
    cluster.kubectl(*annotate, "example.com/plain=1", "redoubt.dev/paused=true")
    cluster.kubectl(*annotate, "--field-manager=redoubt", "example.com/managed=1")
    assert plugin(demo, "pause", "demo").returncode == 0
    pipeline.sync()
    annotations = demo.resource()["metadata"]["annotations"]
    assert {"redoubt.dev/paused", "example.com/managed"} <= annotations.keys()
    assert ("example.com/plain" in annotations) == isinstance(pipeline, Helm)
    assert (plugin(demo, "resume", "demo").returncode, demo.condition("Paused")) == (0, "False")

    pipeline.remove_operator()
    demo.wait_until(lambda: not demo.operator_pods(), TIMEOUT_S, "the operator is gone")
    crds = cluster.read("/apis/apiextensions.k8s.io/v1/customresourcedefinitions")["items"]
    ours = [one["metadata"] for one in crds if one["spec"]["group"] == "redoubt.dev"]
    assert ["deletionTimestamp" in one for one in ours] == [False] * 4
    assert pod_uids(demo) == members
    assert demo.cluster_client().mget_nonatomic(list(data)) == list(data.values())
