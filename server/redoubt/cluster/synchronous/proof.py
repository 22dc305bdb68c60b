"""The promotion rule: decide from the members' reports whether a candidate has every committed write.

A group has n members, and commits a write when its master and W replicas have the write. Any n - W members
include one of those W + 1. A candidate that is level with or ahead of n - W members therefore has every
committed write. For example, with n = 3 and W = 1:

    member    offset
    master    120       is unreachable, and has committed up to 110
    A         110       covers A and B, which is a proof
    B         90        covers only B, and names A as the successor

Without B's report, A has no proof either, because B might have confirmed offset 120.

The count is sound only if three things hold:

- Each counted member is intact: it still has everything that it confirmed. A member that restarted empty
  reports offset 0, which says nothing about the writes that were committed with its help.
- Each counted member has promised the candidate's term, and confirms nothing more to the old master. The
  remaining W members are too few to commit. `takeover.py` collects the promises.
- The group is still in force. A master retires a group only after W + 1 members have stored the next roster,
  so one of the reports shows that roster. `Evidence._proves_group` handles the exceptions, in which the
  master could not ask a member.

This module is pure. It implements rules 2, 3 and the candidate's part of rule 8 of docs/decisions/0039.
"""

from __future__ import annotations

from redoubt.cluster.model.roster import NONE, Group, Roster, parse_roster, parse_term


class Report:
    """One node's answer to REPLCONF MEMBER. `roster` is None if the node is not in the asking shard."""

    def __init__(self, node_id: str, roster: Roster | None, promised: int) -> None:
        self.node_id = node_id
        self.roster = roster
        self.promised = promised
        self.data_term = 0  # 0 if the node is not intact
        self.offset = 0
        self.is_restored = False  # the position comes from files

    def text(self) -> str:
        roster = NONE if self.roster is None else self.roster.text
        return (
            f"{self.node_id} {roster} {self.promised} {self.data_term} {self.offset} {int(self.is_restored)}"
        )

    def covers(self, other: Report) -> bool:
        """Return whether `other` is intact, and this node has every committed write that `other` has."""
        if self.data_term == other.data_term:
            return other.data_term > 0 and self.offset >= other.offset
        # Offsets of different terms are not comparable. The later term's master proved that it had every
        # write of the earlier terms, and this node has caught up with that master.
        return self.data_term > other.data_term > 0


def parse_report(text: str) -> Report:
    """Parse `Report.text`. Raise ValueError if the text is invalid."""
    node_id, roster, promised, data_term, offset, is_restored = text.split(" ")
    report = Report(node_id, None if roster == NONE else parse_roster(roster), parse_term(promised))
    report.data_term = parse_term(data_term)
    report.offset = int(offset)
    report.is_restored = is_restored == "1"
    return report


class Evidence:
    """The reports of a shard's members, including the candidate's own report."""

    def __init__(
        self, roster: Roster, reports: dict[str, Report], departed: list[str], is_voted: bool
    ) -> None:
        """`departed` lists the members that need not answer. `is_voted` means that an election follows."""
        for report in reports.values():
            if report.roster is not None and report.roster.is_newer(roster):
                roster = report.roster
        self.roster = roster
        self.reports = reports
        self.departed = departed
        self.is_voted = is_voted
        # A master that reports its own proposal has not retired the older groups, and now never will.
        proposal = roster.proposal()
        is_withdrawn = proposal is not None and proposal.members[0] in reports
        self.groups = roster.groups[:-1] if is_withdrawn else roster.groups

    def proves(self, candidate: Report) -> bool:
        """Return whether the candidate has every committed write."""
        # During a change of members, the candidate cannot tell which groups the master has already retired.
        return all(self._proves_group(candidate, group) for group in self.groups)

    def successor(self) -> str:
        """Return the ID of a member that has every committed write, or ""."""
        for node_id in sorted(self.reports):
            if self.proves(self.reports[node_id]):
                return node_id
        return ""

    def newest(self, candidate: Report) -> Report:
        """Return the intact member that is furthest ahead of the candidate, or else the candidate."""
        intact = [report for report in self.reports.values() if report.data_term]
        return max([candidate, *intact], key=lambda report: (report.data_term, report.offset))

    def missing(self) -> list[str]:
        """Return the members that have not answered."""
        return [node_id for node_id in self.roster.members() if self._is_missing(node_id)]

    def _is_missing(self, node_id: str) -> bool:
        return node_id not in self.reports and node_id not in self.departed

    def _proves_group(self, candidate: Report, group: Group) -> bool:
        """Return whether the candidate has every write that this group committed."""
        # If every member has answered, no member can hide a newer roster.
        is_complete = not any(self._is_missing(node_id) for node_id in group.members)
        # With `degrade`, the master may have excluded unreachable members, which are intact and know nothing
        # of it. The voters recorded that change, so only an election or a complete set of reports reveals it.
        if group.is_arbitrated and not self.is_voted and not is_complete:
            return False
        # The master may also have retired this group while a member was dead. That member's files still show
        # the old roster, so a position from files counts only in a complete set of reports.
        covered = [
            report.node_id
            for report in self.reports.values()
            if report.node_id in group.members
            and candidate.covers(report)
            and (is_complete or not report.is_restored)
        ]
        # An intact master has every write of its group, even if all replicas have restarted. The replicas
        # must still answer, because they could have promoted one of themselves without the master.
        if is_complete and group.members[0] in covered:
            return True
        # The general case: n - W members.
        return len(covered) >= len(group.members) - group.needed
