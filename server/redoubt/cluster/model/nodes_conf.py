"""Read and write nodes.conf in the format of Redis 7.

The file has one line per node, as in CLUSTER NODES but with auxiliary fields after the address. The last line
holds variables. Redis skips unknown variables, so Redoubt stores its own state there: the operator's Lease
transitions, the voter list, slot grants (`slot_grants.py`) and unclaimed slots. Redis and Redoubt can start
from each other's file.

`describe` also produces the lines of CLUSTER NODES and CLUSTER REPLICAS. `config_file.py` decides when to
write.

Source: `clusterLoadConfig`, and CLUSTER NODES in the Redis documentation.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.model.nodes import (
    FAILED,
    HANDSHAKE,
    MASTER,
    MYSELF,
    NOADDR,
    NOFAILOVER,
    PFAIL,
    REPLICA,
    ClusterNode,
)
from redoubt.cluster.model.roster import parse_record
from redoubt.cluster.model.slot_grants import parse_grants, render_grants
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import SLOTS, format_ranges, mask_of_ranges, parse_ranges, ranges_of
from redoubt.hooks.synchronous import parse_settings

LEASE_VARIABLE: Final = "redoubt-lease-transitions"
# One pair per voter. The ID is in decimal, because earlier versions accept only numbers as values.
VOTER_VARIABLE: Final = "redoubt-voter"
VOTERS_VERSION_VARIABLE: Final = "redoubt-voters-version"
GRANTS_VARIABLE: Final = "redoubt-slot-grants"
TAKINGS_VARIABLE: Final = "redoubt-slot-takings"
# One pair per slot range that a node holds under an older epoch than its line shows (`claims.py`). The
# decimal value packs the node ID, that epoch (64 bits), and the first and last slot (16 bits each).
UNCLAIMED_VARIABLE: Final = "redoubt-unclaimed"
# The pairs together hold the record of synchronous replication (`roster.py`).
SYNCHRONOUS_VARIABLE: Final = "redoubt-synchronous"
SETTINGS_VARIABLE: Final = "redoubt-synchronous-settings"
# The bytes of `Topology.site`, as one decimal number.
SITE_VARIABLE: Final = "redoubt-site"
_ID_LENGTH: Final = 40
_FLAGS: Final = {
    "myself": MYSELF,
    "master": MASTER,
    "slave": REPLICA,
    "fail?": PFAIL,
    "fail": FAILED,
    "handshake": HANDSHAKE,
    "noaddr": NOADDR,
    "nofailover": NOFAILOVER,
    "noflags": 0,
}


class CorruptNodes(Exception):
    """nodes.conf is invalid. The message gives the line and the reason."""


def render(topology: Topology) -> bytes:
    """Return the file's contents. Nodes in handshake are omitted, because their IDs are placeholders."""
    lines = [describe(topology, node, is_file=True) for node in topology.sorted_nodes() if node.is_known]
    variables = f"vars currentEpoch {topology.current_epoch} lastVoteEpoch {topology.last_vote_epoch}"
    if topology.lease_transitions:
        variables += f" {LEASE_VARIABLE} {topology.lease_transitions}"
    if topology.voters_version:
        variables += f" {VOTERS_VERSION_VARIABLE} {topology.voters_version}"
        variables += "".join(f" {VOTER_VARIABLE} {int(node_id, 16)}" for node_id in topology.voter_ids)
    variables += topology.witnesses.render()
    if topology.grants:
        variables += f" {GRANTS_VARIABLE} {render_grants(topology.grants)}"
    if topology.takings:
        variables += f" {TAKINGS_VARIABLE} {render_grants(topology.takings)}"
    for node in topology.sorted_nodes():
        if node.unclaimed:
            variables += _render_unclaimed(node)
    variables += "".join(f" {SYNCHRONOUS_VARIABLE} {number}" for number in topology.synchronous.numbers())
    if topology.synchronous.settings is not None:
        variables += f" {SETTINGS_VARIABLE} {topology.synchronous.settings.number()}"
    if topology.site:
        variables += f" {SITE_VARIABLE} {int.from_bytes(topology.site, 'big')}"
    return "\n".join([*lines, variables, ""]).encode()


def _render_unclaimed(node: ClusterNode) -> str:
    head = int(node.node_id, 16) << 96 | node.unclaimed_epoch << 32
    ranges = ranges_of(node.unclaimed & node.slots)
    return "".join(f" {UNCLAIMED_VARIABLE} {head | first << 16 | last}" for first, last in ranges)


