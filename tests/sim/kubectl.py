"""A person's kubectl for the model of Kubernetes, which runs the commands that the hints suggest."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from tests.sim.kubernetes import Kubernetes

COMMAND: Final = re.compile(r"`kubectl ([^`]+)`")
TAINT_WARNING: Final = "Warning: the taint"


def commands_in(blockers: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, bool]]:
    """Yield each suggested command, and whether its hint warns that the command can lose data."""
    for blocker in blockers:
        for command in COMMAND.findall(blocker["hint"]):
            warning = TAINT_WARNING if command.startswith("taint") else "Warning"
            yield command, warning in blocker["hint"]


def implies_warned_taint(kubernetes: Kubernetes, command: str) -> bool:
    """Return whether `run_kubectl` would add a taint to a deletion, and another hint warns of that taint."""
    words = command.split()
    if words[:2] != ["delete", "pod"] or words[2] not in kubernetes.pods:
        return False
    taint = f"taint node {kubernetes.pods[words[2]].pod.node} "
    hints = (one["hint"] for one in kubernetes.status.get("blockers", ()))
    return _is_on_failed_node(kubernetes, words[2]) and any(
        taint in one and TAINT_WARNING in one for one in hints
    )


def run_kubectl(kubernetes: Kubernetes, command: str) -> bool:
    """Return whether the command applies to an object."""
    match command.split():
        case ["taint", "node", node, _]:
            named = [one for one in kubernetes.nodes.values() if node in (one.name, "NODE")]
            down = [one for one in named if not one.is_ready and not one.is_out_of_service]
            for one in down:
                kubernetes.taint(one.name)
            return bool(down)
        case ["delete", "pod", name, *_] if name in kubernetes.pods:
            if _is_on_failed_node(kubernetes, name):
                kubernetes.taint(kubernetes.pods[name].pod.node)  # No kubelet would confirm the deletion.
            kubernetes.delete(name, 0)
        case ["delete", "pvc", name] if name in kubernetes.volumes:
            kubernetes.delete_claim(name)
        case ["label", "pvc", name, _] if name in kubernetes.volumes:
            claim, disk = kubernetes.volumes[name]
            kubernetes.volumes[name] = (replace(claim, is_retired=True), disk)
        case ["exec", name, "--", "rm", *paths] if name in kubernetes.pods:
            disk = kubernetes.pods[name].disk
            for path in [one for one in disk if f"/data/{one.rpartition('/')[2]}" in paths]:
                del disk[path]
        case _:
            return False
    kubernetes.changes += 1
    return True


def disk_of(kubernetes: Kubernetes, row: Mapping[str, str]) -> dict[str, bytes]:
    """Return the files of a row of `status.keptCopies`."""
    if row.get("claim") in kubernetes.volumes:
        return kubernetes.volumes[row["claim"]][1]
    return kubernetes.pods[row["pod"]].disk if row.get("pod") in kubernetes.pods else {}


def _is_on_failed_node(kubernetes: Kubernetes, pod: str) -> bool:
    node = kubernetes.nodes.get(kubernetes.pods[pod].pod.node)
    return node is not None and not node.is_ready
