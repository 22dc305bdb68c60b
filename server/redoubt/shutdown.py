"""Graceful shutdown after SIGTERM or SHUTDOWN.

Until the deadline, a cluster master switches over to a replica (`ClusterHook.leave`), and a master pauses
writes while its replicas catch up. The server then finishes any rewrite that the AOF needs, saves if
requested or configured, and exits. As in Redis, a failed rewrite or save cancels the shutdown unless it is
forced, because the server may hold the only copy of the data. A Pod gets only one SIGTERM, so a managed
member postpones its exit instead: it serves until a save succeeds or a master has its data.

Source: the Redis documentation of SHUTDOWN and of signal handling.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients import blocking, holds, pauses
from redoubt.interfaces import Exit, FileJob
from redoubt.resp.replies import ErrorReply
from redoubt.state import wait_reasons
from redoubt.state.server import Waiter

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

log = logging.getLogger("redoubt")

FAILED: Final = ErrorReply(b"ERR Errors trying to SHUTDOWN. Check logs.")
# The reason of the write pause, which covers the replicas' catch-up and the final save.
PAUSE: Final = "shutdown"
ABORTED: Final = ErrorReply(b"ERR Shutdown was aborted.")


class Shutdown(FileJob):
    """A shutdown in progress."""

    def __init__(self, state: ServerState, saves: bool, is_forced: bool, deadline_ms: int) -> None:
        self.state = state
        self.saves = saves
        self.is_forced = is_forced
        self.deadline_ms = deadline_ms
        # A master waits for its Service twice: before the switchover, and before it exits.
        self.leave_deadline_ms = deadline_ms
        if deadline_ms > state.now_ms:
            self.leave_deadline_ms += 2 * state.config.extra_service_delay_ms
        self.is_saving = False
        self.has_failed = False
        self.is_postponed = False
        self._has_tried_again = False
        self._rewrite_awaited_ms = 0
        # The clients that sent SHUTDOWN. On success they get no reply.
        self.waiting: list[Session] = []

    def wait(self, ctx: Session) -> None:
        """Block a client until the process exits or the shutdown fails."""
        self.waiting.append(ctx)
        holds.block(ctx, Waiter(0), wait_reasons.OPERATION)

    def tick(self, now_ms: int) -> None:
        """Start the final save once the switchover and the catch-up have finished or timed out."""
        if self.is_saving or self.has_failed:
            return
        if self.is_postponed and not self._may_resume(now_ms):
            return
        if now_ms < self.leave_deadline_ms and self.is_busy(now_ms):
            return
        # The event loop runs on until the process exits. No write may be acknowledged after the last save.
        pauses.pause(self.state, PAUSE, False, 0)
        if self.state.log.is_outdated() and not self.is_forced:
            self._await_rewrite(now_ms)
            return
        self.is_saving = True
        self.state.replication.is_exiting = True
        self.state.replication.writes_ended()
        if self.saves and self.state.replication.is_dataset_dropped:
            log.warning("Keeping the RDB file of the old dataset, because a full sync did not complete.")
            self.done("", now_ms)
        elif self.saves:
            log.info("Saving the final RDB snapshot before exiting.")
            self.state.persistence.save(self, now_ms)
        else:
            self.done("", now_ms)

    def is_busy(self, now_ms: int) -> bool:
        """Advance the switchover, the catch-up and the AOF's rewrite. Return whether any still runs."""
        state = self.state
        if state.cluster is not None and state.cluster.leave(now_ms, self.leave_deadline_ms):
            return True
        if now_ms >= self.deadline_ms:
            return False
        replication = state.replication
        if replication.is_replica or replication.unsent_bytes() == 0:
            # The next process may have a lower memory limit.
            return state.log.drop_history()
        pauses.pause(state, PAUSE, False, self.deadline_ms)
        return True

    def _may_resume(self, now_ms: int) -> bool:
        """Return whether the exit can go on after a failed save.

        A failing background save sets the write error, at which the operator switches over to a replica.
        """
        replication, persistence = self.state.replication, self.state.persistence
        if replication.is_replica and replication.link_is_up:
            log.warning("Exiting without a final RDB snapshot, because the master has the data.")
            self.saves = False
        elif persistence.is_saving():
            self._has_tried_again = True
            return False
        elif persistence.write_error() or not self._has_tried_again:
            persistence.save_soon(now_ms)
            self._has_tried_again = persistence.is_saving()
            return False
        self.is_postponed = self._has_tried_again = False
        return True

    def _await_rewrite(self, now_ms: int) -> None:
        """Wait for the AOF to contain the dataset, because a restart prefers the AOF to the RDB file."""
        append_log = self.state.log
        if not self._rewrite_awaited_ms:
            self._rewrite_awaited_ms = now_ms
            log.info("Finishing the AOF rewrite before exiting.")
            if not append_log.is_rewriting:
                append_log.schedule()
        elif append_log.has_rewrite_failed(self._rewrite_awaited_ms):
            log.warning("Error writing the initial AOF, can't exit.")
            self.cancel(FAILED)

    def done(self, error: str, now_ms: int) -> None:
        """Exit after the final save, or cancel the shutdown if the save failed."""
        if error and not self.is_forced:
            log.warning("Error trying to save the DB, can't exit: %s", error)
            if self.state.config.await_role and not self.waiting:
                self.is_saving, self.is_postponed = False, True
                self._resume_writes()
            else:
                self.cancel(FAILED)
            return
        if error:
            log.warning("Error trying to save the DB, exiting anyway because of FORCE: %s", error)
        self.state.log.close(now_ms)
        log.warning("Redoubt is now ready to exit, bye bye...")
        self.state.effects.append(Exit(0))

    def cancel(self, error: ErrorReply) -> None:
        """Resume normal operation and send the error to the waiting clients."""
        self.has_failed = True
        self._resume_writes()
        for ctx in self.waiting:
            if ctx.holds & wait_reasons.OPERATION.bit and not ctx.is_closed:
                blocking.unblock(ctx, error)

    def _resume_writes(self) -> None:
        self.state.replication.is_exiting = False
        pauses.unpause(self.state, PAUSE)