def describe(
    topology: Topology,
    node: ClusterNode,
    is_file: bool = False,
    is_encrypted: bool = False,
    address: str = "",
    clock_offset_ms: int = 0,
) -> str:
    """Return one node's line of CLUSTER NODES. `is_file` adds the auxiliary fields of nodes.conf.

    `is_encrypted` selects the TLS port. `address` overrides the node's own `host:port`.
    """
    port = node.port if is_file else node.client_port(is_encrypted)
    words = [
        node.node_id,
        f"{address or f'{node.ip}:{port}'}@{node.bus_port}{'' if address else _auxiliary(node, is_file)}",
        node.flag_names(),
        node.master.node_id if node.master is not None else "-",
        str(node.ping_sent_ms and node.ping_sent_ms + clock_offset_ms),
        str(node.pong_received_ms and node.pong_received_ms + clock_offset_ms),
        str(_config_epoch(node)),
        "connected" if node.flags & MYSELF or is_connected(node) else "disconnected",
    ]
    if node.slots:
        words.append(format_ranges(ranges_of(node.slots)))
    if node.flags & MYSELF:
        words += [f"[{slot}->-{topology.migrating[slot].node_id}]" for slot in sorted(topology.migrating)]
        words += [f"[{slot}-<-{topology.importing[slot].node_id}]" for slot in sorted(topology.importing)]
    return " ".join(words)


def is_connected(node: ClusterNode) -> bool:
    """Return whether the outbound link to a node is connected."""
    return node.link is not None and node.link.is_connected


def _config_epoch(node: ClusterNode) -> int:
    return node.master.config_epoch if node.master is not None else node.config_epoch


def _auxiliary(node: ClusterNode, is_file: bool) -> str:
    if not is_file:
        return f",{node.hostname}" if node.hostname else ""
    fields = f",{node.hostname}"
    if node.tls_port:
        fields += f",tls-port={node.tls_port}"
    if node.human_name:
        fields += f",nodename={node.human_name}"
    if node.shard_id:
        fields += f",shard-id={node.shard_id}"
    return fields if fields != "," else ""


def parse(text: str, now_ms: int) -> Topology:
    """Parse the file. Raise CorruptNodes if it is inconsistent or lacks a `myself` line."""
    lines = [line for line in text.split("\n") if line.strip()]
    nodes: dict[str, ClusterNode] = {}
    rows = [(number, line.split()) for number, line in enumerate(lines, 1)]
    node_rows = [(number, words) for number, words in rows if words[0] != "vars"]
    for number, words in node_rows:
        node = _parse_node(number, words, now_ms)
        if node.node_id in nodes:
            raise CorruptNodes(f"line {number} of the cluster configuration repeats node {node.node_id}")
        nodes[node.node_id] = node
    mine = [node for node in nodes.values() if node.flags & MYSELF]
    if len(mine) != 1:
        raise CorruptNodes(f"the cluster configuration has {len(mine)} lines flagged myself, not 1")
    topology = Topology(mine[0])
    for node in nodes.values():
        topology.add(node)
    for number, words in node_rows:
        _connect(topology, number, words)
    for number, words in rows:
        if words[0] == "vars":
            _parse_variables(topology, number, words)
            _parse_synchronous(topology, number, words)
    topology.current_epoch = topology.config_epoch_max()
    return topology


def _parse_node(number: int, words: list[str], now_ms: int) -> ClusterNode:
    if len(words) < 8 or len(words[0]) != _ID_LENGTH:
        raise CorruptNodes(
            f"line {number} of the cluster configuration is not a node: {' '.join(words)[:120]!r}"
        )
    flags = 0
    for name in words[2].split(","):
        if name not in _FLAGS:
            raise CorruptNodes(f"line {number} of the cluster configuration has the unknown flag {name!r}")
        flags |= _FLAGS[name]
    node = ClusterNode(words[0], flags, now_ms)
    try:
        _parse_address(node, words[1])
        node.config_epoch = int(words[6])
        node.ping_sent_ms = now_ms if int(words[4]) else 0
        node.pong_received_ms = now_ms if int(words[5]) else 0
    except ValueError as error:
        raise CorruptNodes(f"line {number} of the cluster configuration: {error}") from error
    if flags & FAILED:
        node.fail_ms, node.fail_epoch = now_ms, node.config_epoch
    return node


def _parse_address(node: ClusterNode, text: str) -> None:
    """Parse `ip:port@bus-port[,hostname[,name=value]...]`. Older Redis omits the bus port or names."""
    address, *fields = text.split(",")
    host_port, at, bus_port = address.partition("@")
    node.ip, _, port = host_port.rpartition(":")
    node.port = int(port)
    node.bus_port = int(bus_port) if at else node.port + 10000
    if fields:
        node.hostname = fields[0]
    for field in fields[1:]:
        name, _, value = field.partition("=")
        if name == "shard-id":
            node.shard_id = value
        elif name == "nodename":
            node.human_name = value
        elif name == "tls-port":
            node.tls_port = int(value)


