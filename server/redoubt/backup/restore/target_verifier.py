"""Verify that a target holds the restored data, and that a failover would not lose that data.

A reply of OK to RESTORE is not enough: the target can evict the key, restart or fail over afterwards.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from redoubt.backup.restore.inventory import Group, Inventory, Item, now_ms
from redoubt.backup.restore.marker import marker_owner
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import UNREACHABLE_FLAGS
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import Master, TransferTarget, batches, keyspace_of

REPLICA_STALL_S_MAX: Final = 60.0
"""How long the replicas may make no progress."""
FULL_SYNC_S_MAX: Final = 900.0
"""The same during a full sync, whose progress the master does not report."""
SYNCED_BYTES_PER_S: Final = 10 << 20
"""A large dataset extends that time. A slow node saves, sends and loads a snapshot at this overall speed."""
POLL_MS: Final = 100
FULL_CACHE_PERCENT: Final = 102
"""The backup of a full cache needs up to this share of the same maxmemory, because tables grow in steps."""


@dataclass(frozen=True, slots=True)
class _Baseline:
    run_id: str
    slots: frozenset[int]
    evicted_keys: int
    replicas: int


class TargetVerifier:
    """Compares a target with its state before the restore. All methods raise TransferError."""

    def __init__(self, target: TransferTarget) -> None:
        self.overcommitted: set[Master] = set()
        """The masters that may exceed maxmemory during the restore."""
        self._target = target
        self._baselines = {master: self._baseline(master) for master in target.masters}

    def has_evicted(self, master: Master) -> bool:
        """Return whether a master has evicted a key since the restore began."""
        return self._evicted(master, master.info()) > 0

    def check_masters(self) -> None:
        """Check that no master has restarted, failed over, changed its slots or evicted a key."""
        infos = {master: master.info() for master in self._target.masters}
        for master, info in infos.items():
            if change := self._change(master, info):
                raise TransferError(
                    Reason.TARGET_UNAVAILABLE, f"{master.address} {change}: run the restore again"
                )
        for master, info in infos.items():
            if (evicted := self._evicted(master, info)) > 0:
                raise _does_not_fit(master, info, f"evicted {evicted} keys during the restore")

    def check_memory(self) -> None:
        """Check that no master is about to evict more keys than a full cache does with its next writes."""
        for master in self._target.masters:
            info = master.info()
            used_bytes = int(info.get("used_memory", 0)) - int(info.get("mem_not_counted_for_evict", 0))
            policy = info.get("maxmemory_policy", "")
            has_ttls = any(expires for _, expires in keyspace_of(info).values())
            evicts = policy.startswith("allkeys") or (policy.startswith("volatile") and has_ttls)
            percent = FULL_CACHE_PERCENT if master in self.overcommitted else 100
            if evicts and 0 < int(info.get("maxmemory", 0)) * percent // 100 < used_bytes:
                raise _does_not_fit(master, info, "is over its memory limit and will evict keys")

    def wait_for_replicas(self) -> None:
        """Wait until the replicas of every master have acknowledged all writes so far."""
        for master, baseline in self._baselines.items():
            self._wait_for_replicas_of(master, baseline.replicas)

    def count_keys(self, inventory: Inventory) -> int:
        """Compare each master's and database's key count with the inventory. Return the live keys.

        A server counts expired keys until their deletion. Each possibly expired key is therefore looked up
        first, which triggers the deletion. Only keys that expire during the count itself may be present or
        absent.
        """
        started_ms = {master: _latest_ms(master.info()) for master in self._target.masters}
        gone_at_start, present = _look_up_expired(inventory, started_ms)
        infos = {master: master.info() for master in self._target.masters}
        ended_ms = {master: _latest_ms(info) for master, info in infos.items()}
        gone_at_end = Counter(item.group for item in _gone(inventory, ended_ms))
        total = 0
        for master, info in infos.items():
            found: Counter[Group] = Counter()
            for database, (keys, expires) in keyspace_of(info).items():
                found[Group(master, database, True)] = expires
                found[Group(master, database, False)] = keys - expires
            if master is marker_owner(self._target):
                found[Group(master, 0, False)] -= 1
            groups = dict.fromkeys([*found, *inventory.permanent, *inventory.expiring])
            for group in (group for group in groups if group.master is master):
                keys = inventory.permanent[group]
                keys += inventory.expiring[group] if group.database in inventory.databases else 0
                least, unexpired = keys - gone_at_end[group], keys - gone_at_start[group]
                most = unexpired + present[group]
                if not least <= found[group] <= most:
                    self.check_masters()
                    raise _wrong_count(group, found[group], least, most)
                total += min(found[group], unexpired)
        return total

    def _baseline(self, master: Master) -> _Baseline:
        info, node = master.info(), master.node
        replicas, slots = len(_replicas(info)), frozenset(node.slots)
        if self._target.is_cluster:
            # A new replica appears in CLUSTER NODES before connecting to its master.
            flags = [set(words[2].split(",")) for words in node.refresh() if words[3] == node.id]
            replicas = max(replicas, sum(not one & (UNREACHABLE_FLAGS | {"fail?"}) for one in flags))
        return _Baseline(info.get("run_id", ""), slots, int(info.get("evicted_keys", 0)), replicas)

    def _change(self, master: Master, info: dict[str, str]) -> str:
        baseline, node = self._baselines[master], master.node
        if info.get("run_id", "") != baseline.run_id:
            return "restarted during the restore"
        if info.get("role") != "master":
            return "became a replica during the restore"
        if self._target.is_cluster:
            node.refresh()
            if node.slots != baseline.slots or node.migrating or node.importing:
                return "is part of a slot migration"
        return ""

    def _evicted(self, master: Master, info: dict[str, str]) -> int:
        return int(info.get("evicted_keys", 0)) - self._baselines[master].evicted_keys

    def _wait_for_replicas_of(self, master: Master, expected: int) -> None:
        # WAIT alone proves nothing: some servers count archivers and followers as replicas.
        offset = int(master.info().get("master_repl_offset", 0))
        best, progressed_s = (0, 0), time.monotonic()
        while True:
            info = master.info()
            replicas = _replicas(info)
            offsets = [min(int(one["offset"]), offset) for one in replicas if one["state"] == "online"]
            acknowledged, wanted = offsets.count(offset), max(expected, len(replicas))
            if acknowledged >= wanted:
                return
            self.check_masters()
            if (acknowledged, sum(offsets)) > best:
                best, progressed_s = (acknowledged, sum(offsets)), time.monotonic()
            is_syncing = len(offsets) < len(replicas) or 0 in offsets
            if time.monotonic() - progressed_s > (
                full_sync_s_max(info) if is_syncing else REPLICA_STALL_S_MAX
            ):
                raise TransferError(
                    Reason.TARGET_UNAVAILABLE,
                    f"{master.address}: only {acknowledged} of {wanted} replicas acknowledged the writes, so "
                    "a failover could lose them: repair or remove the replicas and run the restore again",
                )
            # WAIT makes the replicas acknowledge now instead of within a second.
            [reply] = master.query(0, [[b"WAIT", b"%d" % wanted, b"%d" % POLL_MS]])
            time.sleep(POLL_MS / 1000 if isinstance(reply, ErrorReply) else 0.01)


def full_sync_s_max(info: dict[str, str]) -> float:
    """Return how long a full sync may take, given the master's INFO."""
    return FULL_SYNC_S_MAX + int(info.get("used_memory", 0)) / SYNCED_BYTES_PER_S


