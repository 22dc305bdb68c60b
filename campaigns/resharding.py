"""Reshard a cluster under load, and kill the operator and a random server during slot migration.

    python -m campaigns resharding [--rounds 20] [--seed N] [--compiled]

Each round switches `spec.shards` between 3 and 4, with a writer on every shard. When slots start to migrate,
the leading operator and a random server receive SIGKILL, in random order and after random pauses. The round
ends when the cluster has settled and the acknowledged keys have been read back. Client errors are recorded
but allowed, because a kill is not planned maintenance.

The exit code is 1 if an acknowledged key was lost or a round did not settle. The run starts its own
devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import time
from contextlib import ExitStack, suppress
from random import Random
from typing import Final

from bench.support.platforms import read_options
from campaigns.runner import campaign_parser, run_rounds
from devcluster.deployment import OPERATOR_NAMESPACE, RESHARDING_SPEC, Deployment
from devcluster.workloads.dataset import Dataset
from devcluster.workloads.shard_writer import Writer

SHARDS: Final = (3, 4)
# Enough keys for a migration to outlast the pauses before the kills.
KEYS: Final = 60_000
VALUE_BYTES: Final = 500
WARMUP_S: Final = 0.5
# The longest pause before each of the two kills.
PAUSE_MAX_S: Final = 1.5
BEGIN_LIMIT_S: Final = 90
SETTLE_LIMIT_S: Final = 240
TITLE: Final = "Resharding with failures"


def main() -> int:
    """Run the campaign, and return the exit code."""
    description = "Reshard a cluster under load while the operator and a server are killed."
    options = read_options(campaign_parser(description, rounds=20))
    rounds, report, is_settled = run_rounds(ReshardingRounds, "kills", options, TITLE)
    report.times("Change of `spec.shards` until the cluster is stable", rounds.settle_s or [0.0])
    report.say(f"acknowledged keys lost: {len(rounds.lost)}, redis-py errors: {len(rounds.errors)}")
    report.close()
    return 1 if rounds.lost or not is_settled else 0


class ReshardingRounds:
    """Resharding rounds on one RedoubtCluster. Call `begin` once, then `run` for each round."""

    def __init__(self, deployment: Deployment, random: Random, keys: int = KEYS) -> None:
        self._deployment = deployment
        self._random = random
        self._dataset = Dataset(keys, VALUE_BYTES)
        self._shards = SHARDS[0]
        self.lost: list[str] = []
        self.errors: list[str] = []
        self.settle_s: list[float] = []

    def begin(self) -> None:
        """Create the cluster and write its data."""
        self._deployment.apply(shards=self._shards, **RESHARDING_SPEC)
        self._deployment.wait_ready()
        self._deployment.wait_synced()
        client = self._deployment.cluster_client()
        self._dataset.write(client)
        client.close()

    def run(self, number: int) -> str:
        """Run one round and return a summary. Raise TimeoutError if the cluster does not settle."""
        deployment = self._deployment
        wanted = SHARDS[1] if self._shards == SHARDS[0] else SHARDS[0]
        writers = [
            deployment.writer(shard, prefix=f"round-{number}-{shard}") for shard in range(self._shards)
        ]
        application = deployment.cluster_writer(prefix=f"round-{number}")
        clients: list[Writer] = [*writers, application]
        with ExitStack() as running:
            for one in clients:
                running.enter_context(one)
            time.sleep(WARMUP_S)
            began = deployment.apply(shards=wanted, **RESHARDING_SPEC)
            deployment.wait_until(self._has_begun, BEGIN_LIMIT_S, "slots begin to move")
            summary = self._kill_both()
            deployment.wait_shards(wanted, SETTLE_LIMIT_S)
            took_s = time.monotonic() - began
            deployment.wait_synced(SETTLE_LIMIT_S)
        self._shards = wanted
        self.settle_s.append(took_s)
        self.errors += application.errors
        missing = [key for one in clients for key in deployment.missing_keys(one)]
        client = deployment.cluster_client()
        missing += ["canary"] * self._dataset.lost(client)
        client.close()
        self.lost += missing
        acknowledged = sum(len(one.acknowledged) for one in clients)
        return (
            f"round {number}: {wanted} shards after {took_s:.1f} s, {summary}; {acknowledged} acknowledged, "
            f"{len(missing)} lost, {len(application.errors)} redis-py errors"
        )

    def _has_begun(self) -> bool:
        return bool(self._deployment.status("moves"))

    def _kill_both(self) -> str:
        """Kill the operator and a server in random order, and return a summary."""
        kills = [self._kill_operator, self._kill_server]
        self._random.shuffle(kills)
        summary = []
        for kill in kills:
            pause_s = self._random.uniform(0, PAUSE_MAX_S)
            time.sleep(pause_s)
            summary.append(f"{kill()} killed {pause_s:.2f} s later")
        return ", ".join(summary)

    def _kill_operator(self) -> str:
        pod = self._deployment.operator_leader()
        if not pod:
            return "no operator"
        with suppress(RuntimeError):  # The container has just exited because it lost the Lease.
            self._deployment.platform.faults.kill(pod, OPERATOR_NAMESPACE)
        # Replace the Pod, or its restart back-off would grow with each round.
        words = ("delete", "pod", pod, "-n", OPERATOR_NAMESPACE, "--grace-period=0", "--force")
        self._deployment.platform.kubectl(*words, "--wait=false")
        return f"operator {pod}"

    def _kill_server(self) -> str:
        victim = self._random.choice(self._deployment.running_pods())
        self._deployment.platform.faults.kill(victim, self._deployment.namespace)
        return victim
