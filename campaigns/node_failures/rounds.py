"""Run one fault against several clusters at once, and measure what their clients see.

A round places the masters and the operator's leader, starts the probes, holds the fault, and repairs the
node. Every cluster must then become healthy without help.
"""

from __future__ import annotations

import asyncio
import math
import secrets
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from campaigns.client_matrix.events import settle
from campaigns.node_failures.failures import Failure
from campaigns.node_failures.layouts import LAYOUTS, VICTIM, Layout, node_of, place_leader, place_masters
from campaigns.node_failures.probe import Probe
from devcluster.deployment import TIMEOUT_S, Deployment, Platform

WRITES_BEFORE: Final = 8
PLACEMENTS_MAX: Final = 5
PLACEMENT_PAUSE_S: Final = 15  # Lets the effects of the previous fault pass.


@dataclass(frozen=True, slots=True)
class Result:
    """What the clients of one cluster saw. `outage_s` is infinite if a master on the failed node stayed."""

    layout: Layout
    outage_s: float
    writes: int
    lost: int
    errors: Counter[str]
    last_error_s: float

    def meets(self, failure: Failure) -> bool:
        """Return whether the goal is met. An asynchronous master can lose writes only if it fails."""
        is_synchronous = self.layout.spec.get("durability", {}).get("mode") == "Synchronous"
        may_lose = failure.hits_masters and failure.stops_masters and not is_synchronous
        return self.outage_s <= failure.goal_s(self.layout) and (may_lose or not self.lost)


class Rounds:
    """The clusters of one run. `directory` receives their CA files."""

    def __init__(
        self, platform: Platform, layouts: Iterable[str], directory: Path, log: Callable[[str], None]
    ) -> None:
        self._log = log
        self._platform = platform
        self._directory = directory
        self._clusters = {Deployment(platform, name): LAYOUTS[name] for name in layouts}

    def create(self) -> None:
        """Create the clusters, or reuse those of an earlier run."""
        self._for_each(self._create)

    def delete(self) -> None:
        self._for_each(Deployment.delete)

    def run(self, failure: Failure) -> list[Result]:
        """Run one round, and return the results of the clusters that the fault concerns."""
        hit = {
            one: layout.masters_hit if failure.hits_masters else 0
            for one, layout in self._clusters.items()
            if not failure.needs_aof or "persistence" in layout.spec
        }
        if not hit:
            return []
        self._place(failure, hit)
        # One shard stands for all that keep their master, because the probes compete for the nodes' CPU.
        probes = {
            one: [Probe(one, row["shard"]) for row in one.status("shards")[: hit[one] + 1]] for one in hit
        }
        try:
            began_s = asyncio.run(self._hold(failure, [each for some in probes.values() for each in some]))
        finally:
            self._platform.faults.nodes.heal(VICTIM)
            self._platform.faults.restore_node(VICTIM)
        self._platform.kubectl("wait", "--for=condition=Ready", f"node/{VICTIM}", "--timeout=100s")
        self._wait_for_untainted_node()
        self._for_each(settle)
        return [_result(self._clusters[one], failure, probes[one], hit[one], began_s) for one in hit]

    def _place(self, failure: Failure, hit: dict[Deployment, int]) -> None:
        """Place the masters and the leader. Start again if one of them has moved by the end."""
        for _ in range(PLACEMENTS_MAX):
            self._for_each(self._recreate_if_displaced)
            place_leader(Deployment(self._platform), is_hit=failure.hits_leader)
            self._for_each(lambda one: place_masters(one, hit[one]) if one in hit else None)
            self._for_each(settle)
            self._for_each(Deployment.wait_armed)
            if not (moved := ", ".join(self._misplaced(failure, hit))):
                return
            self._log(f"  Placing again, because these moved before the fault: {moved}")
            time.sleep(PLACEMENT_PAUSE_S)
        raise RuntimeError(f"after {PLACEMENTS_MAX} placements, these still move before the fault: {moved}")

    def _misplaced(self, failure: Failure, hit: dict[Deployment, int]) -> Iterator[str]:
        for one, count in hit.items():
            for shard in range(len(one.status("shards"))):
                with suppress(LookupError):  # A switchover is in progress.
                    if (node_of(one.master_of(shard)) == VICTIM) == (shard < count):
                        continue
                yield f"the master of shard {shard} of {one.name}"
        operator = Deployment(self._platform)
        exposed = [one["metadata"]["name"] for one in operator.operator_pods() if node_of(one) == VICTIM]
        if (operator.operator_leader() in exposed) != failure.hits_leader:
            yield "the operator's leader"

    def _wait_for_untainted_node(self) -> None:
        """The taints outlast NotReady by seconds, in which the operator would undo the next placement."""
        Deployment(self._platform).wait_until(
            lambda: not self._platform.read(f"/api/v1/nodes/{VICTIM}")["spec"].get("taints"),
            TIMEOUT_S,
            f"{VICTIM} has no taints",
        )

    async def _hold(self, failure: Failure, probes: list[Probe]) -> float:
        """Hold a fault under the probes, and return the time at which it began."""
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(one.run()) for one in probes]
            await asyncio.to_thread(
                Deployment(self._platform).wait_until,
                lambda: all(len(one.writes) >= WRITES_BEFORE for one in probes),
                TIMEOUT_S,
                "every shard accepts writes",
            )
            began_s = time.monotonic()
            await asyncio.gather(
                asyncio.to_thread(failure.inject, self._platform.faults), asyncio.sleep(failure.hold_s)
            )
            for task in tasks:
                task.cancel()
        return began_s

    def _create(self, deployment: Deployment) -> None:
        spec = self._clusters[deployment].spec
        for user in spec.get("users", ()):
            secret = user["passwordSecretName"]
            if not self._platform.kubectl("get", "secret", secret, "--ignore-not-found"):
                deployment.write_secret(secret, password=secrets.token_hex(24))
            if user["name"] == "admin":
                deployment.log_in_as("admin", deployment.read_secret(secret)["password"].decode())
        deployment.apply(**spec)
        deployment.wait_ready(2 * TIMEOUT_S)
        if "tls" in spec:
            deployment.ca_file = self._directory / f"{deployment.name}.crt"
            deployment.ca_file.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])
        settle(deployment)

    def _recreate_if_displaced(self, deployment: Deployment) -> None:
        """After a long fault, the operator has replaced the members of the failing node elsewhere."""
        if sum(node_of(one) == VICTIM for one in deployment.pods()) < len(deployment.status("shards")):
            deployment.delete()
            self._create(deployment)

    def _for_each(self, step: Callable[[Deployment], object]) -> None:
        with ThreadPoolExecutor(len(self._clusters)) as pool:
            list(pool.map(step, self._clusters))


def _result(
    layout: Layout, failure: Failure, probes: list[Probe], masters_hit: int, began_s: float
) -> Result:
    times_s = [one.longest_pause_s(began_s, began_s + failure.hold_s) for one in probes]
    for probe in probes[:masters_hit]:
        replaced_s = probe.replaced_after_s(began_s)
        if replaced_s is None or failure.stops_masters:
            times_s.append(math.inf if replaced_s is None else replaced_s)
    errors = [(at_s - began_s, text) for one in probes for at_s, text in one.errors if at_s > began_s]
    return Result(
        layout,
        outage_s=max(times_s),
        writes=sum(len(one.writes) for one in probes),
        lost=sum(one.lost() for one in probes),
        errors=Counter(text for _, text in errors),
        last_error_s=max((at_s for at_s, _ in errors), default=0.0),
    )