def _replicas(info: dict[str, str]) -> list[dict[str, str]]:
    """Return the replicas in a master's INFO. Archivers and followers announce no port and are left out."""
    lines = [text for name, text in info.items() if name.startswith("slave") and name[5:].isdigit()]
    found = [dict(pair.partition("=")[::2] for pair in line.split(",")) for line in lines]
    return [one for one in found if one.get("port", "0") != "0"]


def _latest_ms(info: dict[str, str]) -> int:
    """Return the later of the server's time and ours. A key that has expired by either is dropped."""
    return max(now_ms(), int(info.get("server_time_usec", 0)) // 1000)


def _look_up_expired(
    inventory: Inventory, times_ms: dict[Master, int]
) -> tuple[Counter[Group], Counter[Group]]:
    """Count the expired keys, and those that still exist. A key that the user may not look up exists."""
    expired: Counter[Group] = Counter()
    present: Counter[Group] = Counter()
    for group, keys in batches(((item.group, item.key) for item in _gone(inventory, times_ms)), 1000):
        replies = group.master.query(group.database, [[b"EXISTS", key] for key in keys])
        expired[group] += len(keys)
        present[group] += sum(reply != 0 for reply in replies)
    return expired, present


def _gone(inventory: Inventory, times_ms: dict[Master, int]) -> Iterator[Item]:
    """Yield the keys that have expired by their master's time. The file is read only if there are any."""
    if 0 < inventory.first_gone_ms <= max(times_ms.values()):
        yield from (item for item in inventory.items() if 0 < item.gone_ms <= times_ms[item.group.master])


def _does_not_fit(master: Master, info: dict[str, str], what: str) -> TransferError:
    limit = f"maxmemory {info.get('maxmemory')}, {info.get('maxmemory_policy')}"
    text = f"{master.address} {what} ({limit}): give the target more memory or more shards"
    return TransferError(Reason.TARGET_REFUSES, text)


def _wrong_count(group: Group, found: int, least: int, most: int) -> TransferError:
    expected = str(least) if least == most else f"{least} to {most}"
    return TransferError(
        Reason.TARGET_NOT_EMPTY if found > most else Reason.DATA_DIFFER,
        f"{group.master.address} has {found} keys {'with' if group.has_ttl else 'without'} a TTL in database "
        f"{group.database}, expected {expected}: stop other clients from writing to the target",
    )
