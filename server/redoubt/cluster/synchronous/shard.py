"""Implements `QuorumHook`: starts and ends this master's terms, and joins a replica to its master's term.

The replication handshake enforces rule 5 of docs/decisions/0039:

    REPLCONF MEMBER "join <node ID> <shard ID> <promised term>"
    +<master ID> <roster> <offset> <1 with synchronous-fsync>, or only +<master ID> if the feature is off

The replica then appends `CONFIRM "<node ID> <promised term> <offset>"` to each REPLCONF ACK.
Every replica asks to join, whatever its directives say, so that none syncs without storing the roster.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import holds, pauses
from redoubt.cluster.bus.failure_detector import FailureDetector
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.failover.write_gate import WriteGate
from redoubt.cluster.model.roster import NONE, Group, Roster, parse_roster, parse_term
from redoubt.cluster.synchronous.leader import Leader
from redoubt.cluster.synchronous.member import Member
from redoubt.cluster.synchronous.requests import Requests
from redoubt.cluster.synchronous.takeover import Takeover
from redoubt.command_table.gates import GATE_AWAITING, GATE_BUSY, GATE_LOADING
from redoubt.hooks.synchronous import NO_OFFSET, NOT_BLOCKED, PROVING, REPLICAS, QuorumHook, Settings
from redoubt.resp.replies import NO_REPLY, CommandError, ErrorReply, Reply, SimpleString
from redoubt.state import wait_reasons
from redoubt.state.server import Session

log = logging.getLogger("redoubt")

# A superseded master leaves the candidate this long to win, before it starts a new term itself.
YIELD_MS: Final = 1_000
# The longest wait of a promotion command for its proof.
PROOF_MS_MAX: Final = 500
# During a switchover, the master renews its lease at this interval, so that no read is left waiting.
RENEW_MS: Final = 10
NO_TERM: Final = "this master has not proven its term"
NO_CLAIM: Final = "this replica does not know its new master's slots yet. Try again"


class SynchronousShard(QuorumHook):
    """This node's part in a synchronous shard."""

    def __init__(
        self, member: Member, manual_failover: ManualFailover, gate: WriteGate, failures: FailureDetector
    ) -> None:
        self.member = member
        self.state = member.state
        self.topology = member.topology
        self.manual_failover = manual_failover
        self.gate = gate
        self.failures = failures
        self.takeover = Takeover(member, manual_failover)
        self.requests = Requests(member, manual_failover)
        self.leader: Leader | None = None
        self._yields_until_ms = 0
        self._renewed_ms = 0
        self._deadlines_ms: dict[int, int] = {}  # of the waiting promotion commands, by session ID
        self._is_switching_off = False  # this master ends the mode as soon as it has a term

    def is_used(self) -> bool:
        return self.state.config.synchronous_replicas > 0 or self.member.record.roster is not None

    def inherited(self) -> Settings:
        return self.member.inherited()

    def settle(self, now_ms: int) -> None:
        """Advance the term, the roster and any promotion after an event."""
        state, takeover = self.state, self.takeover
        takeover.is_sitting = self.topology.myself.is_master and not state.gates & (
            GATE_AWAITING | GATE_LOADING
        )
        takeover.expire()
        if self.topology.myself.is_replica or state.config.synchronous_replicas:
            self._is_switching_off = False
        if takeover.is_sitting:
            self._lead(now_ms)
        else:
            self._resign(0)
            self.manual_failover.election.tick_if_unproven(now_ms)
        if self._is_switching_off and self.leader is not None:
            log.warning("Synchronous replication is off, because synchronous-replicas is 0")
            self.leave()
        if self._deadlines_ms:
            self._wake_commands(now_ms)
        state.replication.synchronous.refresh()

    def next_tick_ms(self) -> int:
        leader = self.leader
        if leader is None:
            return 0
        if self._renews_lease():
            return self._renewed_ms + RENEW_MS
        return leader.serves_from_ms if self.state.now_ms < leader.serves_from_ms else 0

    def leave(self) -> None:
        """Forget the roster and the term."""
        self._resign(0)
        self._is_switching_off = False
        self.takeover.finish()
        self.member.leave()

    # Commands.

    def refusal(self, ctx: Session, argv: list[bytes]) -> Reply:
        """Return None if a command may promote this node without a vote. Else postpone or refuse it."""
        objection = NO_CLAIM if self._awaits_claim() else self.takeover.objection(False)
        deadline_ms = self._deadlines_ms.pop(ctx.session_id, self.state.now_ms + PROOF_MS_MAX)
        if not objection:
            return None
        if ctx.is_atomic or self.state.now_ms >= deadline_ms:
            return ErrorReply(b"UNPROVEN " + objection.encode())
        self._deadlines_ms[ctx.session_id] = deadline_ms
        holds.postpone(ctx, argv, wait_reasons.QUORUM)
        return NO_REPLY

    def accept_data_loss(self) -> None:
        """Waive the proof. Raise CommandError if this node needs none, or would erase an intact copy."""
        if not self.is_used():
            raise CommandError(b"ERR synchronous-replicas is 0, so a promotion needs no override")
        if self.leader is not None:
            raise CommandError(b"ERR this master has every acknowledged write and needs no override")
        if node_id := self.takeover.better_copy():
            raise CommandError(
                b"ERR this master is empty and would erase the intact copy on member %b. "
                b"Run REDOUBT ACCEPT-DATA-LOSS on that member" % node_id.encode()
            )
        log.warning("REDOUBT ACCEPT-DATA-LOSS: this node may lead without all acknowledged writes")
        self.takeover.waive()

    def _awaits_claim(self) -> bool:
        """Return whether a promotion would take no slots only because the master's claim has not arrived."""
        master = self.topology.myself.master
        if not self.is_used() or self.takeover.is_waived():
            return False
        return master is not None and not master.slots and None in self.topology.owners

    def _wake_commands(self, now_ms: int) -> None:
        self._deadlines_ms = {
            session_id: deadline_ms
            for session_id, deadline_ms in self._deadlines_ms.items()
            if now_ms < deadline_ms + PROOF_MS_MAX
        }
        pauses.retry_postponed(self.state)

    # As the master.

    def switch_off(self) -> None:
        # Without a term, this master may be empty. Its replicas would then replace the only copies.
        if self.member.record.roster is None:
            return
        if self.topology.myself.is_master and not self.state.gates & GATE_AWAITING:
            self._is_switching_off = True
            self.member.settle(self.state.now_ms)

    def term(self) -> int:
        return 0 if self.leader is None else self.leader.roster.term

    def confirmed_offset(self) -> int:
        return NO_OFFSET if self.leader is None else self.leader.confirmed_offset()

    def replicas_needed(self) -> int:
        return 0 if self.leader is None else self.leader.roster.groups[0].needed

    def blocker(self) -> str:
        if self.leader is not None:
            return self.leader.blocker()
        return self.takeover.blocker or ("" if self.state.replication.is_replica else NO_TERM)

    def are_missing_only_slow(self) -> bool:
        missing = [] if self.leader is None else self.leader.missing()
        offsets, nodes = self.state.replication.synchronous.offsets, self.topology.nodes
        return bool(missing) and all(
            name in offsets and name in nodes and not nodes[name].is_suspected for name in missing
        )

    def reason(self) -> str:
        if self.leader is not None:
            return REPLICAS if self.leader.blocker() else NOT_BLOCKED
        if self.takeover.blocker or self.state.replication.is_replica:
            return self.takeover.reason
        return PROVING

    def replicas_changed(self, promised: int) -> None:
        if self.leader is not None:
            self.member.promise(promised)
        self.member.settle(self.state.now_ms)

    def status(self) -> list[tuple[str, str | int]]:
        missing = self.takeover.missing if self.leader is None else self.leader.missing()
        return [
            ("synchronous-members", ",".join(self._members())),
            ("synchronous-missing", ",".join(missing)),
            ("synchronous-successor", self.takeover.successor),
        ]

    def handle(self, request: str) -> Reply:
        if self.state.gates & (GATE_LOADING | GATE_BUSY):
            raise CommandError(b"TRYAGAIN this node is loading its dataset or running a script")
        reply: Reply
        try:
            verb, sender_id, *arguments = request.split(" ")
            sender = self.topology.find(sender_id)
            if verb == "join":
                reply = self._admit(arguments)
            elif sender is None:
                raise CommandError(b"UNKNOWNNODE the sender is not a known node")
            else:
                reply = self.requests.answer(verb, sender, arguments).text().encode()
        except ValueError:
            raise CommandError(b"ERR invalid REPLCONF MEMBER request") from None
        self.member.settle(self.state.now_ms)
        return reply

    def _members(self) -> list[str]:
        roster = self.member.record.roster
        if roster is None:
            return []
        return [name for name in roster.members() if all(name in group.members for group in roster.groups)]

    def _admit(self, arguments: list[str]) -> Reply:
        shard_id, promised = arguments
        myself, leader = self.topology.myself, self.leader
        if self.member.is_in(shard_id) and leader is not None:
            self.member.promise(parse_term(promised))
        if myself.is_master and not self.is_used():
            return SimpleString(myself.node_id.encode())
        if not self.is_used():
            return ErrorReply(b"ERR this node is a replica")
        if leader is None:
            return ErrorReply(b"TRYAGAIN " + NO_TERM.encode())
        replication = self.state.replication
        replication.synchronous.probe()
        text = f"{myself.node_id} {leader.roster.text} {replication.offset} {int(self.member.is_durable)}"
        return SimpleString(text.encode())

    def _lead(self, now_ms: int) -> None:
        leader = self.leader
        if leader is not None and leader.is_superseded():
            self.member.promise(leader.poll.promised_max())
            self._resign(now_ms + YIELD_MS)
        elif leader is not None and self.member.is_durable != self.state.replication.synchronous.is_durable():
            self._resign(0)
        if self.leader is None and self._has_proof(now_ms):
            self.state.replication.synchronous.refresh()
            self.leader = Leader(self.member, self._first_roster())
            self.takeover.finish()
        if self.leader is not None:
            self.leader.review()
            if self._renews_lease() and now_ms - self._renewed_ms >= RENEW_MS:
                self._renewed_ms = now_ms
                self.state.replication.synchronous.probe()

    def _renews_lease(self) -> bool:
        return self.manual_failover.is_in_progress and not self.manual_failover.is_hurried

    def _has_proof(self, now_ms: int) -> bool:
        if not self.member.data_term and self._has_nothing_to_lose():
            self.takeover.waive()
        if self.takeover.proof is not None or self.takeover.is_waived():
            return True
        if now_ms < self._yields_until_ms or not self.gate.is_confirmed(now_ms):
            return False
        if self.manual_failover.is_in_progress and self.manual_failover.is_hurried:
            return False  # A new term would void the proof of a successor that is only slow.
        return not self.takeover.objection(False)

    def _has_nothing_to_lose(self) -> bool:
        """Return whether this node led a shard without slots, in which no election could replace it."""
        topology, roster = self.topology, self.member.record.roster
        if roster is None or roster.groups[-1].members[0] != topology.myself.node_id:
            return False
        has_slots = any(node.shard_id == topology.myself.shard_id for node in topology.masters())
        return not has_slots and not topology.grants and not topology.takings

    def _first_roster(self) -> Roster:
        proof, myself = self.takeover.proof, self.topology.myself
        if proof is not None:
            return Roster(proof.roster.shard_id, self.takeover.term, 0, proof.groups)
        # Any replica of an asynchronous shard may be promoted, so all replicas must learn of the change.
        replicas = [] if self.takeover.is_waived() else [node.node_id for node in myself.replicas]
        group = Group(0, [myself.node_id, *replicas], len(replicas), False)
        return Roster(myself.shard_id, self.member.next_term(0), 0, [group])

    def _resign(self, until_ms: int) -> None:
        self._yields_until_ms = until_ms
        if self.leader is not None:
            self.leader.stop()
            self.leader = None
            self.member.stream_term = 0

    # As a replica.

    def join_request(self) -> str:
        record = self.member.record
        self.member.stream_term = 0
        shard_id = NONE if record.roster is None else record.roster.shard_id
        return f"join {self.topology.myself.node_id} {shard_id} {record.promised}"

    def joined(self, line: str) -> str:
        member, master = self.member, self.topology.myself.master
        is_bound = self.takeover.own_roster() is not None and not self.takeover.is_waived()
        if line.startswith("-ERR Unrecognized") and not is_bound:
            self.leave()
            return ""
        master_id, *words = line[1:].split(" ")
        if not self.is_used() and not line.startswith("-TRYAGAIN") and (line.startswith("-") or not words):
            return ""  # nothing suggests that the shard is synchronous
        if master is None or master_id != master.node_id:
            return f"cannot join synchronous replication: {line!r}"
        if not words:
            if is_bound:
                log.warning("Synchronous replication is off, because master %s has disabled it", master_id)
            self.leave()
            return ""
        try:
            text, offset, is_durable = words
            roster, start_offset = parse_roster(text), int(offset)
        except ValueError:
            return f"the master sent an invalid roster: {line!r}"
        if not member.store(roster):
            return "the master's term is outdated, so the master may lack acknowledged writes"
        if master.is_failed and 0 < member.data_term < roster.term:
            # A master begins a term only while a majority of the voters hears it. Those voters refuse this
            # replica, so further elections would only stop the master's writes again.
            self.failures.clear_fail(master, self.state.now_ms)
        member.begin_stream(roster.term, start_offset, is_durable == "1")
        self.takeover.finish()
        return ""

    def confirmation(self) -> list[bytes]:
        member = self.member
        if not member.stream_term:
            return []
        text = f"{self.topology.myself.node_id} {member.record.promised} {member.confirm()}"
        return [b"CONFIRM", text.encode()]

    def is_member(self) -> bool:
        is_current = self.member.data_term == self.member.record.promised
        return is_current and self.topology.myself.node_id in self._members()

    def is_suspended(self) -> bool:
        replication = self.state.replication
        is_unsynced = replication.is_replica and not replication.is_synced
        is_starting = self.state.gates & GATE_AWAITING != 0 or is_unsynced
        return is_starting and self.member.record.roster is not None

    # The dataset.

    def dataset_loaded(self, replid: str, offset: int) -> None:
        self.member.restore_position(replid, offset)

    def full_sync_begins(self) -> None:
        self.member.lose_position()

    def writes_ended(self) -> None:
        self._resign(self.state.now_ms + YIELD_MS)
        self.member.save_final_position()
