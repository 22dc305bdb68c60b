"""Decide which lost writes the manual allows, and which losses the status must report.

The audit trusts nothing that the product reports. It searches the memory of every process, and every disk.
The rules are the table in docs/concepts/high-availability.md, and `DataLost` in docs/reference/status.md:

- A write that every member had, or that was synchronous, may be lost only if a fault destroyed its last copy.
- Any other write may be lost only if a fault hit its master while the replication could be behind.
  If the replicas were stale, the shard must wait for the master's AOF instead. A master that keeps both
  leases is never replaced by a stale replica.
- `DataLost` must report a lost write that the operator had time to see, that a running master dropped, or
  that a diverged file has and that was not in transit. `DataLost` must be false if no write was lost.
  If the server that noticed the loss has ended before an operator could record it, `CopiesKept` suffices.
"""

from __future__ import annotations

from io import BytesIO
from typing import Final

from redoubt.data.types.value import text_bytes
from testbed.simulator.hosts import Host
from tests.sim.kubernetes import Placed
from tests.sim.life.cluster import Cluster
from tests.sim.life.disturbances import NEVER, Disturbance, Disturbances, Effect
from tests.sim.life.layout import Layout, weakest
from tests.sim.life.links import leased_masters
from tests.sim.life.model import Journal, Write, tokens_of
from tests.sim.life.script import Violation

# A replica is out of sync after 5 s, and the operator looks every 5 s.
NOTICE_MS: Final = 13_000
# A write counts as in transit for 2 s. The margin covers the sampling and the drift of a clock.
TRANSIT_MS: Final = 2_500
# A replica that is 5 s behind is stale. The voters learn of an offset up to 2 s late.
STALE_MS: Final = 8_000
# With everysec, writes wait in memory for this long behind a slow fsync (docs/concepts/persistence.md).
POSTPONED_MS: Final = 1_000
DIVERGED: Final = "diverged-"


def tokens_in(log: bytes) -> bytes:
    """Return what a start from an AOF appends or imports. A power cut can tear the last write."""
    stream, is_in_transaction = BytesIO(log), False
    loaded = pending = imported = b""
    while (line := stream.readline()).endswith(b"\r\n"):
        words = []
        for _ in range(int(line[1:]) if line.startswith(b"*") else 0):
            header = stream.readline()
            if not header.endswith(b"\r\n") or len(word := stream.read(size := int(header[1:]) + 2)) < size:
                return loaded
            words.append(word[:-2])
        name = words[0].upper() if words else b""
        pending += words[2] if name == b"APPEND" else b""
        if words[:2] == [b"CLUSTER", b"SYNCSLOTS"]:  # A slot migration adds its keys at its COMMIT.
            imported += b"".join(words[3:])
            if words[2] == b"COMMIT":
                pending, imported = pending + imported, b""
        is_in_transaction = name == b"MULTI" or (is_in_transaction and name != b"EXEC")
        if not is_in_transaction:
            loaded, pending = loaded + pending, b""
    return loaded


def _is_old(journal: Journal, write: Write) -> bool:
    """Return whether a replica that lacks a write was stale when the term of that write's master ended."""
    term = (one for one in journal.acknowledged if (one.process, one.epoch) == (write.process, write.epoch))
    return max(one.acknowledged_ms for one in term) - write.acknowledged_ms > STALE_MS


