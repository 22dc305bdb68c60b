"""Obtain a term and the proof for it, as a candidate or as a master that has lost its term.

A promise stops the current master. The node therefore first surveys the members without asking for one, and
continues only if the proof would succeed. `proof.py` has the rule.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.failover.guard import PromotionGuard
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.model.roster import Roster
from redoubt.cluster.synchronous.member import Member
from redoubt.cluster.synchronous.poll import Poll
from redoubt.cluster.synchronous.proof import Evidence
from redoubt.command_table.gates import GATE_LOADING
from redoubt.hooks.synchronous import NOT_BLOCKED, PROVING, SUCCESSOR, UNPROVEN

# An attempt ends when nothing has asked for it for this long.
IDLE_MS_MAX: Final = 600
# How long REDOUBT ACCEPT-DATA-LOSS waives the proof.
WAIVER_MS: Final = 10_000
OVERRIDE: Final = "To continue with this node's data, run REDOUBT ACCEPT-DATA-LOSS"


class Takeover(PromotionGuard):
    """This node's current attempt to prove a term."""

    def __init__(self, member: Member, manual_failover: ManualFailover) -> None:
        self.manual_failover = manual_failover
        self.member = member
        self.state = member.state
        self.topology = member.topology
        self.poll: Poll | None = None
        self.term = 0  # 0 during the survey
        self.proof: Evidence | None = None
        self.is_sitting = False  # this node already has the role of a master
        # The result of the last check, for REDOUBT STATUS.
        self.blocker = ""
        self.reason = NOT_BLOCKED
        self.missing: list[str] = []
        self.successor = ""
        self._asked_ms = 0
        self._waived_until_ms = 0
        self._nomination: Poll | None = None

    def objection(self, is_voted: bool) -> str:
        if not self.state.replication.synchronous.settings().replicas or self.is_waived():
            return ""
        self._asked_ms = self.state.now_ms
        self.reason, self.missing, self.successor = PROVING, [], ""
        roster = self.own_roster()
        if self.state.gates & GATE_LOADING:
            self.blocker = "this node is loading its dataset"
        elif roster is not None:
            self.blocker = self._check(roster, is_voted)
        elif self.member.record.roster is None and self.state.replication.is_synced:
            self.blocker = ""  # the shard is not synchronous yet, or the master would have sent a roster
        else:
            self.blocker = f"this replica has never joined its master. {OVERRIDE}"
            self.reason = UNPROVEN
        if not self.blocker:
            self.reason = NOT_BLOCKED
        return self.blocker

    def roster_number(self) -> int:
        return 0 if self.proof is None else self.proof.roster.number()

    def waive(self) -> None:
        self.finish()
        self._waived_until_ms = self.state.now_ms + WAIVER_MS

    def is_waived(self) -> bool:
        return self.state.now_ms < self._waived_until_ms

    def expire(self) -> None:
        """End an attempt that is superseded or no longer wanted."""
        poll, now_ms = self.poll, self.state.now_ms
        if poll is None:
            return
        is_superseded = 0 < self.term < max(poll.promised_max(), self.member.record.promised)
        if is_superseded or now_ms - self._asked_ms > IDLE_MS_MAX:
            self._stop()

    def finish(self) -> None:
        """End the attempt and the waiver, because the shard has a master."""
        self._stop()
        self._waived_until_ms = 0
        self.blocker, self.reason, self.missing, self.successor = "", NOT_BLOCKED, [], ""

    def _stop(self) -> None:
        for poll in (self.poll, self._nomination):
            if poll is not None:
                poll.stop()
        self.poll = None
        self._nomination = None
        self.proof = None
        self.term = 0

    def own_roster(self) -> Roster | None:
        """Return the roster, unless it belongs to a shard that this replica has left."""
        roster, master = self.member.record.roster, self.topology.myself.master
        if roster is None or master is None:
            return roster
        return roster if master.shard_id == roster.shard_id or master.node_id in roster.members() else None

    def better_copy(self) -> str:
        """Return a reachable, intact member whose data this empty master would erase, or ""."""
        if not self.is_sitting or self.poll is None or self.member.data_term:
            return ""
        if any(len(keyspace) for keyspace in self.state.keyspaces):
            return ""
        for report in sorted(self.poll.reports.values(), key=lambda one: (-one.data_term, -one.offset)):
            node = self.topology.find(report.node_id)
            if report.roster is not None and report.data_term and node is not None and not node.is_suspected:
                return report.node_id
        return ""

    def _check(self, roster: Roster, is_voted: bool) -> str:
        self.expire()
        poll = self.poll or self._request(roster, 0)
        evidence = self._gather(roster, poll, is_voted)
        own = self.member.report()
        if not self.term and (evidence.proves(own) or self._will_catch_up(evidence)):
            poll.stop()
            poll = self._request(roster, self.member.next_term(poll.promised_max()))
            evidence = self._gather(roster, poll, is_voted)
        if self.term and self._awaits_master(evidence):
            poll.ask(evidence.roster.members())
            return "waiting for the end of the master's replication stream"
        if self.term and evidence.proves(own):
            self.proof = evidence
            return ""
        poll.ask(evidence.roster.members())
        self.missing, self.successor = evidence.missing(), evidence.successor()
        self.reason = SUCCESSOR if self.successor else UNPROVEN
        if self.successor:
            self._nominate()
            return f"member {self.successor} has newer data and must be promoted instead"
        advice = OVERRIDE
        newest = evidence.newest(own)
        if newest is not own:
            advice = (
                f"Member {newest.node_id} has the newest intact copy. "
                "To continue with that copy, run REDOUBT ACCEPT-DATA-LOSS on that member"
            )
        if self.missing:
            names = " or ".join(self.missing)
            return f"acknowledged writes may exist only on unreachable member {names}. {advice}"
        return f"too many members have restarted, so acknowledged writes may be lost. {advice}"

    def _request(self, roster: Roster, term: int) -> Poll:
        self.term = term
        self.member.promise(term)
        self.poll = Poll(self.member, "promise", f"{roster.shard_id} {term}")
        return self.poll

    def _gather(self, roster: Roster, poll: Poll, is_voted: bool) -> Evidence:
        reports = {name: report for name, report in poll.reports.items() if report.roster is not None}
        reports[self.topology.myself.node_id] = self.member.report()
        departed = [name for name in roster.members() if self.is_sitting and poll.has_departed(name)]
        return Evidence(roster, reports, departed, is_voted)

    def _will_catch_up(self, evidence: Evidence) -> bool:
        """Return whether the master still streams to this replica, and would itself have a proof."""
        master = self.topology.myself.master
        report = None if master is None else evidence.reports.get(master.node_id)
        if report is None or not self.state.replication.link_is_up:
            return False
        return report.data_term == self.member.data_term and evidence.proves(report)

    def _awaits_master(self, evidence: Evidence) -> bool:
        """Return whether a switchover's master may still be ahead, and would then need a full sync."""
        master = self.topology.myself.master
        if master is None or master.is_suspected or self.manual_failover.final_offset < 0:
            return False
        if self.manual_failover.is_hurried:
            return False
        report = evidence.reports.get(master.node_id)
        return report is None or report.offset > self.state.replication.offset

    def _nominate(self) -> None:
        """Ask the successor to start an election, which it may have no reason or no right to start itself."""
        master = self.topology.my_master()
        if master is not None and (self.is_sitting or master.is_failed):
            self._nomination = self._nomination or Poll(self.member, "succeed", master.node_id)
            self._nomination.ask([self.successor])
