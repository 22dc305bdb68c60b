"""The operator's Roles grant what the code asks for, and nothing that it does not.

Every kind of call is made once, by the parts that make it, against a small API server that keeps a list. The
list is compared, role by role, with manifests/rbac.yaml and with the chart. An action that is not carried out
here fails the test, so that none can need a right of its own unseen.
"""

from __future__ import annotations

import asyncio
import json
import re
from dataclasses import fields
from pathlib import Path
from typing import Any, get_args

import pytest
import yaml

from redoubt_operator.act import adoption, events
from redoubt_operator.act.events import Recorder
from redoubt_operator.act.execute import Executor
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import NODES
from redoubt_operator.model.actions import (
    Action,
    AnnotatePod,
    ApplyObject,
    CreateClaim,
    CreatePod,
    CreateSecret,
    DeleteBudget,
    DeleteClaim,
    DeletePod,
    DeleteService,
    LabelPod,
    PatchClaim,
    PatchMetadata,
    PublishConnection,
    RecordEvent,
    ReplacePassword,
    ResizePod,
    RestoreCa,
    RestoreCertificate,
    RetainCa,
    ServerAction,
    SignAuthority,
    StoreCertificate,
    StorePasswords,
)
from redoubt_operator.model.connection import Connection, Endpoint
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import Claim, ClusterMeta, Pod, Unknown
from redoubt_operator.observe.node_claims import NodeClaims
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.projection import cluster_meta
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.observe.secret_watch import SecretWatch
from redoubt_operator.observe.stranded_volumes import stranded_volumes
from redoubt_operator.plan.manifests import objects, pods
from redoubt_operator.plan.manifests.job_pods import archive_pod
from redoubt_operator.plan.network.gateway import tls_route
from redoubt_operator.plan.network.services import services
from redoubt_operator.plan.tls.cert_manager import certificate
from redoubt_operator.resource.archive import Archive
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.runtime import watches
from redoubt_operator.runtime.backup_controller import BackupController
from redoubt_operator.runtime.leader_election import Election
from redoubt_operator.runtime.namespaces import Namespaces
from redoubt_operator.runtime.reconciler import Reconciler
from redoubt_operator.runtime.scale_target import prepare_scale_target
from redoubt_operator.runtime.settings import LeaseTimes
from redoubt_operator.runtime.user_controller import UserController
from redoubt_operator.runtime.workqueue import Workqueue
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import FakeApi, run, serve

ROOT = Path(__file__).resolve().parents[2]
MANIFEST = ROOT / "manifests" / "rbac.yaml"
CHART = ROOT / "charts" / "redoubt-operator"
VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
CLUSTER = "/apis/redoubt.dev/v1alpha1/namespaces/ns/redoubtclusters/cache"
CORE = "/api/v1/namespaces/ns"
WHY = "the test wants it"

# The role, then group, resource and verb.
Right = tuple[str, str, str, str]
CLUSTERS, OF_NODES, OF_LEASE = "clusters", "nodes", "the operator's own namespace"


# The plugin OwnerReferencesPermissionEnforcement asks for these rights, so no request shows them.
FOR_OWNER_REFERENCES: set[Right] = {
    (CLUSTERS, one.api_version.rpartition("/")[0], one.plural, "delete") for one in adoption.KINDS.values()
}


def charted() -> str:
    """Return the chart's roles without helm: their rules stand there literally, or in a file of their own."""
    rules = json.dumps(yaml.safe_load((CHART / "files" / "rules.yaml").read_text()))
    lines = (CHART / "templates" / "rbac.yaml").read_text().splitlines()
    text = "\n".join(line for line in lines if not line.startswith("{{"))
    text = re.sub(r"\{\{-? \$rules [^}]*\}\}", lambda _: rules, text)
    return re.sub(r"\{\{[^}]*\}\}", "redoubt-operator", text)


def granted(text: str) -> set[Right]:
    """Return everything that the roles of these manifests allow."""
    found = set()
    for one in yaml.safe_load_all(text):
        if not one or "rules" not in one:
            continue
        name = one["metadata"]["name"]
        is_of_lease = one["kind"] == "Role" and not name.endswith("-clusters")
        role = OF_NODES if name.endswith("-nodes") else OF_LEASE if is_of_lease else CLUSTERS
        found |= {
            (role, group, resource, verb)
            for rule in one["rules"]
            for group in rule["apiGroups"]
            for resource in rule["resources"]
            for verb in rule["verbs"]
        }
    return found


def right(method: str, path: str) -> Right:
    """Return the right that Kubernetes asks for before it answers a request."""
    parts = path.strip("/").split("/")
    group, rest = ("", parts[2:]) if parts[0] == "api" else (parts[1], parts[3:])
    rest = rest[2:] if rest[0] == "namespaces" else rest
    resource = "/".join([rest[0], *rest[2:]])
    verb = VERBS.get(method) or ("get" if len(rest) > 1 else "list")
    return role_of(resource), group, resource, verb


