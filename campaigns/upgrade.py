"""Upgrade from a released commit to this version under load, and roll the operator back.

    python -m campaigns upgrade [--rounds 10] [--kills] [--release COMMIT]

1. Add a shard, and upgrade the CRD and the operator during slot migration.
2. Upgrade the servers, and kill a master while both versions serve.
3. Roll back the CRD and the operator, remove the shard, and upgrade again during slot migration.

Two redis-py cluster clients write throughout, one of them to values of every type. No acknowledged write may
be lost, and neither client may see an error. An operator of either version must take over without restarting
a Pod. Servers are not rolled back, because an older release need not read newer files
(docs/reference/compatibility.md).

With `random`, each step also kills a master. Shards then need two replicas, because the rolling update
removes one member.

The server of 8f977e9 has one known bug. After a restart, it rejects commands with LOADING until it has a
role, where this version delays them. That error is counted separately, and only in a step that killed such a
server.

The scenario leaves this version's operator installed.

Each round uses a new cluster. The exit code is 1 if an acknowledged write was lost, a client saw an error, or
a step did not finish. The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any, Final

from bench.support.platforms import read_options
from bench.support.report import ROLLING_UPDATES
from campaigns.runner import campaign_parser, run_scenarios
from campaigns.scenario import Step
from campaigns.workloads.value_writer import ValueWriter
from devcluster import commits
from devcluster.deployment import MANIFESTS, THREE_SHARDS, Deployment
from devcluster.nodes.cluster import offer_commit
from devcluster.workloads.cluster_writer import ClusterWriter
from devcluster.workloads.dataset import Dataset

RELEASED: Final = "8f977e9"
RELEASES: Final = (RELEASED, "e5de73c", "9e8ae098", "8f9ceaa5", "f43a8b27", "aeb1d7ae")
RELEASED_IMAGE: Final = f"redoubt-server:{commits.TAG}{RELEASED}"
RELEASED_FAULT: Final = "BusyLoadingError: Redoubt is waiting for its role"
SHARDS: Final = (2, 3)
KEYS: Final = 5_000
# The write pause allowed for the handover of migrated slots. With the short limit, almost no migration
# completes, so resharding continues until the operator is replaced.
SWITCH_MS: Final = "cluster-slot-migration-max-write-pause-ms"
TOO_SHORT: Final = {SWITCH_MS: "1"}
LONG_ENOUGH: Final = {SWITCH_MS: "1000"}
PAUSE_S: Final = 0.02  # Clients leave CPU time to the cluster.
STEP_LIMIT_S: Final = 240
KILLED_WITHIN_S: Final = 6.0  # The typical duration of a step.
# A rolling update removes one member of a shard, so a killed master needs a second replica.
SHAPE: Final = {"replicasPerShard": 2, "resources": THREE_SHARDS["resources"]}


def main() -> int:
    """Run the campaign, and return the exit code."""
    description = "Upgrade from an earlier release under load, and roll the operator back."
    parser = campaign_parser(description, rounds=1, has_kills=True)
    parser.add_argument(
        "--release", choices=RELEASES, default=RELEASED, help=f"Release to upgrade from. Default: {RELEASED}."
    )
    options = read_options(parser)
    return run_scenarios(
        lambda deployment, _, random: UpgradeScenario(deployment, random, options.release),
        options,
        ROLLING_UPDATES,
        **SHAPE,
    )


class UpgradeScenario:
    """One run of all steps. `lost` and `errors` are empty after a successful run."""

    def __init__(self, deployment: Deployment, random: Random | None = None, release: str = RELEASED) -> None:
        self._release = release
        self._deployment = deployment
        self._random = random
        self._released = self._installed = MANIFESTS
        self._spec: dict[str, Any] = {}
        self._writers: list[ClusterWriter] = []
        self._dataset = Dataset(KEYS)
        self._has_killed_released = False  # In the current step.
        self.steps: list[Step] = []
        self.lost: list[str] = []
        self.errors: list[str] = []

    @property
    def writes(self) -> int:
        return sum(len(one.acknowledged) for one in self._writers)

    def run(self, **spec: Any) -> None:
        """Run all steps on a new cluster with this spec. Raise TimeoutError if a step does not finish."""
        self._released = offer_commit(self._deployment.platform, self._release) / "manifests"
        self._spec = spec | {"image": f"redoubt-server:{commits.TAG}{self._release}", "shards": SHARDS[0]}
        with ExitStack() as resources:
            resources.callback(lambda: self._install(MANIFESTS))
            self._begin()
            text = self._deployment.cluster_writer(prefix="text", pause_s=PAUSE_S)
            values = ValueWriter(self._deployment.cluster_client(), prefix="value", pause_s=PAUSE_S)
            self._writers = [text, values]
            for writer in self._writers:
                resources.enter_context(writer)
            self._step("Upgrade the CRD and operator during resharding", self._upgrade_operator)
            self._step("Upgrade the servers", self._upgrade_servers)
            self._step("Roll back the CRD and operator, then upgrade during resharding", self._roll_back)
        self._verify(text, values)

    def _begin(self) -> None:
        deployment = self._deployment
        self._install(self._released)
        deployment.apply(**self._spec)
        deployment.wait_ready()
        deployment.wait_settled(STEP_LIMIT_S)
        client = deployment.cluster_client()
        self._dataset.write(client)
        client.close()

    def _verify(self, text: ClusterWriter, values: ValueWriter) -> None:
        client = self._deployment.cluster_client()
        self.errors += text.errors + values.errors
        self.lost += self._deployment.missing_keys(text) + values.incomplete(client)
        self.lost += ["canary"] * self._dataset.lost(client)
        client.close()

    # --- Steps ------------------------------------------------------------------------------------------

    def _upgrade_operator(self) -> None:
        before = self._pods()
        self._replace_operator_while_slots_move(SHARDS[1])
        self._kill_random_master()
        self._settle()
        if not before <= self._pods():
            self.errors.append("the new operator restarted Pods when it took over")

    def _upgrade_servers(self) -> None:
        before = self._pods()
        self._apply(image="redoubt-server:0.1.0")
        self._deployment.wait_until(lambda: self._pods() - before, STEP_LIMIT_S, "the first pod is replaced")
        if self._random is None:  # Kill in another shard, which still has all its members.
            self._kill_master(SHARDS[1] - 1)
        self._kill_random_master()
        self._settle()
        if before & self._pods():
            self.errors.append("some servers were not upgraded")
        self._wait_until_authenticated()

    def _roll_back(self) -> None:
        before = self._pods()
        self._install(self._released)
        self._replace_operator_while_slots_move(SHARDS[0])
        self._kill_random_master()
        self._settle()
        if not self._pods() < before:
            self.errors.append("an operator restarted Pods when it took over")
        self._wait_until_authenticated()

    def _wait_until_authenticated(self) -> None:
        deployment = self._deployment
        deployment.wait_until(
            lambda: deployment.condition("MembersAuthenticated") == "True",
            STEP_LIMIT_S,
            "the members authenticate",
        )

    def _install(self, manifests: Path) -> None:
        """Install the CRD and operator of a version, unless they are already installed."""
        if manifests != self._installed:
            self._installed = manifests
            self._deployment.install_operator(manifests=manifests)

    def _kill_random_master(self) -> None:
        """Kill a master after a random delay, if kills are enabled."""
        if self._random is not None:
            time.sleep(self._random.uniform(0, KILLED_WITHIN_S))
            self._kill_master(self._random.randrange(SHARDS[0]))

    def _kill_master(self, shard: int) -> None:
        images = {
            pod["metadata"]["name"]: pod["spec"]["containers"][0]["image"] for pod in self._deployment.pods()
        }
        victim = self._deployment.kill_master(shard, STEP_LIMIT_S)
        self._has_killed_released |= images.get(victim) == RELEASED_IMAGE

    def _step(self, title: str, do: Callable[[], None]) -> None:
        began = time.monotonic()
        self._has_killed_released = False
        errors_before = [len(one.errors) for one in self._writers]
        do()
        gap_s = max(one.journal.gap_since_s(began) for one in self._writers)
        excused = 0
        if self._has_killed_released:
            excused = sum(map(_remove_released_faults, self._writers, errors_before, strict=False))
        note = f"{excused} LOADING errors from a restarted {RELEASED}" if excused else ""
        self.steps.append(Step(title, time.monotonic() - began, gap_s, note))

    def _apply(self, **fields: Any) -> None:
        self._spec |= fields
        self._deployment.apply(**self._spec)

    def _replace_operator_while_slots_move(self, shards: int) -> None:
        """Start resharding with the released operator, and let this version's operator finish."""
        self._apply(shards=shards, config=TOO_SHORT)
        self._deployment.wait_until(lambda: self._deployment.status("moves"), STEP_LIMIT_S, "slots move")
        self._install(MANIFESTS)
        self._apply(config=LONG_ENOUGH)

    def _settle(self) -> None:
        self._deployment.wait_settled(STEP_LIMIT_S)

    def _pods(self) -> set[str]:
        """Return the UIDs of the Pods."""
        return {pod["metadata"]["uid"] for pod in self._deployment.pods()}


def _remove_released_faults(writer: ClusterWriter, first: int) -> int:
    """Remove RELEASED_FAULT from a running writer's errors, starting at index `first`. Return the count."""
    errors = writer.errors[first:]
    writer.errors[first : first + len(errors)] = [error for error in errors if error != RELEASED_FAULT]
    return errors.count(RELEASED_FAULT)
