"""The boundary between the deterministic core and its driver: links and effects.

A `Link` is one byte stream, and its `LinkOwner` receives the stream's events. An `Effect` is an I/O request,
such as connect, listen, write a file or exit. An effect carries the object that receives the result.
`redoubt.runtime` performs effects for real, and the simulator fakes them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from mypy_extensions import mypyc_attr

# The order in which dirty links are written. Replicas come before clients, so that an acknowledged write is
# on a replica even if the master is killed right afterwards.
LANE_REPLICA: Final = 0
LANE_BUS: Final = 1
LANE_CLIENT: Final = 2
LANES: Final = 3

# Listener kinds.
LISTEN_CLIENT: Final = 0
LISTEN_BUS: Final = 1
LISTEN_SENTINEL: Final = 2  # this kind and the next two open and close together with LISTEN_CLIENT
LISTEN_EXTERNAL: Final = 3
LISTEN_REDIRECT: Final = 4


@mypyc_attr(allow_interpreted_subclasses=True)
class LinkOwner:
    """Receives the events of its links."""

    def opened(self, link: Link, now_ms: int) -> None:
        """Handle a completed outgoing connection. `link.peer` and `link.local` are now set."""

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        """Handle a failed outgoing connection. `is_refused` means that the peer's kernel refused it."""

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        """Handle incoming bytes. The stream can be split at any position."""
        raise AssertionError(f"{type(self).__name__} reads nothing")

    def drained(self, link: Link, now_ms: int) -> None:
        """Handle the kernel having accepted all output that had backed up."""

    def closed(self, link: Link, now_ms: int) -> None:
        """Handle the end of the stream. Called exactly once, also after a `Close` effect."""


class Link:
    """One byte stream: a client, a replica, a bus peer or the link to a master.

    To write, append to `out` and call `ServerState.mark_dirty`. The runtime writes and clears the list once,
    at the end of the event-loop iteration.
    """

    def __init__(self, owner: LinkOwner, lane: int, peer: str = "", local: str = "") -> None:
        self.owner = owner
        self.lane = lane
        self.peer = peer  # remote "host:port"
        self.local = local  # local "host:port"
        self.out: list[bytes] = []
        self.is_dirty = False
        # Close as soon as `out` has been handed to the kernel. See `ServerState.close_after_flush`.
        self.closes_after_flush = False
        # The stream has ended or a Close effect is pending. Nothing more is read or written.
        self.is_closed = False
        # Bytes in the runtime's buffer plus unsent bytes in the kernel's (SIOCOUTQNSD). Sampled after each
        # partial write and at every tick. For a replica, see also `Stream.sample_if_needed`.
        self.unsent_bytes = 0
        # The latest of those samples at which the peer had received more output.
        self.sent_ms = 0
        # The rest of the piece that was being sent at the latest sample.
        self.sending_bytes = 0
        # Totals for CLIENT LIST. The owner counts the input, and the runtime counts the output.
        self.net_input_bytes = 0
        self.net_output_bytes = 0
        # The parts of these totals that a user's account has received.
        self.charged_input_bytes = 0
        self.charged_output_bytes = 0
        # The owner sets this to stop the runtime from reading. For a client, see redoubt.clients.holds.
        self.is_paused = False
        # For the fair queue: the client's last batch was expensive.
        self.is_heavy = False
        # The peer connected with TLS, so redirects and topology replies give it TLS ports.
        self.is_encrypted = False
        self.is_member = False  # The peer has proved a member key (see redoubt.access.member_handshake).
        self.tls_bytes = 0  # see redoubt.clients.connection_memory
        # The client connected to `external-port`, so it receives the nodes' external addresses.
        self.is_external = False
        # The client connected to `redirect-port`, through an address that belongs to no node.
        self.is_redirected = False
        # The runtime's handle for this stream, opaque to the node.
        self.handle: object | None = None


class Effect:
    """An I/O request of the node. The runtime performs effects in the order of their creation."""


class Dial(Effect):
    """Connect `link` to host:port from the announced address, then call `owner.opened` or `owner.failed`.

    `uses_cluster_tls` is set for the bus and MIGRATE, whose TLS setting is independent of replication's.
    `is_to_site` is set for links to other sites, which have a setting and CAs of their own.
    """

    def __init__(
        self,
        link: Link,
        host: str,
        port: int,
        timeout_ms: int,
        uses_cluster_tls: bool = False,
        is_to_site: bool = False,
    ) -> None:
        self.link = link
        self.host = host
        self.port = port
        self.timeout_ms = timeout_ms
        self.uses_cluster_tls = uses_cluster_tls
        self.is_to_site = is_to_site


class Close(Effect):
    """Close the stream now and drop unwritten output. `owner.closed` follows."""

    def __init__(self, link: Link) -> None:
        self.link = link


class OpenListener(Effect):
    """Start accepting connections of this kind. Idempotent."""

    def __init__(self, kind: int) -> None:
        self.kind = kind


class CloseListener(Effect):
    """Stop accepting connections of this kind and keep existing links. Idempotent."""

    def __init__(self, kind: int) -> None:
        self.kind = kind


# The error that `FileJob.done` receives for ENOENT.
NO_SUCH_FILE: Final = "No such file or directory"


@mypyc_attr(allow_interpreted_subclasses=True)
class FileJob:
    """Receives the progress and the result of a file effect."""

    def began(self, size_bytes: int) -> None:
        """Receive the size of the file that is about to be read."""

    def chunk(self, data: bytes, now_ms: int) -> None:
        """Receive the next chunk of the file."""

    def done(self, error: str, now_ms: int) -> None:
        """Receive the result. `error` is empty on success, else the operating system's message."""


