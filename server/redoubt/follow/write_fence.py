"""Pause writes on a source master during the cutover, then fence the master permanently.

From Redis 6.2 on, CLIENT PAUSE WRITE delays writes without an error. Other servers refuse writes instead,
because the fence configures them to require a million replicas. The same setting keeps the source closed
after the cutover. Client connections are closed once, so that applications look up the new address.
Direct and chained replicas get the same setting, so that a failover does not reopen the source.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any, Final

from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import (
    info_fields,
    node_at,
    replica_addresses,
    text_of,
    transfer_error,
)
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.source import upstream_of

# The required number of replicas and their maximum lag. The second pair has the names before Redis 5.
MIN_REPLICAS_DIRECTIVES: Final = (
    ("min-replicas-to-write", "min-replicas-max-lag"),
    ("min-slaves-to-write", "min-slaves-max-lag"),
)
UNREACHABLE_REPLICA_COUNT: Final = "1000000"
LAG_S: Final = "10"
"""Redis's default. With 0 the server ignores min-replicas-to-write."""
PAUSE_WRITE_VERSION: Final = (6, 2)
OPEN_ATTEMPTS: Final = 2
"""The second attempt uses a new connection."""
REPLICA_TIMEOUT_S: Final = 1.0
"""Applications wait for the end of the cutover, so an unreachable replica must not hold it up."""

Directives = dict[str, str]


class WriteFence:
    """Blocks and unblocks the writes of one source master."""

    def __init__(self, node: Node, record: Callable[[str, Directives], None] = lambda *_: None) -> None:
        """`record` stores a server's address and directives before the fence changes them."""
        self.node = node
        self._record = record
        self._before: Directives = {}
        """The previous values of the directives that close the source."""
        self._is_paused = False
        self._replicas: list[WriteFence] = []

    def check(self) -> None:
        """Raise TransferError unless the source can be fenced. The check changes nothing."""
        self.check_role()
        self._execute(self._directives())

    def check_role(self) -> None:
        """Raise TransferError if the server is a replica, because its master would keep accepting writes."""
        try:
            upstream = upstream_of(self.node)
        except ClusterError as error:
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None
        if upstream:
            raise failed_over(f"{self.node.address} is a replica of {upstream}")

    def close(self, pause_ms: int) -> None:
        """Stop writes for at most this long. Raises TransferError."""
        try:
            version = tuple(map(int, info_fields(self.node, "server")["redis_version"].split(".")[:2]))
            if version >= PAUSE_WRITE_VERSION:
                self._is_paused = True  # also if the reply is lost
                self._is_paused = not isinstance(
                    self.node.execute("CLIENT", "PAUSE", pause_ms, "WRITE"), ErrorReply
                )
            if not self._is_paused:
                self.seal()
        except ClusterError as error:
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None

    def seal(self) -> None:
        """Refuse writes from now on. Raises TransferError."""
        if not self._before:
            self._before = self.record()
            self._execute(dict(zip(self._before, (UNREACHABLE_REPLICA_COUNT, LAG_S), strict=True)))

    def record(self) -> Directives:
        """Store and return the current directives. Raises TransferError and ClusterError."""
        directives = self._directives()
        self._record(self.node.address, directives)
        return directives

    def is_sealed(self) -> bool:
        """Return whether a fence has closed the server. Raises TransferError."""
        try:
            return UNREACHABLE_REPLICA_COUNT in self._directives().values()
        except ClusterError as error:
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None

    def disconnect_clients(self) -> None:
        """Disconnect the clients, which drops their paused commands. Never raises."""
        with suppress(ClusterError):  # The target has taken over, so errors of the source do not matter.
            self.node.execute("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
            self.node.execute("CLIENT", "UNPAUSE")

    def seal_replicas(self, visited: set[str]) -> list[str]:
        """Make the replicas refuse writes after a promotion. Return the errors. Never raises.

        `visited` collects the addresses of all levels, because an address can lead back to an earlier server.
        """
        try:
            addresses = replica_addresses(info_fields(self.node, "replication"))
        except ClusterError as error:
            return [str(error)]
        errors = []
        for address in addresses:
            if address in visited:
                continue
            visited.add(address)
            try:
                replica = node_at(
                    self.node.client.options, address, Reason.SOURCE_UNAVAILABLE, REPLICA_TIMEOUT_S
                )
                with closing(replica.client):
                    errors += self._seal_replica(replica, visited)
            except (ClusterError, TransferError) as failure:
                errors.append(str(failure))
        return errors

    def _seal_replica(self, replica: Node, visited: set[str]) -> list[str]:
        # Behind NAT or a tunnel, the address can belong to another server, even to the target.
        ours, theirs = (info_fields(one, "replication").get("master_replid") for one in (self.node, replica))
        if ours is None or ours != theirs:
            raise ClusterError(f"{replica.address} does not report the replication ID of {self.node.address}")
        fence = WriteFence(replica, self._record)
        self._replicas.append(fence)
        fence.seal()
        return fence.seal_replicas(visited)

    def open(self) -> None:
        """Accept writes again, also on a replica that has been promoted meanwhile. Never raises."""
        self._restore()
        while self._replicas:
            fence = self._replicas.pop()
            with closing(fence.node.client):
                fence.open()

    def _restore(self) -> None:
        for _ in range(OPEN_ATTEMPTS):
            with suppress(ClusterError):
                for name, value in self._before.items():
                    self.node.execute("CONFIG", "SET", name, value)
                if self._is_paused:
                    self.node.execute("CLIENT", "UNPAUSE")
                self._before, self._is_paused = {}, False
                return

    def _directives(self) -> dict[str, str]:
        """Return the current values of the directives that close the source."""
        found: list[Any] = []
        for names in MIN_REPLICAS_DIRECTIVES:
            found = [self.node.execute("CONFIG", "GET", name) for name in names]
            if all(isinstance(one, list) and len(one) == 2 for one in found):
                return {name: text_of(one[1]) for name, one in zip(names, found, strict=True)}
        raise self._refusal(text_of(found[0]) if found[0] else "it hides min-replicas-to-write")

    def _execute(self, directives: dict[str, str]) -> None:
        for name, value in directives.items():
            reply = self.node.execute("CONFIG", "SET", name, value)
            if isinstance(reply, ErrorReply):
                raise self._refusal(text_of(reply))

    def _refusal(self, why: str) -> TransferError:
        return TransferError(
            Reason.SOURCE_FORBIDS,
            f"{self.node.address} cannot be closed for writes ({why.strip()}). Stop all clients that write "
            "to the source, then run the cutover with --writers-stopped",
        )


def reopen(options: ConnectionOptions, address: str, before: Directives) -> bool:
    """Restore a server's directives if the server is still closed. Return whether the server is open."""
    with suppress(ClusterError, TransferError):
        node = node_at(options, address, Reason.SOURCE_UNAVAILABLE, REPLICA_TIMEOUT_S)
        with closing(node.client):
            if WriteFence(node).is_sealed():
                for name, value in reversed(before.items()):  # The count goes last, as it marks the fence.
                    node.execute_checked("CONFIG", "SET", name, value)
            return True
    return False


def failed_over(evidence: str) -> TransferError:
    """Return the error of a cutover whose fence is not on the current master."""
    text = f"the source has failed over: {evidence}. Run the cutover again"
    return TransferError(Reason.SOURCE_UNAVAILABLE, text)
