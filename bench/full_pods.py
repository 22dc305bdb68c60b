"""Run full, busy RedoubtClusters with default settings on a real node.

    REDOUBT_REALNODE=<directory> python -m bench.full_pods [--only cache]

Each workload has its own cluster with one replica and volumes. The exit code is 1 if a container was
OOM-killed, a replica needed several full syncs, or a copy lacks keys. `large` needs 20 GB of memory.
"""

from __future__ import annotations

import argparse
import os
import random
import sys
import time
from collections.abc import Callable
from typing import Any, Final

import redis

from bench.full_sync_memory import PodMemory, oom_kills
from bench.support.full_pods import SteadyWriter, back_up, check, fill, spec_of
from devcluster.deployment import Deployment
from devcluster.realnode import Realnode

STEP_S_MAX: Final = 1800
VOLUMES: Final = 20
VOLUME_SIZE: Final = "10Gi"
CACHE_VALUE_BYTES: Final = (400, 2000, 20_000, 300)
VECTOR_BYTES: Final = 4 * 1536
LARGE_KEYS: Final = 2_300_000
LARGE_VALUE_BYTES: Final = 1000
SHORT_KEYS: Final = 9_500_000
SHORT_VALUE_BYTES: Final = 48  # The server is then 85% full.


def master_of(deployment: Deployment) -> redis.Redis:
    return deployment.client(deployment.master_of(0)["status"]["podIP"], timeout_s=STEP_S_MAX)


def cache(deployment: Deployment) -> None:
    """Turn an LRU cache over once for each value size."""
    client = master_of(deployment)
    for size in CACHE_VALUE_BYTES:
        fill(client, f"{size}:", client.info("memory")["maxmemory"] * 3 // 2 // (size + 50), size, batch=0)
        print(f"  {client.dbsize()} entries of {size} bytes", flush=True)


def vectors(deployment: Deployment) -> None:
    """Add vectors until the server is full."""
    client, count = master_of(deployment), 0
    # Bytes below 64 form small, finite floats.
    finite = bytes(number % 64 for number in range(256))
    try:
        while True:
            vector = random.randbytes(VECTOR_BYTES).translate(finite)
            count += client.execute_command("VADD", "vectors", "FP32", vector, count, "NOQUANT")
    except redis.exceptions.OutOfMemoryError:
        print(f"  {count} vectors", flush=True)
    check(client.execute_command("VCARD", "vectors") == count, "acknowledged vectors are missing")


def scripts(deployment: Deployment) -> None:
    """Run scripts of 200,000 SETs until the server is 90% full."""
    client, count = master_of(deployment), 0
    while (memory := client.info("memory"))["used_memory"] < 0.9 * memory["maxmemory"]:
        fill(client, f"{count}:", 200_000, 100, batch=200_000)
        count += 200_000
    print(f"  {count} keys", flush=True)
    check(client.dbsize() == count, "acknowledged keys are missing")


def backup(deployment: Deployment) -> None:
    """Back up many short keys, and verify the backup in a temporary server."""
    fill(master_of(deployment), "key:", SHORT_KEYS, SHORT_VALUE_BYTES)
    check(back_up(deployment, STEP_S_MAX)["verifiedKeys"] == SHORT_KEYS, "the backup lacks keys")


def large(deployment: Deployment) -> None:
    """Take a 4Gi shard through its operations under 5,000 writes per second."""
    spec = deployment.resource()["spec"]
    fill(master_of(deployment), "key:", LARGE_KEYS, LARGE_VALUE_BYTES, batch=0)
    restored = Deployment(deployment.platform, "restored")
    source: dict[str, Any] = {}

    def change(**fields: Any) -> None:
        spec.update(fields)
        deployment.apply(**spec)
        deployment.wait_settled(STEP_S_MAX)
        deployment.wait_shards(spec["shards"], STEP_S_MAX)

    def restore() -> None:
        bootstrap = {"backup": {"name": source["name"], "store": {"claimName": deployment.name}}}
        restored.apply(**spec | {"replicasPerShard": 0, "bootstrap": bootstrap})
        restored.wait_ready(STEP_S_MAX)

    steps: dict[str, Callable[[], object]] = {
        "new replica": lambda: change(replicasPerShard=1),
        "rolling update": lambda: change(podTemplate={"annotations": {"example.com/revision": "2"}}),
        "resharding": lambda: change(shards=2),
        "verified backup": lambda: source.update(back_up(deployment, STEP_S_MAX)),
        "restore": restore,
    }
    try:
        for name, step in steps.items():
            with SteadyWriter(deployment, LARGE_KEYS, LARGE_VALUE_BYTES) as writer:
                step()
            print(f"  {name}: {writer.summary()}", flush=True)
        for each in (deployment, restored):
            keys = each.cluster_client().dbsize(target_nodes="primaries")
            check(keys == LARGE_KEYS, f"{each.name} has {keys} keys")
        check(not oom_kills(restored), "a restored member was OOM-killed")
    finally:
        restored.delete()


WORKLOADS: Final[dict[Callable[[Deployment], None], dict[str, Any]]] = {
    cache: spec_of("256Mi", memory={"evictionPolicy": "allkeys-lru"}),
    vectors: spec_of("256Mi"),
    scripts: spec_of("1Gi"),
    backup: spec_of("1Gi"),
    large: spec_of("4Gi", topology="Cluster", shards=1, replicasPerShard=0),
}


def run(deployment: Deployment, workload: Callable[[Deployment], None]) -> None:
    deployment.apply(**WORKLOADS[workload])
    deployment.wait_ready()
    deployment.wait_synced()
    # The members of `large` come and go.
    watched = [] if workload is large else [PodMemory(pod) for pod in deployment.pods()]
    syncs = master_of(deployment).info("stats")["sync_full"]
    for each in watched:
        each.start()
    try:
        workload(deployment)
        deployment.wait_synced(STEP_S_MAX)
    finally:
        for each in watched:
            each.stop()
            print(f"  {each.pod}: at most {each.resident_bytes >> 20} MiB of anonymous memory", flush=True)
    check(not oom_kills(deployment), "a member was OOM-killed")
    check(not watched or master_of(deployment).info("stats")["sync_full"] == syncs, "a replica synced again")


def main() -> int:
    names = {workload.__name__: workload for workload in WORKLOADS}
    parser = argparse.ArgumentParser(description="Run full, busy clusters on a real node.")
    parser.add_argument("--only", action="append", choices=names, help="Run this workload. Repeatable.")
    options = parser.parse_args()
    directory = os.environ.get("REDOUBT_REALNODE")
    if not directory:
        print("Set REDOUBT_REALNODE. Only a real node enforces memory limits in the kernel.")
        return 2
    node = Realnode(directory)
    node.restrict()
    node.offer_volumes(VOLUMES, VOLUME_SIZE)
    Deployment(node).install_operator()
    failures = 0
    for name in options.only or names:
        deployment, began = Deployment(node, name), time.monotonic()
        print(name, flush=True)
        try:
            run(deployment, names[name])
            print(f"  passed in {time.monotonic() - began:.0f} s", flush=True)
        except (RuntimeError, OSError, redis.RedisError) as error:
            failures += 1
            print(f"  FAILED: {error}", flush=True)
        finally:
            node.kubectl(
                "delete", f"redoubtbackup/{name}", f"pvc/{name}", "--ignore-not-found", "--wait=false"
            )
            deployment.delete()
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
