"""The chaos faults that consist of several steps, most of which the operator must repair while they last.

An incident raises TimeoutError if the repair does not happen. `chaos_actions.py` draws the incidents together
with the simple faults. On a devcluster, every volume is pinned to its node.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from typing import Any, Final

from campaigns.injector import LONG_S, SETTLE_LIMIT_S, Injector, try_inject
from campaigns.spec_mistakes import TextField
from campaigns.truth.recorder import Recorder
from campaigns.truth.samples import Trouble
from campaigns.workloads.operations import Command, Connection, Refused, Unanswered
from devcluster.deployment import CLIENT_PORT, OPERATOR_NAMESPACE, Deployment

OUT_OF_SERVICE: Final = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
API_DELAY_S: Final = 2.5
REPAIR_S: Final = 60.0  # The operator gives an unscheduled Pod 30 s before it acts.
REPLACEMENTS_MAX: Final = 3  # The operator replaces this many volumes of a shard in an hour.


class Incidents:
    """The incidents for one cluster."""

    def __init__(self, deployment: Deployment, injector: Injector, truth: Recorder) -> None:
        self._deployment = deployment
        self._faults = deployment.platform.faults
        self._injector = injector
        self._truth = truth

    def invalid_spec(self, spec: Mapping[str, Any], fields: list[TextField]) -> str:
        """Apply a mistake and delete a master's Pod. Take fields from the list until one is accepted."""
        with self._injector.reverting(lambda: self._apply(spec)):
            rejected = 0
            while fields:
                field = fields.pop()
                for value in self._injector.random.sample(field.values, len(field.values)):
                    if not try_inject(lambda: self._apply(field.set_in(spec, value))):  # noqa: B023
                        mistake = f"{field.path} = {value!r}"
                        return f"{mistake} after {rejected} rejected fields, {self._repair_despite(mistake)}"
                rejected += 1
            return f"the API server rejected {rejected} fields"

    def damaged_volume(self) -> str:
        """Damage a replica's files, and kill the replica. The round ends only when it has been replaced."""
        pod, namespace = self._injector.pod("replica"), self._deployment.namespace
        self._send(self._injector.address(pod), ["SAVE"])  # A young server may have no RDB file yet.
        refusal = try_inject(lambda: self._faults.damage_files(pod, namespace))
        return f"{pod} {refusal or try_inject(lambda: self._faults.kill(pod, namespace))}".strip()

    def lost_volumes(self) -> str:
        """Lose a node with its pinned volumes, and declare it dead. It returns only after the repair."""
        node, kubectl = self._injector.node(), self._deployment.platform.kubectl
        steps = self._injector.random.choice((["taint"], ["delete"], ["taint", "delete"]))

        def restore() -> None:
            kubectl("taint", "node", node, f"{OUT_OF_SERVICE}-", check=False)
            self._faults.restore_node(node)

        with self._injector.reverting(restore):
            self._faults.lose_node(node)
            held = self._injector.hold(2.0, 20.0)
            for verb in steps:
                kubectl(verb, "node", node, *([OUT_OF_SERVICE] if verb == "taint" else []))
            what = f"the repair after {' and '.join(steps)} of the lost {node}"
            took_s = self._deployment.wait_until(
                lambda: self._is_repaired_without(node), SETTLE_LIMIT_S, what
            )
        return f"{node} {held}, then {' and '.join(steps)}, repaired after {took_s:.0f} s"

    def retire_left_volumes(self) -> None:
        """Follow the hint for a volume that the operator leaves to a person by design.

        Either the shard's replacements are used up, or an updated Pod rejects the files, which proves no
        damage. In any other case, the operator must repair the shard by itself.
        """
        for blocker in self._deployment.blockers("VolumeUnusable"):
            replaced = self._deployment.status("replacedVolumes") or []
            is_used_up = sum(one["shard"] == blocker["shard"] for one in replaced) >= REPLACEMENTS_MAX
            is_halted = any(
                one["shard"] == blocker["shard"] for one in self._deployment.blockers("RollHalted")
            )
            if (is_used_up or is_halted) and (
                command := re.search("`kubectl (label pvc .+?)`", blocker["hint"])
            ):
                self._deployment.platform.kubectl(*shlex.split(command[1]), check=False)

    def busy_script(self, role: str) -> str:
        """Run an endless read-only script. A busy replica also loses its link, and cannot reconnect."""
        pod = self._injector.pod(role)
        address = self._injector.address(pod)
        replication = self._send(address, ["ROLE"])
        if not isinstance(replication, list):
            return f"{pod} (it does not answer)"
        with self._injector.reverting(lambda: self._kill_script(pod)):
            if (reply := self._send(address, ["EVAL_RO", "while true do end", "0"])) is not None:
                return f"{pod} ({reply.text.decode()})"
            if replication[0] == b"slave":
                self._send(replication[1].decode(), ["CLIENT", "KILL", "TYPE", "replica"])
            return f"{pod} {self._injector.hold(*LONG_S)}"

    def slow_api(self) -> str:
        """Delay the operator's writes, and delete a master's Pod. Sometimes kill the leader first."""

        def heal() -> None:
            self._faults.heal_api()
            self._truth.api_delay_s = 0.0

        with self._injector.reverting(heal):
            self._truth.api_delay_s = API_DELAY_S
            self._faults.slow_api(API_DELAY_S)
            held = self._injector.hold(12.0, 20.0)  # Longer than the leader's renew deadline.
            if self._injector.random.randrange(3) == 0 and (leader := self._deployment.operator_leader()):
                try_inject(lambda: self._faults.kill(leader, OPERATOR_NAMESPACE))
                held += f", then {leader} killed"
            pod = self._delete_master()
            what = f"the repair of {pod} with a slow API server"
            took_s = self._deployment.wait_until(
                lambda: self._truth.health().is_redundant, SETTLE_LIMIT_S, what
            )
        return f"{held}, {pod} repaired after {took_s:.0f} s"

    def _apply(self, spec: Mapping[str, Any]) -> None:
        self._deployment.apply(**spec)

    def _repair_despite(self, mistake: str) -> str:
        """Require writes to resume. A replica may stay missing only if the operator cannot create Pods.

        `Stalled` must then have another reason than `InvalidSpec`.
        """
        self._injector.pause(3.0)
        pod = self._delete_master()
        began = time.monotonic()
        while not (health := self._truth.health()).is_redundant:
            if time.monotonic() - began > REPAIR_S and (reason := self._stalled_reason()):
                if health.has(Trouble.OUTAGE) or reason == "InvalidSpec":
                    break
                return f"{pod} not replaced: Stalled with {reason}"
            if time.monotonic() - began > SETTLE_LIMIT_S:
                break
        else:
            return f"{pod} repaired after {time.monotonic() - began:.0f} s"
        evidence = "; ".join(dict.fromkeys(health.problems.values()))
        status = self._deployment.blockers()
        raise TimeoutError(f"{mistake} stopped the repair of {pod}: {evidence}\nblockers: {status}")

    def _stalled_reason(self) -> str:
        stalled = self._truth.samples[-1].conditions["Stalled"]
        return stalled.reason if stalled.status == "True" else ""

    def _delete_master(self) -> str:
        """Delete a master's Pod, and wait until that Pod is gone."""
        pod = self._injector.pod("master")
        doomed = self._uids(lambda one: one["metadata"]["name"] == pod)
        try_inject(lambda: self._faults.delete(pod, self._deployment.namespace))
        self._deployment.wait_until(lambda: not doomed & self._uids(bool), SETTLE_LIMIT_S, f"{pod} is gone")
        return pod

    def _uids(self, is_wanted: Callable[[Mapping[str, Any]], bool]) -> set[str]:
        return {one["metadata"]["uid"] for one in self._deployment.pods() if is_wanted(one)}

    def _is_repaired_without(self, node: str) -> bool:
        """Return whether all shards are complete, and no Pod is on the node or waits for it."""
        self.retire_left_volumes()
        is_redundant = self._truth.health().is_redundant
        return is_redundant and not self._uids(lambda one: one["spec"].get("nodeName", node) == node)

    def _kill_script(self, pod: str) -> None:
        def is_idle() -> bool:
            address = self._injector.address(pod)
            return not address or self._send(address, ["SCRIPT", "KILL"]) is not None

        self._deployment.wait_until(is_idle, SETTLE_LIMIT_S, f"the script on {pod} ends")

    def _send(self, address: str, command: Command) -> Any:
        """Return a member's reply, or None if the member is gone or does not reply within a second."""
        if address:
            with (
                suppress(Refused, Unanswered),
                closing(Connection((address, CLIENT_PORT), self._deployment.password)) as connection,
            ):
                return connection.ask([command])[0]
        return None
