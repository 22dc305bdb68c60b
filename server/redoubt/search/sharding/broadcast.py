"""Send one idempotent message to the master of every other shard, and collect the results.

The broadcast follows the slot map, so a promoted replica gets the message in place of its failed master.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.resp.replies import ErrorReply
from redoubt.search.sharding import wire
from redoubt.search.sharding.member import UNAVAILABLE_MS_MAX, Member, Task
from redoubt.search.sharding.peers import Call
from redoubt.search.sharding.wire import Done, Outcome

# A shard loads the search libraries with its first index, which can take seconds under a CPU limit.
REPLY_MS_MAX: Final = 15_000


class Broadcast(Task):
    """`on_done` runs in a later event, with the shards' results and the first failure, if any."""

    def __init__(
        self, member: Member, message: list[Any], on_done: Callable[[list[Any], ErrorReply | None], None]
    ) -> None:
        self._member = member
        self._message = message
        self._on_done = on_done
        self._deadline_ms = member.state.now_ms + REPLY_MS_MAX
        self._stalled_ms = 0
        self._calls: dict[ClusterNode, Call] = {}
        self._outcomes: dict[ClusterNode, Done | ErrorReply] = {}

    def start(self) -> None:
        member = self._member
        for node in self._remaining():
            if node not in self._calls:
                self._calls[node] = member.peers.call(node, self._message, partial(self._received, node))
        member.due_ms[self] = self._deadline_ms if self._calls else member.state.now_ms

    def wake(self) -> None:
        if self._member.state.now_ms >= self._deadline_ms:
            for node in self._remaining():
                self._give_up(node, "did not reply in time")
        if self._remaining():
            self.start()
        else:
            self._finish()

    def _remaining(self) -> list[ClusterNode]:
        return [node for node in self._member.other_shards() if node not in self._outcomes]

    def _received(self, node: ClusterNode, outcome: Outcome) -> None:
        member = self._member
        now_ms = member.state.now_ms
        del self._calls[node]
        if isinstance(outcome, Done | ErrorReply):
            self._outcomes[node] = outcome
        else:
            self._stalled_ms = self._stalled_ms or now_ms
            if now_ms - self._stalled_ms >= UNAVAILABLE_MS_MAX or member.is_down(node):
                self._give_up(node, outcome.reason)
        if self._remaining():
            member.due_ms[self] = member.retry_ms(self._stalled_ms)
        else:
            self._finish()

    def _give_up(self, node: ClusterNode, reason: str) -> None:
        self._outcomes[node] = wire.shard_error(node, reason)

    def _finish(self) -> None:
        self._member.due_ms.pop(self, None)
        while self._calls:
            self._calls.popitem()[1].cancel()
        outcomes = [self._outcomes[node] for node in self._member.other_shards()]
        results = [one.result for one in outcomes if isinstance(one, Done)]
        self._on_done(results, next((one for one in outcomes if isinstance(one, ErrorReply)), None))
