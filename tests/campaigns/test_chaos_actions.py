"""The seed alone selects the chaos actions, and every fault is reverted even after an interruption.

A certificate rotation lasts until the members have finished it.
"""

from __future__ import annotations

import base64
import ssl
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from campaigns.chaos_actions import ChaosActions
from campaigns.chaos_options import ChaosOptions
from campaigns.truth.recorder import Recorder
from devcluster.deployment import Deployment
from devcluster.faults import Fault

ROLES = ("master", "replica", "replica")
LASTING = [
    "a frozen master",
    "a frozen replica",
    "a frozen operator",
    "a partitioned master",
    "a partitioned replica",
    "a slow network",
    "a full disk",
    "a lost node",
    "a full disk on a master",
]
REPAIRED = ["a lost node with its volumes", "a slow API server"]  # The fake platform never repairs these.


class FakePlatform:
    """A platform and fault provider that only records the active faults."""

    provider = "notes"

    def __init__(self, pods: int = 3, lacking: dict[Fault, str] | None = None) -> None:
        self.faults = self
        self.lacking = lacking or {}
        self.in_force: set[str] = set()
        self.can_revert = True
        self._pods = [
            {
                "metadata": {"name": f"chaos-{number}", "labels": {"redoubt.dev/role": ROLES[number % 3]}},
                "status": {"phase": "Running"},
                "spec": {"nodeName": f"node-{number}"},
            }
            for number in range(pods)
        ]

    def kubectl(self, *arguments: str, **_: Any) -> str:
        return ""

    def read(self, path: str) -> dict[str, Any]:
        if path.endswith("/leases"):
            return {
                "items": [{"metadata": {"name": "redoubt-operator"}, "spec": {"holderIdentity": "one_a"}}]
            }
        return {"items": self._pods, "status": {"conditions": []}}

    def _begin(self, what: str) -> None:
        self.in_force.add(what)

    def _end(self, *what: str) -> None:
        if not self.can_revert:
            raise KeyboardInterrupt
        self.in_force -= set(what)

    def freeze(self, pod: str, namespace: str) -> None:
        self._begin(f"frozen {pod}")

    def thaw(self, pod: str, namespace: str) -> None:
        self._end(f"frozen {pod}")

    def isolate(self, pod: str, namespace: str) -> None:
        self._begin("network")

    def slow(self, pod: str, bytes_per_s: int, namespace: str) -> None:
        self._begin("network")

    def heal_network(self) -> None:
        self._end("network")

    def fill_disk(self, pod: str, namespace: str) -> None:
        self._begin("disk")

    def free_disks(self) -> None:
        self._end("disk")

    def lose_node(self, node: str) -> None:
        self._begin(f"lost {node}")

    def restore_node(self, node: str) -> None:
        self._end(f"lost {node}")

    def slow_api(self, delay_s: float) -> None:
        self._begin("slow API")

    def heal_api(self) -> None:
        self._end("slow API")


def actions_on(
    platform: FakePlatform, sleep: Callable[[float], None] = lambda _: None, **options: Any
) -> ChaosActions:
    deployment = Deployment(platform, "chaos")  # type: ignore[arg-type]
    made = ChaosActions(deployment, Recorder(deployment, []), ChaosOptions(**options), sleep)
    made.create(Random(1))
    return made


def do(actions: ChaosActions, name: str) -> str:
    return actions.named(name).do()


@pytest.mark.parametrize("name", LASTING + REPAIRED)
def test_a_fault_is_reverted_when_the_run_is_interrupted(name: str) -> None:
    platform = FakePlatform()
    seen: list[set[str]] = []

    def interrupted(_: float) -> None:
        seen.append(set(platform.in_force))
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        do(actions_on(platform, interrupted), name)
    assert [len(one) for one in seen] == [1] and not platform.in_force


@pytest.mark.parametrize("name", LASTING)
def test_a_fault_whose_end_was_interrupted_ends_with_the_run(name: str) -> None:
    platform = FakePlatform()
    actions = actions_on(platform)
    platform.can_revert = False
    with pytest.raises(KeyboardInterrupt):
        do(actions, name)
    assert len(platform.in_force) == 1
    platform.can_revert = True
    actions.revert_all()
    assert not platform.in_force