class Audit:
    """Follows the copies of every acknowledged write."""

    def __init__(self, cluster: Cluster, disturbances: Disturbances, journals: list[Journal]) -> None:
        self.cluster, self.disturbances, self.journals = cluster, disturbances, journals
        self.world = cluster.world
        # A person has given up a proof, so the status must report a loss that it cannot rule out.
        self.is_loss_accepted = False
        self.floods_ms: list[int] = []  # The times of the large writes that no journal has.
        self._synchronous_ms = 0  # Since when the cluster has been synchronous.
        self._replicated: set[Write] = set()
        self._witnessed: set[Write] = set()
        self._unlogged: set[Write] = set()  # destroyed while the spec had no AOF
        self._destroyed: dict[Write, int] = {}  # with the time at which the last copy ended
        self._ended: set[object] = set()  # The processes that a disturbance has ended.
        self._last_replies: set[Write] = set()
        self._dropped: set[Write] = set()  # by the running process that had acknowledged them
        # By process: since when the operator has been able to query it, and when it last ran.
        self._observed_since_ms: dict[object, int] = {}
        self._ran_ms: dict[object, int] = {}
        self._ran_with_operator: dict[object, bool] = {}
        self.world.exit_listeners.append(self._note_exit)

    @property
    def layout(self) -> Layout:
        """The promises that have held throughout the run."""
        return weakest(self.cluster.all_layouts)

    def forget_observations(self) -> None:
        """Note that the status, and with it all that the operator has seen, is gone."""
        self._witnessed, self._observed_since_ms = set(), {}

    def history_of(self, address: str, journal: Journal) -> bytes:
        """Return the journal in the memory of a member, which is empty if the member does not run."""
        host = self.world.hosts.get(address)
        if host is None or host.node is None:
            return b""
        value = host.node.state.keyspaces[0].peek(journal.key, 0)
        return b"" if value is None else text_bytes(value)  # type: ignore[arg-type]

    # During the run.

    def sample(self) -> None:
        """Note which writes every member has, and which writes the operator must know of."""
        self._sample_processes()
        is_synchronous = self.cluster.layout.is_synchronous
        self._synchronous_ms = min(self._synchronous_ms, self.world.now_ms) if is_synchronous else NEVER
        for journal in self.journals:
            histories = [self.history_of(one.address, journal) for one in self.cluster.pods_of(journal.shard)]
            self._sample_dropped(journal)
            self._sample_late_replies(journal)
            is_complete = len(histories) > self.cluster.layout.replicas
            for write in reversed(journal.acknowledged):
                if write in self._witnessed or write.acknowledged_ms < self.world.now_ms - 2 * NOTICE_MS:
                    break
                if write not in self._replicated and is_complete and all(map(write.is_in, histories)):
                    self._replicated.add(write)
                if self.observed_ms(write) >= NOTICE_MS:
                    self._witnessed.add(write)

    def _sample_late_replies(self, journal: Journal) -> None:
        """After packet loss, a reply can arrive when its server has ended with the last copy."""
        for process, last in journal.last_by_process.items():
            if process in self._ended and last not in self._last_replies:
                self._last_replies.add(last)
                self.note_destruction()

    def _sample_dropped(self, journal: Journal) -> None:
        for placed in self.cluster.pods_of(journal.shard):
            host = self.world.hosts.get(placed.address)
            process = None if host is None or host.node is None else self.world.processes[host]
            last = journal.last_by_process.get(process)
            if last is None or last.acknowledged_ms < journal.moved_ms:
                continue  # The slot has been at another shard since, which answers for its losses.
            history = self.history_of(placed.address, journal)
            if last not in self._dropped and history and not last.is_in(history):
                own = [one for one in journal.acknowledged if one.process is process]
                self._dropped |= {one for one in own if not one.is_in(history)}
                if not any(last.token in data for path, data in placed.disk.items() if DIVERGED in path):
                    raise Violation("loss", f"{last} was replaced by a full sync without a diverged file")

    def observed_ms(self, write: Write) -> int:
        """Return for how long the operator has been able to see a write on its master."""
        since_ms = self._observed_since_ms.get(write.process, NEVER)
        return self.world.now_ms - max(since_ms, write.acknowledged_ms)

    def _sample_processes(self) -> None:
        now_ms, before, self._observed_since_ms = self.world.now_ms, self._observed_since_ms, {}
        is_working = self.disturbances.is_operator_working()
        for placed in self.cluster.kubernetes.pods.values():
            host = self.world.hosts.get(placed.address)
            if host is None or host.node is None or host.is_frozen:
                continue
            process = self.world.processes[host]
            self._ran_ms[process], self._ran_with_operator[process] = now_ms, is_working
            is_reachable = self.disturbances.is_reachable(placed, self.cluster.operator.address)
            if is_working and is_reachable and self.cluster.is_serving_master(placed.address):
                self._observed_since_ms[process] = before.get(process, now_ms)

    def _note_exit(self, host: Host) -> None:
        if any(host.address in one.victims | one.leaving for one in self.disturbances.unsettled()):
            self._ended.add(self.world.processes[host])
            self.world.after(0, self.note_destruction)  # The Pod's disk may end in the same event.

    def note_destruction(self) -> None:
        """Note the writes whose last copy a fault has just destroyed."""
        may_destroy_all = self._may_destroy()
        for journal in self.journals:
            at_risk = journal.acknowledged if may_destroy_all else self._postponed(journal)
            missing = [one for one in at_risk if one not in self._destroyed]
            for placed in self.cluster.pods_of(journal.shard):
                history = self.history_of(placed.address, journal)
                missing = [one for one in missing if not one.is_in(history)]
            files = self._loadable_files() if missing else []
            gone = [one for one in missing if not any(one.token in data for data in files)]
            self._destroyed |= dict.fromkeys(gone, self.world.now_ms)
            if self.cluster.wanted.persistence != "aof":
                self._unlogged.update(gone)

    def _may_destroy(self) -> bool:
        """Return whether the current disturbances can destroy the last copy of a write in this spec."""
        layout, causes = self.cluster.layout, self.disturbances.unsettled()
        if layout.volumes == "none" or self.cluster.may_lose_volumes():
            return True
        if layout.persistence == "none":
            return True
        if layout.persistence == "aof":
            return layout.durability != "fsync" and any(one.effect is Effect.MACHINE for one in causes)
        return any(one.effect in (Effect.PROCESS, Effect.MACHINE) for one in causes)

    def _postponed(self, journal: Journal) -> list[Write]:
        """Return the last second of each process that a fault has ended while a disk was slow."""
        causes = self.disturbances.unsettled()
        has_crash = any(one.effect is Effect.PROCESS for one in causes)
        if self.cluster.layout.durability == "fsync" or not has_crash or not any(one.disk for one in causes):
            return []
        ends = {one: last for one, last in journal.last_by_process.items() if one in self._ended}
        own = (one for one in journal.acknowledged if one.process in ends)
        return [one for one in own if ends[one.process].acknowledged_ms - one.acknowledged_ms <= POSTPONED_MS]

    def _loadable_files(self) -> list[bytes]:
        """Return the files from which a member could still start. A running server overwrites its own."""
        kubernetes = self.cluster.kubernetes
        stranded = {*kubernetes.stranded(), *kubernetes.given_up()}
        running = [one.disk for one in self.world.hosts.values() if one.node is not None]
        running += [disk for claim, disk in kubernetes.volumes.values() if claim.uid in stranded]
        if self.cluster.layout.persistence == "none":  # A scale-in then owes the moved keys no file.
            volumes = kubernetes.volumes.values()
            running += [disk for one, disk in volumes if one.is_retired and one.shard >= self.cluster.shards]
        disks = [disk for disk in self.world.disks if not any(disk is one for one in running)]
        names = {"appendonly" if one.persistence == "aof" else "dump.rdb" for one in self.cluster.all_layouts}
        files = [
            (path, data) for disk in disks for path, data in disk.items() if any(it in path for it in names)
        ]
        return [tokens_in(data) if path.endswith(".aof") else data for path, data in files]

    # At the end.

    def check_one_master(self, journal: Journal) -> None:
        """Check that no master acknowledges a write that its successor lacks, once that successor has.

        If the successor's writes have no copy left, an earlier master has the newest data and may resume.
        """
        newest: Write | None = None
        processes: set[object] = set()
        for write in sorted(journal.acknowledged, key=lambda one: one.acknowledged_ms):
            # The epochs start again if no member of the cluster has survived.
            is_destroyed = self._destroyed.get(newest, NEVER) <= write.acknowledged_ms
            is_new = write.process not in processes or is_destroyed
            if newest is None or write.epoch > newest.epoch or is_new:
                newest = write
                processes.add(write.process)
            elif write.member != newest.member and write.position >= newest.position:
                late_ms = write.acknowledged_ms - newest.acknowledged_ms
                raise Violation("one master", f"{write} was acknowledged {late_ms} ms after {newest}")

    def check_losses(self, journal: Journal, lost: list[Write]) -> None:
        """Check that the manual allows each loss, and that the status reports it."""
        for write in lost:
            if write in self._replicated or write.sent_ms >= self._synchronous_ms:
                if write not in self._destroyed:
                    raise Violation("loss", f"{write} is lost, although a copy always existed")
            elif not self._was_at_risk(write):
                raise Violation("loss", f"{write} is lost, although no fault allows that")
            elif self._had_to_wait(journal, write):
                raise Violation("loss", f"{write} is lost to a stale replica, although its AOF has returned")
            elif self._was_leased(journal, write):
                raise Violation("loss", f"{write} is lost, although its master kept a majority and a witness")
        for write in lost:
            reason = self._reason_to_report(journal, write)
            is_forgotten = write in self._dropped and not self._ran_with_operator[write.process]
            if reason and not (
                self.cluster.holds("DataLost") or (is_forgotten and self.cluster.holds("CopiesKept"))
            ):
                message = f"DataLost is false without {len(lost)} acknowledged writes, although {reason}"
                raise Violation("unreported loss", f"{message}: {write}")
        self._check_kept_copies(lost)

    def _was_at_risk(self, write: Write) -> bool:
        causes = [one for one in self.disturbances.history if one.settled_ms >= write.sent_ms]
        has_replicas = [one.replicas > 0 for one in self.cluster.all_layouts]
        if not any(has_replicas) or (not all(has_replicas) and write in self._destroyed):
            return write in self._destroyed

        def stops_master(one: Disturbance) -> bool:
            is_own = write.member in one.victims and one.effect in (Effect.PROCESS, Effect.PLANNED)
            return is_own or one.effect is Effect.MACHINE

        def delays_stream(one: Disturbance) -> bool:
            is_early = one.began_ms <= write.acknowledged_ms + TRANSIT_MS
            is_shared = one.effect is not Effect.PROCESS or bool(one.victims - {write.member})
            return is_early and is_shared and one.effect not in (Effect.CONTROL, Effect.MILD)

        has_fault = any(one.effect in (Effect.PROCESS, Effect.MACHINE, Effect.LAG) for one in causes)
        is_hit = any(map(stops_master, causes)) and any(map(delays_stream, causes))
        return is_hit and (has_fault or write in self._destroyed)

    def _had_to_wait(self, journal: Journal, write: Write) -> bool:
        """Return whether every replica was stale, so that the shard had to wait for the master's AOF."""
        if self.layout.persistence != "aof" or self.layout.volumes != "network" or write in self._destroyed:
            return False
        # A slow disk can lose that much of the AOF itself.
        return _is_old(journal, write) and not any(one.disk for one in self.disturbances.history)

    def _was_leased(self, journal: Journal, write: Write) -> bool:
        """Return whether a master was replaced by a stale replica, although no fault forced it to stop."""
        causes = [one for one in self.disturbances.history if one.settled_ms >= write.sent_ms]
        is_quorate = self.cluster.layout.topology == "Cluster"
        return is_quorate and write.member in leased_masters(self.cluster, causes) and _is_old(journal, write)

    def _reason_to_report(self, journal: Journal, write: Write) -> str:
        if write.sent_ms >= self._synchronous_ms:
            return "the shard is synchronous"
        is_volatile = all(one.persistence == "none" for one in self.cluster.all_layouts)
        if write is journal.acknowledged[0] and is_volatile:
            return "the shard has restarted empty"
        # A failover has left such a write behind, and not a later restart.
        is_diverged = any(write.token in data for _, _, data in self._diverged_files())
        if not is_diverged and self._is_behind_marker(journal, write):
            return "its shard has restarted from older files"
        if write in self._dropped:
            return "its master has dropped it without a restart"
        if write in self._witnessed:
            return f"the operator could see it for {NOTICE_MS} ms"
        is_in_transit = self._ran_ms.get(write.process, 0) - write.acknowledged_ms < TRANSIT_MS
        if is_diverged and not is_in_transit:
            return "a diverged file has it, and it was not in transit"
        return ""

    def _is_behind_marker(self, journal: Journal, write: Write) -> bool:
        """Return whether only memory had a write, and the volumes had time to record that it was unsaved."""
        if write not in self._unlogged or write.acknowledged_ms <= journal.moved_ms:
            return False
        has_volumes = self.layout.volumes == "network" and not self.cluster.may_lose_volumes()
        has_disk_fault = any(one.disk for one in self.disturbances.history)
        return (
            has_volumes and not has_disk_fault and self._destroyed[write] - write.acknowledged_ms > TRANSIT_MS
        )

    def _diverged_files(self) -> list[tuple[Placed, str, bytes]]:
        pods = self.cluster.kubernetes.pods.values()
        return [(one, path, data) for one in pods for path, data in one.disk.items() if DIVERGED in path]

    def _check_kept_copies(self, lost: list[Write]) -> None:
        rows = self.cluster.kubernetes.status.get("keptCopies", ())
        named = {(row.get("claim") or row.get("pod"), row.get("file")) for row in rows}
        for placed, path, data in self._diverged_files():
            is_named = (placed.pod.claim or placed.pod.name, path.rpartition("/")[2]) in named
            if not is_named and any(one.token in data for one in lost):
                raise Violation("unreported loss", f"keptCopies omits {path} of Pod {placed.pod.name}")

    def check_no_false_alarm(self, histories: dict[Journal, bytes]) -> None:
        """Check that DataLost has a cause. A server cannot know whether a client has received its reply."""
        if not self.cluster.holds("DataLost") or self.world.bursts or self.is_loss_accepted:
            return
        faults = [one for one in self.disturbances.history if one.effect in (Effect.MACHINE, Effect.LAG)]
        if any(one.began_ms - TRANSIT_MS <= at <= one.ended_ms for one in faults for at in self.floods_ms):
            return  # The fault has kept a flood from the replicas.
        for journal, history in histories.items():
            applied = set(tokens_of(history))
            for write in journal.writes.values():
                may_have_run = not write.is_refused or write.has_changed_key
                if may_have_run and write.token not in applied:
                    return
        raise Violation(
            "false alarm", f"no write is lost, but: {self.cluster.condition('DataLost')['message']}"
        )