def role_of(resource: str) -> str:
    """Return the role that a right belongs to."""
    if resource in ("nodes", "nodeclaims", "persistentvolumes"):
        return OF_NODES
    return OF_LEASE if resource == "leases" else CLUSTERS


def watched(kube: Kube) -> set[Right]:
    """Return what kopf lists and watches for our handlers."""
    waker = watches.Waker(Workqueue(lambda _: asyncio.sleep(0), 1), lambda _: [])
    registry = watches.registry(waker, kube, watch_nodes=True)
    selectors = registry._watching.get_all_selectors()
    return {
        (role_of(plural), one.group or "", plural, verb)
        for one in selectors
        for plural in [str(one.plural or one.any_name)]
        for verb in ("list", "watch")
    }


def test_the_roles_grant_exactly_the_permissions_that_the_operator_uses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(events, "WRITTEN_EVERY_S", 0.0)
    asked: set[Right] = set()
    done: set[type[Any]] = set()

    async def scenario() -> None:
        api = FakeApi()
        api.put(CLUSTER, {"spec": {"shards": 1}})
        async with serve(api) as kube:
            await use_everything(api, kube, done)
            await serve_autoscaler(api, kube)
            pending = Pod("cache-0-0", "uid", "1", 0, 0, unschedulable="no node fits", claim="data")
            await stranded_volumes(kube, (pending,), (Claim("data", "uid", "1", 0, 0, volume="pv"),))
            node = {"metadata": {"ownerReferences": [{"kind": "NodeClaim", "name": "pool-1"}]}}
            await NodeClaims(kube).is_drifted(node, 0.0)
            asked.update(watched(kube))
        asked.update(right(method, path) for method, path, _ in api.requests)

    run(scenario())
    others = set(get_args(Action.__value__)) - {ServerAction}
    assert done == {one for one in others if "target" not in {field.name for field in fields(one)}}
    assert asked | FOR_OWNER_REFERENCES == granted(MANIFEST.read_text()) == granted(charted())


def test_the_manual_gives_a_reason_for_each_right() -> None:
    text = (ROOT / "docs" / "reference/operator-configuration.md").read_text()
    page = text.partition("## RBAC permissions of the operator\n")[2]
    rows = [row.split("|")[1:3] for row in page.splitlines() if row.startswith("| `")]
    told = {
        (resource, verb)
        for resources, verbs in rows
        for resource in re.findall("`([a-z/]+)`", resources)
        for verb in re.findall("`([a-z]+)`", verbs)
    }
    assert told == {(resource, verb) for _, _, resource, verb in granted(MANIFEST.read_text())}


def test_secrets_are_never_listed_and_nothing_may_be_done_to_all_kinds() -> None:
    """Whoever may list or watch Secrets has the content of every one."""
    for text in (MANIFEST.read_text(), charted()):
        rights = granted(text)
        assert {verb for _, _, resource, verb in rights if resource == "secrets"} == {
            "get",
            "create",
            "patch",
            "delete",
        }
        assert not [one for one in rights if "*" in one]


SECRET_ACTIONS = (
    ReplacePassword("1", WHY),
    *(SignAuthority(version, WHY) for version in ("", "1")),
    StoreCertificate("cache-ca", "1", "", WHY, is_signed=True),
    RestoreCertificate(WHY),
    RestoreCa("1", WHY),
    RetainCa("1", "", outlives_cluster=True, because=WHY),
    PublishConnection(Connection(Endpoint("cache")), "", WHY),
)
ASKING: dict[str, Any] = {
    "storage": {"size": "1Gi"},
    "tls": {"mode": "Allowed", "issuerRef": {"name": "ours"}},
    "expose": {"type": "Gateway", "gateway": {"name": "edge", "domain": "redis.example.com"}},
}


def applied(spec: ClusterSpec, meta: ClusterMeta, service: Any) -> list[dict[str, Any]]:
    """Return one object of each kind that the operator applies; the route belongs to this Service."""
    assert spec.tls.issuer_ref is not None and spec.expose is not None and spec.expose.gateway is not None
    own = [
        *services(spec, meta, {}, {}),
        objects.config_map(spec, meta),
        objects.disruption_budget(meta, 0, 1),
    ]
    own.append(certificate(spec.tls.issuer_ref, meta, ("cache",)))
    return [dict(one) for one in (*own, tls_route(spec.expose.gateway, meta, service))]


