"""Decide whether a search command needs other shards, and start the exchange with them.

queries and FT.INFO  -> fan_out.py -> peers.py ~> requests.py -> shard_run.py
catalog changes      -> broadcast.py, and later anti_entropy.py
FLUSHALL and FLUSHDB -> flushes.py
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from redoubt.clients import holds
from redoubt.clients.deferred_replies import DeferredReply
from redoubt.cluster.slots import ALL_SLOTS
from redoubt.resp.replies import NO_REPLY, OK, CommandError, ErrorReply, Reply
from redoubt.search.service.catalog import Record, encode_records
from redoubt.search.service.jobs import JobWaiter
from redoubt.search.service.router import Router
from redoubt.search.sharding import wire
from redoubt.search.sharding.anti_entropy import AntiEntropy
from redoubt.search.sharding.broadcast import Broadcast
from redoubt.search.sharding.fan_out import FanOut
from redoubt.search.sharding.flushes import Flushes
from redoubt.search.sharding.lookup import CatchUp
from redoubt.search.sharding.member import Member
from redoubt.search.sharding.peers import UNREACHABLE
from redoubt.search.sharding.requests import Requests
from redoubt.state import wait_reasons

if TYPE_CHECKING:
    from redoubt.search.operation import Operation
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session

NOT_ATOMIC: Final = b"ERR This command needs other shards, so it cannot run in a transaction or a script"
PARTLY_PUBLISHED: Final = b"%s. The change is stored, and reaches that shard when the shard is available"


class ClusterRouter(Router):
    """The router of a server in cluster mode."""

    def __init__(self, service: SearchService) -> None:
        self.member = Member(service)
        self._anti_entropy = AntiEntropy(self.member)
        self._flushes = Flushes(self.member)
        self._requests = Requests(self.member, self._anti_entropy, self._flushes)

    def is_local(self, ctx: Session) -> bool:
        """Return whether this shard has all keys, and keeps them while the command runs.

        A replica asks its master unless the client has accepted stale reads with READONLY.
        """
        topology = self.member.topology
        if ctx.is_master_link:
            return True
        if topology.owned_by_shard() != ALL_SLOTS or topology.migrating or topology.grants:
            return False
        if ctx.is_atomic:
            return True
        can_migrate = any(one.is_master and not (one.slots or one.is_failed) for one in topology.node_list())
        return not can_migrate and (topology.myself.is_master or ctx.cluster_mode.is_readonly)

    def knows_a_shard(self) -> bool:
        return bool(self.member.topology.masters())

    def run(self, ctx: Session, operation: Operation, argv: list[bytes]) -> Reply:
        if ctx.is_atomic:
            raise CommandError(NOT_ATOMIC)
        if operation.is_write:
            self.check_change(ctx)
        FanOut(self.member, self._anti_entropy, ctx, operation, argv).start()
        return NO_REPLY

    def await_catalog(self, ctx: Session, on_done: Callable[[ErrorReply | None], None]) -> bool:
        if ctx.is_atomic or ctx.is_master_link or not self.member.service.may_write():
            return False
        if not self._anti_entropy.unheard_shards():
            return False
        holds.block(
            ctx, JobWaiter(CatchUp(self.member, self._anti_entropy, on_done).cancel), wait_reasons.SEARCH
        )
        return True

    def check_change(self, ctx: Session) -> None:
        for node in self.member.other_shards():
            if ctx.is_atomic:
                raise CommandError(NOT_ATOMIC)
            if self.member.is_down(node):
                raise CommandError(wire.cluster_down(f"{wire.shard_name(node)} {UNREACHABLE.reason}").text)

    def publish(self, ctx: Session, records: list[Record], reply: Reply) -> Reply:
        self._anti_entropy.inform_empty_masters()
        if not (records and self.member.other_shards()):
            return reply
        deferred = DeferredReply(ctx)

        def published(_: list[Any], failure: ErrorReply | None) -> None:
            deferred.send(reply if failure is None else ErrorReply(PARTLY_PUBLISHED % failure.text))

        Broadcast(self.member, [wire.CATALOG, encode_records(records), None], published).start()
        return NO_REPLY

    def flushed(self, ctx: Session, database: int | None) -> Reply:
        service, slots = self.member.service, self.member.topology.myself.slots
        tombstones = service.catalog.tombstones_for(database)
        if not (tombstones and slots):
            return OK
        if slots == ALL_SLOTS:
            service.commit(tombstones)
            return OK
        if ctx.is_atomic:
            self._flushes.vote(tombstones, lambda: None)
            return OK
        deferred = DeferredReply(ctx)
        self._flushes.vote(tombstones, lambda: deferred.send(OK))
        return NO_REPLY

    def serve_peer(self, ctx: Session, message: bytes) -> Reply:
        return self._requests.serve(ctx, message)

    def tick(self, now_ms: int) -> None:
        self.member.tick(now_ms)
        self._anti_entropy.tick(now_ms)

    def next_tick_ms(self) -> int:
        return min(self.member.due_ms.values(), default=0)
