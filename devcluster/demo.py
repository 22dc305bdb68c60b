"""Show a failover from start to finish: `make demo`.

The demo starts a control plane, installs the operator from manifests/, and creates a cluster of three shards.
It writes 100,000 keys with redis-py, kills a master under load, and reads back every acknowledged key. The
same manifests and commands work on any Kubernetes. `make demo KEEP=1` keeps the cluster and its console
running until Ctrl-C.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from typing import Final

from devcluster.cluster import DevCluster
from devcluster.deployment import REPOSITORY, Deployment
from devcluster.workloads.dataset import Dataset

KEYS: Final = 100_000
VALUE_BYTES: Final = 12
KILLED_SHARD: Final = 0
WRITING_BEFORE_KILL_S: Final = 1.0
WRITING_AFTER_KILL_S: Final = 3.0


def say(text: str = "") -> None:
    """Print a line immediately."""
    print(text, flush=True)


def headline(text: str) -> None:
    """Print the heading of the next step."""
    say(f"\n\033[1m== {text}\033[0m" if sys.stdout.isatty() else f"\n== {text}")


def show_shards(deployment: Deployment) -> None:
    """Print each member with its memory and evictions, as scraped now from its Prometheus endpoint."""
    head = f"{'SHARD':<6}{'POD':<12}{'ROLE':<9}{'STATE':<9}{'SLOTS':<13}"
    say(f"   {head}{'KEYS':>8}{'MEMORY':>12}{'OF MAX':>8}{'EVICTED':>9}")
    addresses = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in deployment.pods()}
    for shard in deployment.resource()["status"]["shards"]:
        for member in shard["members"]:
            metrics = deployment.scrape(addresses[member["pod"]])
            used, most = metrics["redis_memory_used_bytes"], metrics["redis_memory_max_bytes"]
            share = f"{used / most:.0%}" if most else "-"
            slots = shard["slots"] if member["role"] == "master" else ""
            say(
                f"   {shard['shard']:<6}{member['pod']:<12}{member['role']:<9}{member['state']:<9}{slots:<13}"
                f"{metrics['redis_db_keys']:>8,.0f}{used / 1_048_576:>8.1f} MiB{share:>8}"
                f"{metrics['redis_evicted_keys_total']:>9,.0f}"
            )


def show_failover(deployment: Deployment) -> int:
    """Kill a master under load and print the outcome. Return the number of lost keys."""
    victim = deployment.master_of(KILLED_SHARD)["metadata"]["name"]
    with deployment.writer(KILLED_SHARD) as writer, deployment.writer(1) as bystander:
        time.sleep(WRITING_BEFORE_KILL_S)
        killed = time.monotonic()
        deployment.platform.faults.kill(victim, deployment.namespace)
        say(f"   Killed {victim}, the master of shard {KILLED_SHARD}, with SIGKILL.")
        time.sleep(WRITING_AFTER_KILL_S)
    successor = deployment.master_of(KILLED_SHARD)["metadata"]["name"]
    say(f"   {successor} was promoted. Writes to the shard paused for {writer.longest_gap_s:.2f} s.")
    say(f"   For comparison, the longest write pause on shard 1 was {bystander.longest_gap_s:.2f} s.")
    deployment.wait_synced()
    say(f"   {victim} is a synced replica after {time.monotonic() - killed:.1f} s.")
    lost = len(deployment.missing_keys(writer)) + len(deployment.missing_keys(bystander))
    acknowledged = len(writer.acknowledged) + len(bystander.acknowledged)
    say(f"   Acknowledged writes: {acknowledged:,}. Lost: {lost}.")
    return lost


def play(cluster: DevCluster) -> int:
    """Run the demo on a running devcluster, and return the exit code."""
    deployment = Deployment(cluster)
    headline("Installing the operator from manifests/")
    began = time.monotonic()
    deployment.install_operator()
    say(f"   Installed the CRDs, RBAC and the operator in {time.monotonic() - began:.1f} s.")

    headline("Creating a cluster: kubectl apply -f manifests/samples/cluster.yaml")
    began = time.monotonic()
    cluster.kubectl("apply", "-f", str(REPOSITORY / "manifests" / "samples" / "cluster.yaml"))
    deployment.wait_ready()
    say(f"   Ready after {time.monotonic() - began:.1f} s: 3 masters, 3 replicas, 16384 slots.")
    say(cluster.kubectl("get", "rdc"))
    say(cluster.kubectl("get", "pods", "-L", "redoubt.dev/shard,redoubt.dev/role", "-o", "wide"))

    headline(f"Writing {KEYS:,} keys with redis-py's RedisCluster")
    client, dataset = deployment.cluster_client(), Dataset(KEYS, VALUE_BYTES, "demo")
    began = time.monotonic()
    dataset.write(client)
    took_s = time.monotonic() - began
    say(f"   Wrote the keys in {took_s:.1f} s ({KEYS / took_s:,.0f} keys/s).")

    headline("Killing a master while clients write")
    lost = show_failover(deployment)
    lost += dataset.lost(client)
    client.close()
    say(f"   Verified all {KEYS:,} keys. Acknowledged keys missing: {lost}.")

    headline("Cluster status")
    deployment.wait_ready()
    show_shards(deployment)
    failover = deployment.resource()["status"]["lastFailover"]
    way = f"{failover['from']} -> {failover['to']}"
    say(f"   Last failover: {way}. The operator observed {failover['unavailableSeconds']} s of downtime.")
    say("\n" + cluster.kubectl("get", "rdc"))
    return 1 if lost else 0


def keep(cluster: DevCluster) -> None:
    """Keep the cluster running until Ctrl-C."""
    headline("The cluster keeps running until you press Ctrl-C")
    say(f"   Console: {Deployment(cluster).console()}")
    say(f"   To use kubectl in another shell, run:\n{cluster.shell_line}")
    try:
        signal.pause()
    except KeyboardInterrupt:
        say()


def main() -> int:
    """Start a devcluster, run the demo, and remove the devcluster."""
    began = time.monotonic()
    cluster = DevCluster(nodes=3)
    if cluster.is_running:  # The demo would kill one of its masters and then delete it.
        print(
            f"A devcluster is already running in {cluster.state.root}. Stop it with `.venv/bin/python -m "
            "devcluster down`, or set REDOUBT_DEVCLUSTER to another directory.",
            file=sys.stderr,
        )
        return 1
    headline("Starting a local Kubernetes control plane (downloaded once, then cached)")
    for number in (signal.SIGTERM, signal.SIGHUP):  # Stop the cluster, as after Ctrl-C.
        signal.signal(number, signal.default_int_handler)
    try:
        cluster.up()
        code = play(cluster)
        if os.environ.get("KEEP"):
            keep(cluster)
    except RuntimeError as error:
        print(f"\nThe demo failed: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("\nInterrupted. Stopping the control plane.", file=sys.stderr)
        return 128 + signal.SIGINT
    finally:
        cluster.down()
    is_compiled = os.environ.get("REDOUBT_COMPILED") == "1"
    build = (
        "compiled server"
        if is_compiled
        else "interpreted server. Run `make compiled` to use the faster build"
    )
    say(f"\nDone in {time.monotonic() - began:.0f} s with the {build}.")
    return code


if __name__ == "__main__":
    sys.exit(main())
