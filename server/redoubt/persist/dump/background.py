"""Background saves, either forkless or in a child process, as `snapshot-mode` selects.

A forkless save writes a snapshot in time slices. A forked save costs every page that either process
touches, and in Python even a read changes a reference count. Both write a temporary file, fsync it and rename
it, so the result is the same.

A child that dies is a failed save, unless SIGUSR1 ended it. That signal lets users stop a save without
causing MISCONF errors. A cancelled save (SHUTDOWN, SAVE or a new dataset) leaves no file behind. Sources:
Redis `src/rdb.c` and `src/childinfo.c`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.interfaces import ForkJob, ForkSave, KillFork
from redoubt.persist.snapshot.forkless import Snapshot, begin_snapshot, drained
from redoubt.persist.snapshot.sliced_file import SlicedFile
from redoubt.state.scheduler import Backlog

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The outcome of a save whose child received SIGUSR1. As in Redis, it is neither a success nor a failure.
CANCELLED: Final = "cancelled by SIGUSR1 or BGSAVE CANCEL"


@mypyc_attr(allow_interpreted_subclasses=True)
class BackgroundSave(ForkJob):
    """The base class of running background saves."""

    def __init__(
        self, state: ServerState, path: str, on_done: Callable[[BackgroundSave, str, int], None], now_ms: int
    ) -> None:
        self.state = state
        self.on_done = on_done
        self.path = path
        self.started_ms = now_ms
        self.changes_made = state.dispatcher.elements_changed
        self.key_count = 0
        self.error: str | None = None  # The outcome, which is empty after a success.
        self.syncs_early = state.config.rdb_save_incremental_fsync

    def advance(self) -> Backlog:
        """Write the next slice. A forked save does nothing."""
        return Backlog.NONE

    def spill(self) -> None:
        """Write the output that accumulated in this iteration. A forked save does nothing."""

    def give_up(self) -> None:
        """Cancel the save, and remove its temporary file."""
        raise AssertionError

    def keys_done(self) -> int:
        """Return how many keys have been written."""
        raise AssertionError

    def is_written(self) -> bool:
        """Return whether only the fsync and the rename remain."""
        raise AssertionError

    def done(self, error: str, now_ms: int) -> None:
        self.on_done(self, error, now_ms)


class SlicedSave(BackgroundSave):
    """A forkless save, which writes in time slices."""

    def __init__(
        self, state: ServerState, path: str, on_done: Callable[[BackgroundSave, str, int], None], now_ms: int
    ) -> None:
        super().__init__(state, path, on_done, now_ms)
        self.file = SlicedFile(state, self.path, begin_snapshot(state, has_imports=True), self.syncs_early)
        self.key_count = self.file.snapshot.key_count

    def advance(self) -> Backlog:
        return self.file.advance(self)

    def spill(self) -> None:
        self.file.spill(self)

    def give_up(self) -> None:
        self.file.give_up()

    def keys_done(self) -> int:
        return self.file.snapshot.keys_written

    def is_written(self) -> bool:
        return self.file.snapshot.is_done

    def done(self, error: str, now_ms: int) -> None:
        """Release the databases, and report the outcome."""
        self.file.snapshot.give_up()
        super().done(error, now_ms)


class ForkedSave(BackgroundSave):
    """A save in a child process, which is forked at the end of this iteration."""

    def __init__(
        self,
        state: ServerState,
        path: str,
        on_done: Callable[[BackgroundSave, str, int], None],
        on_fork: Callable[[int], None],
        now_ms: int,
    ) -> None:
        super().__init__(state, path, on_done, now_ms)
        self.on_fork = on_fork
        # Called once, when the child has its copy of the dataset or has failed to start.
        self.after_fork: Callable[[], None] | None = None
        self.key_count = sum([len(keyspace) for keyspace in state.keyspaces])
        self._keys_done = 0
        # The child's copy-on-write size: the latest value, the peak, and the time of the latest report.
        self.private_bytes = 0
        self.private_bytes_max = 0
        self.counted_ms = now_ms
        # Set only in the child.
        self._snapshot: Snapshot | None = None
        state.effects.append(ForkSave(self, self.path, self.syncs_early))

    def chunks(self) -> Iterator[bytes]:
        """Return the serialized dataset in chunks. Runs in the child."""
        state = self.state
        for keyspace in state.keyspaces:
            keyspace.snapshots = []  # the child must not feed the parent's running snapshots
        self._snapshot = begin_snapshot(state, has_imports=True)
        return drained(self._snapshot)

    def keys_written(self) -> int:
        """Return the child's progress. Runs in the child."""
        return 0 if self._snapshot is None else self._snapshot.keys_written

    def forked(self, duration_us: int) -> None:
        self.on_fork(duration_us)
        self._report_fork()

    def done(self, error: str, now_ms: int) -> None:
        super().done(error, now_ms)
        self._report_fork()

    def _report_fork(self) -> None:
        after_fork, self.after_fork = self.after_fork, None
        if after_fork is not None:
            after_fork()

    def progressed(self, keys_written: int, private_bytes: int, now_ms: int) -> None:
        self._keys_done = keys_written
        self.private_bytes = private_bytes
        self.private_bytes_max = max(self.private_bytes_max, private_bytes)
        self.counted_ms = now_ms

    def give_up(self) -> None:
        """Kill the child."""
        self.state.effects.append(KillFork(self.path))

    def keys_done(self) -> int:
        return self._keys_done

    def is_written(self) -> bool:
        """Return False. A child can be killed at any time, because only the parent renames the file."""
        return False
