"""Keeps commands that have no older equivalent away from the replicas that lack them.

Redis and Valkey discard an unknown command together with its whole transaction, and only log an error. The
handlers of the newer stream commands and of hash field TTLs therefore call `admit` first. The command table
adds that call to all writes of arrays and modules (`redoubt.command_table.replica_guard`):

- A master refuses a client's command while such a replica is connected. Hash field TTLs instead disconnect
  a replica that may be Redis 7.4, and `redoubt.replication.version_probe` tests that replica.
- A replica cannot refuse a command of its master, so it disconnects such a sub-replica before it relays.
- The backlog records where the last such command ends, and an older replica gets no partial resync across
  that offset. Its full sync has a format that the replica either reads or refuses.

A command is identified by the RDB version that stores its effect, or by NEEDS_MODULES or a level from
`redoubt.persist.codec.formats`.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.command_table.replica_guard import NEEDS_MODULES
from redoubt.persist.codec.constants import VERSION_STREAM_NACKS, VERSION_STREAM_PRODUCERS
from redoubt.persist.codec.formats import (
    LEVEL_FIELD_TTLS,
    LEVEL_HSETEX,
    NEEDS_LONG_BACK_LENGTHS,
    NEEDS_SHORT_BACK_LENGTHS,
)
from redoubt.replication.peer import WAITING, Peer
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.replication.master import Master

log = logging.getLogger("redoubt")

REFUSAL: Final = (
    "ERR {command} is refused because replica {replica} may not support it and would lose writes. Upgrade or "
    "disconnect the replica{advice}"
)
STREAM_REFUSAL: Final = (
    "ERR {command} is refused because replica {replica} may misread a string of 16,378, 2,097,146 or "
    "268,435,450 bytes in the payload. Add the entries with XADD, or disconnect the replica"
)
ADVICE: Final = ". If all Redis replicas run {release} or newer, set rdb-format redis-{release}"
MODULES_ADVICE: Final = ". If all Redis and Valkey replicas have the module, set replicas-have-modules yes"
RELEASES: Final = {VERSION_STREAM_PRODUCERS: "8.6", VERSION_STREAM_NACKS: "8.8"}
REDIS_7_ADVICE: Final = {
    LEVEL_FIELD_TTLS: ADVICE.format(release="7.4"),
    LEVEL_HSETEX: ". If the replica runs Redis 8, set repl-rdb-channel yes there and reconnect the replica",
}


class OlderReplicas:
    """The guard for one server's replicas."""

    def __init__(self, master: Master) -> None:
        self.master = master
        # The version of each admitted command that has not reached the backlog yet, and one such command.
        self.pending_versions: dict[int, str] = {}

    def admit(self, command: str, version: int, is_replayed: bool) -> None:
        """Note a command that is about to run, or raise CommandError if a replica would discard it."""
        replication = self.master.replication
        is_propagated = is_replayed if replication.is_replica else replication.is_feeding
        if not is_propagated or (is_replayed and self.master.state.gates & GATE_LOADING):
            return
        if not is_replayed:
            for peer in self.master.peers:
                if version == LEVEL_FIELD_TTLS and peer.needs_probe():
                    continue
                if not peer.session.is_closed and not peer.can_apply(version):
                    advice = _advice(peer, version)
                    if peer.may_be_redis_7():
                        advice = REDIS_7_ADVICE.get(version, advice)
                    refusal = STREAM_REFUSAL if version == NEEDS_LONG_BACK_LENGTHS else REFUSAL
                    text = refusal.format(command=command, replica=peer.name(), advice=advice)
                    raise CommandError(" ".join(text.split()).encode("latin-1"))
        self.pending_versions[version] = command

    def settle(self, is_complete: bool) -> None:
        """Record the admitted commands at the current offset. Call this before the replicas are fed.

        `is_complete` is False if the commands may be in a later chunk.
        """
        for version, command in list(self.pending_versions.items()):
            self._settle(version, command)
        # The commands of a running script reach the stream later.
        if is_complete and not self.master.stream.is_in_unit():
            self.pending_versions.clear()

    def _settle(self, version: int, command: str) -> None:
        master = self.master
        if master.stream.backlog is not None:
            master.stream.backlog.version_offsets[version] = master.replication.offset
        for peer in list(master.peers):
            # A replica that waits for its snapshot gets only the stream after this offset.
            if peer.state != WAITING and not peer.can_apply(version):
                log.warning("Disconnecting replica %s: %s", peer.name(), _reason(peer, version, command))
                master.state.close(peer.session)
                master.lose(peer.session)


def _reason(peer: Peer, version: int, command: str) -> str:
    if version == LEVEL_FIELD_TTLS and peer.needs_probe():
        return "hash field TTLs need Redis 7.4. The replica gets a full sync that older releases refuse"
    if version in (NEEDS_LONG_BACK_LENGTHS, NEEDS_SHORT_BACK_LENGTHS):
        return "it may misread the payload of a restored value, and needs a full sync"
    return (
        f"it may not support {command}, and needs a full sync after each use. "
        f"Upgrade the replica{_advice(peer, version)}"
    )


def _advice(peer: Peer, version: int) -> str:
    if version == NEEDS_MODULES:
        return MODULES_ADVICE
    if peer.is_redoubt or peer.version:
        return ""  # rdb-format vouches only for Redis.
    return ADVICE.format(release=RELEASES[version]) if version in RELEASES else ""
