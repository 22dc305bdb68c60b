"""Ask the other shards before this node denies that an index exists, or creates one in its place.

A new node, a restarted node or a lagging replica can get a command before it gets the definitions. Client
libraries react to "no such index", or to an empty FT._LIST, by creating the index again or by reporting an
empty store. Any one shard may have just restarted too, so only all shards together can deny an index.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.resp.replies import ErrorReply
from redoubt.search.sharding import wire
from redoubt.search.sharding.anti_entropy import AntiEntropy
from redoubt.search.sharding.member import UNAVAILABLE_MS_MAX, Member, Task
from redoubt.search.sharding.peers import UNREACHABLE, Call
from redoubt.search.sharding.wire import Done, Outcome, Unavailable

NO_DEFINITION_YET: Final = ErrorReply(b"CLUSTERDOWN This node has not received the index definition yet")
NOT_WRITABLE: Final = ErrorReply(b"TRYAGAIN A failover or a write pause interrupted the command")


class _Inquiry(Task):
    """Waits for other shards. `on_done` runs in a later event, with an error if a shard did not answer."""

    def __init__(
        self, member: Member, anti_entropy: AntiEntropy, on_done: Callable[[ErrorReply | None], None]
    ) -> None:
        self._member = member
        self._anti_entropy = anti_entropy
        self._on_done = on_done
        self._began_ms = member.due_ms[self] = member.state.now_ms
        self._calls: dict[ClusterNode, Call] = {}

    def cancel(self) -> None:
        self._member.due_ms.pop(self, None)
        while self._calls:
            self._calls.popitem()[1].cancel()

    def _failure(self, awaited: list[ClusterNode]) -> ErrorReply | None:
        """Return an error if waiting any longer for these masters is pointless."""
        member = self._member
        is_late = member.state.now_ms >= self._began_ms + UNAVAILABLE_MS_MAX
        for node in awaited:
            if is_late or member.is_down(node):
                return wire.cluster_down(f"{wire.shard_name(node)} {UNREACHABLE.reason}")
        return None

    def _retry_later(self) -> None:
        self._member.due_ms[self] = self._member.retry_ms(self._began_ms)

    def _finish(self, error: ErrorReply | None) -> None:
        self.cancel()
        self._on_done(error)


class Lookup(_Inquiry):
    """Waits until this node has one index, or all other shards have denied the index."""

    def __init__(
        self,
        member: Member,
        anti_entropy: AntiEntropy,
        index: tuple[int, bytes],
        on_done: Callable[[ErrorReply | None], None],
    ) -> None:
        super().__init__(member, anti_entropy, on_done)
        self._index = index  # the database and the name
        self._denied: set[ClusterNode] = set()
        self._peer_has_index = False

    def wake(self) -> None:
        member, awaited = self._member, self._awaited()
        if not awaited or member.service.catalog.resolve(*self._index) is not None:
            self._finish(None)
        elif (error := self._failure(awaited)) is not None:
            self._finish(NO_DEFINITION_YET if self._peer_has_index else error)
        else:
            for node in awaited:
                if node not in self._calls:
                    message = [wire.LOOKUP, *self._index]
                    self._calls[node] = member.peers.call(node, message, partial(self._received, node))
            self._retry_later()

    def _awaited(self) -> list[ClusterNode]:
        """Return the masters that have not denied the index, by the current slot map."""
        return [node for node in self._member.other_shards() if node not in self._denied]

    def _received(self, node: ClusterNode, outcome: Outcome) -> None:
        """Fetch the catalog of a peer that has the index. A permanent error counts as a denial."""
        del self._calls[node]
        if isinstance(outcome, Done) and outcome.result:
            self._peer_has_index = True
            self._anti_entropy.exchange(node)
        elif not isinstance(outcome, Unavailable):
            self._denied.add(node)
            if not self._awaited():
                self._finish(None)


class CatchUp(_Inquiry):
    """Waits until this master has had the records of every other shard once."""

    def wake(self) -> None:
        awaited = self._anti_entropy.unheard_shards()
        if not self._member.service.may_write():
            self._finish(NOT_WRITABLE)
        elif (error := self._failure(awaited)) is not None or not awaited:
            self._finish(error)
        else:
            for node in awaited:
                self._anti_entropy.exchange(node)
            self._retry_later()
