"""Interfaces to the operating system process and to the node's shutdown.

`redoubt.runtime.process` and `redoubt.node` implement them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

if TYPE_CHECKING:
    from redoubt.hooks.memory import MemoryBudget
    from redoubt.interfaces import Link
    from redoubt.resp.replies import Reply

# The phase in which `ProcessHook.send_blocking_request` failed.
CONNECTING: Final = "connecting"
WRITING: Final = "writing"
READING: Final = "reading"


@mypyc_attr(allow_interpreted_subclasses=True)
class ProcessHook:
    """Facts and services of the real process. The defaults, all zero, serve tests and simulations."""

    def __init__(self) -> None:
        self.pid = 0
        self.executable = ""
        self.operating_system = ""
        self.memory_total_bytes = 0
        # Whether the kernel's socket queues count toward the hard limit, as with cgroup v2.
        self.charges_sockets = False

    def startup_bytes(self) -> int:
        """Return the part of the RSS that the process needs without data and clients."""
        return 0

    def startup_unreclaimable_bytes(self) -> int:
        """Return the part of `startup_bytes` that counts toward a hard limit."""
        return 0

    def resident_bytes(self) -> int:
        """Return the current RSS."""
        return 0

    def certificate_fingerprint(self) -> str:
        """Return the SHA-256 fingerprint of the certificate that clients see, or "" without TLS."""
        return ""

    def disk_free_bytes(self) -> int:
        """Return the space for new files in the data directory, which is 0 if it is not writable.

        A simulated disk has no size, and returns -1.
        """
        return -1

    def unwritten_file_bytes(self) -> int:
        """Return the size of the `WriteFile` effects that wait for the disk."""
        return 0

    def container_limit_bytes(self) -> int:
        """Return the current memory limit of the process's cgroup, or 0 if there is none."""
        return 0

    def unreclaimable_bytes(self) -> int:
        """Return the memory that counts toward the hard limit and that the kernel cannot reclaim."""
        return 0

    def resident_and_unreclaimable_bytes(self) -> tuple[int, int]:
        """Return both sizes from one measurement."""
        return self.resident_bytes(), self.unreclaimable_bytes()

    def govern(self, limit_bytes: int, counts_cgroup: bool) -> None:
        """Prepare for a hard limit, or for none. With `counts_cgroup`, the rest of the cgroup counts too."""

    def measure_cgroup(self) -> None:
        """Measure the rest of the cgroup now, instead of at the next `govern`."""

    def socket_bytes(self, link: Link) -> int:
        """Return the kernel's memory for a link that counts toward the hard limit, beyond `unsent_bytes`."""
        return 0

    def sample_output(self, link: Link) -> None:
        """Bring `link.unsent_bytes` up to date."""

    def tcp_counters(self, link: Link) -> tuple[int, int, int]:
        """Return a link's totals of segments sent, segments lost and bytes delivered."""
        return (0, 0, 0)

    def retransmit_promptly(self, link: Link) -> None:
        """Keep repeated packet loss from stalling a link for seconds."""

    def guard(self, budget: MemoryBudget, ceiling_bytes: int) -> None:
        """Make allocations fail above this much unreclaimable memory while `budget.guard_state` is set."""

    def become_child(self) -> None:
        """Measure a forked child from now on. The child has closed the descriptors that it inherited."""

    def allow_huge_pages(self, is_allowed: bool) -> None:
        """Allow or forbid new huge pages, which would fill the gaps that were returned to the system."""

    def release_memory(self) -> bool:
        """Return the allocator's free memory to the system. Return whether the allocator supports that."""
        return False

    def release_memory_slice(self) -> bool:
        """Run one time slice of `release_memory`. Return whether more slices are needed."""
        return False

    def drop_connection(self, link: Link) -> None:
        """Free the buffers of a closed link now. This is safe in the middle of a command."""

    def monotonic_ms(self) -> int:
        """Read a monotonic clock, which also advances while a script runs."""
        return 0

    def sleep(self, duration_us: int) -> None:
        """Stop the whole server, for DEBUG SLEEP."""

    def serve_others(self, caller: Link) -> None:
        """Serve all clients except the caller from inside a long-running script."""

    def send_heartbeat(self) -> None:
        """Serve only the cluster bus and the health port from inside long work (`long_work.py`)."""

    def long_work_ended(self) -> None:
        """Handle the end of work that called `serve_others` or `send_heartbeat`."""

    def send_blocking_request(
        self, host: str, port: int, request: list[bytes], count: int, timeout_ms: int
    ) -> tuple[list[Reply], str]:
        """Send a request to another server and block the event loop until it replies.

        Return up to `count` replies, and the phase that failed (CONNECTING, WRITING or READING) or "".
        """
        return [], CONNECTING

    def cpu_seconds(self) -> tuple[float, float, float, float]:
        """Return the system and user CPU time of the process, then of its finished children."""
        return (0.0, 0.0, 0.0, 0.0)

    def thread_seconds(self) -> tuple[float, float]:
        """Return the system and user CPU time of the calling thread."""
        return (0.0, 0.0)

    def secure_random_bytes(self, count: int) -> bytes:
        """Return cryptographically secure random bytes."""
        return bytes(count)


class LifecycleHook:
    """Starts and aborts a graceful shutdown."""

    def begin_shutdown(
        self, saves: bool | None, is_now: bool, is_forced: bool, now_ms: int, caller: Link | None = None
    ) -> bool:
        """Start a shutdown. Return False if one is already running.

        If `saves` is None, the configuration decides. `caller` is the client that sent SHUTDOWN, and stays
        blocked until the process exits or the shutdown fails.
        """
        raise AssertionError

    def abort_shutdown(self) -> bool:
        """Cancel a shutdown that has not started saving. Return False if there is none."""
        raise AssertionError