def test_a_victim_that_was_gone_is_named_with_the_reason() -> None:
    class Empty(FakePlatform):
        def freeze(self, pod: str, namespace: str) -> None:
            raise RuntimeError(f"no pod {pod} runs here")

    assert do(actions_on(Empty()), "a frozen master") == "chaos-0 (no pod chaos-0 runs here)"


def test_a_seed_draws_the_same_actions_for_any_number_of_pods() -> None:
    drawn = []
    for pods in (3, 12):
        actions = actions_on(FakePlatform(pods))
        run, names = Random(7), []
        for number in range(1, 30):
            chosen = actions.draw(number, Random(run.random()))
            names.append([one.name for one in chosen])
            if chosen[-1].name in LASTING:
                chosen[-1].do()
        drawn.append(names)
    assert drawn[0] == drawn[1]


def test_unsupported_faults_are_never_drawn() -> None:
    actions = actions_on(
        FakePlatform(lacking={fault: "none here" for fault in Fault if fault != Fault.DELETE})
    )
    names = {one.name for number in range(100) for one in actions.draw(number, Random(number))}
    faults = {"a deleted pod", "a busy master", "a busy replica", "an invalid spec"}
    assert names == faults | {one.name for one in actions.changes}


def test_selected_actions_take_turns_and_last_as_long_as_requested() -> None:
    selected = ("a frozen master", "a slow network")
    actions = actions_on(FakePlatform(pods=1), actions=selected, hold_s=90.0)
    rounds = [actions.draw(number, Random(number)) for number in (1, 2, 3)]
    assert [[one.name for one in drawn] for drawn in rounds] == [[name] for name in (*selected, selected[0])]
    assert rounds[0][0].do() == "chaos-0 for 90.0 s"


def test_the_replicated_topology_has_no_resharding() -> None:
    with pytest.raises(
        ValueError, match=r"This run has no action 'resharding'\. Choose from: a killed master"
    ):
        actions_on(FakePlatform(), is_replicated=True).named("resharding")


def test_the_archive_pod_is_among_the_victims_of_a_cluster_with_an_archive() -> None:
    platform = FakePlatform()
    in_force: list[set[str]] = []
    actions = actions_on(platform, lambda _: in_force.append(set(platform.in_force)))
    actions.create(Random(1), {"claimName": "backups"})
    drawn = {one.name: one for number in range(100) for one in actions.draw(number, Random(number))}
    assert {"a killed archiver", "a deleted archiver", "a frozen archiver"} <= set(drawn)
    drawn["a frozen archiver"].do()
    assert in_force == [{"frozen chaos-archive"}] and not platform.in_force


class TlsPlatform(FakePlatform):
    """A platform whose TLS Secret and members each have their own certificate, in DER encoding."""

    def __init__(self) -> None:
        super().__init__()
        self.stored = b"old"
        self.presented = {f"127.0.0.{number}": b"old" for number in (1, 2, 3)}

    def read(self, path: str) -> dict[str, Any]:
        if path.endswith("/secrets/chaos-tls"):
            return {"data": {"tls.crt": base64.b64encode(ssl.DER_cert_to_PEM_cert(self.stored).encode())}}
        pods = [{"metadata": {}, "status": {"podIP": ip}} for ip in self.presented]
        return super().read(path) | {"items": pods}

    def handshake(self, address: tuple[str, int], timeout: float) -> str:
        return ssl.DER_cert_to_PEM_cert(self.presented[address[0]])


def test_a_certificate_rotation_lasts_until_every_member_presents_the_new_certificate(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    platform = TlsPlatform()
    monkeypatch.setattr(ssl, "get_server_certificate", platform.handshake)
    actions = actions_on(platform)
    do(actions, "a certificate rotation")

    def is_finished() -> bool:
        return all(is_reached() for is_reached in actions.goals)

    assert not is_finished()
    platform.stored = b"new"
    for ip in platform.presented:
        assert not is_finished()
        platform.presented[ip] = b"new"
    assert is_finished()
