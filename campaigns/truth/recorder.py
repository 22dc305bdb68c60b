"""Take a sample of the truth and of the claims every second, in a thread.

The chaos campaign says when it provokes the cluster, and asks for the verdict after each round.
"""

from __future__ import annotations

import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from campaigns.truth import verdict
from campaigns.truth.probe import Probe
from campaigns.truth.samples import Condition, Health, Sample
from devcluster.deployment import OPERATOR_NAMESPACE, Deployment
from redoubt_operator.resource.duration import seconds_of
from testbed.prometheus import Prometheus, Rule, running_prometheus

INTERVAL_S: Final = 1.0
SAMPLE_LIMIT_S: Final = 120  # Without a sample for this long, the check is broken and must not pass.
LEASE: Final = f"/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NAMESPACE}/leases/redoubt-operator"


class Recorder:
    """The samples of one cluster."""

    def __init__(self, deployment: Deployment, rules: Sequence[Rule]) -> None:
        self._deployment = deployment
        self._rules = rules
        self._ended = threading.Event()
        self._raise_failure: Callable[[], object] = lambda: None
        self.samples: list[Sample] = []
        self.is_provoked = False
        self.api_delay_s = 0.0

    @contextmanager
    def recording(self, password: Callable[[], str]) -> Iterator[None]:
        """Run Prometheus and take samples until the block ends."""
        with ExitStack() as resources:
            directory = Path(resources.enter_context(tempfile.TemporaryDirectory()))
            prometheus = resources.enter_context(running_prometheus(directory, self._rules))
            probe = resources.enter_context(closing(Probe(self._deployment, password)))
            loop = resources.enter_context(ThreadPoolExecutor(1)).submit(self._record, probe, prometheus)
            resources.callback(self._ended.set)
            self._raise_failure = lambda: loop.done() and loop.result()
            self.health()
            yield

    def health(self) -> Health:
        """Wait for a probe that starts after this call, and return its result."""
        count = len(self.samples) + 2

        def is_taken() -> bool:
            self._raise_failure()
            return len(self.samples) >= count

        self._deployment.wait_until(is_taken, SAMPLE_LIMIT_S, "the truth check takes a sample")
        return self.samples[-1].health

    def calm_s(self) -> float:
        """Wait for a new sample, and return for how long all has been well."""
        self.health()
        return verdict.calm_s(self.samples[:])

    def violations(self) -> list[str]:
        """Check all samples so far."""
        for_s = {rule["alert"]: float(seconds_of(rule.get("for", "0")) or 0) for rule in self._rules}
        return list(dict.fromkeys(verdict.violations(self.samples[:], for_s)))

    def _record(self, probe: Probe, prometheus: Prometheus) -> None:
        due_s = time.monotonic()
        while not self._ended.wait(max(0.0, due_s - time.monotonic())):
            due_s = time.monotonic() + INTERVAL_S
            with suppress(RuntimeError, OSError):  # The API server is busy. `health` notices a long gap.
                if sample := self._sample(probe, prometheus):
                    self.samples.append(sample)

    def _sample(self, probe: Probe, prometheus: Prometheus) -> Sample | None:
        deployment = self._deployment
        prometheus.scrape(deployment.operator_pods())
        was_provoked = self.is_provoked
        health = probe.run(deployment.resource()["spec"])
        at_s = time.monotonic()
        status = deployment.resource()["status"]
        lease = deployment.platform.read(LEASE)["spec"]
        if (alerts := prometheus.alerts()) is None:
            return None
        own = [one for one in alerts if one["labels"].get("cluster", deployment.name) == deployment.name]
        return Sample(
            at_s,
            health,
            conditions={one["type"]: Condition(one["status"], one["reason"]) for one in status["conditions"]},
            blockers=frozenset(one["reason"] for one in status.get("blockers", ())),
            alerts=frozenset(one["labels"]["alertname"] for one in own),
            firing=frozenset(one["labels"]["alertname"] for one in own if one["state"] == "firing"),
            leader=lease.get("holderIdentity", ""),
            renewed=lease.get("renewTime", ""),
            is_provoked=was_provoked or self.is_provoked,
            api_delay_s=self.api_delay_s,
        )
