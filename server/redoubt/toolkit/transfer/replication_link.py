"""Read one source as a replica does (PSYNC): a snapshot, and then the replication stream.

A thread spools all received data (`spool.py`) and reconnects after a lost connection. If the source's backlog
no longer has the next byte, `needs_full_sync` is set and the caller starts again with a new snapshot.

The reader can never replace the source, so it must not count for WAIT. It registers as an observer. A source
without observer support gets acknowledgements of offset 0, which keep the connection alive.

Source: the Redis documentation on replication, and the replies of Redis 2.8 to 8 and Valkey 9.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from redoubt.persist.codec.formats import CAPABILITY, VALKEY_RELEASE_READ
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit import sync
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import TransferClient, text_of, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.spool import Spool

ACKNOWLEDGE_S: Final = 0.2
READ_TIMEOUT_S: Final = 60.0
"""A master sends PING every ten seconds."""
RETRY_S: Final = 0.5
READ_BYTES: Final = 1024 * 1024
ARRIVALS_MAX: Final = 100_000
"""Bounds memory. A consumer that lags by more reads than this reports a large lag anyway."""
# The replies of a server that forbids replication, in general or by ACL.
FORBIDDEN: Final = ("-NOPERM", "-ERR unknown command", "-ERR command not allowed")


@dataclass(frozen=True, slots=True)
class StreamPosition:
    """A position in a replication stream, and the database selected there."""

    replid: str
    offset: int
    database: int = 0


class ReplicationLink:
    """A replication link to one source, read by its own thread."""

    def __init__(
        self, find: Callable[[], Node], directory: str | None = None, *, allows_migrations: bool = False
    ) -> None:
        """`find` returns the current server to read, and raises ClusterError or TransferError.

        `allows_migrations` lets older Redoubt releases, which lack observers, migrate slots during the read.
        """
        self._find = find
        self._allows_migrations = allows_migrations
        self._is_observer = False
        self._is_awaited = False
        """Whether the source's slot migrations wait for this reader's acknowledgements."""
        self._capabilities = (b"eof", b"psync2", CAPABILITY, *([b"redoubt"] if allows_migrations else []))
        self._directory = directory
        self._client: TransferClient | None = None
        self._thread: threading.Thread | None = None
        self._is_stopped = False
        self.replid = ""
        self.snapshot: Spool | None = None
        self.has_snapshot = False
        """Whether the whole snapshot has arrived."""
        self.writes = Spool(0, directory)
        self.applied_offset = 0
        """The offset that the consumer has applied, which is acknowledged to the source."""
        self._arrivals: deque[tuple[int, float]] = deque(maxlen=ARRIVALS_MAX)
        """The end offset and arrival time of each read that is not applied yet."""
        self.needs_full_sync = False
        """The source cannot continue from the requested offset."""
        self.problem = ""
        """Why no data is arriving at the moment."""
        self.failure: TransferError | None = None
        """Set while the local disk refuses to spool data. The source is not at fault."""

    @property
    def address(self) -> str:
        """The server that this link has connected to last."""
        return "" if self._client is None else self._client.address

    def begin(self, position: StreamPosition | None) -> bool:
        """Send PSYNC. Return True for a partial sync and False for a full sync. Raises TransferError."""
        try:
            begun = self._psync(position)
        except (LinkError, ClusterError) as error:
            raise transfer_error(error, Reason.SOURCE_UNAVAILABLE) from None
        self.replid, self.applied_offset = begun.replid, begun.offset
        self.writes = Spool(begun.offset, self._directory)
        self.snapshot = None if begun.continues else Spool(0, self._directory)
        self._thread = threading.Thread(target=self._run, daemon=True, name="history")
        self._thread.start()
        return begun.continues

    def stop(self) -> None:
        """Close the link and discard the spooled data."""
        self._is_stopped = True
        self.reconnect()
        if self._thread is not None:
            self._thread.join()
        self.close()
        for spool in (self.snapshot, self.writes):
            if spool is not None:
                spool.discard()

    def reconnect(self) -> None:
        """Break the connection from another thread. The reader then asks `find` again."""
        if self._client is not None:
            self._client.interrupt()

    def close(self) -> None:
        """Close the connection."""
        if self._client is not None:
            self._client.close()

    def lag_s(self) -> float:
        """Return how long the oldest unapplied write has been waiting."""
        arrivals = self._arrivals
        while arrivals and arrivals[0][0] <= self.applied_offset:
            arrivals.popleft()
        return time.monotonic() - arrivals[0][1] if arrivals else 0.0

    # The connection and its thread.

    def _psync(self, position: StreamPosition | None) -> sync.PsyncReply:
        node = self._find()
        client = self._client = TransferClient(node.client.options, node.client.host, node.client.port)
        client.connect()
        sync.announce(client, *self._capabilities)
        client.exchange([b"REPLCONF", b"version", VALKEY_RELEASE_READ])
        self._is_observer = not isinstance(client.exchange([b"REPLCONF", b"observer", b"1"]), ErrorReply)
        if self._allows_migrations and not self._is_observer:
            self._is_awaited = _is_redoubt_cluster(client)
        try:
            return sync.psync(client, None if position is None else (position.replid, position.offset))
        except sync.PsyncRefused as refused:
            is_forbidden = refused.line.startswith(FORBIDDEN)
            reason = Reason.SOURCE_FORBIDS if is_forbidden else Reason.SOURCE_UNAVAILABLE
            raise TransferError(reason, f"{node.address} refused PSYNC with {refused.line!r}") from None

    def _run(self) -> None:
        while not self._is_stopped:
            try:
                self._receive_snapshot()
                self._receive_writes()
            except (LinkError, OSError) as error:
                self.problem = " ".join(str(error).split())
            except TransferError as failure:
                self.failure, self.problem = failure, str(failure)
                time.sleep(RETRY_S)
            if self.snapshot is not None and not self.snapshot.is_exhausted(self.snapshot.end):
                self.needs_full_sync = True  # The snapshot is incomplete.
                self.snapshot.close()
            if not self.needs_full_sync:
                self._resume()
            if self.needs_full_sync:
                self.close()
                return

    def _receive_snapshot(self) -> None:
        assert self._client is not None
        if self.snapshot is None or self.snapshot.is_exhausted(self.snapshot.end):
            return
        for data in sync.payload(self._client, sync.read_announcement(self._client)):
            self.snapshot.append(data)
            if self._is_stopped:
                return
        self.has_snapshot = True
        self.snapshot.close()

    def _receive_writes(self) -> None:
        client = self._client
        assert client is not None and client.socket is not None
        self.writes.append(client.decoder.take_rest())
        client.socket.settimeout(ACKNOWLEDGE_S)
        received_s, acknowledged_s = time.monotonic(), 0.0
        self.problem = ""
        # `recv` would allocate the full size and shrink it. That fragments the heap of a long-lived process.
        buffer = memoryview(bytearray(READ_BYTES))
        while not self._is_stopped:
            now_s = time.monotonic()
            if now_s - acknowledged_s >= ACKNOWLEDGE_S:
                # After a diskless sync, the master waits for the first ACK, and may miss early ACKs.
                client.send([b"REPLCONF", b"ACK", b"%d" % self._acknowledged()])
                acknowledged_s = now_s
            try:
                data = bytes(buffer[: client.socket.recv_into(buffer)])
            except TimeoutError:
                if now_s - received_s > READ_TIMEOUT_S:
                    raise client.disconnect(
                        f"the source has sent nothing for {READ_TIMEOUT_S:.0f} s"
                    ) from None
                continue
            if not data:
                raise client.disconnect("the source closed the connection")
            self.writes.append(data)
            received_s, self.failure = now_s, None
            self._arrivals.append((self.writes.end, now_s))
            if self._is_awaited and b"GETACK" in data:
                acknowledged_s = 0.0

    def _acknowledged(self) -> int:
        if self._is_observer:
            return self.applied_offset
        return self.writes.end if self._is_awaited else 0

    def _resume(self) -> None:
        """Reconnect and try a partial sync."""
        self.close()
        while not self._is_stopped:
            try:
                # The consumer of the spool tracks the selected database.
                begun = self._psync(StreamPosition(self.replid, self.writes.end))
            except (LinkError, ClusterError, TransferError, OSError) as error:
                self.problem = " ".join(str(error).split())
                time.sleep(RETRY_S)
            else:
                self.needs_full_sync = not begun.continues
                if begun.continues:
                    self.replid = begun.replid
                return


def _is_redoubt_cluster(client: TransferClient) -> bool:
    fields = text_of(client.exchange([b"INFO", b"server"]))
    return "redoubt_version:" in fields and "redis_mode:cluster" in fields
