"""Interfaces to RDB snapshots and to the append-only file (AOF).

`redoubt.persist` implements them.
"""

from __future__ import annotations

from mypy_extensions import mypyc_attr

from redoubt.interfaces import FileJob


@mypyc_attr(allow_interpreted_subclasses=True)
class PersistenceHook:
    """The RDB file, as seen by the node and commands."""

    def load(self, now_ms: int) -> None:
        """Start loading the dataset. GATE_LOADING stays set until the load ends."""

    def save(self, job: FileJob, now_ms: int) -> None:
        """Start saving the dataset. `job.done` receives the result."""
        raise AssertionError

    def fork_stats(self) -> tuple[int, int]:
        """Return the number of forks and the duration of the last fork in microseconds."""
        return (0, 0)

    def loaded_from_aof(self, keys_loaded: int, now_ms: int) -> None:
        """Record that the dataset was loaded from the AOF instead of the RDB file."""

    def cancel_background(self, now_ms: int) -> bool:
        """Cancel the running background save, and keep the previous file. Return False if none ran."""
        return False

    def is_saving(self) -> bool:
        """Return whether a background save is running."""
        return False

    def save_soon(self, now_ms: int) -> None:
        """Start a background save now, or as soon as one is allowed."""

    def outdate_file(self) -> None:
        """Schedule a save if a restart would load the RDB file, which lacks a change other than a write."""

    def start_trial_saves(self) -> None:
        """Let a member with save points save at once, so that a small volume fails during a change."""

    def is_on_trial(self) -> bool:
        """Return whether the saves of `start_trial_saves` have yet to succeed or fail."""
        return False

    def save_status(self) -> list[tuple[str, str | int]]:
        """Return the fields of REDOUBT STATUS that show the progress of `save_soon`."""
        return []

    def refresh_gate(self) -> None:
        """Set GATE_DISK while a disk error must stop writes, and clear it otherwise."""

    def write_error(self) -> str:
        """Return the write error of the AOF or of the last snapshot, or ""."""
        return ""

    def disk_refusal(self) -> str:
        """Return the AOF error that stops writes, or "" if a failed snapshot is the cause."""
        return ""

    def saves_at_exit(self) -> bool:
        """Return whether save points are configured, so that a plain SHUTDOWN saves."""
        return False

    def note_swept(self, count: int) -> None:
        """Count the deleted keys of slots that have moved away towards the save points."""

    def tick(self, now_ms: int) -> None:
        """Start a save that is due."""


@mypyc_attr(allow_interpreted_subclasses=True)
class AppendLogHook:
    """The AOF, as seen by the runtime, replication and commands."""

    def __init__(self) -> None:
        # Data must be written at the end of this event-loop iteration.
        self.is_dirty = False
        # Every write is being logged.
        self.is_on = False
        # The AOF needs the replication stream to be produced.
        self.needs_stream = False
        # The change count at which a complete AOF was switched off, or -1. A start can still load its files.
        self.changes_at_stop = -1
        self.is_rewriting = False  # a new base file is being written
        # The replication offset up to which all writes are durable, or -1.
        self.synced_offset = -1
        # When the running background fsync began, or 0, and the total time of the writes that were slow.
        self.fsync_began_ms = 0
        self.blocked_ms = 0

    def append(self, data: bytes) -> None:
        """Buffer bytes of the replication stream that the replication offset already includes."""

    def flush(self, now_ms: int) -> None:
        """Emit the write effect for the buffer, before this iteration's replies are sent."""

    def sync_soon(self) -> None:
        """Start the next periodic fsync without waiting for the end of the second."""

    def unwritten_bytes(self) -> int:
        """Return the buffered bytes that wait for the disk."""
        return 0

    def schedule(self) -> None:
        """Rewrite the AOF as soon as possible."""

    def mark_outdated(self) -> None:
        """Require a rewrite, because the dataset has changed in a way that no command records."""

    def is_outdated(self) -> bool:
        """Return whether a restart would load another dataset until a pending rewrite has finished."""
        return False

    def status(self) -> list[tuple[str, str | int]]:
        """Return the fields of REDOUBT STATUS that show whether the AOF has the dataset yet."""
        return []

    def snapshot_saved(self, changes_made: int) -> None:
        """Handle a new RDB file that includes the first `changes_made` changes."""

    def make_room(self, error: str, dump_path: str) -> bool:
        """Remove an RDB file that a disabled AOF makes redundant, if that can end this error of a save."""
        return False

    def drop_history(self) -> bool:
        """Rewrite the AOF if its replay needs much more memory than the dataset. Return whether to wait."""
        return False

    def has_rewrite_failed(self, since_ms: int) -> bool:
        """Return whether writing a base file has failed since this time, or its manifest cannot be saved."""
        return False

    def full_sync_started(self) -> None:
        """Suspend logging, because a full sync is about to replace this replica's dataset."""

    def full_sync_ended(self, is_installed: bool) -> None:
        """Handle the end of a full sync. `is_installed` is False if the old dataset remains."""

    def dataset_loaded(self, now_ms: int) -> None:
        """Handle the end of the initial load."""

    def close(self, now_ms: int) -> None:
        """Make all writes durable before the process exits."""

    def write_error(self) -> str:
        """Return the error that prevents logging, or ""."""
        return ""
