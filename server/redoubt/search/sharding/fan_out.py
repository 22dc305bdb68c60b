"""Coordinate one query: ask the shards until every slot is covered, then merge their partial results.

Slots that a node declines, and the slots of an unreachable node, are requested again from their owner in the
current slot map. The client gets the complete result, or an error that names a shard.

A query with text scores has two such rounds. The first collects the statistics of all shards. A shard of an
older release knows no such round, so the query then runs with each shard's own statistics.

The steps of a query:

    Lookup    only if this node lacks the definition
    counting  only for text scores: document counts, lengths and term counts of each shard
    query     each shard returns its candidates
    merge     a local job, which needs no admission
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from redoubt.clients import holds
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.resp.replies import CommandError, ErrorReply, Reply
from redoubt.search.operation import Operation, Partial
from redoubt.search.service.catalog import INDEX
from redoubt.search.service.jobs import TIMED_OUT, Job, JobWaiter
from redoubt.search.service.operations import COUNT_TERMS, UNKNOWN_OPERATION, WITH_COUNTS
from redoubt.search.sharding import wire
from redoubt.search.sharding.anti_entropy import AntiEntropy
from redoubt.search.sharding.coverage import Coverage, Receipt, Share
from redoubt.search.sharding.lookup import Lookup
from redoubt.search.sharding.member import UNAVAILABLE_MS_MAX, Member, Task
from redoubt.search.sharding.peers import UNREACHABLE
from redoubt.search.sharding.shard_run import NOT_SERVING, ShardRun
from redoubt.search.sharding.wire import Done, Outcome, Unavailable
from redoubt.state import wait_reasons
from redoubt.state.server import Session

# The partial results of all queries that one node coordinates. The Pod's limit is a quarter above maxmemory,
# and decoded results are larger than encoded ones.
PARTIAL_BYTES_MAX: Final = 256 << 20
MAXMEMORY_DIVISOR: Final = 8
NEVER_MS: Final = 1 << 62


class FanOut(Task):
    """One operation of a blocked client."""

    def __init__(
        self, member: Member, anti_entropy: AntiEntropy, ctx: Session, operation: Operation, argv: list[bytes]
    ) -> None:
        self._member = member
        self._anti_entropy = anti_entropy
        self._ctx = ctx
        self._operation = operation
        self._argv = argv
        config = member.state.config
        self._timeout_ms = config.search_timeout if operation.timeout_ms is None else operation.timeout_ms
        # The shards apply the timeout, in line and while running. This is for a shard that does not reply.
        allowed_ms = 2 * self._timeout_ms + config.search_build_wait + UNAVAILABLE_MS_MAX
        self._deadline_ms = member.state.now_ms + allowed_ms if self._timeout_ms else NEVER_MS
        self._bytes_max = min(config.maxmemory // MAXMEMORY_DIVISOR or PARTIAL_BYTES_MAX, PARTIAL_BYTES_MAX)
        self._size_bytes = 0
        # The running requests by their slots, each with its node and the function that cancels it.
        self._running: dict[int, tuple[ClusterNode, Callable[[], None]]] = {}
        self._local_step: Lookup | Job[Reply] | None = None  # before the requests, or after them

    def start(self) -> None:
        """Block the client and send the requests."""
        index = (self._ctx.database, self._operation.index_name)
        if self._member.service.catalog.resolve(*index) is None:
            self._local_step = Lookup(self._member, self._anti_entropy, index, self._looked_up)
        else:
            self._begin()
        holds.block(self._ctx, JobWaiter(self._cancel), wait_reasons.SEARCH)

    def wake(self) -> None:
        """Give up, or ask for the missing slots again. A new definition voids all results so far."""
        member, index = self._member, self._index
        now_ms = member.state.now_ms
        owners = member.topology.owners_of(self._coverage.missing)
        if now_ms >= self._deadline_ms and self._running:
            names = ", ".join(wire.shard_name(node) for node, _ in self._running.values())
            self._answer(ErrorReply(b"%s while waiting for %s" % (TIMED_OUT, names.encode())))
        elif now_ms - self._stalled_ms >= UNAVAILABLE_MS_MAX or any(map(member.is_down, owners)):
            self._answer(wire.cluster_down(self._obstacle()))
        elif member.service.catalog.get(index.database, INDEX, index.name) is index:
            self._request_missing()
        else:
            self._restart()

    def _looked_up(self, error: ErrorReply | None) -> None:
        if error is not None:
            self._answer(error)
        else:
            self._restart()

    def _restart(self) -> None:
        """Discard all results and begin again, within the original deadline."""
        self._cancel()
        try:
            self._begin()
        except CommandError as error:
            self._answer(ErrorReply(error.text))

    def _begin(self) -> None:
        """Start with the current definition. Each shard must have that version, which the ACL check saw."""
        operation = self._operation
        self._index = self._member.service.open(self._ctx, operation.index_name, operation.is_write).record
        if operation.scores_text(self._member.state.config):
            from redoubt.search.pipeline.shared_statistics import Counting

            self._begin_round(Counting(operation), [COUNT_TERMS, operation.index_name, *self._argv])
        else:
            self._begin_round(operation, self._argv)

    def _begin_scoring(self) -> None:
        """Start the second round. Writes between the rounds can shift scores, but not what matches."""
        from redoubt.search.pipeline.shared_statistics import Informed, summed

        operation, counts = self._operation, summed(self._partials)
        self._begin_round(
            Informed(operation, counts), [WITH_COUNTS, operation.index_name, counts, *self._argv]
        )

    def _begin_round(self, operation: Operation, argv: list[bytes]) -> None:
        """Start with all slots missing, because slots can move between rounds. No request may be running."""
        self._round, self._round_argv = operation, argv
        self._coverage = Coverage()
        self._partials: list[Partial] = []
        self._asked: set[ClusterNode] = set()
        self._declined: tuple[ClusterNode, Unavailable] | None = None
        self._stalled_ms = NEVER_MS  # since when slots have been missing without any progress
        self._request_missing()

    def _request_missing(self) -> None:
        for node, share in self._coverage.assign(self._member.topology).items():
            self._request(node, replace(share, is_repeat=True) if node in self._asked else share)
        self._schedule()

    def _request(self, node: ClusterNode, share: Share) -> None:
        """Send one share. The outcome arrives in a later event, even from this node.

        Running shares are disjoint, so their slots identify them, even if one node has two shares.
        """
        member, index = self._member, self._index
        self._asked.add(node)
        on_done = partial(self._received, node, share)
        if node is member.topology.myself:
            config, account = member.state.config, self._ctx.account
            cancel = ShardRun(member, index, self._round, config, share, on_done, account).cancel
        else:
            settings = wire.query_settings(member.state.config)
            query = wire.Query(
                index.database, index.name, index.version, self._round_argv, settings, self._bytes_max
            )
            message = [wire.QUERY, query, share.to_wire()]
            cancel = member.peers.call(node, message, on_done, self._ctx.user.name).cancel
        self._running[share.slots] = (node, cancel)

    def _received(self, node: ClusterNode, share: Share, outcome: Outcome) -> None:
        """Handle the outcome of a share. An error ends the query, but an unavailable node causes a retry."""
        del self._running[share.slots]
        is_unknown = isinstance(outcome, ErrorReply) and UNKNOWN_OPERATION in outcome.text
        if is_unknown and self._round is not self._operation:
            self._cancel()
            self._begin_round(self._operation, self._argv)
        elif isinstance(outcome, ErrorReply):
            self._answer(outcome)
        elif isinstance(outcome, Done):
            self._accept(share, outcome)
        else:
            self._coverage.record(share, Receipt(0))
            self._declined = (node, outcome)
            if not share.is_repeat:
                self._asked.discard(node)
            if outcome == wire.OTHER_DEFINITION:
                self._anti_entropy.exchange(node)
            self._schedule()

    def _accept(self, share: Share, done: Done) -> None:
        """Keep a partial result, and then ask for the missing slots, start the next round, or merge."""
        member, service = self._member, self._member.service
        receipt = Receipt.from_wire(done.result[0])
        self._coverage.record(share, receipt)
        self._partials.append(done.result[1])
        self._size_bytes += done.size_bytes
        member.partial_bytes += done.size_bytes
        # Only a whole slot counts as progress. An open slot can go back and forth between two nodes forever.
        if receipt.slots.bit_count() > len(receipt.open_slots):
            self._stalled_ms = NEVER_MS
        if member.partial_bytes > self._bytes_max:
            self._answer(wire.too_large(self._bytes_max))
        elif self._coverage.is_complete and self._round.is_preliminary:
            self._begin_scoring()
        elif self._coverage.is_complete:
            member.due_ms.pop(self, None)
            merge = service.limited(self._operation.merge(self._partials, self._ctx), self._timeout_ms)
            self._local_step = job = service.spawn(merge, self._answer)
            job.account = self._ctx.account
        else:
            self._request_missing()

    def _schedule(self) -> None:
        """Set the next `wake`: a retry with back-off while slots are missing, or else the deadline."""
        member = self._member
        due_ms = self._deadline_ms
        if self._coverage.missing:
            self._stalled_ms = min(self._stalled_ms, member.state.now_ms)
            due_ms = member.retry_ms(self._stalled_ms)
        member.due_ms[self] = due_ms

    def _obstacle(self) -> str:
        """Explain the missing slots. An unreachable master comes first, because it can stop the others."""
        topology = self._member.topology
        if unowned := self._coverage.missing & topology.unowned():
            return f"no shard serves {wire.slots_name(unowned)}"
        suspected = [(node, UNREACHABLE) for node in topology.masters() if node.is_suspected]
        node, why = suspected[0] if suspected else self._declined or (topology.myself, NOT_SERVING)
        return f"{wire.shard_name(node)} {why.reason}"

    def _answer(self, reply: Reply) -> None:
        self._member.service.answer(self._ctx, self._operation, reply)

    def _cancel(self) -> None:
        """Release everything. This runs whenever the client's wait ends."""
        step, self._local_step = self._local_step, None
        if step is not None:
            step.cancel()
        running, self._running = self._running, {}
        for _, cancel in running.values():
            cancel()
        self._member.due_ms.pop(self, None)
        self._member.partial_bytes -= self._size_bytes
        self._size_bytes = 0
