"""The operator takes over a cluster of an older one: it understands the status, and no pod is restarted.

`<commit>/cluster/*.json` is what operator and servers of that commit left behind (`write_cluster.py`): the
objects of the API, and each server's answers. The operator of today looks at exactly that.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from devcluster.kubelet.endpoints import endpoint_slice
from redoubt.resp.replies import OK
from redoubt_operator.model.names import Key
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import FakeServer, free_address, server
from tests.redoubt_operator.runtime.test_reconciler import World, world

Json = dict[str, Any]

KEY = Key("default", "demo")
CLUSTER = "/apis/redoubt.dev/v1alpha1/namespaces/default/redoubtclusters/demo"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
LOOKS = 4
# What changes who serves what; a new password or directive may be set.
UPHEAVALS = ("REDOUBT", "CLUSTER", "SHUTDOWN", "REPLICAOF", "FLUSHALL", "DEBUG")
QUESTIONS = {
    "REDOUBT STATUS",
    "REDOUBT LEASE",
    "CLUSTER NODES",
    "CLUSTER GETSLOTMIGRATIONS",
    "CLUSTER SLOT-STATS",
    "REDOUBT NOTIFY",
    "REDOUBT NOWAIT",
    "REDOUBT RESERVE",
}


class Taken:
    """An old cluster in front of today's operator."""

    def __init__(self, made: World, before: Json, servers: list[FakeServer]) -> None:
        self.made = made
        self.before = before
        self.servers = servers

    @property
    def status(self) -> Json:
        status: Json = self.made.api.objects[CLUSTER]["status"]
        return status

    def condition(self, status: Json, kind: str) -> Json:
        return next(one for one in status["conditions"] if one["type"] == kind)

    def losses(self) -> list[tuple[str, str]]:
        """Return the requests that create, evict or delete a pod, or delete a volume."""
        found = [(verb, path) for verb, path in self.made.api.writes if verb in ("POST", "DELETE")]
        return [(verb, path) for verb, path in found if "/pods" in path or "/persistentvolumeclaims/" in path]

    def upheavals(self) -> list[str]:
        """Return the commands that change who serves what."""
        asked = {" ".join(words[:2]) for each in self.servers for words in each.commands}
        return sorted(words for words in asked - QUESTIONS if words.startswith(UPHEAVALS))


def files(name: str) -> list[Any]:
    """Return that file of each commit."""
    found = sorted(Path(__file__).parent.glob(f"*/cluster/{name}.json"))
    return [pytest.param(path, id=f"{path.parent.parent.name}-{path.stem}") for path in found]


@asynccontextmanager
async def taken(path: Path) -> AsyncIterator[Taken]:
    """Let today's operator look at an old cluster several times."""
    text = path.read_text()
    for pod_ip in set(re.findall(r'"podIP": "([\d.]+)"', text)):
        text = re.sub(rf"(?<![\d.]){re.escape(pod_ip)}(?![\d.])", free_address(), text)
    seen = json.loads(text)
    async with world({}) as made, AsyncExitStack() as stack:
        for place, manifest in seen["objects"].items():
            made.api.put(place, manifest)
        for manifest in endpoint_slices(seen["objects"]):
            made.api.put(f"{SLICES}/{manifest['metadata']['name']}", manifest)
        servers = []
        for pod, answers in seen["answers"].items():
            if answers:
                address = seen["objects"][f"/api/v1/namespaces/default/pods/{pod}"]["status"]["podIP"]
                fake = await stack.enter_async_context(server(address))
                fake.replies = {
                    question.removesuffix(" *"): reply_of(answer) for question, answer in answers.items()
                }
                fake.replies |= {"AUTH": OK, "REDOUBT LEASE": OK}
                servers.append(fake)
        for _ in range(LOOKS):
            await made.reconciler.reconcile(KEY)
        yield Taken(made, seen["objects"][CLUSTER]["status"], servers)


def endpoint_slices(objects: Json) -> list[Json]:
    """Return what Kubernetes says of the Services: nobody had to keep it with the old cluster."""
    pods = [one for path, one in objects.items() if "/pods/" in path]
    return [endpoint_slice(one, pods) for path, one in objects.items() if "/services/" in path]


def reply_of(plain: Any) -> Any:
    """Turn what JSON has kept back into a reply."""
    if isinstance(plain, list):
        return [reply_of(each) for each in plain]
    return plain.encode("latin-1") if isinstance(plain, str) else plain


@pytest.mark.parametrize("path", files("formed"))
def test_a_cluster_that_serves_is_left_as_it_is(path: Path) -> None:
    async def scenario() -> None:
        async with taken(path) as cluster:
            assert cluster.losses() == []
            assert cluster.upheavals() == []
            for kind in ("Ready", "Reconciling", "Stalled", "SlotsCovered", "ReplicationHealthy", "DataLost"):
                after, before = (cluster.condition(one, kind) for one in (cluster.status, cluster.before))
                # Only the wording of messages may change between releases.
                assert after | {"message": ""} == before | {"message": ""}
            assert cluster.status.get("blockers", []) == []

    run(scenario())


@pytest.mark.parametrize("path", files("moving"))
def test_slot_migrations_continue_from_the_journal_of_a_released_operator(path: Path) -> None:
    async def scenario() -> None:
        async with taken(path) as cluster:
            assert cluster.losses() == []
            rows = [
                [(one["from"], one["to"], one["slots"]) for one in each["moves"]]
                for each in (cluster.before, cluster.status)
            ]
            assert rows[0] == rows[1]
            assert cluster.upheavals() == [], "what moves already is not begun again"

    run(scenario())


@pytest.mark.parametrize("path", files("forming"))
def test_a_creation_that_was_cut_off_is_ended(path: Path) -> None:
    async def scenario() -> None:
        async with taken(path) as cluster:
            assert cluster.losses() == []
            assert cluster.upheavals() == []
            assert [status["phase"] for status in (cluster.before, cluster.status)] == ["Creating", "Running"]
            assert cluster.condition(cluster.status, "Ready")["status"] == "True"

    run(scenario())
