"""Run the steps of the self-test in order, print their results, and always remove the cluster.

The first failure ends the test, because the later steps need a healthy cluster. The first signal ends the
current step, and a second signal ends the wait for the removal.
"""

import asyncio
import signal
import sys
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final, TextIO

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.selftest.assigned_user import assigns_user
from redoubt_operator.kubectl.selftest.causes import client_failure, find_causes
from redoubt_operator.kubectl.selftest.limits import PROGRESS_INTERVAL_S
from redoubt_operator.kubectl.selftest.results import HEADER, StepResult, Verdict, document_of, lines_of
from redoubt_operator.kubectl.selftest.steps import STEPS, Scenario, Step, StepSkipped
from redoubt_operator.kubectl.selftest.temporary_cluster import StepFailed, TemporaryCluster
from redoubt_operator.kubectl.selftest.temporary_spec import TemporarySpec
from redoubt_operator.kubectl.untrusted_text import readable
from redoubt_operator.plan.core.messages import counted

CLEANUP: Final = "cleanup"
SIGNALS: Final = ("SIGINT", "SIGTERM", "SIGHUP")


async def selftest(
    kube: Kube, namespace: str, spec: TemporarySpec, timeout_s: float, *, is_json: bool
) -> None:
    """Run the test and print its results. Raises Refused unless every step that applies has passed."""
    raw_spec = spec.raw
    if spec.is_default and await assigns_user(kube, namespace):
        raw_spec = raw_spec | {"podTemplate": {"user": "Platform"}}
    cluster = TemporaryCluster(kube, namespace, raw_spec, timeout_s)
    run = _Run(cluster, partial(_print, sys.stderr if is_json else sys.stdout))
    run.show(f"Testing with the temporary RedoubtCluster {cluster.name} in namespace {namespace}.")
    if spec.untested:
        run.show(f"Not tested: {', '.join(spec.untested)}")
    run.show(HEADER)
    with _on_signals(run.interrupt):
        try:
            await run.run_steps()
        finally:
            await run.clean_up()
    if is_json:
        verdict = Verdict.FAILED if run.failure else Verdict.PASSED
        _print(sys.stdout, document_of(namespace, cluster.name, verdict, run.results, spec.untested))
    if run.failure:
        raise Refused(run.failure)
    skipped = [one.name for one in run.results if one.verdict is Verdict.SKIPPED]
    run.show("The self-test passed" + (f", but skipped {', '.join(skipped)}." if skipped else "."))


class _Run:
    def __init__(self, cluster: TemporaryCluster, show: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._scenario = Scenario(cluster)
        self._current: asyncio.Task[StepResult] | None = None
        self.show = show
        self.results: list[StepResult] = []
        self.failure = ""

    def interrupt(self) -> None:
        self.failure = self.failure or "the self-test was interrupted"
        if self._current is not None:
            self._current.cancel()

    async def run_steps(self) -> None:
        for step in STEPS:
            if self.failure:
                self._record(StepResult(step.name, Verdict.SKIPPED, "Not run."))
            else:
                self._record(await self._attempt(step.name, self._measured(step)))

    async def clean_up(self) -> None:
        cluster = self._cluster
        result = await self._attempt(CLEANUP, self._removed())
        if result.verdict is not Verdict.PASSED:
            command = f"kubectl delete rdc {cluster.name} -n {cluster.namespace} --ignore-not-found"
            result = replace(result, message=f"{result.message} Objects may remain. Run `{command}`.")
        self._record(result)

    def _record(self, result: StepResult) -> None:
        self.results.append(result)
        if result.verdict is Verdict.FAILED:
            self.failure = self.failure or f"the self-test failed in step {result.name}"
        for line in lines_of(result):
            self.show(line)

    async def _attempt(self, name: str, work: Coroutine[Any, Any, StepResult]) -> StepResult:
        """Run one step. While the step is slow, print what it may be waiting for."""
        began_s = time.monotonic()
        self._current = task = asyncio.create_task(work)
        while not (await asyncio.wait({task}, timeout=PROGRESS_INTERVAL_S))[0]:
            cause = next(iter(await find_causes(self._cluster)), "")
            _print(
                sys.stderr,
                readable(f"  {name} has run for {time.monotonic() - began_s:.0f} s. {cause}".rstrip()),
            )
        duration_s = time.monotonic() - began_s
        try:
            return replace(task.result(), duration_s=duration_s)
        except asyncio.CancelledError:
            return StepResult(name, Verdict.SKIPPED, "Interrupted.")
        except StepSkipped as reason:
            return StepResult(name, Verdict.SKIPPED, str(reason))
        except StepFailed as failure:
            message, causes = str(failure), await find_causes(self._cluster)
        except ApiError as error:
            message, causes = "A request to the Kubernetes API failed.", [_describe(error)]
        pause_s = (await client_failure(self._cluster)).get("pauseSeconds")
        return StepResult(name, Verdict.FAILED, message, duration_s, pause_s, None, causes)

    async def _measured(self, step: Step) -> StepResult:
        message = await step.run(self._scenario)
        pause_s, lost = await self._scenario.measure()
        if lost:
            message = f"Lost {counted(lost, 'acknowledged write')}. {message}"
        return StepResult(step.name, Verdict.FAILED if lost else Verdict.PASSED, message, None, pause_s, lost)

    async def _removed(self) -> StepResult:
        await self._cluster.remove()
        return StepResult(CLEANUP, Verdict.PASSED, "No object of the test remains.")


def _describe(error: ApiError) -> str:
    if error.is_kind_unknown:
        return "A Redoubt CRD is not installed. Install the operator first."
    return error.api_message or error.message


def _print(stream: TextIO, text: str) -> None:
    """Print at once. A closed pipe or terminal must not prevent the cleanup."""
    with suppress(OSError):
        print(text, file=stream, flush=True)


@contextmanager
def _on_signals(handle: Callable[[], None]) -> Iterator[None]:
    """Call `handle` in the event loop. Windows has neither SIGHUP nor the loop's own signal handlers."""
    loop = asyncio.get_running_loop()
    numbers = [getattr(signal, name) for name in SIGNALS if hasattr(signal, name)]
    previous = {one: signal.signal(one, lambda *_: loop.call_soon_threadsafe(handle)) for one in numbers}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
