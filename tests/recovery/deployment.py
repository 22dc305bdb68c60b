"""The servers that hold the dataset, and the procedures that an administrator or the operator runs on them.

`Standalone` is a master with replicas and default settings. `Managed` is a cluster in managed mode, either
sharded or with one shard and no cluster protocol. Both use only commands and signals.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from binascii import crc_hqx
from collections.abc import Hashable
from itertools import count
from typing import Any

from redoubt.resp.replies import ErrorReply
from tests.recovery.data_types import Command, pairs
from tests.recovery.machine import Machine, Server
from tests.recovery.model import LIBRARIES, Key, Violation

SLOTS = 16384
BLOCK_SLOTS = 2048
# One hash tag for each block of slots. Slot migrations move whole blocks.
TAGS = [
    next(b"%d" % n for n in count() if crc_hqx(b"%d" % n, 0) % SLOTS // BLOCK_SLOTS == block)
    for block in range(SLOTS // BLOCK_SLOTS)
]
# Only the last two tags lose all their keys at times, so that most keys live long enough for every route.
KEPT_TAGS, EMPTIED_TAGS = TAGS[:-2], TAGS[-2:]
DATABASES = 4
LEASE = 1
PERSISTENCE = {
    "aof": {"appendonly": "yes", "save": ""},
    "rdb": {"save": "3600 1 300 100 60 10000"},
    "none": {"save": ""},
}
# What the operator sets on every member.
MANAGED = {
    "cluster-enabled": "yes",
    "await-role": "yes",
    "cluster-allow-replica-migration": "no",
    "cluster-replica-validity-factor": "0",
    "cluster-require-full-coverage": "no",
    "repl-diskless-sync-delay": "0",
    "repl-backlog-ttl": "0",
}
# A write that gets one of these errors was not executed.
RETRIED = (b"MOVED", b"TRYAGAIN", b"CLUSTERDOWN")

Shard = list[Server]
"""The members of a shard, master first."""


class WriteRefused(Violation):
    """The master did not execute a write."""


class MigrationTooSlow(Violation):
    """The source kept its slots, because every write pause ended before the transfer of ownership."""


class Deployment(ABC):
    """Shards, and the shard that owns each hash tag."""

    is_cluster_mode = False

    def __init__(self, machine: Machine, directives: dict[str, str], databases: int) -> None:
        self.machine = machine
        self.directives = directives
        self.databases = databases
        self.shards: list[Shard] = []
        self.owners: dict[bytes, Shard] = {}
        # For each tag, the migrations that moved it. Tags with the same history were always on one shard.
        self.histories: dict[bytes, tuple[int, ...]] = dict.fromkeys(TAGS, ())

    @abstractmethod
    def follow(self, shard: Shard, replica: Server) -> None:
        """Make a running server a replica of the shard's master."""

    @abstractmethod
    def switch_over(self, shard: Shard, replica: Server) -> None:
        """Let the running master hand its role to a replica."""

    @abstractmethod
    def promote(self, shard: Shard, replica: Server) -> None:
        """Promote a replica whose master is dead."""

    def masters(self) -> list[Server]:
        return [shard[0] for shard in self.shards]

    def servers(self) -> list[Server]:
        return [server for shard in self.shards for server in shard]

    def shard_of(self, key: Key) -> Hashable:
        """Return a value that is equal for keys that have always been on the same shard."""
        if not self.is_cluster_mode:
            return 0
        return key if key[0] == LIBRARIES else self.histories.get(_tag(key))

    def is_on(self, shard: Shard, key: Key) -> bool:
        return key[0] == LIBRARIES or self.owners[_tag(key)] is shard

    def execute(self, tag: bytes, commands: list[Command]) -> Any:
        """Send an atomic write to the owner of a tag, follow redirections and return the last reply."""
        master, replies = self.owners[tag][0], []

        def is_executed() -> bool:
            nonlocal master, replies
            replies = master.call(commands)
            error = next((reply.text for reply in replies if isinstance(reply, ErrorReply)), None)
            if error is not None and not error.startswith(RETRIED):
                raise WriteRefused(f"{master.address} answers {str(commands)[:500]} with {error!r}")
            if error is not None and error.startswith(b"MOVED"):
                address = error.split()[2].decode()
                master = next((one for one in self.masters() if one.address == address), master)
            return error is None

        self.machine.until(is_executed, f"the owner of tag {tag!r} accepts a write")
        return replies[-1]

    def add_replica(self, shard: Shard) -> Server:
        replica = self.machine.create(self.directives)
        shard.append(replica)
        self.follow(shard, replica)
        return replica

    def is_linked(self, shard: Shard) -> bool:
        """Return whether every replica has finished its sync with the shard's master."""
        wanted = {"master_link_status": "up", "master_host": shard[0].host, "master_port": str(shard[0].port)}
        return all(wanted.items() <= replica.info("replication").items() for replica in shard[1:])

    def catch_up(self, shard: Shard) -> None:
        """Wait until the replicas have applied every write so far."""
        self.machine.until(lambda: self.is_linked(shard), f"the replicas of {shard[0].address} are linked")
        offset = _offset(shard[0])
        self.machine.until(lambda: all(_offset(one) >= offset for one in shard[1:]), "the replicas catch up")

    def set_master(self, shard: Shard, master: Server) -> None:
        """Wait until a server has become the master, then point the other members at it."""
        self.machine.until(lambda: master.ask("ROLE")[0] == b"master", f"{master.address} is a master")
        shard.sort(key=lambda server: server is not master)
        for replica in shard[1:]:
            self.follow(shard, replica)

    def close(self) -> None:
        for server in self.servers():
            server.kill()