def _connect(topology: Topology, number: int, words: list[str]) -> None:
    """Set a node's master and slots, once all nodes are parsed."""
    node = topology.nodes[words[0]]
    if words[3] != "-":
        master = topology.find(words[3])
        if master is None:
            # Redis also creates a placeholder for an unknown master. Gossip supplies the address.
            master = ClusterNode(words[3], MASTER | NOADDR, node.created_ms)
            topology.add(master)
        node.flags &= ~REPLICA
        topology.set_replica(node, master)
    for word in words[8:]:
        try:
            if word.startswith("["):
                _parse_open_slot(topology, word)
            else:
                topology.set_owners(mask_of_ranges(parse_ranges(word)), node)
        except ValueError as error:
            raise CorruptNodes(f"line {number} of the cluster configuration: {error}") from error


def _parse_open_slot(topology: Topology, word: str) -> None:
    """Parse `[slot->-id]` (migrating) or `[slot-<-id]` (importing)."""
    slot_text, arrow, rest = word.strip("[]").partition("-")
    slot = int(slot_text)
    other_id = rest[2:]
    if not arrow or rest[:2] not in (">-", "<-") or not 0 <= slot < SLOTS:
        raise ValueError(f"expected an open slot, found {word!r}")
    other = topology.find(other_id)
    if other is None:
        other = ClusterNode(other_id, MASTER | NOADDR, topology.myself.created_ms)
        topology.add(other)
    (topology.migrating if rest[0] == ">" else topology.importing)[slot] = other


def _parse_variables(topology: Topology, number: int, words: list[str]) -> None:
    if len(words) % 2 == 0:
        raise CorruptNodes(f"line {number} of the cluster configuration has a variable without a value")
    for name, value in zip(words[1::2], words[2::2], strict=True):
        if name in (GRANTS_VARIABLE, TAKINGS_VARIABLE):
            _parse_grants(topology, number, name, value)
            continue
        if not value.isdigit():
            raise CorruptNodes(
                f"line {number} of the cluster configuration: {name} is {value!r}, not a number"
            )
        if name == "currentEpoch":
            topology.current_epoch = int(value)
        elif name == "lastVoteEpoch":
            topology.last_vote_epoch = int(value)
        elif name == LEASE_VARIABLE:
            topology.lease_transitions = int(value)
        elif name == VOTERS_VERSION_VARIABLE:
            topology.voters_version = int(value)
        elif name == VOTER_VARIABLE:
            topology.voter_ids.append(f"{int(value):040x}")
        elif name == SITE_VARIABLE:
            topology.site = int(value).to_bytes((int(value).bit_length() + 7) // 8, "big")
        elif name == UNCLAIMED_VARIABLE:
            _parse_unclaimed(topology, number, int(value))
        else:
            topology.witnesses.read(name, value)


def _parse_synchronous(topology: Topology, number: int, words: list[str]) -> None:
    values = [words[at + 1] for at in range(1, len(words), 2) if words[at] == SYNCHRONOUS_VARIABLE]
    try:
        if values:
            topology.synchronous = parse_record([int(value) for value in values])
        if SETTINGS_VARIABLE in words and topology.synchronous.roster is not None:
            topology.synchronous.settings = parse_settings(int(words[words.index(SETTINGS_VARIABLE) + 1]))
    except ValueError as error:
        raise CorruptNodes(
            f"line {number} of the cluster configuration: {SYNCHRONOUS_VARIABLE} is damaged"
        ) from error


def _parse_unclaimed(topology: Topology, number: int, packed: int) -> None:
    node = topology.find(f"{packed >> 96:040x}")
    first, last = packed >> 16 & 0xFFFF, packed & 0xFFFF
    if node is None or not first <= last < SLOTS:
        raise CorruptNodes(
            f"line {number} of the cluster configuration: {UNCLAIMED_VARIABLE} lists no slots of a known node"
        )
    node.unclaimed |= mask_of_ranges([(first, last)])
    node.unclaimed_epoch = packed >> 32 & (1 << 64) - 1


def _parse_grants(topology: Topology, number: int, name: str, value: str) -> None:
    try:
        grants = parse_grants(value)
    except ValueError as error:
        raise CorruptNodes(f"line {number} of the cluster configuration: {error}") from error
    if name == GRANTS_VARIABLE:
        topology.grants = grants
    else:
        topology.takings = grants
