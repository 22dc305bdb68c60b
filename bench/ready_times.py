"""Measure the delay between serving clients and the Ready condition.

    python -m bench.ready_times [--creations 30] [--deletions 10] [--compiled] [--write FILE]

The benchmark covers new clusters and clusters whose Pods were all deleted. A cluster serves when redis-py's
cluster client can write to every master, and all masters are current Pods. When Ready becomes True, the first
connection to the Service must succeed.

The exit code is 1 if Ready was more than a second late or the Service refused. The run starts its own
devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import argparse
import sys
import time
from contextlib import ExitStack
from typing import Final

import redis

from bench.support.platforms import platform, read_options
from bench.support.report import STARTUP, Report, where
from devcluster.deployment import CLIENT_PORT, THREE_SHARDS, Deployment

LATE_S: Final = 1.0
LIMIT_S: Final = 120.0
POLL_INTERVAL_S: Final = 0.05
KEYS: Final = 60  # Enough to reach each of three masters.


def is_serving(deployment: Deployment, gone: set[str]) -> bool:
    """Return whether clients can write to every master, and no master's UID is in `gone`."""
    pods = [pod for pod in deployment.pods() if pod["metadata"]["uid"] not in gone]
    hosts = {pod["status"].get("podIP") for pod in pods} - {None}
    if len(hosts) < len(pods) or not pods:
        return False
    try:
        client = redis.RedisCluster(host=min(hosts), port=CLIENT_PORT, password=deployment.password)
        try:
            for number in range(KEYS):
                client.set(f"serving:{number}", "yes")
            return {node.host for node in client.get_primaries()} <= hosts
        finally:
            client.close()
    except redis.exceptions.RedisError, redis.exceptions.RedisClusterException, OSError, RuntimeError:
        return False


def seconds_late(deployment: Deployment, gone: set[str]) -> tuple[float, str]:
    """Return the delay from serving to Ready, and the condition's messages during the delay."""
    deadline = time.monotonic() + LIMIT_S
    while not is_serving(deployment, gone):
        if time.monotonic() > deadline:
            raise TimeoutError(f"{deployment.name} did not serve within {LIMIT_S} s")
        time.sleep(POLL_INTERVAL_S)
    serves_since = time.monotonic()
    awaited: dict[str, None] = {}  # An ordered set.
    while (info := deployment.condition_and_message("Ready"))[0] != "True":
        awaited[info[1]] = None
        if time.monotonic() > deadline:
            raise TimeoutError(f"{deployment.name} serves, but was not Ready within {LIMIT_S} s: {info[1]}")
        time.sleep(POLL_INTERVAL_S)
    return time.monotonic() - serves_since, ", then ".join(awaited)


def service_answers(deployment: Deployment) -> bool:
    """Connect to the Service once, as an application that waited for Ready would."""
    place = f"/api/v1/namespaces/{deployment.namespace}/services/{deployment.name}"
    address = deployment.platform.read(place)["spec"]["clusterIP"]
    try:
        return bool(deployment.client(address).ping())
    except redis.exceptions.RedisError:
        return False


def main() -> int:
    """Create clusters and delete their Pods. Return 1 if Ready came too late or too early."""
    parser = argparse.ArgumentParser(
        description="Measure the delay between serving clients and the Ready condition."
    )
    parser.add_argument("--creations", type=int, default=30, help="Number of clusters to create.")
    parser.add_argument("--deletions", type=int, default=10, help="Number of times to delete all Pods.")
    options = read_options(parser)
    report = Report(STARTUP, options.write, where())
    refused = 0

    def measure(deployment: Deployment, gone: set[str], label: str) -> float:
        late_s, awaited = seconds_late(deployment, gone)
        answers = service_answers(deployment)
        report.say(
            f"  {label}: Ready {late_s:.2f} s after serving{'' if answers else ', and its Service refused'}"
            f"{f' ({awaited})' if late_s > LATE_S else ''}"
        )
        nonlocal refused
        refused += not answers
        return late_s

    with ExitStack() as resources:
        installed = platform(resources)
        created, deleted = [], []
        for number in range(options.creations):
            deployment = Deployment(installed, f"new-{number}")
            deployment.apply(**THREE_SHARDS)
            created.append(measure(deployment, set(), f"creation {number}"))
            deployment.delete()
        deployment = Deployment(installed, "emptied")
        deployment.apply(**THREE_SHARDS)
        deployment.wait_ready()
        for number in range(options.deletions):
            deployment.wait_synced()
            gone = {pod["metadata"]["uid"] for pod in deployment.pods()}
            selector = f"redoubt.dev/cluster={deployment.name}"
            installed.kubectl("delete", "pods", "-n", deployment.namespace, "-l", selector, "--wait=false")
            deleted.append(measure(deployment, gone, f"deletion {number}"))
        deployment.delete()
    for what, times in (("New cluster", created), ("All Pods deleted", deleted)):
        if times:
            report.times(f"{what}: first write to Ready", times)
    report.figure("Service connections refused at Ready", str(refused))
    report.close()
    return 1 if refused or max([*created, *deleted], default=0.0) > LATE_S else 0


if __name__ == "__main__":
    sys.exit(main())
