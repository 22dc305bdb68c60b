"""Checks of the source and the target that do not change either of them.

`check_before_copy` runs before the target is emptied, so a refused `--replace` leaves the target untouched.
`check_target_slots` detects a resharding of the target. `Evictions` and `was_free_to_drop_keys` watch for
keys that the target drops by itself. Everything raises TransferError.
"""

from __future__ import annotations

from typing import Final

from redoubt.follow import cross_slot
from redoubt.follow.reader import Reader
from redoubt.follow.target_shards import FollowTarget, TargetShard, require_database, unavailable
from redoubt.follow.transactions import refusal
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.nodes import ClusterError, ranges
from redoubt.toolkit.transfer import error_hints
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.source import SourceShard

DROP_COUNTERS: Final = (
    "rdb_last_load_keys_expired",
    "expired_keys",
    "expired_subkeys",
    "expired_fields",
    "evicted_keys",
)


def check_before_copy(source_shards: list[SourceShard], target: FollowTarget, may_replace: bool) -> bool:
    """Check that a full sync can start. Return whether the sync will delete keys on the target."""
    counts = {
        shard.address: sum(keys for keys, _ in shard.reader.databases().values()) for shard in target.shards
    }
    address = max(counts, key=lambda one: counts[one])
    if counts[address] and not may_replace:
        raise TransferError(
            Reason.TARGET_NOT_EMPTY,
            f"{address} has {counts[address]} keys. {error_hints.EMPTY_TARGET}",
        )
    run_ids = {shard.reader.info("server").get("run_id"): shard.address for shard in target.shards}
    for source_shard in source_shards:
        source = Reader(source_shard.find)
        try:
            run_id = source.info("server").get("run_id")
            databases = list(filter(target.includes_database, source.databases()))
        finally:
            source.close()
        if run_id and run_id in run_ids:
            text = f"{run_ids[run_id]} is both the source and the target. {error_hints.CHECK_ADDRESSES}"
            raise TransferError(Reason.INVALID_OPTIONS, text)
        _check_database(target, max(databases, default=0))
    for shard in target.shards:
        _check_permissions(shard)
        if shard.needs_script:
            _check_script(shard)
    return bool(counts[address])


def check_target_slots(target: FollowTarget) -> None:
    """Check that each master still has its slots, and that no key is moving between masters.

    A redirect reveals only the slots that are written. A key that moves during a flush or a scan can
    escape that flush or scan.
    """
    for shard in target.shards if target.is_cluster else ():
        try:
            shard.node.refresh()
        except ClusterError as error:
            raise unavailable(error) from None
        if slots := [*shard.node.migrating, *shard.node.importing]:
            text = f"slot {min(slots)} of the target is being migrated on {shard.address}"
            raise TransferError(Reason.TARGET_UNAVAILABLE, f"{text}. Finish the slot migration")
        if tuple(ranges(shard.node.slots)) != shard.slots:
            text = f"the slots of {shard.address} have changed in a resharding or a failover of the target"
            raise TransferError(Reason.TARGET_UNAVAILABLE, text)


def was_free_to_drop_keys(shard: TargetShard) -> bool:
    """Return whether a master has left `import-mode`, as in a restart, and may have lost data since.

    A replay cannot detect that loss: HSET succeeds on an expired hash, and leaves only the new field. A key
    with a TTL is evidence too, because a second restart resets the counters. Also raises ClusterError.
    """
    if not shard.is_released():
        return False
    if any(with_ttl for _, with_ttl in shard.reader.databases().values()):
        return True
    counters = shard.reader.info("stats") | shard.reader.info("persistence")
    return any(int(counters.get(name, "0")) for name in DROP_COUNTERS)


def _check_database(target: FollowTarget, database: int) -> None:
    require_database(target, database)
    shard = target.shards[0]
    if not shard.reader.select(database):
        raise TransferError(
            Reason.TARGET_REFUSES,
            f"there are keys in database {database}, and {shard.address} has fewer databases. Raise its "
            f"`databases` setting, or {error_hints.CHOOSE_DATABASES}",
        )


def _check_permissions(shard: TargetShard) -> None:
    progress_key = shard.progress_key
    for call in (
        [b"FLUSHALL"],
        [b"RESTORE", progress_key, b"0", b""],
        [b"HSET", progress_key, b"", b""],
        [b"DEL", progress_key],
    ):
        error = shard.would_refuse(call)
        if error and not error.startswith("OOM"):  # emptying the target makes room
            raise refusal(shard.address, call, error)


def _check_script(shard: TargetShard) -> None:
    """Run the script without commands. An older server fails only when it compiles the script."""
    call = cross_slot.script_call([], shard.progress_key)
    [reply] = shard.reader.execute([call])
    if isinstance(reply, ErrorReply) and not text_of(reply).startswith("OOM"):
        error = refusal(shard.address, call, text_of(reply))
        need = "A cluster as the target must run Redoubt, Valkey, or Redis 7.0 or later, and allow EVAL"
        raise (
            TransferError(error.reason, f"{error}. {need}")
            if error.reason is Reason.TARGET_REFUSES
            else error
        )


class Evictions:
    """Detects that the target evicts keys. A target in `import-mode` refuses writes instead."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        """The last `evicted_keys` of each master."""

    def reset(self, target: FollowTarget) -> None:
        """Ignore the evictions up to now."""
        self._counts = {shard.address: _evicted(shard) for shard in target.shards}

    def check(self, target: FollowTarget) -> None:
        """Raise TargetEvicts if a master has evicted keys since the last call."""
        for shard in target.shards:
            count = _evicted(shard)
            evicted = count - self._counts.get(shard.address, count)
            self._counts[shard.address] = count
            if evicted > 0:
                for one in target.shards:
                    one.invalidate()
                raise TargetEvicts(
                    Reason.TARGET_REFUSES,
                    f"{shard.address} evicted {evicted} keys, so the copy is incomplete. Give the target "
                    "more memory, then start again with --replace",
                )


class TargetEvicts(TransferError):
    """The target has evicted keys, and would do so again in another attempt."""


def _evicted(shard: TargetShard) -> int:
    return int(shard.reader.info("stats").get("evicted_keys", "0"))
