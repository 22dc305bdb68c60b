"""Answer the requests that nodes send as `REPLCONF MEMBER "<verb> <sender ID> <arguments>"`.

    promise <shard ID> <term>       confirm nothing to earlier terms. Term 0 only asks for the report.
    store <roster>                  store the roster, unless a later term is promised
    settings <shard ID> <term> <serial number> <settings>
                                    store the master's settings, for use without own directives
    record <config epoch> <number>  as a voter, refuse this shard's candidates with a lower roster number
    succeed <master ID>             start an election to replace this master

The reply is a `Report`. `shard.py` handles `join`, which is part of the replication handshake.
"""

from __future__ import annotations

from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.roster import Roster, parse_roster, parse_term
from redoubt.cluster.synchronous.member import Member
from redoubt.cluster.synchronous.proof import Report
from redoubt.hooks.synchronous import parse_settings
from redoubt.resp.replies import CommandError


class Requests:
    """The server side of `poll.py`."""

    def __init__(self, member: Member, manual_failover: ManualFailover) -> None:
        self.member = member
        self.state = member.state
        self.topology = member.topology
        self.manual_failover = manual_failover

    def answer(self, verb: str, sender: ClusterNode, arguments: list[str]) -> Report:
        """Perform a request. Raise ValueError if it is malformed, and CommandError to refuse it."""
        shard_id = ""
        if verb == "promise":
            shard_id, term = arguments
            if self.member.is_in(shard_id):
                self.member.promise(parse_term(term))
        elif verb == "store":
            roster = parse_roster(" ".join(arguments))
            shard_id = roster.shard_id
            self._store(sender, roster)
        elif verb == "settings":
            shard_id, term, serial, number = arguments
            if self.member.is_in(shard_id):
                self.member.store_settings(parse_settings(int(number)), parse_term(term), int(serial))
        elif verb == "record":
            epoch, number = arguments
            self._record(sender, int(epoch), parse_term(number))
        elif verb == "succeed":
            self._succeed(" ".join(arguments))
        else:
            raise ValueError(f"unknown request {verb!r}")
        if self.member.is_in(shard_id):
            return self.member.report()
        return Report(self.topology.myself.node_id, None, 0)

    def _store(self, sender: ClusterNode, roster: Roster) -> None:
        member, myself = self.member, self.topology.myself
        is_from_master = myself.master is sender
        if not (is_from_master or member.is_in(roster.shard_id) or myself.shard_id == roster.shard_id):
            return
        if member.store(roster) and is_from_master and member.stream_term != roster.term:
            self.state.replication.reconnect()

    def _record(self, sender: ClusterNode, epoch: int, number: int) -> None:
        floors = self.member.record.floors
        voter = self.manual_failover.election.voter
        has_successor = any(
            node is not sender and node.shard_id == sender.shard_id and node.config_epoch >= epoch
            for node in self.topology.masters()
        )
        is_replaced = has_successor or voter.is_being_replaced(sender, epoch, self.state.now_ms)
        if (
            is_replaced
            or not sender.is_master
            or not sender.shard_id
            or number < floors.get(sender.shard_id, 0)
        ):
            raise CommandError(b"STALE the sender may have been replaced as the master of its shard")
        floors[sender.shard_id] = number
        self.member.save()

    def _succeed(self, master_id: str) -> None:
        master, failover = self.topology.myself.master, self.manual_failover
        is_willing = not self.state.config.cluster_replica_no_failover and not failover.is_in_progress
        if is_willing and master is not None and master.node_id == master_id:
            failover.force(self.state.now_ms, presumes_failure=False)
