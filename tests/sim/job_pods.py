"""The kubelet of backup and restore Pods, which runs the real `redoubt-backup` with the Pod's arguments."""

from __future__ import annotations

from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any, Final

from redoubt.backup import program
from redoubt_operator.model.names import BACKUP_CONTAINER
from redoubt_operator.plan.manifests.job_pods import CLAIM_PATH, REPORT_PATH
from testbed.simulator.tools import tools_in
from testbed.simulator.world import World
from tests.sim.machines import CONTROL_PLANE

# The simulation has no passwords, and the operator does not ask for the progress.
OMITTED_OPTIONS: Final = ("--password-file", "--progress-host", "--progress-port")
LOST_NODE: Final = "lost-node"


def arguments_of(pod: dict[str, Any]) -> list[str]:
    return list(pod["spec"]["containers"][0]["args"])


def run_job_pod(pod: dict[str, Any], world: World, claims: Path) -> None:
    """Run a Pod to its end, and write its status. Each claim is a directory in `claims`."""
    volumes = [
        one["persistentVolumeClaim"] for one in pod["spec"]["volumes"] if "persistentVolumeClaim" in one
    ]
    store, report = claims / volumes[0]["claimName"], claims / "report"
    store.mkdir(exist_ok=True)
    words = [str(store) if one == CLAIM_PATH else one for one in local_arguments(pod, report)]
    with tools_in(world, CONTROL_PLANE), redirect_stdout(StringIO()), redirect_stderr(StringIO()):
        note_exit(pod, program.run(words, {}), report)


def local_arguments(pod: dict[str, Any], report: Path) -> list[str]:
    """Return the arguments for a run in this process, which writes its termination message to `report`."""
    report.write_text("")
    words = [str(report) if one == REPORT_PATH else one for one in arguments_of(pod)]
    for option in OMITTED_OPTIONS:
        if option in words:
            del words[words.index(option) : words.index(option) + 2]
    return words


def lose_node(pod: dict[str, Any]) -> None:
    """Leave a Pod as running, with the mark that the node controller sets after the kubelet's last report."""
    pod["spec"]["nodeName"] = LOST_NODE
    pod["status"] = {
        "conditions": [{"type": "ContainersReady", "status": "True"}, {"type": "Ready", "status": "False"}],
        "containerStatuses": [{"name": BACKUP_CONTAINER, "state": {"running": {}}}],
    }


def is_on_lost_node(pod: dict[str, Any]) -> bool:
    return pod.get("spec", {}).get("nodeName") == LOST_NODE


def note_exit(pod: dict[str, Any], exit_code: int, report: Path) -> None:
    ended = {"exitCode": exit_code, "message": report.read_text()}
    pod["status"] = {"containerStatuses": [{"name": BACKUP_CONTAINER, "state": {"terminated": ended}}]}