class Standalone(Deployment):
    """One master and its replicas, without cluster mode."""

    def __init__(self, machine: Machine, persistence: str) -> None:
        super().__init__(machine, PERSISTENCE[persistence], DATABASES)
        self.shards = [[machine.create(self.directives)]]
        self.owners = dict.fromkeys(TAGS, self.shards[0])

    def follow(self, shard: Shard, replica: Server) -> None:
        replica.ask("REPLICAOF", shard[0].host, shard[0].port)

    def switch_over(self, shard: Shard, replica: Server) -> None:
        old = shard[0]
        old.ask("FAILOVER", "TO", replica.host, replica.port)
        self.machine.until(
            lambda: old.info("replication")["master_failover_state"] == "no-failover", "FAILOVER ends"
        )

    def promote(self, shard: Shard, replica: Server) -> None:
        replica.ask("REPLICAOF", "NO", "ONE")


class Managed(Deployment):
    """A cluster in managed mode. The checker sends the commands that the operator would send."""

    def __init__(
        self, machine: Machine, persistence: str, shards: int, is_cluster_mode: bool, databases: int
    ) -> None:
        protocol = {} if is_cluster_mode else {"cluster-protocol": "no"}
        if is_cluster_mode and databases > 1:
            protocol["cluster-databases"] = str(databases)
        timeout = {"cluster-node-timeout": str(machine.node_timeout_ms)}
        directives = MANAGED | PERSISTENCE[persistence] | protocol | timeout
        super().__init__(machine, directives, databases)
        self.is_cluster_mode = is_cluster_mode
        self.migrations = 0
        self.shards = [[machine.place(directives)] for _ in range(shards)]
        machine.start(self.masters())
        for number, shard in enumerate(self.shards):
            self._appoint(shard[0], number + 1)
            for tag in TAGS[number::shards]:
                shard[0].ask("CLUSTER", "ADDSLOTSRANGE", *_slots(tag))
                self.owners[tag] = shard
                self.histories[tag] = (number,)
        for master in self.masters()[1:]:
            self._meet(master)
        self.settle()

    def follow(self, shard: Shard, replica: Server) -> None:
        self._meet(replica)
        master_id = status(shard[0])["node-id"]

        def follows() -> bool:
            replica.call([("REDOUBT", "ROLE", "REPLICA", self._epoch(shard), LEASE, master_id)])
            return status(replica)["master-id"] == master_id

        self.machine.until(follows, f"{replica.address} follows {shard[0].address}")

    def switch_over(self, shard: Shard, replica: Server) -> None:
        def is_promoted() -> bool:
            try:
                shard[0].call([("REDOUBT", "HANDOVER", status(replica)["node-id"])])
            except ConnectionError:  # Without the cluster protocol, a former master disconnects its clients.
                pass
            return status(replica)["role"] == "master"

        self.machine.until(is_promoted, f"{replica.address} takes over")

    def promote(self, shard: Shard, replica: Server, *options: str) -> None:
        def is_promoted() -> bool:
            replica.call([("REDOUBT", "ROLE", "MASTER", self._epoch([replica]), LEASE, *options)])
            return {"role": "master", "phase": "assigned"}.items() <= status(replica).items()

        self.machine.until(is_promoted, f"{replica.address} is promoted")

    def set_master(self, shard: Shard, master: Server) -> None:
        super().set_master(shard, master)
        self.settle()

    def wake(self) -> None:
        """Start all members, and promote the newest copy of each shard that elects no master by itself."""
        self.machine.start(self.servers())
        for shard in self.shards:
            states = {server: status(server) for server in shard}
            newest = max(
                shard, key=lambda one: (int(states[one]["data-epoch"]), int(states[one]["repl-offset"]))
            )
            self.promote(shard, newest, "FORCE-NEWEST")
            shard.sort(key=lambda server: server is not newest)
        for shard in self.shards:
            for replica in shard[1:]:
                self.follow(shard, replica)
        self.settle()

    def settle(self) -> None:
        """Wait until every member knows all other members and the owner of every slot."""
        members = {status(server)["node-id"] for server in self.servers()}
        wanted = {(_slots(tag)[0], status(shard[0])["node-id"]) for tag, shard in self.owners.items()}

        def agrees(server: Server) -> bool:
            found, known = set(), set()
            for line in server.ask("CLUSTER", "NODES").decode().splitlines():
                node_id, _, flags, *rest = line.split()
                known.add(node_id)
                for first, _, last in (word.partition("-") for word in rest[5:] if "fail" not in flags):
                    found |= {(slot, node_id) for slot in range(int(first), int(last or first), BLOCK_SLOTS)}
            return found == wanted and known >= members and status(server)["cluster-ok"] == "1"

        for server in self.servers():
            self.machine.until(lambda one=server: agrees(one), f"{server.address} knows all slot owners")

    def add_shard(self) -> Shard:
        """Add a master without slots and copy the function libraries to it, as redis-cli add-node does."""
        master = self.machine.create(self.directives)
        self._appoint(master, max(int(status(one)["current-epoch"]) for one in self.servers()) + 1)
        master.ask("FUNCTION", "RESTORE", self.shards[0][0].ask("FUNCTION", "DUMP"))
        self.shards.append([master])
        self._meet(master)
        self.settle()
        return self.shards[-1]

    def remove(self, servers: list[Server]) -> None:
        """Remove replicas, or all members of a shard without slots."""
        node_ids = [status(server)["node-id"] for server in servers]
        for server in servers:
            server.kill()
        for shard in self.shards:
            shard[:] = [server for server in shard if server not in servers]
        self.shards = [shard for shard in self.shards if shard]
        for server in self.servers():
            server.call([("CLUSTER", "FORGET", node_id) for node_id in node_ids])

    def begin_migration(self, tags: list[bytes], target: Shard) -> None:
        ranges = [slot for tag in tags for slot in _slots(tag)]
        node_id = status(target[0])["node-id"]
        self.owners[tags[0]][0].ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *ranges, "NODE", node_id)
        self.migrations += 1
        for tag in tags:
            self.histories[tag] += (self.migrations,)

    def has_migrated(self, tags: list[bytes], target: Shard) -> bool:
        """Return whether the newest migration has succeeded, and record the new owner if so."""
        newest = pairs(self.owners[tags[0]][0].ask("CLUSTER", "GETSLOTMIGRATIONS")[0])
        if newest[b"message"] == b"The target did not catch up within the write pause":
            raise MigrationTooSlow(f"The slot migration failed: {newest}")
        if newest[b"state"] in (b"failed", b"cancelled"):
            raise Violation(f"The slot migration failed: {newest}")
        if newest[b"state"] == b"success":
            self.owners |= dict.fromkeys(tags, target)
        return newest[b"state"] == b"success"

    def _appoint(self, master: Server, epoch: int) -> None:
        master.ask("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        master.ask("REDOUBT", "ROLE", "MASTER", 0, LEASE)

    def _meet(self, server: Server) -> None:
        for other in self.servers():
            if status(other)["node-id"].encode() not in server.ask("CLUSTER", "NODES"):
                server.ask("CLUSTER", "MEET", other.host, other.port)

    def _epoch(self, shard: Shard) -> int:
        return max(int(status(server)["current-epoch"]) for server in shard)


def status(server: Server) -> dict[str, str]:
    """Return REDOUBT STATUS as text."""
    fields = pairs(server.ask("REDOUBT", "STATUS"))
    return {
        name.decode(): one.decode() if isinstance(one, bytes) else str(one) for name, one in fields.items()
    }


def slot_of(tag: bytes) -> int:
    return crc_hqx(tag, 0) % SLOTS


def _offset(server: Server) -> int:
    return int(server.info("replication")["master_repl_offset"])


def _slots(tag: bytes) -> tuple[int, int]:
    first = TAGS.index(tag) * BLOCK_SLOTS
    return first, first + BLOCK_SLOTS - 1


def _tag(key: Key) -> bytes:
    return key[1][1:].partition(b"}")[0]
