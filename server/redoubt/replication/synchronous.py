"""Implements `SynchronousHook`: measures the replicas, and admits data commands only while they can finish.

Two gates keep the feature off the hot path. GATE_SYNCHRONOUS makes commands record what their replies depend
on (`redoubt.replication.commits`). GATE_NO_QUORUM makes commands wait, and later fail with NOREPLICAS.
Outside cluster mode there is no roster and no lease, and any replica counts. See docs/decisions/0039.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.clients import pauses, tracking
from redoubt.clients.held_replies import HeldReplies
from redoubt.command_table.gates import GATE_LOADING, GATE_NO_QUORUM, GATE_SYNCHRONOUS
from redoubt.config.config import Config, ConfigError
from redoubt.config.synchronous import DIRECTIVES_CHECKED, synchronous_conflict
from redoubt.hooks.synchronous import (
    ASYNCHRONOUS,
    NO_OFFSET,
    NOT_BLOCKED,
    PROVING,
    REPLICAS,
    Settings,
    SynchronousHook,
    highest_shared,
)
from redoubt.replication.commits import Commits
from redoubt.replication.master import Master
from redoubt.resp.replies import NO_REPLY, ErrorReply, Reply

log = logging.getLogger("redoubt")

# A replica is available if it has confirmed the offset of the checkpoint before the last one.
CHECKPOINT_MS: Final = 1_000
# Commands wait this long before they fail, which covers a failover and a change of the roster.
WAIT_MS_MAX: Final = 1_500
BUFFER_FULL: Final = "uncommitted writes and held replies exceed synchronous-buffer-limit"


class Synchronous(SynchronousHook):
    """Synchronous replication on one server."""

    def __init__(self, master: Master, refresh_gates: Callable[[], str]) -> None:
        super().__init__()
        self._refresh_gates = refresh_gates  # a bound replica is always read-only
        self.master = master
        self.state = master.state
        self.replication = master.replication
        self.held = HeldReplies(self.state)
        self.commits = Commits(master.stream, self.held)
        self.is_degraded = False
        # Why reads and writes cannot run, or "".
        self._read_blocker = ""
        self._write_blocker = ""
        self._blocked_ms = 0
        self._is_watching = False
        self._is_refusing = False
        self._checkpoint_ms = 0
        self._checkpoint_offset = 0
        self._required_offset = 0
        self._own = _settings_of(self.state.config)
        self._was_bound = False
        if conflict := synchronous_conflict(self.state.config):
            raise ConfigError("synchronous-replicas", conflict)
        for name in DIRECTIVES_CHECKED:
            self.state.config.on_change(name, self._follow_config)

    # SynchronousHook.

    def settings(self) -> Settings:
        quorum = self.replication.quorum
        return self._own if self._own.replicas or quorum is None else quorum.inherited()

    def is_durable(self) -> bool:
        # An inherited setting cannot turn the AOF on. The shard then waits for the override after a power
        # failure, instead of blocking all writes now.
        config = self.state.config
        return self.settings().is_fsynced and config.appendonly == "yes" and config.appendfsync == "always"

    def switch_off(self) -> None:
        if self.replication.quorum is not None:
            self.replication.quorum.switch_off()

    def own_offset(self, is_durable: bool) -> int:
        if not is_durable:
            return self.replication.offset
        return self.state.log.synced_offset if self.state.log.is_on else NO_OFFSET

    def is_committed(self, offset: int) -> bool:
        return not self.is_on or self.commits.committed_offset >= offset

    def refusal(self, is_write: bool) -> Reply:
        blocker = self._write_blocker if is_write else self._read_blocker
        if not blocker:
            return None
        if not self._is_refusing:
            return NO_REPLY
        return ErrorReply(b"NOREPLICAS Synchronous replication is blocked: " + blocker.encode())

    def probe(self) -> None:
        self.commits.wants_probe = self._is_watching

    def refresh(self) -> None:
        """Start or stop with the role and the directive, and update the offsets and the gates."""
        is_bound = self.settings().replicas > 0
        if is_bound != self._was_bound:
            self._was_bound = is_bound
            self._refresh_gates()
        is_wanted = is_bound and not self.replication.is_replica
        if is_wanted and not self.is_on:
            self._start()
        elif self.is_on and not is_wanted:
            self.stop(keeps_writes=not self._read_blocker)
        if self.is_on:
            if not self._is_watching and not self.state.gates & GATE_LOADING:
                self._watch()
            self._measure()
            self._advance()
            self._update_gate()

    def status(self) -> list[tuple[str, str | int]]:
        wanted, quorum = self.settings().replicas, self.replication.quorum
        if not wanted:
            return []
        blocker = self._write_blocker if self.is_on or quorum is None else quorum.blocker()
        fields: list[tuple[str, str | int]] = [("synchronous-state", "suspended")]
        # The roster of a restarted replica may be outdated, so the operator must not see it as a directive.
        if self._own.replicas or quorum is None or not quorum.is_suspended():
            fields = [
                ("synchronous-state", self.state_name()),
                ("synchronous-replicas", wanted),
                ("synchronous-available", len(self.available)),
            ]
        fields.append(("synchronous-inherited", int(not self._own.replicas)))
        fields.append(("synchronous-blocker", blocker))
        fields.append(("synchronous-reason", self._reason(blocker)))
        return fields if quorum is None else fields + quorum.status()

    def _reason(self, blocker: str) -> str:
        quorum = self.replication.quorum
        reason = NOT_BLOCKED if quorum is None else quorum.reason()
        if reason != NOT_BLOCKED or not blocker:
            return reason
        return REPLICAS if self._is_watching else PROVING

    def state_name(self) -> str:
        quorum = self.replication.quorum
        if self.replication.is_replica:
            is_member = self.replication.link_is_up and (quorum is None or quorum.is_member())
            return "member" if is_member else "joining"
        if self._write_blocker or not self.is_on:
            return "blocked"
        return "degraded" if self.is_degraded else "active"

    # Events. The callers check `is_on`.

    def acknowledged(self, promised: int) -> None:
        """Handle an acknowledgement, or the loss of a replica."""
        before = self.available
        self._measure()
        self._advance()
        if self.master.stream.is_in_unit():
            return  # nothing may change under a busy script
        quorum = self.replication.quorum
        if (
            self._write_blocker
            or self.available != before
            or (quorum is not None and promised > quorum.term())
        ):
            if quorum is not None:
                quorum.replicas_changed(promised)
            self._update_gate()

    def end_iteration(self) -> None:
        """Hold and release client output, just before the flush."""
        if self.master.stream.is_in_unit():
            self.commits.park_output()
            return
        if not self.available or self.is_durable():
            self._advance()  # this server's own offset may be the last one missing
        self.commits.sort_output()
        if self.commits.is_full() != (self._read_blocker == BUFFER_FULL):
            self._update_gate()

    def tick(self, now_ms: int) -> None:
        """Take a checkpoint, and disconnect the clients that have waited too long."""
        config, offset = self.state.config, self.replication.offset
        if now_ms - self._checkpoint_ms >= CHECKPOINT_MS:
            self._checkpoint_ms = now_ms
            self._required_offset, self._checkpoint_offset = self._checkpoint_offset, offset
            if min([self.own_offset(self.is_durable()), *self.offsets.values()]) < offset:
                self.probe()
        self.refresh()
        self.held.close_overdue(config.synchronous_timeout, now_ms)

    # Starting and stopping.

    def _follow_config(self) -> str:
        conflict = synchronous_conflict(self.state.config)
        if not conflict:
            self._own = _settings_of(self.state.config)
            self.refresh()
            if self.is_on:
                self.acknowledged(0)
        return conflict

    def _start(self) -> None:
        self.is_on = True
        self._is_watching = False
        self.confirmed_offset = NO_OFFSET
        self._required_offset = self._checkpoint_offset = 0
        self.state.set_gate(GATE_SYNCHRONOUS, True)

    def _watch(self) -> None:
        """Start the replication stream, whose offset is known only after loading."""
        self._is_watching = True
        self.commits = Commits(self.master.stream, self.held)
        self.replication.watch(self.commits.pending)

    def stop(self, keeps_writes: bool) -> None:
        """Send the held output if the uncommitted writes stay in the dataset, or else disconnect."""
        state = self.state
        if state.tracking.has_pending:
            tracking.flush(state)
        if state.current is not None:
            state.mark_dirty(state.current)
        self.commits.seal(may_probe=False)
        if keeps_writes:
            self.commits.advance(self.replication.offset, self.replication.offset + 1)
        self.commits.sort_output()
        self.held.close_overdue(0, state.now_ms)
        self.replication.unwatch(self.commits.pending)
        self.is_on = self.is_degraded = self._is_refusing = False
        self._read_blocker = self._write_blocker = ""
        self.offsets, self.available = {}, []
        state.set_gate(GATE_SYNCHRONOUS | GATE_NO_QUORUM, False)
        pauses.retry_postponed(state)

    # Progress.

    def _measure(self) -> None:
        quorum = self.replication.quorum
        offsets: dict[str, int] = {}
        for peer in self.master.peers:
            if not peer.is_counted() or peer.uses_sync or peer.session.is_closed:
                continue
            # The keys make a replica count once, even while its previous connection lingers.
            if quorum is None:
                is_durable = self.is_durable()
                offsets[peer.name()] = peer.durable_offset if is_durable else peer.ack_offset
            elif peer.member_id and peer.promised == quorum.term():
                offsets[peer.member_id] = peer.confirmed_offset
        self.offsets = offsets
        self.available = sorted([name for name, offset in offsets.items() if offset >= self._required_offset])

    def _advance(self) -> None:
        settings, quorum = self.settings(), self.replication.quorum
        wanted = settings.replicas
        offset = self.own_offset(self.is_durable())
        if quorum is None:
            offset = min(offset, highest_shared(list(self.offsets.values()), wanted))
            self.commits.advance(offset, offset)
            return
        offset = min(offset, quorum.confirmed_offset())
        self.confirmed_offset = max(self.confirmed_offset, offset)
        may_commit = quorum.replicas_needed() >= wanted or settings.may_degrade
        self.commits.advance(offset if may_commit else NO_OFFSET, offset)

    def _update_gate(self) -> None:
        state, quorum = self.state, self.replication.quorum
        before = (self._read_blocker, self._write_blocker, self._is_refusing)
        if not self._write_blocker:
            self._blocked_ms = state.now_ms
        blocker = "" if quorum is None else quorum.blocker()
        if not self._is_watching:
            blocker = "this server is loading its dataset"
        self._read_blocker = blocker or (BUFFER_FULL if self.commits.is_full() else "")
        self._write_blocker = self._read_blocker or self._check_count()
        is_refusing = bool(self._write_blocker) and state.now_ms - self._blocked_ms >= self._wait_ms_max()
        if is_refusing and not self._is_refusing:
            log.warning("Synchronous replication is blocked: %s", self._write_blocker)
        self._is_refusing = is_refusing
        if before != (self._read_blocker, self._write_blocker, is_refusing):
            state.set_gate(GATE_NO_QUORUM, bool(self._write_blocker))
            pauses.retry_postponed(state)

    def _wait_ms_max(self) -> int:
        """Return how long commands wait. A replica that is applying a slow write is no fault."""
        quorum = self.replication.quorum
        is_slow = quorum is not None and not self._is_refusing and quorum.are_missing_only_slow()
        return max(WAIT_MS_MAX, self.state.config.synchronous_timeout) if is_slow else WAIT_MS_MAX

    def _check_count(self) -> str:
        """Update `is_degraded`. Return why too few replicas block writes, or ""."""
        settings, quorum = self.settings(), self.replication.quorum
        wanted = settings.replicas
        count = len(self.available) if quorum is None else quorum.replicas_needed()
        shortage = f"{count} of {wanted} required replicas are available" if count < wanted else ""
        is_degraded = bool(shortage) and settings.may_degrade
        if is_degraded != self.is_degraded:
            log.warning(
                "Synchronous replication is %s", f"degraded: {shortage}" if is_degraded else "enforced"
            )
        self.is_degraded = is_degraded
        return "" if is_degraded else shortage


def _settings_of(config: Config) -> Settings:
    if not config.synchronous_replicas:
        return ASYNCHRONOUS
    may_degrade = config.synchronous_when_unavailable == "degrade"
    return Settings(config.synchronous_replicas, may_degrade, config.synchronous_fsync)
