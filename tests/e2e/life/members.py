"""A RedoubtCluster of a run, with the questions that the steps ask its members."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from redis.exceptions import RedisError

from devcluster.deployment import Deployment
from redoubt_operator.model import names
from tests.e2e.life.clients import Servers
from tests.sim.life.script import Violation

# The kubelet's back-off after several kills reaches 5 minutes.
RECOVERY_S_MAX: Final = 600
UNREACHABLE: Final = (RedisError, OSError, KeyError)

Pod = dict[str, Any]


class Members(Deployment):
    poll_interval_s = 0.5

    def patch(self, **fields: Any) -> None:
        words = ("patch", "rdc", self.name, "-n", self.namespace, "--type=merge")
        self.platform.kubectl(*words, "-p", json.dumps(fields))

    def annotate(self, name: str, value: str) -> None:
        self.patch(metadata={"annotations": {name: value}})

    def holds(self, condition: str) -> bool:
        return self.condition(condition) == "True"

    def servers(self) -> Servers:
        with suppress(RuntimeError):  # The operator has not created the Secret yet.
            return Servers(tuple(self.addresses()), self.password)
        return Servers()

    def state_of(self, pod: Pod) -> dict[str, str]:
        """Return the REDOUBT STATUS of a member, or nothing if the member is down or terminating."""
        with suppress(*UNREACHABLE, RuntimeError):
            return (
                {} if "deletionTimestamp" in pod["metadata"] else self.member_status(pod["status"]["podIP"])
            )
        return {}

    def has_other_copy(self, pod: Pod) -> bool:
        """Return whether the shard keeps a master or a synced replica without this member."""
        others = self.pods_of(int(pod["metadata"]["labels"][names.LABEL_SHARD]))
        states = [self.state_of(one) for one in others if name_of(one) != name_of(pod)]
        is_master = self.state_of(pod).get("role") == "master"
        return any(
            (one["role"], one["phase"]) == ("master", "assigned")
            or (is_master and (one["role"], one["synced"], one["link-up"]) == ("replica", "1", "1"))
            for one in filter(None, states)
        )

    def is_calm(self) -> bool:
        """Return whether the cluster is Ready, has finished every change, and has no surplus Pod."""
        return self.holds("Ready") and self.is_settled() and len(self.pods()) == len(self.running_pods())

    def reach_save_point(self) -> None:
        """Wait until every member has the earlier writes in its files.

        Like a save point, this saves only on a member that counts a change.
        """
        for shard in range(self.resource()["spec"]["shards"]):
            offset = int(self.state_of(self.master_of(shard))["repl-offset"])
            for pod in self.pods_of(shard):
                self._save(pod["status"]["podIP"], offset)

    def _save(self, host: str, offset: int) -> None:
        self.wait_until(lambda: int(self.member_status(host)["repl-offset"]) >= offset, RECOVERY_S_MAX, host)
        with self.client(host) as client:
            busy = ("rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")

            def is_idle() -> bool:
                fields = client.info("persistence")
                return not any(fields.get(one) for one in (*busy, "aof_buffer_length"))

            self.wait_until(is_idle, RECOVERY_S_MAX, f"{host} has written its files")
            mode = self.resource()["spec"]["persistence"]["mode"]
            if mode == "rdb" and client.info("persistence")["rdb_changes_since_last_save"]:
                client.save()

    def expect(self, check: str, goal: str, condition: Callable[[], object]) -> None:
        """Wait for a condition, or raise a `Violation` with the status."""
        try:
            self.wait_until(condition, RECOVERY_S_MAX, goal)
        except TimeoutError as late:
            status = self.resource().get("status", {})
            details = {name: status.get(name) for name in ("blockers", "restore", "sites")}
            raise Violation(check, f"cluster {self.name} {late}: {details}") from None


def name_of(pod: Pod) -> str:
    return str(pod["metadata"]["name"])