class SaveFile(Effect):
    """Replace a file atomically: write a temporary file, fsync, rename, and fsync the directory.

    This runs synchronously before the iteration's output is sent, because a vote must be durable before it
    leaves. `chunks` can be a generator, so that only one chunk is in memory. `syncs_early` also syncs every
    few MiB, to avoid a burst of disk writes at the end.
    """

    def __init__(
        self,
        job: FileJob,
        path: str,
        chunks: Iterable[bytes],
        is_synced: bool = True,
        syncs_early: bool = False,
    ) -> None:
        self.job = job
        self.path = path
        self.chunks = chunks
        self.is_synced = is_synced
        self.syncs_early = syncs_early


class WriteFile(Effect):
    """Append `chunks` to the temporary file for `path`. The first effect for a path creates the file.

    A thread does the work. With `is_last`, it syncs and renames the file, and `job.done` follows. An error
    also calls `job.done`, and the job's further effects are dropped. `syncs_early` also syncs every few MiB.
    """

    def __init__(
        self, job: FileJob, path: str, chunks: list[bytes], is_last: bool, syncs_early: bool = False
    ) -> None:
        self.job = job
        self.path = path
        self.chunks = chunks
        self.is_last = is_last
        self.syncs_early = syncs_early


@mypyc_attr(allow_interpreted_subclasses=True)
class ForkJob(FileJob):
    """Produces a file in a forked child, and receives its progress and result in the parent."""

    def chunks(self) -> Iterator[bytes]:
        """Yield the file's content. Runs in the child, which sees the data as of the fork."""
        raise AssertionError

    def keys_written(self) -> int:
        """Return the number of keys written so far. Runs in the child."""
        return 0

    def forked(self, duration_us: int) -> None:
        """Receive the duration of the successful fork."""

    def progressed(self, keys_written: int, private_bytes: int, now_ms: int) -> None:
        """Receive the child's progress and its copy-on-write memory."""


class ForkSave(Effect):
    """Fork a child that writes `job.chunks()` while the event loop continues.

    The file replaces `path` only if the child succeeds and the save was not canceled.
    """

    def __init__(self, job: ForkJob, path: str, syncs_early: bool = False) -> None:
        self.job = job
        self.path = path
        self.syncs_early = syncs_early


class KillFork(Effect):
    """Kill the child that writes `path`, if there is one. `job.done` is not called."""

    def __init__(self, path: str) -> None:
        self.path = path


class RemoveFile(Effect):
    """Remove the file at `path`, or only its temporary file. A missing file is not an error."""

    def __init__(self, path: str, is_temporary: bool = False) -> None:
        self.path = path
        self.is_temporary = is_temporary


class ReadFile(Effect):
    """Pass a file to `job.chunk`, one chunk per event-loop iteration, then call `job.done`.

    With `needed_bytes`, the read may end after that many bytes.
    """

    def __init__(self, job: FileJob, path: str, needed_bytes: int = 0) -> None:
        self.job = job
        self.path = path
        self.needed_bytes = needed_bytes


class LinkFile(Effect):
    """Give a file a second, durable name, unless that name exists, and call `job.done` immediately."""

    def __init__(self, job: FileJob, path: str, link_path: str) -> None:
        self.job = job
        self.path = path
        self.link_path = link_path


class AppendFile(Effect):
    """Write `chunks` at offset `at` of a file that stays open, and call `job.done` immediately.

    The file is first truncated to `at`, which removes the remains of a failed write. An offset of 0 creates
    the file and its directory. With `is_synced`, the bytes are durable before `job.done`.
    """

    def __init__(self, job: FileJob, path: str, at: int, chunks: list[bytes], is_synced: bool) -> None:
        self.job = job
        self.path = path
        self.at = at
        self.chunks = chunks
        self.is_synced = is_synced


class SyncFile(Effect):
    """Sync an appended or a saved file in a thread, then call `job.done`."""

    def __init__(self, job: FileJob, path: str) -> None:
        self.job = job
        self.path = path


class CloseFile(Effect):
    """Sync an appended file synchronously and close it."""

    def __init__(self, job: FileJob, path: str) -> None:
        self.job = job
        self.path = path


class FindFiles(Effect):
    """Pass each file name in `directory` that starts with `prefix` to `job.chunk`, then call `job.done`."""

    def __init__(self, job: FileJob, directory: str, prefix: str) -> None:
        self.job = job
        self.directory = directory
        self.prefix = prefix


@mypyc_attr(allow_interpreted_subclasses=True)
class ThreadJob:
    """A computation that spends most of its time without the GIL."""

    def __init__(self) -> None:
        self.is_interrupted = False
        # Set by a driver that uses a real thread. Waits up to this many seconds for `run` to return.
        self.wait: Callable[[float], bool] | None = None

    def run(self) -> None:
        """Compute on the worker thread. Return soon after `is_interrupted` is set."""
        raise AssertionError

    def done(self, error: str, now_ms: int) -> None:
        """Receive the result on the event loop. `error` is empty unless `run` raised an exception."""

    def interrupt(self, timeout_s: float) -> bool:
        """Ask `run` to return, and wait. Return whether the event loop can now use the job's data."""
        self.is_interrupted = True
        return self.wait is None or self.wait(timeout_s)


class RunInThread(Effect):
    """Call `job.run` on a worker thread, and then `job.done`."""

    def __init__(self, job: ThreadJob) -> None:
        self.job = job


class Exit(Effect):
    """Exit the process after all dirty links are flushed. `damage` says why no server can load the files."""

    def __init__(self, code: int, damage: str = "") -> None:
        self.code = code
        self.damage = damage
