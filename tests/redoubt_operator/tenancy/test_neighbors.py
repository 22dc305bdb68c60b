"""Labels, annotations, Secrets and slow resources of one namespace do not stop the work for another."""

import asyncio
import json

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from redoubt_operator.act.events import Recorder
from redoubt_operator.certificates.reading import read_certificate
from redoubt_operator.model import names
from redoubt_operator.model.names import Key
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import read_spec
from redoubt_operator.runtime.backup_controller import BackupController
from redoubt_operator.runtime.workqueue import Workqueue
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.certificate_secrets import members_secret, secret
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, PODS, world
from tests.redoubt_operator.tenancy.crd_fields import BACKUP, CANARY, TEXTS
from tests.redoubt_operator.tenancy.test_spec_text import OWN_PATH, written_files

ANNOTATIONS = [value for name, value in vars(names).items() if name.startswith("ANNOTATION_")]
ODD_TEXTS = (*TEXTS, "9" * 5000, "\u00b2", "[" * 4000)
HANG_S = 30


def backup_path(namespace):
    return f"/apis/redoubt.dev/v1alpha1/namespaces/{namespace}/redoubtbackups/one"


@pytest.mark.parametrize("text", ODD_TEXTS, ids=range(len(ODD_TEXTS)))
def test_text_in_the_annotations_of_any_object_stays_text(text):
    async def scenario():
        async with world({"shards": 1, "storage": {"size": "1Gi"}}) as w:
            await w.reconciler.reconcile(KEY)
            for stored in w.api.objects.values():
                stored["metadata"]["annotations"] = dict.fromkeys(ANNOTATIONS, text)
            for _ in range(2):
                await w.reconciler.reconcile(KEY)
            return w.api

    api = run(scenario())
    assert [path for _, path, _ in api.requests if not OWN_PATH.fullmatch(path)] == []
    assert CANARY not in json.dumps([list(written_files(api)), api.requests])


def test_a_label_cannot_give_a_cluster_more_shards_than_a_spec_can():
    async def scenario():
        async with world({"shards": 1}) as w:
            await w.reconciler.reconcile(KEY)
            w.api.objects[f"{PODS}/cache-0-1"]["metadata"]["labels"][names.LABEL_SHARD] = "100"
            await w.reconciler.reconcile(KEY)
            return w.api.objects[CLUSTER]["status"]["currentShards"]

    assert run(scenario()) == 1


@pytest.mark.parametrize("separator", ["\n", "\r", "\x85", "\u2028", "\u2029"])
def test_a_directive_with_any_line_break_is_dropped(separator):
    spec = read_spec({"config": {"timeout": f"1{separator}port 1", "maxclients": "50"}})
    assert (spec.config, len(spec.config_mistakes)) == ({"maxclients": "50"}, 1)


def test_input_that_takes_long_to_parse_is_refused_by_its_size():
    assert quantity.parse("9" * 1000) is None
    many = secret("own", tls_crt=b"-----BEGIN CERTIFICATE-----\n" * 1000)
    assert "more than" in read_certificate(many, "a").problem


@pytest.mark.parametrize(("damage", "problem"), [(0, "does not match"), (2, "damaged RSA key")])
def test_a_damaged_rsa_key_is_found_without_a_primality_test(damage, problem):
    own = rsa.generate_private_key(65537, 2048).private_numbers()
    numbers = own.p, own.q, own.d + damage, own.dmp1, own.dmq1, own.iqmp, own.public_numbers
    key = rsa.RSAPrivateNumbers(*numbers).private_key(unsafe_skip_rsa_key_validation=True)
    given = members_secret(1_700_000_000)
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    given["data"] |= secret("", tls_key=pem)["data"]
    assert problem in read_certificate(given, "a").problem


def test_the_slow_clusters_of_one_namespace_leave_workers_for_the_others():
    async def scenario():
        released, reconciled = asyncio.Event(), asyncio.Queue()

        async def work(key):
            if key.namespace == "slow":
                await released.wait()
            reconciled.put_nowait(key)

        queue = Workqueue(work, workers=8)
        slow = {Key("slow", f"c{number}") for number in range(20)}
        for key in slow:
            queue.add(key, is_fast=True)
        queue.add(KEY)
        queue.start()
        async with asyncio.timeout(HANG_S):
            assert await reconciled.get() == KEY
            released.set()
            assert {await reconciled.get() for _ in slow} == slow
        await queue.stop()

    run(scenario())


@pytest.mark.parametrize("trouble", ["annotation", "report", "slow"])
def test_the_backups_of_one_namespace_do_not_stop_those_of_another(trouble):
    api = FakeApi()
    for namespace in ("ns", "other"):
        api.put(backup_path(namespace), {"metadata": {"generation": 1}, "spec": BACKUP})
    ended = {"exitCode": 0, "message": "[" * 4000 if trouble == "report" else ""}
    pod = {
        "metadata": {
            "labels": {names.LABEL_APP: names.BACKUP_APP},
            "annotations": {names.ANNOTATION_ATTEMPT: "x" if trouble == "annotation" else "1"},
        },
        "status": {"containerStatuses": [{"name": names.BACKUP_CONTAINER, "state": {"terminated": ended}}]},
    }
    api.put(f"{PODS}/stray", pod)

    async def scenario():
        other_is_written = asyncio.Event()

        async def webhook():
            path = api.requests[-1][1]
            if path == f"{backup_path('other')}/status":
                other_is_written.set()
            elif path == f"{backup_path('ns')}/status" and trouble == "slow":
                await other_is_written.wait()

        api.gate = webhook
        async with serve(api) as kube, asyncio.timeout(HANG_S):
            controller = BackupController(kube, Recorder(kube, "test"), tuple, lambda: True, "x", Metrics())
            await controller.reconcile("")

    run(scenario())
    assert all("status" in api.objects[backup_path(namespace)] for namespace in ("ns", "other"))
