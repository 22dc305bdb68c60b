"""Text in any string field of a stored resource stays text in the operator's requests and files.

The fake API server validates nothing, like one that stored the resource under an older CRD.
"""

import base64
import json
import re

import pytest

from redoubt_operator.act.events import Recorder
from redoubt_operator.runtime.backup_controller import BackupController
from redoubt_operator.runtime.user_controller import UserController
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import run, serve
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, PODS, world
from tests.redoubt_operator.tenancy.crd_fields import CANARY, TEXTS, VALID_SPECS, crd_fields

FIELDS = list(crd_fields())
LOOT = base64.b64encode(b"the secret of another tenant").decode()
OWN_PATH = re.compile(r"/(api|apis/[-.a-z0-9]+)/v\w+/namespaces/ns/[a-z]+(/[a-z0-9][-.a-z0-9]*(/status)?)?")
# These fields name something outside Kubernetes. Kubernetes itself accepts any scheduler name.
NO_REFERENCES = {"commonName", "masterName", "schedulerName"}
READY = {
    "podIP": "127.0.0.1",
    "conditions": [{"type": "Ready", "status": "True"}],
    "containerStatuses": [{"name": "server", "state": {"running": {}}}],
}


async def reconciled(field, text):
    """Store a resource, run its controller, and return the API server."""
    is_cluster = field.plural == "redoubtclusters"
    async with world(field.spec_with(text) if is_cluster else VALID_SPECS["redoubtclusters"][1]) as w:
        w.api.put(f"/api/v1/namespaces/other/secrets/{CANARY}", {"data": {"password": LOOT}})
        w.api.put("/api/v1/namespaces/ns/secrets/chaos", {"data": {"password": "b3du"}})
        if is_cluster:
            for _ in range(3):  # The password, its record, and the files that derive from the record.
                await w.reconciler.reconcile(KEY)
            return w.api
        labels = {"redoubt.dev/cluster": "cache"}
        w.api.put(f"{PODS}/cache-0-0", {"metadata": {"labels": labels}, "status": READY})
        metadata = {"generation": 1, "creationTimestamp": "2024-01-01T00:00:00Z"}
        resource = {"kind": field.kind, "metadata": metadata, "spec": field.spec_with(text)}
        w.api.put(f"/apis/redoubt.dev/v1alpha1/namespaces/ns/{field.plural}/one", resource)
        async with serve(w.api) as kube:
            backups = BackupController(kube, Recorder(kube, "test"), tuple, lambda: True, "image", Metrics())
            await backups.reconcile("ns")
            await UserController(kube, lambda: ["ns"], lambda: True, lambda _: None).reconcile()
        return w.api


def written_files(api):
    for body in filter(None, api.bodies):
        for content in filter(None, (body.get("data") or {}).values()):
            yield content if body.get("kind") == "ConfigMap" else base64.b64decode(content).decode()


@pytest.mark.slow
@pytest.mark.parametrize("field", [one for one in FIELDS if not one.is_deprecated], ids=str)
def test_text_in_a_field_changes_no_request_and_adds_no_line_to_a_file(field):
    for text in TEXTS:
        api = run(reconciled(field, text))
        assert any(f"/{field.plural}/" in path for _, path in api.writes), "the resource gets a status"
        assert [path for _, path, _ in api.requests if not OWN_PATH.fullmatch(path)] == []
        assert [query for *_, query in api.requests if CANARY in str(query) or "watch" in query] == []
        assert LOOT not in json.dumps(api.bodies)
        lines = [line for content in written_files(api) for line in content.splitlines()]
        assert [line for line in lines if line.startswith(CANARY)] == []


def is_reference(field):
    *owners, name = field.names
    is_named = name.endswith(("Name", "Namespace")) or name in ("secretKey", "namespace")
    is_in_reference = name == "name" and owners[-1] in ("issuerRef", "gateway", "backup")
    return (is_named or is_in_reference) and name not in NO_REFERENCES


@pytest.mark.parametrize("field", list(filter(is_reference, FIELDS)), ids=str)
def test_the_crd_accepts_only_a_name_in_a_reference(field):
    pattern = field.schema.get("pattern", "")
    assert [text for text in (*TEXTS, "shared/redis-password", "a b") if re.search(pattern, text)] == []
    assert re.search(pattern, "my-cache-1")


@pytest.mark.parametrize(
    ("mistake", "path"),
    [
        ({"auth": {"secretName": "shared/redis-password"}}, "spec.auth.secretName"),
        ({"users": [{"name": "app", "passwordSecretName": TEXTS[0]}]}, "spec.users[0].passwordSecretName"),
    ],
)
def test_a_stored_cluster_with_a_bad_name_gets_a_blocker_and_is_still_repaired(mistake, path):
    async def scenario():
        async with world({"shards": 1}) as w:
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            stored = w.api.objects[CLUSTER]
            stored["spec"] |= mistake
            stored["status"]["lastValidSpec"] = json.dumps(stored["spec"])  # As an older operator left it.
            del w.api.objects[f"{PODS}/cache-0-1"]
            await w.reconciler.reconcile(KEY)
            assert len(w.pods()) == 2
            return w.api.objects[CLUSTER]["status"]

    status = run(scenario())
    [blocker] = [one for one in status["blockers"] if one["reason"] == "InvalidReference"]
    assert path in blocker["evidence"]
    assert [one["reason"] for one in status["conditions"] if one["type"] == "Stalled"] == ["InvalidReference"]
