"""Blockers and Events say what went wrong in the words of the server or of Kubernetes, and guess nothing."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.kube.events import latest_warning
from redoubt_operator.model.container_failures import is_unexplained, log_tail
from redoubt_operator.model.observation import Container, ContainerState, Pod, PodPhase, Termination
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.owned.disruption_budgets import why_eviction_blocked
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.world import World, running

WAITING = ContainerState.WAITING
PROBE = 'Liveness probe failed: Get "http://10.0.0.1:9121/livez": context deadline exceeded'


def crashing(exit_code: int, reason: str = "Error", message: str = "") -> Container:
    last = Termination(exit_code, reason, 2.0, 1.0, message)
    return Container(WAITING, "CrashLoopBackOff", restart_count=5, last_termination=last)


def waits(container: Container) -> Pod:
    return Pod("demo-0-1", "uid", "1", 0, 1, container=container)


@pytest.mark.parametrize(
    ("container", "asks"),
    [
        (crashing(1, message="no such directory"), False),
        (crashing(1), True),
        (crashing(137, "OOMKilled"), False),
        (crashing(137, message="Ready to accept connections"), True),
        (crashing(0, "Completed"), True),
        (Container(WAITING, "ImagePullBackOff", 'Back-off pulling image "a:1"'), True),
        (Container(WAITING, "ImagePullBackOff", 'Back-off pulling image "a:1": not found'), False),
        (Container(WAITING, "CreateContainerConfigError", 'secret "a" not found'), False),
        (Container(WAITING, "ContainerCreating"), False),
        (Container(ContainerState.RUNNING, restart_count=1), False),
    ],
)
def test_events_are_asked_for_when_a_pod_does_not_say_why_its_container_waits(
    container: Container, asks: bool
) -> None:
    assert is_unexplained(waits(container)) is asks


def test_the_log_is_not_quoted_after_an_external_kill() -> None:
    assert log_tail(Termination(1, "Error", 2.0, message="a\nb\n\nc\nd\n")) == ": b; c; d"
    assert log_tail(Termination(137, "Error", 2.0, message="Ready to accept connections")) == ""


def crash(world: World, container: Container) -> str:
    """Let a replica crash so again and again; returns its pod's uid."""
    host = world.hosts["demo-0-1"]
    host.server, host.down_for = None, 10**6
    host.pod = replace(host.pod, container=container)
    return host.pod.uid


def test_a_crash_without_a_fatal_log_line_is_explained_by_the_failed_probe() -> None:
    world = running()
    uid = crash(world, crashing(137, message="Ready to accept connections"))
    world.warnings = {uid: PROBE}
    world.reconcile()
    [blocker] = [one for one in world.status["blockers"] if one["reason"] == "ContainerCrashes"]
    assert blocker["evidence"] == (
        f"The container of Pod demo-0-1 restarted 5 times after exit code 137 (Error): {PROBE}"
    )


def test_an_image_pull_failure_quotes_the_registry_error() -> None:
    world = running()
    said = 'Failed to pull image "a:1": 401 Unauthorized'
    uid = crash(world, Container(WAITING, "ImagePullBackOff", 'Back-off pulling image "a:1"'))
    world.warnings = {uid: said}
    world.now_s += 10
    world.reconcile()
    [blocker] = [one for one in world.status["blockers"] if one["reason"] == "PodCannotStart"]
    assert blocker["evidence"].endswith(f'(ImagePullBackOff): Back-off pulling image "a:1". {said}.')


def test_a_pod_without_a_scheduler_becomes_a_blocker() -> None:
    world = running()
    host = world.hosts["demo-0-1"]
    host.server, host.down_for = None, 10**6
    host.pod = replace(host.pod, node="", ip="", container=Container(), created_at_s=world.now_s)
    world.now_s += 29
    world.reconcile()
    assert world.status["blockers"] == []
    world.now_s += 1
    world.reconcile()
    [blocker] = world.status["blockers"]
    assert blocker["evidence"] == "Pod demo-0-1 has not been picked up by any scheduler"
    assert "spec.podTemplate.schedulerName" in blocker["hint"]


def test_an_evicted_pod_is_replaced_with_the_kubelets_reason() -> None:
    world = running()
    world.evict("demo-0-1")
    host = world.hosts["demo-0-1"]
    host.pod = replace(host.pod, message="The node was low on resource: memory.")
    assert host.pod.phase is PodPhase.FAILED
    because = [one.because for one in world.reconcile().actions]
    assert (
        "Deleted Pod demo-0-1, which was in phase Failed (Evicted: The node was low on resource: memory.)."
        in because
    )


def test_a_blocked_eviction_is_explained_with_the_pdb_counts() -> None:
    world = running({"shards": 1})
    conditions = [{"type": "DisruptionAllowed", "status": "False", "message": "more than one budget"}]
    status = {"currentHealthy": 1, "desiredHealthy": 1, "expectedPods": 2, "conditions": conditions}
    seen = world.observe()
    budget = {**seen.budgets[0], "status": {**status, "disruptedPods": {"demo-0-1": ""}}}
    pods = tuple(replace(one, is_ready=one.name == "demo-0-0") for one in seen.pods)
    view = build_view(world.spec, replace(seen, budgets=(budget,)), pods, seen.claims)
    assert why_eviction_blocked(view, view.shards[0]) == (
        "The readiness probe fails for Pod demo-0-1. An eviction is pending for Pod demo-0-1. "
        "more than one budget. 1 of 2 Pods are healthy, and the minimum is 1."
    )


def test_events_that_only_repeat_an_error_do_not_hide_its_cause() -> None:
    async def scenario() -> None:
        api = FakeApi()
        told = [
            ("Failed", 'Failed to pull image "a:1": 401 Unauthorized'),
            ("Failed", "Error: ErrImagePull"),
            ("BackOff", 'Back-off pulling image "a:1"'),
        ]
        for at, (reason, message) in enumerate(told):
            event = {"involvedObject": {"uid": "a"}, "type": "Warning", "lastTimestamp": str(at)}
            api.put(f"/api/v1/namespaces/ns/events/{at}", {**event, "reason": reason, "message": message})
        async with serve(api) as kube:
            assert await latest_warning(kube, "ns", "a") == told[0][1]

    run(scenario())


@pytest.mark.parametrize("detail", ["", " The file is large." * 30])
def test_the_log_tail_starts_at_the_fatal_line(detail):
    fatal = "Cannot write the cluster configuration to /data/nodes.conf: No space left on device."
    lines = [
        "# WARNING: Memory overcommit must be enabled! " * 9,
        f"# {fatal}{detail}",
        "* Server initialized",
    ]
    log = "".join(f"1:M 30 Dec 2026 10:12:28.411 {line}\n" for line in lines)
    tail = log_tail(Termination(1, "Error", 2.0, 1.0, message=log))
    assert tail.startswith(f": {fatal}") and "initialized" not in tail and len(tail) <= 302
