"""The interface through which the search service reaches the other shards of a cluster.

`redoubt.search.sharding` implements the interface. A server outside cluster mode has no router. The methods
that return a reply may block the client and return NO_REPLY.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from redoubt.resp.replies import ErrorReply, Reply
    from redoubt.search.operation import Operation
    from redoubt.search.service.catalog import Record
    from redoubt.state.server import Session


class Router(ABC):
    """Runs operations on all shards, and sends catalog changes to them."""

    @abstractmethod
    def is_local(self, ctx: Session) -> bool:
        """Return whether this node alone can answer the client."""

    @abstractmethod
    def knows_a_shard(self) -> bool:
        """Return whether any known node, including this node, has slots."""

    @abstractmethod
    def run(self, ctx: Session, operation: Operation, argv: list[bytes]) -> Reply:
        """Check the ACL, run an operation on all shards, and pass the reply to `SearchService.answer`."""

    @abstractmethod
    def await_catalog(self, ctx: Session, on_done: Callable[[ErrorReply | None], None]) -> bool:
        """Block the client if this master may lack records of other shards. Return whether it blocks."""

    @abstractmethod
    def check_change(self, ctx: Session) -> None:
        """Raise CommandError if a change of the catalog certainly cannot reach all shards."""

    @abstractmethod
    def serve_peer(self, ctx: Session, message: bytes) -> Reply:
        """Handle the request of another node's router."""

    @abstractmethod
    def publish(self, ctx: Session, records: list[Record], reply: Reply) -> Reply:
        """Send records that this shard has committed to the other shards, and then reply."""

    @abstractmethod
    def flushed(self, ctx: Session, database: int | None) -> Reply:
        """Handle a client's FLUSHDB, or FLUSHALL if `database` is None."""

    @abstractmethod
    def tick(self, now_ms: int) -> None:
        """Run the periodic work."""

    @abstractmethod
    def next_tick_ms(self) -> int:
        """Return the time of the next early tick, or 0 if none is needed."""
