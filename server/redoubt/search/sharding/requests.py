"""Serve REPLCONF SEARCH: the requests of other nodes.

The coordinator has already checked its client's permissions. The sender itself must be allowed to run PSYNC,
which reads all data anyway.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from redoubt.clients import blocking, holds, permissions
from redoubt.command_table.declare import ORIGINALS
from redoubt.command_table.gates import GATE_BUSY, GATE_LOADING, GATE_SYNCHRONOUS
from redoubt.config.config import Config
from redoubt.hooks.synchronous import AWAITS_ALL
from redoubt.resp.replies import NO_REPLY, CommandError, Reply
from redoubt.search.service import operations
from redoubt.search.service.catalog import INDEX
from redoubt.search.service.jobs import JobWaiter
from redoubt.search.sharding import wire
from redoubt.search.sharding.anti_entropy import AntiEntropy
from redoubt.search.sharding.coverage import Share
from redoubt.search.sharding.flushes import Flushes
from redoubt.search.sharding.member import Member
from redoubt.search.sharding.shard_run import ShardRun
from redoubt.search.sharding.wire import Done, Outcome, Query, Unavailable
from redoubt.state import wait_reasons
from redoubt.state.server import Session

IN_TRANSACTION: Final = b"ERR REPLCONF SEARCH is not allowed in a transaction"


class Requests:
    """The handler of one node."""

    def __init__(self, member: Member, anti_entropy: AntiEntropy, flushes: Flushes) -> None:
        self._member = member
        self._anti_entropy = anti_entropy
        self._flushes = flushes

    def serve(self, ctx: Session, message: bytes) -> Reply:
        if refusal := permissions.refusal(ctx, ORIGINALS[b"psync"], [b"PSYNC", b"?", b"-1"]):
            return refusal
        if ctx.is_atomic:
            raise CommandError(IN_TRANSACTION)
        try:
            node_id, kind, arguments = wire.decode_request(message)
            outcome = self._obstacle(node_id) or self._handle(ctx, kind, arguments)
        except (ValueError, TypeError) as error:
            raise CommandError(f"ERR invalid search request: {error}".encode()) from None
        return NO_REPLY if outcome is None else _reply(ctx, outcome)

    def _obstacle(self, node_id: str) -> Unavailable | None:
        gates = self._member.state.gates
        if node_id != self._member.topology.myself.node_id:
            return Unavailable("was replaced by another node at that address")
        if gates & GATE_LOADING:
            return Unavailable("is loading its dataset")
        return Unavailable("is busy running a script") if gates & GATE_BUSY else None

    def _handle(self, ctx: Session, kind: str, arguments: list[Any]) -> Outcome | None:
        """Return the outcome, or block the connection and return None."""
        match kind, arguments:
            case wire.QUERY, [list(query), list(share)]:
                return self._query(ctx, Query.from_wire(query), Share.from_wire(share))
            case wire.CATALOG, [bytes(encoded), digest]:
                return self._anti_entropy.answer(encoded, digest)
            case wire.LOOKUP, [int(database), bytes(name)]:
                return Done(self._member.service.catalog.resolve(database, name) is not None)
            case wire.FLUSHED, []:
                return Done(self._flushes.answer())
        raise ValueError("unknown kind or arguments")

    def _query(self, ctx: Session, query: Query, share: Share) -> Outcome | None:
        index = self._member.service.catalog.get(query.database, INDEX, query.index_name)
        if index is None or index.version != query.version:
            return wire.OTHER_DEFINITION
        operation = operations.build(query.argv, self._member.service)
        config = self._config_with(query.settings)
        on_done, account = partial(_unblock, ctx, query), ctx.search_account or ctx.account
        run = ShardRun(self._member, index, operation, config, share, on_done, account)
        holds.block(ctx, JobWaiter(run.cancel), wait_reasons.SEARCH)
        return None

    def _config_with(self, settings: list[int]) -> Config:
        """Return a configuration with the coordinator's settings, so that all shards run the same query."""
        config = self._member.state.config
        if settings != wire.query_settings(config):
            config = Config()
            for name, value in zip(wire.QUERY_SETTINGS, settings, strict=True):
                setattr(config, name, int(value))
        return config


def _unblock(ctx: Session, query: Query, outcome: Outcome) -> None:
    reply = _reply(ctx, outcome)
    if len(reply) > query.bytes_max:
        reply = _reply(ctx, wire.too_large(query.bytes_max))
    blocking.unblock(ctx, reply)


def _reply(ctx: Session, outcome: Outcome) -> bytes:
    """Encode an outcome. A synchronous shard reveals and acknowledges only committed writes."""
    if ctx.gates & GATE_SYNCHRONOUS and isinstance(outcome, Done):
        ctx.awaits = AWAITS_ALL
    return wire.encode_outcome(outcome)
