"""The lease that lets the operator replace an unreachable master without a majority.

A node's witnesses are the members in other failure domains. A PONG without MARK_STALE_CLAIM from any witness
renews the lease. A master needs the lease to accept writes (`write_gate.py`), and a replica needs a recent
renewal to stand for election. A node without running witnesses needs no lease.

A witness has exited if it says so, or if it closes its link and then refuses connections. The local proxy of
a service mesh looks the same when it dies, but then closes the clients' connections too. A refusal therefore
releases only the connections that were open before it. If the operator's connection has closed together with
the witness's link, later evidence counts for nothing: the operator may have promoted that witness meanwhile.
For the same reason, this node then attests no fence until the peer in question has answered again.

As a witness, this node confirms nothing to an excluded node, and reports when that node's lease has ended.

docs/decisions/0055-kubernetes-breaks-ties.md gives the rules and their reasons.
"""

from __future__ import annotations

from redoubt.clients import pauses
from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.model.nodes import FAILED, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.model.witnesses import Witnesses
from redoubt.cluster.wire.messages import Message
from redoubt.config.safety_timers import (
    CANDIDACY_MS,
    FOREVER_MS,
    REFUSAL_MS_MAX,
    RENEW_MS,
    REPEAT_MS,
    REVOKED_MS,
    WITNESS_LEASE_MS,
)


