"""Pick victims and inject faults for the actions of a chaos run.

A lasting fault is always reverted. If a run is interrupted while it injects or reverts a fault, `revert_all`
finishes the job.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Final

from devcluster.deployment import Deployment

SETTLE_LIMIT_S: Final = 240
LONG_S: Final = (28.0, 40.0)
"""Outlasts the detection of a fault, and the deadlines of the truth check for the status and the alerts."""
LONG_SHARE: Final = 0.2  # Of the faults that are usually brief.


class Injector:
    """The random choices of the current round, and the faults that are still active."""

    def __init__(self, deployment: Deployment, sleep: Callable[[float], None], hold_s: float | None) -> None:
        """With `hold_s`, every lasting fault takes that long instead of a random time."""
        self._deployment = deployment
        self._sleep = sleep
        self._hold_s = hold_s
        self._reverts: list[Callable[[], None]] = []
        self.random = Random(0)

    def pod(self, role: str = "") -> str:
        """Pick a running Pod, optionally with this role label."""
        found: list[str] = []

        def find() -> bool:
            found[:] = self._deployment.running_pods(role)
            return bool(found)

        self._deployment.wait_until(find, SETTLE_LIMIT_S, f"there is a {role or 'pod'}")
        return self.random.choice(sorted(found))

    def node(self) -> str:
        """Pick a node that has a member."""
        pods = self._deployment.pods()
        return str(self.random.choice(sorted({pod["spec"].get("nodeName", "") for pod in pods} - {""})))

    def address(self, pod: str) -> str:
        """Return a Pod's IP, or an empty string if the Pod is gone."""
        found = (one for one in self._deployment.pods() if one["metadata"]["name"] == pod)
        return next((str(one["status"].get("podIP", "")) for one in found), "")

    def pause(self, longest_s: float) -> None:
        """Wait for a random time."""
        self._sleep(self.random.uniform(0.0, longest_s))

    def hold(self, shortest_s: float, longest_s: float) -> str:
        """Let a fault last for a random time, which is sometimes `LONG_S` instead. Return the duration."""
        is_long = self.random.random() < LONG_SHARE
        drawn_s = self.random.uniform(*(LONG_S if is_long else (shortest_s, longest_s)))
        hold_s = drawn_s if self._hold_s is None else self._hold_s
        self._sleep(hold_s)
        return f"for {hold_s:.1f} s"

    @contextmanager
    def reverting(self, revert: Callable[[], None]) -> Iterator[None]:
        """Revert a fault when the block ends. Inject inside the block, which can be interrupted halfway."""
        self._reverts.append(revert)
        try:
            yield
        finally:
            revert()
            self._reverts.remove(revert)

    def inject_temporarily(
        self, inject: Callable[[], None], revert: Callable[[], None], shortest_s: float, longest_s: float
    ) -> str:
        """Inject a fault for a random time. Return the duration, or the reason why the injection failed."""
        with self.reverting(revert):
            return try_inject(inject) or self.hold(shortest_s, longest_s)

    def revert_all(self) -> None:
        """Revert every active fault."""
        while self._reverts:
            self._reverts[-1]()
            self._reverts.pop()


def try_inject(fault: Callable[[], None]) -> str:
    """Inject a fault. Return the error text if the target is gone, which happens while Pods are replaced."""
    try:
        fault()
    except RuntimeError as refused:
        return f"({refused})"
    return ""
