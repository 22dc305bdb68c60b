"""Writes `tests/compatibility/<commit>/cluster/`: a RedoubtCluster that is made, serves and grows by a shard.

A devcluster runs the operator and the servers of the commit that is checked out. Each file has the objects as
the API server stores them, by path, and what every server answers to the operator's questions, by pod. See
`write_files.py` for how the script is run.
"""

from __future__ import annotations

import base64
import json
import tempfile
import time
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import redis

from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment
from tests.compatibility.contents import plain
from tests.compatibility.write_files import place

Json = dict[str, Any]

PLACE = "/api/v1/namespaces/default"
KINDS = (
    f"{PLACE}/pods",
    f"{PLACE}/persistentvolumeclaims",
    f"{PLACE}/services",
    f"{PLACE}/configmaps",
    f"{PLACE}/secrets",
    "/apis/policy/v1/namespaces/default/poddisruptionbudgets",
)
CLUSTER = "/apis/redoubt.dev/v1alpha1/namespaces/default/redoubtclusters/demo"
PASSWORD = b"sesame"
QUESTIONS = ("REDOUBT STATUS", "CLUSTER NODES", "CLUSTER GETSLOTMIGRATIONS", "CONFIG GET *")
SPEC: Json = {
    "shards": 2,
    "replicasPerShard": 1,
    "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
    "storage": {"size": "1Gi"},
    "config": {"maxmemory-clients": "10%", "hash-max-listpack-entries": "64"},
    "update": {"movesAtOnce": 1},
    "podTemplate": {"labels": {"team": "shop"}, "terminationGracePeriodSeconds": 20},
}


def look(deployment: Deployment) -> Json:
    """Return everything that an operator sees of the cluster now."""
    cluster = deployment.platform
    objects = {CLUSTER: cluster.read(CLUSTER)}
    for path in KINDS:
        found = cluster.read(f"{path}?labelSelector=redoubt.dev/cluster=demo")
        kind = {"apiVersion": found["apiVersion"], "kind": found["kind"].removesuffix("List")}
        objects |= {f"{path}/{one['metadata']['name']}": kind | one for one in found["items"]}
    for one in objects.values():
        one["metadata"].pop("managedFields", None)
    pods = {one["metadata"]["name"]: one["status"] for path, one in objects.items() if "/pods/" in path}
    addresses = {name: status["podIP"] for name, status in pods.items() if "podIP" in status}
    return {
        "objects": objects,
        "answers": {name: answers(deployment, address) for name, address in addresses.items()},
    }


def answers(deployment: Deployment, address: str) -> Json:
    """Return what a server answers to the operator's questions; nothing if it does not answer yet."""
    try:
        client = deployment.client(address)
        return {question: plain(client.execute_command(*question.split())) for question in QUESTIONS}
    except redis.exceptions.RedisError, OSError, RuntimeError:
        return {}


def catch(deployment: Deployment, is_wanted: Callable[[Json], bool]) -> Json:
    """Look again and again until the status is as wanted."""
    while True:
        seen = look(deployment)
        if is_wanted(seen["objects"][CLUSTER].get("status", {})):
            return seen
        time.sleep(0.1)


def is_half_made(status: Json) -> bool:
    """Say whether some servers have answered to the operator, and the slots are not served yet."""
    members = [one for shard in status.get("shards", ()) for one in shard.get("members", ())]
    return status.get("phase") == "Creating" and any("nodeId" in one for one in members)


def fill(deployment: Deployment) -> None:
    """Write enough for the moves to last."""
    client = deployment.cluster_client()
    for first in range(0, 40_000, 500):
        pipeline = client.pipeline()
        for number in range(first, first + 500):
            pipeline.set(f"key:{number}", "v" * 500)
        pipeline.execute()


def write(folder: Path, name: str, seen: Json) -> None:
    """Write what was seen, a line for each object and each server, under a password that is no secret."""
    states = {pod: bool(found) for pod, found in seen["answers"].items()}
    print(name, seen["objects"][CLUSTER]["status"].get("message"), states, flush=True)
    text = f'{{"objects": {laid_out(seen["objects"])},\n"answers": {laid_out(seen["answers"])}}}\n'
    secrets = [one["data"] for path, one in seen["objects"].items() if "/secrets/" in path]
    password = base64.b64decode(secrets[0]["password"])
    for stored in (value for data in secrets for value in data.values()):
        replaced = base64.b64decode(stored).replace(password, PASSWORD)
        text = text.replace(stored, base64.b64encode(replaced).decode())
    text = text.replace(password.decode(), PASSWORD.decode())
    if "member-keys" in text:  # The key derives from the password.
        from redoubt_operator.model.identity import key_id

        uid = seen["objects"][CLUSTER]["metadata"]["uid"]
        text = text.replace(*(key_id(uid, sha256(one).hexdigest()) for one in (password, PASSWORD)))
    (folder / f"{name}.json").write_text(text, encoding="ascii")


def laid_out(rows: Json) -> str:
    return (
        "{\n" + ",\n".join(f"{json.dumps(key)}: {json.dumps(value)}" for key, value in rows.items()) + "\n}"
    )


def main() -> None:
    """Make a cluster, serve, grow by a shard."""
    folder = place("cluster")
    with tempfile.TemporaryDirectory() as state, DevCluster(nodes=3, state=state) as cluster:
        # The operator of the test reads no Nodes, and would regroup members that were grouped by zone.
        cluster.kubectl("label", "nodes", "--all", "topology.kubernetes.io/zone-")
        deployment = Deployment(cluster)
        deployment.install_operator()
        deployment.apply(**SPEC)
        write(folder, "forming", catch(deployment, is_half_made))
        deployment.wait_ready(600)
        deployment.wait_synced(600)
        settled = {"type": "Reconciling", "status": "False"}
        write(
            folder,
            "formed",
            catch(
                deployment, lambda status: any(settled.items() <= one.items() for one in status["conditions"])
            ),
        )
        fill(deployment)
        deployment.apply(**SPEC | {"shards": 3})
        write(
            folder,
            "moving",
            catch(
                deployment, lambda status: any(one["state"] == "Moving" for one in status.get("moves", ()))
            ),
        )


if __name__ == "__main__":
    main()