async def use_everything(api: FakeApi, kube: Kube, done: set[type[Any]]) -> None:
    """Lead, look, and carry out each kind of action on an object, the second time on what exists."""
    await kube.request("GET", NODES, query=[("limit", "1")])  # as main.py asks whether it may
    election = Election(kube, "ns", "me", LeaseTimes(retry_s=0.01))
    await election.acquire()
    await election.release()

    async def serve_all(_: frozenset[str]) -> None:
        return None

    await Namespaces(kube, ("ns",), lambda *_: None, serve_all).check()

    metrics, links = Metrics(), ConnectionPool(lambda _: None)
    monitor = Monitor(metrics, lambda _: None)
    observer = Observer(kube, links, monitor, watch_nodes=True)
    executor = Executor(
        kube, links, Recorder(kube, "test"), metrics, lambda: True, lambda action, _: done.add(type(action))
    )
    reconciler = Reconciler(kube, links, monitor, observer, executor, metrics, lambda: 1, lambda: 0.0)
    await reconciler.reconcile(Key("ns", "cache"))
    placed = api.objects[f"{CORE}/pods/cache-0-0"]
    placed["spec"]["nodeName"], placed["metadata"]["creationTimestamp"] = "node-1", "2020-01-01T00:00:00Z"
    placed["status"] = {"conditions": [{"type": "Ready", "status": "True"}]}

    manifest: dict[str, Any] = api.objects[CLUSTER]
    spec, meta = read_spec(ASKING), cluster_meta(manifest)
    assert isinstance(spec, ClusterSpec)
    wanted = applied(spec, meta, api.objects[f"{CORE}/services/cache"])
    claim = objects.claim(spec, meta, 0, 0)
    for changed in ("once", "again"):
        look = await observer.observe(manifest, spec, 1)
        for one in wanted:
            one["metadata"]["labels"]["changed"] = changed
        record = look.seen.passwords
        assert record is not None and not isinstance(record, Unknown)
        await executor.run(
            [
                *(ApplyObject(one, WHY) for one in wanted),
                CreateClaim(claim, WHY),
                CreatePod(pods.pod(spec, meta, 0, 0, ""), WHY),
                RecordEvent("Normal", "Test", WHY),
            ],
            look,
        )
    # Each in a run of its own: what fails ends its lane, and nothing here fits what it is asked for.
    for action in (
        *(change("cache-0-0", "uid", {}, WHY) for change in (LabelPod, AnnotatePod)),
        ResizePod("cache-0-0", "uid", {}, "revision", WHY),
        PatchClaim("data-cache-0-0", "uid", "1", {}, WHY),
        PatchMetadata(claim, WHY),
        CreatePod(archive_pod("cache", meta.uid, "ns", spec, Archive(), [], 1, "image"), WHY),
        DeleteClaim("data-cache-0-0", "uid", "1", WHY),
        DeleteBudget("cache-0", "uid", WHY),
        DeleteService("cache-external-0-0", "uid", WHY),
        DeletePod("cache-0-0", "uid", "1", WHY, uses_eviction=True),
        DeletePod("cache-0-1", "uid", "1", WHY),
        StorePasswords(record.record, "1", outlives_cluster=False, because=WHY),
        CreateSecret(objects.auth_secret(meta), WHY),
        *SECRET_ACTIONS,
    ):
        await executor.run([action], look)
    await keep_backups(api, kube)
    api.put(CLUSTER.replace("redoubtclusters", "redoubtusers"), {"spec": {"clusterName": "other"}})
    await UserController(kube, lambda: ("ns",), lambda: True, lambda _: None).reconcile()
    watch = SecretWatch(kube, lambda _: None)
    watch.record(Key("ns", "cache"), {"app-password": ""})
    await watch.compare()
    links.close()


async def serve_autoscaler(api: FakeApi, kube: Kube) -> None:
    scaled = {"spec": {"scaleTargetRef": {"kind": "RedoubtCluster", "name": "cache"}}}
    api.put("/apis/autoscaling/v2/namespaces/ns/horizontalpodautoscalers/cache", scaled)
    api.put(CLUSTER, {"spec": {}})
    await prepare_scale_target(kube, Key("ns", "cache"), api.objects[CLUSTER])


async def keep_backups(api: FakeApi, kube: Kube) -> None:
    """Have a schedule make a backup, and delete one whose data are gone."""
    place = "/apis/redoubt.dev/v1alpha1/namespaces/ns"
    spec = {"clusterName": "cache", "store": {"claimName": "backups"}}
    labels = {"redoubt.dev/schedule": "often"}
    for name, status in (("old", {"phase": "Complete"}), ("new", {"phase": "Complete", "deleted": ["old"]})):
        found = {"metadata": {"labels": labels}, "status": {"finishedAt": "2020-01-01T00:00:00Z", **status}}
        api.put(f"{place}/redoubtbackups/{name}", {"kind": "RedoubtBackup", "spec": spec, **found})
    often = {"spec": {"schedule": "* * * * *", "backup": spec}, "kind": "RedoubtBackupSchedule"}
    often["status"] = {"lastScheduledAt": "2020-01-01T00:00:00Z"}
    api.put(f"{place}/redoubtbackupschedules/often", often)
    keeper = BackupController(kube, Recorder(kube, "test"), lambda: ("ns",), lambda: True, "image", Metrics())
    await keeper.reconcile("ns")
    await keeper.reconcile("ns")
    left = [path.rpartition("/")[2] for path in api.objects if "/redoubtbackups/" in path]
    assert "old" not in left and "new" in left and len(left) == 2
