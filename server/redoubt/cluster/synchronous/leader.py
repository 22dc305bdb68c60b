"""A master's term: keep the roster equal to the replicas that keep up.

    [old] -- propose --> [old, new] -- stored by both groups, and `new` has the data --> [new]

This module implements rules 4, 7 and 8, and the master's part of rule 9, of docs/decisions/0039.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.model.nodes import NOADDR, NOFAILOVER
from redoubt.cluster.model.roster import Group, Roster
from redoubt.cluster.model.topology import VOTERS_MIN
from redoubt.cluster.synchronous.member import Member
from redoubt.cluster.synchronous.poll import Poll
from redoubt.config.safety_timers import READ_LEASE_WAIT_MS
from redoubt.hooks.synchronous import NO_OFFSET, highest_shared

log = logging.getLogger("redoubt")

# Replicas get this long to reconnect before the roster shrinks below synchronous-replicas.
RECONNECT_MS: Final = 1_000
# The longest wait for the voters' replicas to record a roster. A frozen replica must not block the shard.
SPREAD_MS_MAX: Final = 200


class Leader:
    """One term of this master."""

    def __init__(self, member: Member, roster: Roster) -> None:
        """`roster` has the new term and the groups of earlier terms."""
        self.member = member
        self.state = member.state
        self.topology = member.topology
        self.progress = self.state.replication.synchronous
        self.roster = roster
        self.poll = Poll(member, "store", roster.text)
        self.serves_from_ms = self.state.now_ms + READ_LEASE_WAIT_MS
        self._voters: Poll | None = None
        self._floor = 0  # the roster number in the request to the voters
        self._sufficient_ms = self.state.now_ms  # when enough replicas were last available
        self._settings_poll: Poll | None = None
        self._settings_number = 0
        self._settings_serial = 0
        # Read the settings first, because the new roster may imply other settings than the old roster.
        settings, is_durable = self.progress.settings(), self.progress.is_durable()
        member.store(roster)
        member.store_settings(settings, roster.term, 0)
        member.begin_stream(roster.term, self.state.replication.offset, is_durable)
        self.progress.probe()

    def is_established(self) -> bool:
        """Return whether the groups of earlier terms are retired."""
        return self.roster.groups[0].term == self.roster.term

    def is_superseded(self) -> bool:
        return max(self.member.record.promised, self.poll.promised_max()) > self.roster.term

    def confirmed_offset(self) -> int:
        if not self.is_established() or self.member.record.promised != self.roster.term:
            return NO_OFFSET
        return min([self._offset_of(group) for group in self.roster.groups])

    def missing(self) -> list[str]:
        """Return the members without which this master cannot serve."""
        present = [self.topology.myself.node_id, *self.progress.available]
        for group in self.roster.groups:
            absent = [name for name in group.members if name not in present]
            if len(group.members) - len(absent) <= group.needed:
                return absent
        return []

    def blocker(self) -> str:
        for node in self.topology.myself.replicas:
            if node.node_id in self.poll.unsupported and not node.flags & NOFAILOVER:
                return (
                    f"replica {node.node_id} does not support synchronous-replicas and could be elected. "
                    "Upgrade the replica, or set cluster-replica-no-failover on it"
                )
        if missing := self.missing():
            return f"waiting for member {' or '.join(missing)}. If it cannot return, run CLUSTER FORGET"
        return "" if self.is_established() else "this master is starting its term"

    def review(self) -> None:
        """Take the next step towards the wanted roster, and send the roster to the nodes that lack it."""
        own_offset = self.member.confirm()
        wanted = self._wanted()
        groups = self.roster.groups
        if wanted is not None and wanted.text != groups[-1].text:
            kept = groups if self.roster.proposal() is None else groups[:-1]
            self._publish(kept if kept[-1].text == wanted.text else [*kept, wanted])
        proposal = self.roster.proposal()
        if proposal is not None and own_offset != NO_OFFSET and self._may_retire(proposal):
            log.info("Replicas that can confirm writes: %s", " ".join(proposal.members[1:]) or "none")
            self._publish([proposal])
        replicas = [node.node_id for node in self.topology.myself.replicas if not node.is_suspected]
        self.poll.ask([name for name in self.roster.members() + replicas if not self._has_stored(name)])
        if self._voters is not None and self.roster.groups[0].is_arbitrated:
            self._spread_floor(self._voters)
        self._spread_settings()

    def stop(self) -> None:
        for poll in (self.poll, self._voters, self._settings_poll):
            if poll is not None:
                poll.stop()

    def _spread_settings(self) -> None:
        """Store this master's settings, and send them to the replicas that have the roster."""
        settings, poll, term = self.progress.settings(), self._settings_poll, self.roster.term
        if poll is None or settings.number() != self._settings_number:
            if poll is not None:
                poll.stop()
            self._settings_number = settings.number()
            self._settings_serial += 1
            self.member.store_settings(settings, term, self._settings_serial)
            arguments = f"{self.roster.shard_id} {term} {self._settings_serial} {settings.number()}"
            poll = self._settings_poll = Poll(self.member, "settings", arguments)
        # An older replica is asked again only after it has been away, because it may have been upgraded.
        poll.unsupported.intersection_update(self.progress.offsets)
        unanswered = [name for name in self.progress.offsets if name not in poll.reports]
        poll.ask([name for name in unanswered if name not in poll.unsupported])

    def _wanted(self) -> Group | None:
        """Return the group of the available replicas, or None while more replicas are expected."""
        settings, topology = self.progress.settings(), self.topology
        members = [
            topology.myself.node_id,
            *[one for one in self.progress.available if one in topology.nodes],
        ]
        needed = min(settings.replicas, len(members) - 1)
        if needed == settings.replicas:
            self._sufficient_ms = self.state.now_ms
        elif any(self._is_expected(name) for name in self.roster.members() if name not in members):
            return None
        is_arbitrated = settings.may_degrade and len(topology.voters()) >= VOTERS_MIN
        return Group(self.roster.term, members, needed, is_arbitrated)

    def _is_expected(self, node_id: str) -> bool:
        """Return whether to keep an unavailable member, instead of shrinking below synchronous-replicas."""
        node = self.topology.find(node_id)
        if node is None or node.is_refusing or node.flags & NOADDR:
            return False
        may_be_intact = node.is_suspected or self.progress.offsets.get(node_id, NO_OFFSET) != NO_OFFSET
        if may_be_intact and not self.progress.settings().may_degrade:
            return True  # it may be the only member that could replace this master
        return not node.is_suspected and self.state.now_ms - self._sufficient_ms < RECONNECT_MS

    def _publish(self, groups: list[Group]) -> None:
        self.poll.stop()
        unsupported = self.poll.unsupported
        self.roster = Roster(self.roster.shard_id, self.roster.term, self.roster.version + 1, groups)
        self.member.store(self.roster)
        self.poll = Poll(self.member, "store", self.roster.text)
        self.poll.unsupported = unsupported

    def _offset_of(self, group: Group) -> int:
        if not group.needed:
            return self.state.replication.offset
        offsets = self.progress.offsets
        return highest_shared([offsets[name] for name in group.members if name in offsets], group.needed)

    def _may_retire(self, proposal: Group) -> bool:
        """Return whether the proposal may replace the groups before it."""
        if self._offset_of(proposal) < max(self.progress.confirmed_offset, self.member.start_offset):
            return False
        needs_voters = False
        for group in self.roster.groups:
            lacking = [name for name in group.members if not self._has_stored(name)]
            unexcused = [name for name in lacking if group is proposal or not self._is_excused(name, group)]
            if len(group.members) - len(unexcused) <= group.needed:
                return False
            needs_voters = needs_voters or len(group.members) - len(lacking) <= group.needed
        return (not needs_voters or self._is_recorded()) and self.state.now_ms >= self.serves_from_ms

    def _has_stored(self, node_id: str) -> bool:
        report = self.poll.reports.get(node_id)
        if report is None:
            return node_id == self.topology.myself.node_id
        return report.roster is not None and report.roster.text == self.roster.text

    def _is_excused(self, node_id: str, group: Group) -> bool:
        if node_id in self.progress.available and node_id in self.topology.nodes:
            return False
        if group.is_arbitrated and len(self.topology.voters()) >= VOTERS_MIN:
            return True
        node = self.topology.find(node_id)
        if node is not None and node_id in self.poll.unsupported:
            return node.flags & NOFAILOVER != 0
        return self.poll.has_departed(node_id) or self.poll.has_died(node_id)

    def _spread_floor(self, poll: Poll) -> None:
        """Send the voters' record to all other nodes too, because any node may become a voter."""
        if len(poll.reports) + len(poll.unsupported) + 1 < len(self.topology.nodes):
            nodes = [
                node.node_id for node in self.topology.node_list() if node.is_known and not node.is_suspected
            ]
            poll.ask([name for name in nodes if name not in poll.reports and name not in poll.unsupported])

    def _is_recorded(self) -> bool:
        """Ask the voters to refuse candidates with older rosters. Return whether a majority has agreed."""
        topology, number = self.topology, self.roster.number()
        myself = topology.myself
        if self._voters is None or self._floor != number:
            if self._voters is not None:
                self._voters.stop()
            self._floor = number
            self._voters = Poll(self.member, "record", f"{myself.config_epoch} {number}")
            self.member.record.floors[myself.shard_id] = number
            self.member.save()
        voters = topology.voters()
        silent = [one.node_id for one in topology.other_voters() if one.node_id not in self._voters.reports]
        self._voters.ask(silent)
        if self.roster.groups[0].is_arbitrated and self._awaits_future_voters(self._voters):
            return False
        if self.roster.groups[0].is_arbitrated and self._awaits_witness(self._voters):
            return False
        return not voters or len(voters) - len(silent) >= topology.quorum()

    def _awaits_witness(self, poll: Poll) -> bool:
        """Return whether only this failure domain has the record. The operator can replace all its voters."""
        witnesses = self.topology.running_witnesses()
        return bool(witnesses) and not any(node.node_id in poll.reports for node in witnesses)

    def _awaits_future_voters(self, poll: Poll) -> bool:
        """Return whether a reachable replica of another voter, which may replace it, lacks the record."""
        self._spread_floor(poll)
        return self.state.now_ms - poll.began_ms < SPREAD_MS_MAX and any(
            not node.is_suspected
            and node.node_id not in poll.reports
            and node.node_id not in poll.unsupported
            for voter in self.topology.other_voters()
            for node in voter.replicas
        )
