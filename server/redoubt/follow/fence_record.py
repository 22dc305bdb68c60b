"""Record a cutover's write fences on the target, so that the next process can end a killed cutover.

The cutover records each source server before it closes the server, and its outcome before it opens the
target. `settle` then leaves exactly one side open:

- Without a recorded outcome, the target was never opened, so the source is reopened.
- With an outcome, applications may already use the target, so the cutover is completed.
- If a master of the source accepts writes again, the outcome no longer holds, and is discarded.

The process of a force-deleted Pod can still run beside its successor. Each process therefore proposes a
verdict before it opens either side, and only the first proposal takes effect.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any, Final

from redoubt.follow.control import ControlKey
from redoubt.follow.target_shards import FollowTarget
from redoubt.follow.write_fence import UNREACHABLE_REPLICA_COUNT, Directives, WriteFence, reopen
from redoubt.toolkit.transfer.connections import info_fields
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.source import SourceTopology

Outcome = dict[str, Any]
"""The result of a cutover. `reason` is empty if the target has taken over."""

REOPEN: Final[Outcome] = {}
"""The verdict on a cutover that will never open the target."""
FINAL: Final = " final"
"""Names the second verdict, on an outcome whose process has not opened the target."""


class FenceRecord:
    """The record of the last cutover that has begun to close the source. Methods raise TransferError."""

    def __init__(self, control_key: ControlKey) -> None:
        self._control_key = control_key
        found = control_key.fence()
        self.request_id: str = found.get("id", "")
        self.servers: dict[str, Directives] = found.get("servers", {})
        """By address, the previous directives of each server that may be closed."""
        self.has_outcome = False
        """Whether this object may have stored an outcome, which another process could act on."""

    def may_have_opened_target(self) -> bool:
        """Return whether applications may already use the target."""
        return self._control_key.verdict(self.request_id) != REOPEN

    def begin(self, request_id: str) -> None:
        """Take over the record, including the servers that an earlier cutover could not reopen."""
        self.request_id = request_id

    def add(self, address: str, before: Directives) -> None:
        """Record a server that is about to be closed."""
        if address not in self.servers or UNREACHABLE_REPLICA_COUNT not in before.values():
            self.servers[address] = before
        self._store()

    def decide(self, outcome: Outcome, target: FollowTarget) -> None:
        """Record that the target is about to be opened. Also raises ClusterError."""
        verdict = {"outcome": outcome, "targets": _processes_of(target)}
        self.has_outcome = True  # also if the reply is lost
        if self._control_key.propose_verdict(self.request_id, verdict) == REOPEN:
            text = "another `redoubt-follow start` has reopened the source. Run only one for each target"
            raise TransferError(Reason.NOT_RUNNING, text)
        self._control_key.wait_for_replica()

    def withdraw(self) -> bool:
        """Give up this process's failed cutover. Return False if another process completes the cutover."""
        return self._control_key.propose_verdict(self.request_id + FINAL, REOPEN) == REOPEN

    def settle(self, sources: SourceTopology, target: FollowTarget) -> Outcome | None:
        """End another process's cutover. Return the outcome if the caller must open the target."""
        verdict = self._control_key.propose_verdict(self.request_id, REOPEN)
        request = self._control_key.peek_request() or {}
        if verdict != REOPEN and (request.get("sourceLost") or _is_closed(sources)):
            verdict = self._control_key.propose_verdict(self.request_id + FINAL, verdict)
            if verdict != REOPEN:
                return self._complete(verdict, request, sources, target)
        if verdict == REOPEN or target.has_progress():
            self.reopen(sources)
        else:  # Applications may use the target, so no further server of the source may be opened.
            self.servers = {}
            self._store()
        return None

    def reopen(self, sources: SourceTopology) -> None:
        """Reopen the recorded servers. The record keeps those that do not answer."""
        self._control_key.store_verdict(self.request_id, REOPEN)
        self.servers = {
            address: before
            for address, before in self.servers.items()
            if not reopen(sources.options, address, before)
        }
        self._store()

    def _complete(
        self, verdict: Outcome, request: dict[str, Any], sources: SourceTopology, target: FollowTarget
    ) -> Outcome:
        outcome: Outcome = verdict["outcome"]
        if request.get("sourceLost"):
            return {**outcome, "id": request["id"], "verifiedKeys": None}
        with suppress(TransferError):  # The target takes over, so errors of the source do not matter.
            for fence in _master_fences(sources):
                fence.disconnect_clients()
        # A master of the target may have lost verified keys in a restart or a failover.
        return outcome if verdict["targets"] == _processes_of(target) else {**outcome, "verifiedKeys": None}

    def _store(self) -> None:
        self._control_key.store_fence(
            {"id": self.request_id, "servers": self.servers} if self.servers else {}
        )


def _is_closed(sources: SourceTopology) -> bool:
    return all(fence.is_sealed() for fence in _master_fences(sources))


def _master_fences(sources: SourceTopology) -> Iterator[WriteFence]:
    for shard in sources.source_shards():
        master = shard.find()
        with closing(master.client):
            yield WriteFence(master)


def _processes_of(target: FollowTarget) -> list[str]:
    return sorted(info_fields(shard.node, "server").get("run_id", "") for shard in target.shards)