class WitnessLease:
    """This node's lease, and its testimony about the leases of others."""

    def __init__(self, topology: Topology, gossip: Gossip, file: ConfigFile, now_ms: int) -> None:
        self.topology = topology
        self.gossip = gossip
        self.file = file
        self._absent_ms = now_ms  # when peers could last take this node for exited
        self._needed_ms = 0  # when a witness last returned after all had exited
        self._asked_ms = 0
        # A client that has connected after this time may not write yet.
        self.covers_clients_until_ms = FOREVER_MS

    def configure(self, witnesses: Witnesses) -> None:
        """Replace the lists. They are durable before the reply leaves."""
        self.topology.witnesses = witnesses
        self._asked_ms = 0
        self.file.mark(is_urgent=True)
        self._cover_clients()

    def waive(self) -> None:
        """Serve without a lease until the operator sends the witnesses again."""
        current = self.topology.witnesses
        if current.node_ids:
            self.configure(Witnesses(current.version, [], current.excluded_ids))

    # As the holder.

    def end_ms(self) -> int:
        """Return when the lease ends."""
        return min(self.renewed_ms(), FOREVER_MS - WITNESS_LEASE_MS) + WITNESS_LEASE_MS

    def permits_candidacy(self, now_ms: int) -> bool:
        """Return whether this replica is on a side that the operator cannot have given up."""
        if now_ms - self.renewed_ms() <= CANDIDACY_MS:
            return True
        return all(node.is_refusing for node in self.topology.running_witnesses())

    def renewed_ms(self) -> int:
        """Return when a witness last renewed the lease."""
        witnesses = self.topology.running_witnesses()
        if not witnesses:
            return FOREVER_MS
        renewed_ms = max(self._needed_ms, *[node.answered_ms for node in witnesses])
        return renewed_ms or -WITNESS_LEASE_MS

    def tick(self, is_present: bool, now_ms: int) -> None:
        """Renew the lease if gossip has not. `is_present` is False while this node starts or shuts down."""
        if not is_present:
            self._absent_ms = now_ms
        self._cover_clients()
        if not self.topology.witnesses.node_ids or now_ms - self._asked_ms < REPEAT_MS:
            return
        is_due = now_ms - self.renewed_ms() > RENEW_MS
        for node in self.topology.running_witnesses():
            if not node.ping_sent_ms and (is_due or (is_present and not self._is_needed_by(node))):
                self._asked_ms = now_ms
                self.gossip.ping(node, now_ms)

    def refused(self, node: ClusterNode, dialed_ms: int, operator_lost_ms: int, now_ms: int) -> None:
        """Note an exit. A refusal alone could come from a firewall."""
        if not node.hung_up_ms:
            return
        self._note_exit(node, dialed_ms, now_ms)
        earliest_ms, latest_ms = node.answered_ms - REFUSAL_MS_MAX, node.hung_up_ms + REFUSAL_MS_MAX
        if operator_lost_ms and earliest_ms <= operator_lost_ms <= latest_ms:
            self._absent_ms = now_ms  # If this node's own proxy has died, its peers see an exit too.
            if node.exited_ms:
                node.is_exit_doubted = True

    def heard(self, node: ClusterNode, message: Message, now_ms: int) -> None:
        """Note an exit or a return. A yielding master flags itself FAIL and has not returned yet."""
        if node.is_terminating or message.flags & FAILED:
            self._note_exit(node, FOREVER_MS, now_ms)
        else:
            self.note_return(node, now_ms)

    def _note_exit(self, node: ClusterNode, covers_until_ms: int, now_ms: int) -> None:
        # After the end of the lease, the witness may have attested the fence before it exited.
        if not node.is_exit_doubted and (node.exited_ms or now_ms <= self.end_ms()):
            node.exited_ms = now_ms
            node.exit_covers_until_ms = max(node.exit_covers_until_ms, covers_until_ms)
            self._cover_clients()

    def note_return(self, node: ClusterNode, now_ms: int) -> None:
        """Depend on a node again. Call this before answering the node.

        Only a new process grants a new lease. After mere refusals, the old one may have attested a fence.
        """
        if node.exited_ms:
            is_new = (
                node.exit_covers_until_ms == FOREVER_MS and node.node_id in self.topology.witnesses.node_ids
            )
            if is_new and not self.topology.running_witnesses():
                self._needed_ms = now_ms
            if node.is_exit_doubted:  # The operator may have promoted another node since the last answer.
                node.answered_ms = 0
            node.exited_ms = node.exit_covers_until_ms = 0
            node.is_exit_doubted = False
            self._cover_clients()

    def check_exits(self, now_ms: int) -> None:
        """Dial the exited witnesses at once, because a new client waits for their refusals."""
        for node in self.topology.known_witnesses():
            if node.link is None:
                self.gossip.dial(node, now_ms)

    def _cover_clients(self) -> None:
        until_ms = FOREVER_MS
        if self.topology.witnesses.node_ids and not self.topology.running_witnesses():
            until_ms = min(
                [until_ms, *[node.exit_covers_until_ms for node in self.topology.known_witnesses()]]
            )
        has_advanced = until_ms > self.covers_clients_until_ms
        self.covers_clients_until_ms = until_ms
        if has_advanced:
            pauses.retry_postponed(self.gossip.state)

    # As a witness.

    def excludes(self, node: ClusterNode) -> bool:
        return node.node_id in self.topology.witnesses.excluded_ids

    def confirm(self, node: ClusterNode | None, node_id: str, now_ms: int) -> bool:
        """Return whether the next PONG may renew a node's lease, and remember the renewal."""
        if node_id in self.topology.witnesses.excluded_ids:
            return False
        if node is not None:
            node.confirmed_ms = now_ms
        return True

    def answered(self, node: ClusterNode, now_ms: int) -> None:
        """Note the first answer that shows that a node does not take this process for exited."""
        if not self._is_needed_by(node) and node.answered_ms > self._absent_ms + REFUSAL_MS_MAX:
            node.bound_ms = now_ms

    def _is_needed_by(self, node: ClusterNode) -> bool:
        return node.bound_ms > self._absent_ms

    def status(self, now_ms: int) -> list[tuple[str, str | int]]:
        """Return the fields of REDOUBT STATUS."""
        topology, witnesses = self.topology, self.topology.witnesses
        excluded = [topology.nodes[one] for one in witnesses.excluded_ids if one in topology.nodes]
        revoked = [
            node
            for node in excluded
            if now_ms - max(node.confirmed_ms, node.bound_ms, node.created_ms) > REVOKED_MS
        ]
        return [
            ("witnesses-version", witnesses.version),
            ("witnesses", ",".join([one for one in witnesses.node_ids if one in topology.nodes])),
            ("revoked", ",".join([node.node_id for node in revoked])),
            ("attested", ",".join([node.node_id for node in revoked if self._is_needed_by(node)])),
            ("lease-expired", int(now_ms > self.end_ms())),
        ]
