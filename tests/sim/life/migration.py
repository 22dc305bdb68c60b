"""A migration from running servers. `redoubt-follow` and the planner are the real code.

The clients write to the source until the cutover. The faults hit the source, the target and the tool.

- A cutover succeeds, or the cluster becomes Ready, only if the target has exactly the data of the source.
- From then on, the source acknowledges no write.
- The source is closed only after a target with RDB persistence has saved the data.
- After the repair, the source accepts writes again unless a cutover has succeeded, or the target has lost
  its data, which includes the record of the closed servers.
- After the repair, a cutover succeeds, or a person starts over after several failovers of the source.
- The cluster then needs a person only if the target has lost data.

The source loses no write in its own faults. The operator does not read the progress of the migration Pod.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from redoubt.cluster.slots import SLOTS, key_slot
from redoubt.follow import program
from redoubt.follow.write_fence import UNREACHABLE_REPLICA_COUNT
from redoubt.toolkit.transfer.error_hints import COPY_ANYWAY
from redoubt_operator.model.names import restore_pod_name
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.observe.projection import job_report
from redoubt_operator.plan.backup.lost_result import KEEP
from redoubt_operator.plan.core.conditions import ANNOTATION_ACKNOWLEDGE_LOSS
from testbed.simulator.programs import Program
from testbed.simulator.world import CLIENT_PORT, NotInTime, World
from tests.sim.job_pods import local_arguments, note_exit
from tests.sim.life.audit import Audit
from tests.sim.life.clients import PAUSE_MS, Clients
from tests.sim.life.disturbances import Effect
from tests.sim.life.logs import log
from tests.sim.life.model import Journal
from tests.sim.life.script import Violation
from tests.sim.machines import CONTROL_PLANE
from tests.sim.operator_model import META
from tests.sim.shards import Shards

RESULT_KEY: Final = b"redoubt:follow"
POD: Final = restore_pod_name(META.name)
RESTART_MS: Final = 500
RETRY_MS: Final = 2_000
POLL_MS: Final = 50
# A healthy source replicates a write, or completes a promotion, within this time.
QUIET_MS: Final = 300
CUTOVER_MS_MAX: Final = 10_000
# The applications keep trying the source for this long after the cutover.
LINGER_MS: Final = 3_000
# A late Pod outlasts a switchover of the target, as if it pulled its image. Its node then still has no DNS.
PULL_MS: Final = 5_000
NO_DNS_MS: Final = 1_000


class Migration:
    """The source, the kubelet of the migration Pod, and the person who runs the cutover."""

    def __init__(self, clients: Clients, audit: Audit, folder: Path) -> None:
        self.clients, self.audit, self._report = clients, audit, folder / "report"
        self.cluster, self.world, layout = audit.cluster, audit.world, audit.cluster.layout
        protocol = "yes" if layout.source > 1 else "no"  # Without it, a shard answers as a single server.
        config = {"await_role": "no", "appendonly": "yes", "cluster_protocol": protocol}
        self.source = Shards(layout.seed, layout.source, 1, self.world, **config)
        self.source.invariants.prefix = "10.0."
        self._done_ms = self._pulls_until_ms = 0
        self._id_changes = 0  # A failover or a restart of the source changes its replication ID.
        self._is_quiet = False
        self._pending_writes = 0
        self._replace: list[str] = []  # Further arguments of the next migration Pod.
        self._pod: dict[str, Any] | None = None
        self._follower: Program | None = None
        self._cutover: Program | None = None
        clients.is_held = True
        self._was_closed = self._was_whole = False
        self.world.watchers += [self._check_closure, self._compare_at_exit]
        self.world.after(0, self._poll)
        for journal in clients.journals:
            self.world.after(PAUSE_MS[1], partial(self._write, journal))

    @property
    def is_done(self) -> bool:
        return self._done_ms > 0

    def master_of(self, journal: Journal) -> str:
        return self.source.master_of(key_slot(journal.key) * self.source.shards // SLOTS)

    # Steps.

    def cut_over(self) -> None:
        if self._cutover is None and not self.is_done:
            self._cutover = self._run(["cutover", "--to", f"{META.name}:{CLIENT_PORT}"])

    def delete_pod(self, is_graceful: bool) -> None:
        """Delete the migration Pod, even if the operator has not read its result."""
        if self._follower is not None and is_graceful:
            self._follower.terminate()
        else:
            self.cluster.kubernetes.jobs.pop(POD, None)
            self.cluster.kubernetes.changes += 1

    def delete_marker(self) -> None:
        """Make the mistake of a person who tidies up the target."""
        master = self.cluster.master_of(self.cluster.shard_of(key_slot(RESULT_KEY)) or 0)
        if not self.is_done and not self._was_closed and (connection := self.clients.connect(master)):
            connection.send([[b"DEL", RESULT_KEY]], lambda _: connection.close())

    def delay_next_pod(self) -> None:
        """Start the next migration Pod so late that the addresses in its arguments can be outdated."""
        self._pulls_until_ms = self.world.now_ms + PULL_MS

    def kill_cutover(self, after_ms: int) -> None:
        if self._cutover is None and not self.is_done and not self._closed_servers():
            self.cut_over()
            with suppress(NotInTime):
                self.world.run_until(lambda: bool(self._closed_servers()), CUTOVER_MS_MAX)
                self.world.run(after_ms)
                if self._follower is not None:
                    self._follower.kill()
                self.delete_pod(is_graceful=False)

    def promote_source(self, cut_link: Callable[[], object]) -> None:
        """Promote a replica while no write is under way, so that the source loses none."""
        if self._cutover is not None or self.is_done or self.source.shards > 1:
            return  # A cluster's other shards would name the new master at once.
        self._is_quiet = True
        self.world.run(QUIET_MS)
        if not self._pending_writes and self.source.is_healthy():
            cut_link()
            self._id_changes += 1
            self.source.must(self.source.replicas_of(0)[0], "CLUSTER", "FAILOVER", "TAKEOVER")
            self.world.run(QUIET_MS)
        self._is_quiet = False

    def switch_source(self) -> None:
        if connection := self.clients.connect(self.source.master_of(0)):
            self._id_changes += 1
            connection.send([[b"REDOUBT", b"HANDOVER"]], lambda _: connection.close())

    def kill_source(self) -> None:
        """Crash a master of the source. The manual warns that this reopens a source that is being closed."""
        if self._cutover is None and not self.is_done and self.source.is_healthy():
            self._id_changes += 1
            self.world.kill(master := self.source.master_of(0))
            self.world.after(RESTART_MS, partial(self.world.start, master))

    def finish(self, limit_ms: int, follow_hints: Callable[[], None]) -> None:
        """Repeat the cutover until it succeeds. A blocked shard of the target needs a person first."""
        end_ms = self.world.now_ms + limit_ms
        while not self.is_done and not self.cluster.holds("DataLost") and (closed := self._closed_servers()):
            if self.world.now_ms > end_ms:
                raise Violation("migration", f"no cutover has succeeded, but {closed} refuse writes")
            self.world.run(RETRY_MS)
        while not self.is_done:
            if self.world.now_ms > end_ms:
                restore = self.cluster.kubernetes.status.get("restore")
                raise Violation("migration", f"no cutover succeeds: {restore} {self.cluster.describe()}")
            follow_hints()
            self.cut_over()
            self.world.run(RETRY_MS)

    # The checks.

    def _closed_servers(self) -> list[str]:
        nodes = {one: self.source.host(one).node for one in self.source.addresses()}
        count = int(UNREACHABLE_REPLICA_COUNT)
        return [
            one for one, node in nodes.items() if node and node.state.config.min_replicas_to_write == count
        ]

    def _check_closure(self, _: World) -> None:
        if self._was_closed or not self._closed_servers():
            return
        self._was_closed = True
        if all(one.persistence == "rdb" for one in self.cluster.all_layouts):
            files = [one for _, disk in self.cluster.kubernetes.volumes.values() for one in disk.items()]
            for key in (journal.key for journal in self.clients.journals):
                if not any(path.endswith("/dump.rdb") and key in data for path, data in files):
                    raise Violation("migration", f"the source is closed, but no snapshot has {key!r}")

    def _poll(self) -> None:
        self.world.after(POLL_MS, self._poll)
        self._run_pod()
        cutover = self._cutover
        if cutover is not None and cutover.exit_code is not None:
            self._cutover = None
            log.info("redoubt-follow cutover: %s", cutover.output.getvalue().strip())
            if cutover.exit_code == 0:
                self._check_cutover("the cutover has succeeded")
            elif self._id_changes > 1 and COPY_ANYWAY in cutover.output.getvalue():
                self._start_over()
        if self.cluster.holds("Ready"):
            self._check_cutover("the cluster is Ready")
        self._check_size()
        self._follow_hint()

    def _check_size(self) -> None:
        last_step = self.cluster.kubernetes.status.get("autoscaling", {}).get("lastStep", {})
        if last_step.get("trigger") == "Surplus" and not self.is_done:
            raise Violation("autoscaling", "the autoscaler shrinks the target of an unfinished migration")

    def _start_over(self) -> None:
        """Two changes erase a replication ID, so the tool takes deleted keys for a loss of the source."""
        self._id_changes, self._replace = 0, ["--replace"]
        self.delete_pod(is_graceful=False)

    def _follow_hint(self) -> None:
        """Keep the data if the result has ended with its Pod, and the target has lost its copy too."""
        cluster = self.cluster
        has_lost = self.is_done and cluster.holds("DataLost")
        if has_lost and any(KEEP in one["hint"] for one in cluster.blockers()):
            cluster.annotate(ANNOTATION_ACKNOWLEDGE_LOSS, rfc3339(self.world.now_ms / 1000))

    def _check_cutover(self, claim: str) -> None:
        if self.is_done:
            return
        self._done_ms, self.clients.is_held = self.world.now_ms, False
        self.clients.active_since_ms = self.world.now_ms
        # The migration has restored what the target lost before, but the status keeps its report.
        self.audit.is_loss_accepted |= self.cluster.holds("DataLost") or self._is_report_delayed()
        if not self._was_whole and (journal := self._lacking_journal()):
            raise Violation("migration", f"{claim}, but the target lacks writes of {journal.key!r}")

    def _is_report_delayed(self) -> bool:
        """Return whether a member of the target has crashed, and the operator cannot write the status."""
        disturbances = self.audit.disturbances
        has_crash = any(one.effect is Effect.PROCESS for one in disturbances.unsettled())
        return has_crash and not disturbances.is_operator_working()

    def _compare_at_exit(self, _: World) -> None:
        """A fault can stop the target between the tool's exit and the next poll."""
        follower = self._follower
        if follower is not None and follower.exit_code == 0 and not (self._was_whole or self.is_done):
            self._was_whole = bool(self._closed_servers()) and self._lacking_journal() is None

    def _lacking_journal(self) -> Journal | None:
        for journal in self.clients.journals:
            wanted = max((self.audit.history_of(one, journal) for one in self.source.addresses()), key=len)
            holders = [
                one for one in self.cluster.addresses() if self.audit.history_of(one, journal) == wanted
            ]
            if not holders or journal.check_history(wanted):
                return journal
        return None

    def _write(self, journal: Journal) -> None:
        if self.is_done and self.world.now_ms > self._done_ms + LINGER_MS:
            return
        self.world.after(self.clients.random.randint(*PAUSE_MS), partial(self._write, journal))
        is_idle = self._is_quiet or self.clients.mode == "idle"
        if is_idle or not (connection := self.clients.connect(self.master_of(journal))):
            return
        was_done = self.is_done
        self._pending_writes += 1

        def finish(is_acknowledged: bool) -> None:
            connection.close()
            self._pending_writes -= 1
            if is_acknowledged and was_done:
                raise Violation("migration", f"{connection.address} acknowledges a write after the cutover")

        connection.needs_library = True
        self.clients.request(connection, journal, finish, may_read=False)

    # The processes.

    def _run_pod(self) -> None:
        kubernetes, follower = self.cluster.kubernetes, self._follower
        pod = kubernetes.jobs.get(POD)
        if follower is not None and (pod is not self._pod or follower.exit_code is not None):
            follower.kill()
            log.info("redoubt-follow start: %s", follower.output.getvalue().strip())
            note_exit(self._pod, follower.exit_code, self._report)
            self._follower = None
            kubernetes.changes += 1
            if follower.exit_code == 0 and job_report(self._report.read_text()).get("step") != "Stopped":
                self._check_cutover("the migration Pod has succeeded")
        is_pulling = self.world.now_ms < self._pulls_until_ms
        if self._follower is None and pod is not None and "status" not in pod and not is_pulling:
            self._pod, self._follower = pod, self._run(local_arguments(pod, self._report) + self._replace)
            self._replace = []

    def _run(self, words: list[str]) -> Program:
        return Program(self.world, CONTROL_PLANE, lambda: program.run(words, {}), self._resolve)

    def _resolve(self, address: str) -> list[str]:
        """Resolve the names of the cluster's Services."""
        if 0 <= self.world.now_ms - self._pulls_until_ms < NO_DNS_MS:
            return [address]
        members = [f"{one}:{CLIENT_PORT}" for one in self.cluster.addresses()]
        return (members if address.startswith(META.name) else []) or [address]
