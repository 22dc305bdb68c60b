"""Check that nothing but a fault destroys the last copy of a write, while a person follows every hint.

The check trusts nothing that the product reports. It searches every process and every disk of every site.

- The last copy of an acknowledged write ends only at the moment of a fault, or because a person has accepted
  a warning. Without a volume, the last seconds before a failover may also end with their Pod, after the
  status has named their file as such.
- If a write is lost but still has a copy, `status.keptCopies` names that copy.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Final

from tests.sim.kubectl import commands_in, disk_of, implies_warned_taint, run_kubectl
from tests.sim.life.audit import DIVERGED, Audit, tokens_in
from tests.sim.life.logs import log
from tests.sim.life.model import Write
from tests.sim.life.script import Violation

WINDOW_MS: Final = 6_000  # Two node timeouts.
# A person reads the hints once the operator has seen the last change, and accepts a warning only much later.
CURRENT_MS: Final = 1_500
PATIENCE_MS: Final = 12_000
HASH_TAG_AT_END: Final = re.compile(rb"\{\w+\}\Z")
HASH_TAG_BYTES_MAX: Final = 16


class Copies:
    """The copies at all sites. Each site adds its audit to `audits`."""

    def __init__(self, audit: Audit) -> None:
        self.audits, self.world, self.journals = [audit], audit.world, audit.journals
        self._surviving: set[Write] = set()
        self._known: set[Write] = set()
        # The Pods that have ended because a person deleted them, or that were already leaving at a crash.
        self._deleted: set[str] = set()
        self._read: dict[Audit, tuple[int, int]] = {}
        self._deletions_ms: dict[str, list[int]] = {}  # When the person has run each `delete pod`.

    def sample(self) -> None:
        self.check()
        for audit in self.audits:
            self._follow_hints(audit)

    def check(self) -> None:
        self.excuse_normal_losses()
        deleted = {
            address
            for audit in self.audits
            for one in audit.disturbances.history
            for address in (one.victims if one.step.name in ("delete-pod", "drain") else one.leaving)
            if address not in self.world.hosts
        }
        if (gone := self._forget_vanished()) and deleted == self._deleted:
            raise Violation("last copy", f"the last copy of {min(gone, key=str)} was destroyed")
        self._deleted = deleted

    @contextmanager
    def excused(self) -> Iterator[None]:
        """Permit the block, in which no time passes, to destroy last copies."""
        self.check()
        yield
        self._forget_vanished()

    def unnamed(self, lost: Iterable[Write]) -> set[Write]:
        """Return the lost writes that have a copy, but none in `status.keptCopies`."""
        self.check()
        hidden = self._surviving.intersection(lost)
        for _, files in self._kept_copies():
            hidden -= _found(hidden, files)
        return hidden

    def _kept_copies(self) -> Iterator[tuple[bool, list[bytes]]]:
        """Yield the files of each row, and whether those are a normal loss that ends with its Pod."""
        for kubernetes in (one.cluster.kubernetes for one in self.audits):
            for row in kubernetes.status.get("keptCopies", ()):
                disk = disk_of(kubernetes, row)
                claim, _ = kubernetes.volumes.get(row.get("claim"), (None, None))
                is_normal = "writes" in row and (claim is None or claim.is_terminating)
                yield is_normal, [data for path, data in disk.items() if row.get("file", "") in path]

    def excuse_normal_losses(self) -> None:
        """Stop following the files that the status names as ending with their Pod."""
        for is_normal, files in self._kept_copies():
            if is_normal:
                own = _found(self._outside_memory(self._surviving), files)
                times_ms = [one.acknowledged_ms for one in own]
                if own and max(times_ms) - min(times_ms) <= WINDOW_MS:
                    self._surviving -= own

    def _forget_vanished(self) -> set[Write]:
        """Return the writes that had a copy at the last call, and have none now."""
        new = {one for journal in self.journals for one in journal.acknowledged} - self._known
        self._known |= new
        missing = self._outside_memory(self._surviving | new)
        missing -= _found(missing, self._files())
        self._surviving = (self._surviving | new) - missing
        return missing - new

    def _outside_memory(self, writes: set[Write]) -> set[Write]:
        missing = set()
        for journal in self.journals:
            own = [one for one in journal.acknowledged if one in writes]
            histories = {self.audits[0].history_of(address, journal) for address in self.world.hosts}
            for history in sorted(histories, key=len, reverse=True):
                own = [one for one in own if not one.is_in(history)]
            missing.update(own)
        return missing

    def _files(self) -> Iterator[bytes]:
        """A running server overwrites its snapshot and its AOF, so those are no copies of their own."""
        hosts = self.world.hosts.values()
        loaded = [one.disk for one in hosts if one.node and not one.node.state.cluster.is_loading]
        name = "appendonly" if self.audits[0].cluster.layout.persistence == "aof" else "dump.rdb"
        for disk in self.world.disks:
            is_loaded = any(disk is one for one in loaded)
            for path, data in disk.items():
                if DIVERGED in path or (name in path and not is_loaded):
                    yield _loadable(data) if path.endswith(".aof") else data

    def _follow_hints(self, audit: Audit) -> None:
        """Run each suggested command. One with a warning runs only if waiting has not helped."""
        cluster, disturbances = audit.cluster, audit.disturbances
        calm_ms = self.world.now_ms - disturbances.changed_ms
        reading = (cluster.operator.lease, cluster.operator.reconciles)
        if disturbances.active() or calm_ms < CURRENT_MS or not disturbances.is_operator_working():
            return
        if self._read.get(audit) == reading:
            return  # A Pod's name can be reused, so nobody follows an outdated hint.
        self._read[audit] = reading
        for command, has_own_warning in commands_in(cluster.blockers()):
            has_warning = has_own_warning or implies_warned_taint(cluster.kubernetes, command)
            if has_warning and calm_ms < PATIENCE_MS and not cluster.holds("Stalled"):
                continue
            # Each new Pod may replay a slow write, so a person waits longer before each further deletion.
            earlier_ms = self._deletions_ms.setdefault(command, []) if "delete pod" in command else []
            if earlier_ms and self.world.now_ms < earlier_ms[-1] + PATIENCE_MS * len(earlier_ms):
                continue
            earlier_ms.append(self.world.now_ms)
            self.check()
            if run_kubectl(cluster.kubernetes, command):
                log.info("a person runs kubectl %s", command)
                if has_warning:
                    self._forget_vanished()
                if has_warning or command.startswith("taint"):
                    audit.note_destruction()


_loadable = lru_cache(maxsize=16)(tokens_in)


def _found(writes: set[Write], files: Iterable[bytes]) -> set[Write]:
    """Return the writes that are in a journal of some file. A token after a hash tag only names a key."""
    found: set[Write] = set()
    for data in files if writes else ():
        found |= {one for one in writes if _is_in_journal(one.token, data)}
    return found


def _is_in_journal(token: bytes, data: bytes) -> bool:
    """The length byte before an RDB string can be `}` too, so a hash tag must match whole."""
    *before, _ = data.split(token)
    return not all(HASH_TAG_AT_END.search(one[-HASH_TAG_BYTES_MAX:]) for one in before)
