"""The promotion rule: decide from the members' reports whether a candidate has every committed write.

This module is pure. It implements rules 2 and 3 of docs/decisions/0039.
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
        is_complete = not any(self._is_missing(node_id) for node_id in group.members)
        if group.is_arbitrated and not self.is_voted and not is_complete:
            return False
        covered = [
            report.node_id
            for report in self.reports.values()
            if report.node_id in group.members
            and candidate.covers(report)
            and (is_complete or not report.is_restored)
        ]
        if is_complete and group.members[0] in covered:
            return True
        return len(covered) >= len(group.members) - group.needed
