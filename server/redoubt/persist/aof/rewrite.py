"""AOF rewrites: a new base file is written in time slices while commands continue.

A new incremental file starts at the moment of the snapshot, so the two files together contain the dataset. A
failed rewrite leaves the old files and one additional incremental file. Source: Redis `src/aof.c`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.hooks.persistence import AppendLogHook
from redoubt.interfaces import FileJob
from redoubt.persist.aof.command_writer import CommandWriter
from redoubt.persist.aof.files import ON, RETRY_MS, WAIT_REWRITE, AofFiles
from redoubt.persist.snapshot.forkless import Snapshot, begin_snapshot, catalog_fields
from redoubt.persist.snapshot.sliced_file import SlicedFile

if TYPE_CHECKING:
    from redoubt.persist.aof.manifest import ManifestEntry
    from redoubt.state.server import ServerState


log = logging.getLogger("redoubt")

# Redis: AOF_REWRITE_LIMITE_THRESHOLD. From this many failures on, automatic rewrites back off exponentially.
FAILURES_TOLERATED: Final = 3
PAUSE_MS: Final = 60_000
PAUSE_MS_MAX: Final = 3_600_000
# The longest back-off for a rewrite that the AOF needs in order to work, because clients are affected
# meanwhile.
NEEDED_PAUSE_MS: Final = 10_000


def begin_base(state: ServerState, is_snapshot: bool) -> Snapshot:
    """Start a snapshot of the current dataset, as RDB data or as commands."""
    if is_snapshot:
        return begin_snapshot(state, [(b"aof-base", b"1")])
    return Snapshot(state.keyspaces, CommandWriter(), catalog_fields(state), state.scripting.library_codes())


class Rewrite(FileJob):
    """One running rewrite."""

    def __init__(
        self,
        files: AofFiles,
        base: ManifestEntry,
        increment: ManifestEntry,
        on_done: Callable[[Rewrite, str, int], None],
        now_ms: int,
    ) -> None:
        self.on_done = on_done
        self.base = base
        self.increment = increment
        self.started_ms = now_ms
        snapshot = begin_base(files.state, base.name.endswith(".rdb"))
        syncs_early = files.state.config.aof_rewrite_incremental_fsync
        self.file = SlicedFile(files.state, files.path_of(base), snapshot, syncs_early)

    def done(self, error: str, now_ms: int) -> None:
        """Release the databases, and report the outcome."""
        self.file.snapshot.give_up()
        self.on_done(self, error, now_ms)


class Rewriter:
    """Tracks the running rewrite, decides when the next rewrite is due, and backs off after failures."""

    def __init__(self, files: AofFiles, append_log: AppendLogHook) -> None:
        self.files = files
        self.state = files.state
        self.log = append_log
        self.running: Rewrite | None = None
        # A rewrite starts at the next tick that allows one.
        self.is_scheduled = False
        self.retry_ms = 0
        self.successes = 0
        self.failures = 0  # since the last success
        self.failed_ms = 0
        self.is_ok = True
        self.duration_ms = -1

    def has_grown(self) -> bool:
        config = self.state.config
        if self.files.stage != ON or not config.auto_aof_rewrite_percentage or self.files.error:
            return False
        growth = self.files.size - self.files.base_size
        is_large = self.files.size > config.auto_aof_rewrite_min_size
        return is_large and growth * 100 >= max(self.files.base_size, 1) * config.auto_aof_rewrite_percentage

    def mark_damaged(self, what: str, error: str) -> None:
        """Schedule a new base file, because neither the files nor a running rewrite can be trusted."""
        self.is_scheduled = True
        self.files.is_damaged = True
        self.files.fail(f"{what}: {error}", error)
        self.abandon(self.state.now_ms)

    def note_failure(self, now_ms: int) -> None:
        self.is_ok = False
        self.failures += 1
        self.failed_ms = now_ms
        is_needed = self.files.stage == WAIT_REWRITE or bool(self.files.error)
        if is_needed:
            self.is_scheduled = True
        excess = self.failures - FAILURES_TOLERATED
        longest_ms = NEEDED_PAUSE_MS if is_needed else PAUSE_MS_MAX
        pause_ms = RETRY_MS if excess < 0 else min(PAUSE_MS << min(excess, 10), longest_ms)
        self.retry_ms = now_ms + pause_ms

    def abandon(self, now_ms: int) -> None:
        """Cancel any running rewrite after a disk error, and count the rewrite as failed."""
        if self.running is not None:
            self.cancel()
            self.note_failure(now_ms)

    def cancel(self) -> None:
        if self.running is not None:
            self.running.file.give_up()
            self.running = None
            self.log.is_rewriting = False


class BaseFileWrite(FileJob):
    """A write to the base file at startup. A rewrite repairs a failure."""

    def __init__(self, owner: Rewriter, what: str) -> None:
        self.owner = owner
        self.what = what

    def done(self, error: str, now_ms: int) -> None:
        if error:
            self.owner.mark_damaged(self.what, error)
