"""Ask another shard about an index that this node does not know, before the client is told that none exists.

A new node, a restarted node or a lagging replica can get a query before it gets the definition. Client
libraries react to "no such index" by creating the index again, or by reporting an empty store.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.search.sharding import wire
from redoubt.search.sharding.anti_entropy import AntiEntropy
from redoubt.search.sharding.member import UNAVAILABLE_MS_MAX, Member, Task
from redoubt.search.sharding.peers import Call
from redoubt.search.sharding.wire import Done, Outcome, Unavailable


class Lookup(Task):
    """Waits while only a peer has the index. `on_done` receives whether that is still the case."""

    def __init__(
        self,
        member: Member,
        anti_entropy: AntiEntropy,
        index: tuple[int, bytes],
        on_done: Callable[[bool], None],
    ) -> None:
        self._member = member
        self._anti_entropy = anti_entropy
        self._index = index  # the database and the name
        self._on_done = on_done
        self._began_ms = member.due_ms[self] = member.state.now_ms
        self._peer_has_index = False
        self._call: Call | None = None

    def wake(self) -> None:
        member = self._member
        deadline_ms = self._began_ms + UNAVAILABLE_MS_MAX
        peers = [node for node in member.other_shards() if not node.is_suspected]
        if member.service.catalog.resolve(*self._index) is not None:
            self._finish(False)
        elif not peers or member.state.now_ms >= deadline_ms:
            self._finish(self._peer_has_index)
        else:
            node = member.state.random.choice(peers)
            self._call = member.peers.call(node, [wire.LOOKUP, *self._index], partial(self._received, node))
            member.due_ms[self] = deadline_ms

    def cancel(self) -> None:
        self._member.due_ms.pop(self, None)
        call, self._call = self._call, None
        if call is not None:
            call.cancel()

    def _received(self, node: ClusterNode, outcome: Outcome) -> None:
        if isinstance(outcome, Done) and outcome.result:
            self._peer_has_index = True
            self._anti_entropy.exchange(node)
        elif not isinstance(outcome, Unavailable):
            self._finish(False)
            return
        self._member.due_ms[self] = self._member.retry_ms(self._began_ms)

    def _finish(self, is_behind: bool) -> None:
        self.cancel()
        self._on_done(is_behind)
