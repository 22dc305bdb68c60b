"""Decide whether the replicator reads from the only master of each source shard.

After a promotion, the old master keeps its role and its replication stream until someone demotes it. Neither
that role nor that stream therefore proves that the target has all writes. The main loop calls `watch`, which
moves the replicator to the current masters and remembers their replicas. The cutover calls `check` before
the write pause, and again when the source is closed.
"""

from __future__ import annotations

from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import chain
from typing import Final, NamedTuple

from redoubt.follow.control import ControlKey
from redoubt.follow.ownership import replids_in
from redoubt.follow.replicators import Replicator
from redoubt.follow.write_fence import REPLICA_TIMEOUT_S, failed_over
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import info_fields, node_at, replica_addresses
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.source import Layout, SourceTopology

SERVERS_MAX: Final = 32
"""The most recently seen servers of each shard. Pod IPs change, and a cutover asks every address."""
THREADS_MAX: Final = 32
"""Unreachable servers time out together instead of one after the other."""


class _Server(NamedTuple):
    address: str
    is_master: bool
    process_id: str
    replids: set[str]


class SourceMasters:
    """The servers of the source that this migration knows."""

    def __init__(self, sources: SourceTopology) -> None:
        self.sources = sources
        self._seen: dict[str, list[str]] = {}
        """By source shard, the addresses of its present and former masters and replicas."""
        self._stored: dict[str, list[str]] = {}
        """Also has the servers that earlier processes have seen. Only `store` writes it."""

    def watch(self, layout: Layout, replicator: Replicator | None = None) -> None:
        """Remember each shard's servers, and move the replicator to the master. Raises TransferError."""
        for number, shard in enumerate(self.sources.shards_of(layout)):
            master = self.sources.node(layout[shard.slots])
            with suppress(ClusterError), closing(master.client):  # The replicator reports an outage.
                fields = info_fields(master, "replication")
                self._seen = _merged({shard.name: [master.address, *replica_addresses(fields)]}, self._seen)
                if replicator is not None and fields.get("role") == "master":
                    replicator.join(number, master)

    def store(self, control_key: ControlKey) -> None:
        """Keep the known servers across restarts of the tool and of the target. Raises TransferError.

        The status thread calls this too, so that a long copy does not delay it.
        """
        found = control_key.source_servers(self.sources.names())
        self._stored = _merged(self._seen, self._stored, found)
        if self._stored != found:
            control_key.store_source_servers(self.sources.names(), self._stored)

    def check(self, replicator: Replicator, masters: list[Node], skipped: Collection[str]) -> list[str]:
        """Require that the replicator reads from these masters, and that the source has no other master.

        Returns the addresses that did not answer. Raises TransferError and ClusterError.
        """
        for number, master in enumerate(masters):
            require_joined(replicator, number, master)
        followed = [_describe(one) for one in masters]
        listed = [] if self.sources.master_name else self.sources.names()
        known = dict.fromkeys(chain(listed, *_merged(self._seen, self._stored).values()))
        addresses = [one for one in known if one not in {*skipped, *(master.address for master in masters)}]
        with ThreadPoolExecutor(THREADS_MAX) as pool:
            others = dict(zip(addresses, pool.map(self._ask, addresses), strict=True))
        is_cluster = bool(replicator.source_shards[0].slots)
        for other in others.values():
            if other is not None and other.is_master:
                _refuse_second_master(other, followed, other.address in listed and not is_cluster)
        return [address for address, other in others.items() if other is None]

    def _ask(self, address: str) -> _Server | None:
        with suppress(ClusterError, TransferError):
            node = node_at(self.sources.options, address, Reason.SOURCE_UNAVAILABLE, REPLICA_TIMEOUT_S)
            with closing(node.client):
                return _describe(node)._replace(address=address)
        return None


def require_joined(replicator: Replicator, number: int, master: Node) -> None:
    """Raise TransferError unless the target receives the writes of this master of a source shard."""
    if not replicator.join(number, master):
        raise failed_over(f"the target has not yet received the writes of {master.address}")


def _merged(*records: dict[str, list[str]]) -> dict[str, list[str]]:
    """Join the addresses of each shard. The most recent record comes first."""
    return {
        name: list(dict.fromkeys(chain(*(one.get(name, ()) for one in records))))[:SERVERS_MAX]
        for name in chain(*records)
    }


def _describe(node: Node) -> _Server:
    fields = info_fields(node, "replication")
    process_id = info_fields(node, "server").get("run_id") or fields.get("master_replid") or node.address
    return _Server(node.address, fields.get("role") == "master", process_id, replids_in(fields))


def _refuse_second_master(other: _Server, followed: list[_Server], is_same_shard: bool) -> None:
    """Raise TransferError if a master that is not followed has the data of a followed master.

    A remembered address can belong to an unrelated server by now, so only a common replication ID counts,
    unless the user has listed both servers. Servers before Redis 4 report no replication ID.
    """
    if any(other.process_id == one.process_id for one in followed):
        return
    for master in followed:
        if is_same_shard or other.replids & master.replids or not (other.replids or master.replids):
            raise TransferError(
                Reason.SOURCE_UNAVAILABLE,
                f"the target follows {master.address}, but {other.address} is also a master of that data. "
                "Wait until the failover is complete, or make the outdated master a replica with REPLICAOF. "
                f"Then run the cutover again. If you have detached {other.address} and do not need its "
                f"writes, pass --ignore-master {other.address}",
            )
