"""Decide whether a migration may overwrite the data that an earlier migration left on the target.

Progress keys vouch only for the source that wrote them, and only for the keys that came from that source.
`follower.py` calls these checks unless the user passed `--replace`. They change no data, and raise
TransferError. `key_scanner.py` reads only from the source processes that passed the checks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import islice, product
from typing import Final, NamedTuple

from redoubt.data.key_slot import SLOTS, key_slot
from redoubt.follow.origin import Origin
from redoubt.follow.reader import Reader
from redoubt.follow.target_shards import FollowTarget
from redoubt.follow.values import Dumped, difference
from redoubt.toolkit.transfer import error_hints
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import is_own
from redoubt.toolkit.transfer.source import SourceShard, SourceTopology

SURVIVING_SHARE_MIN: Final = 0.5
"""A restarted source shard with fewer keys than this share of their copies does not overwrite the target."""
SAMPLE_BATCHES: Final = 10
"""The number of SCAN batches that `check_older_copy` looks up on the source."""
SAMPLE_KEYS_MIN: Final = 100
"""Ordinary writes can replace most keys of a smaller dataset at any time."""
SAMPLE_KEYS_MAX: Final = 2000
"""This many keys estimate the surviving share within a few percent."""


class _ShardState(NamedTuple):
    shard: SourceShard
    replids: set[str]
    keys: int
    run_id: str
    is_loading: bool
    continued_replids: set[str]
    """Like `replids`, but without the ID of a loaded snapshot that may be older than the target's copy."""
    has_started_empty: bool
    """Whether all keys are known to come from clients. INFO does not count the keys of a loaded AOF."""


class _Sample(NamedTuple):
    keys: int
    surviving: int

    @property
    def has_survived(self) -> bool:
        return self.surviving >= self.keys * SURVIVING_SHARE_MIN


def origin_of(sources: SourceTopology, source_shards: list[SourceShard], target: FollowTarget) -> Origin:
    """Describe the running migration."""
    states = [_state_of(one, target) for one in source_shards]
    return Origin(
        sources.names(),
        sorted(replid for state in states for replid in state.replids),
        None if target.databases is None else sorted(target.databases),
        [state.run_id for state in states],
    )


def check_origin(origin: Origin, target: FollowTarget) -> None:
    """Refuse a target that has the data of another source, or of a database that is now left out."""
    for earlier in target.origins():
        replids = {*earlier.replids, *target.followed_replids()}
        is_other = set(earlier.addresses).isdisjoint(origin.addresses) and replids.isdisjoint(origin.replids)
        if is_other and _has_keys(target, lambda _: True):
            raise _other_source(f"another source, {','.join(earlier.addresses)}")
        if earlier.databases != origin.databases and _has_keys(
            target, lambda database: not origin.includes_database(database)
        ):
            raise TransferError(
                Reason.TARGET_NOT_EMPTY,
                "the target has keys in a database that is no longer selected, and a full sync would delete "
                f"them. Select the same databases as before. {error_hints.COPY_ANYWAY}",
            )


def check_older_copy(source_shards: list[SourceShard], target: FollowTarget) -> None:
    """Refuse an unknown source that lacks all of a sample of the target's keys.

    The progress keys of older releases have no origin, so only the data can tell a restarted source from
    another source.
    """
    followed = target.followed_replids()
    if target.origins() or any(followed & _state_of(one, target).replids for one in source_shards):
        return
    batches = (batch for batch in _key_batches(target, target.includes_database) if batch[1])
    sample = list(islice(batches, SAMPLE_BATCHES))
    for source_shard in source_shards:
        with closing(Reader(source_shard.find)) as source:
            for database, found in sample:
                keys = list(filter(source_shard.has_key, found))
                if len(source.absent(database, keys)) < len(keys):
                    return
    if sample:
        raise _other_source("another source")


def adds_databases(origin: Origin, target: FollowTarget) -> bool:
    """Return whether the migration now includes a database that the target's copy lacks."""
    return any(
        origin.databases is None or not all(map(earlier.includes_database, origin.databases))
        for earlier in target.origins()
        if earlier.databases is not None
    )


def foreign_keys(target: FollowTarget) -> str:
    """Describe the keys that other clients have added since the last transaction of a migration."""
    if not target.has_copy():
        return ""  # The counts do not apply to an unfinished copy, or to other slots.
    added = sum(
        max(0, shard.key_count() - shard.keys_max) for shard in target.shards if shard.keys_max is not None
    )
    if not added:
        return ""
    return (
        f"other clients have added at least {added} keys to the target since the migration last ran. "
        f"{error_hints.EMPTY_TARGET}"
    )


def has_restarted(source_shards: list[SourceShard], target: FollowTarget) -> bool:
    """Return whether a source shard has a master that the target's data did not come from."""
    return any(_is_unknown(_state_of(one, target), target) for one in source_shards)


class LossGuard:
    """Decides whether a source that has restarted may overwrite the target.

    The target stores each loss until the next full sync. Neither new writes to the source nor a restart of
    the source or the tool can therefore hide the loss.
    """

    def __init__(self, on_batch: Callable[[], None]) -> None:
        self._on_batch = on_batch
        self._intact: set[str] = set()
        self._is_restored: dict[str, bool] = {}
        """By run ID. Only the first comparison counts, because new writes change the values."""

    def loss(self, source_shards: list[SourceShard], target: FollowTarget) -> str:
        """Describe why the source must not overwrite the target, or return "". Needs loaded progress keys."""
        earlier = next(iter(target.source_losses().values()), "")
        if not earlier:
            self._intact.clear()
        elif self._may_have_data(source_shards, target):
            earlier = ""
        # This check also runs during a refusal, in which another shard can lose its data.
        found = _source_data_loss(source_shards, target, self._intact, self._on_batch)
        return earlier or found

    def _may_have_data(self, source_shards: list[SourceShard], target: FollowTarget) -> bool:
        """Return whether each master is the copied one, its promoted replica, or restored from its data.

        A backup can be old, so its keys must still be counted. An AOF and many snapshots have no replication
        ID, so only the values tell such a backup from keys that applications have written again.
        """
        states = [_state_of(one, target) for one in source_shards]
        followed = target.followed_replids()
        unknown = [state for state in states if _is_unknown(state, target) and not state.replids & followed]
        for state in unknown:
            if state.run_id not in self._is_restored and not state.is_loading:
                sample = _sample(state.shard, target, _count_equal, self._on_batch)
                self._is_restored[state.run_id] = sample is not None and sample.has_survived
        return all(self._is_restored.get(state.run_id) for state in unknown)


def check_same_master(source: Reader, target: FollowTarget) -> None:
    """End the attempt if this master is not in its origin. The next attempt checks for a data loss."""
    origin = target.shards[0].origin
    assert origin is not None
    if run_id := source.info("server").get("run_id"):
        is_same = run_id in origin.run_ids
    else:  # A managed service may hide either ID.
        is_same = _replids_of(source).issubset(origin.replids)
    if not is_same:
        source.close()
        text = "a master of the source has restarted or failed over: checking its data before the next scan"
        raise TransferError(Reason.SOURCE_UNAVAILABLE, text)


def _source_data_loss(
    source_shards: list[SourceShard], target: FollowTarget, intact: set[str], on_batch: Callable[[], None]
) -> str:
    """Describe a source, or one of its shards, that has restarted without most of the copied keys.

    The target stores the result for each source process, whose applications may soon refill the same keys.
    Counting a shard's keys on the target can take long, so `intact` collects the run IDs that need no second
    count. `on_batch` may raise an exception to end the count.
    """
    states = [_state_of(one, target) for one in source_shards]
    unknown = [state for state in states if _is_unknown(state, target) and state.run_id not in intact]
    if any(state.is_loading for state in unknown):  # INFO counts only the keys that are loaded so far.
        raise TransferError(Reason.SOURCE_UNAVAILABLE, "a master of the source is still loading its data")
    stored = target.source_losses()
    losses = {state.run_id: stored[state.run_id] for state in unknown if state.run_id in stored}
    if unchecked := [state for state in unknown if state.run_id not in stored]:
        # After one shard's loss, a low total says nothing about the other shards.
        found = {} if losses else _total_loss(states, unchecked, target)
        found = found or _shard_losses(states, unchecked, target, on_batch)
        for shard, (run_id, text) in product(target.shards, found.items()):
            shard.record_source_loss(run_id, text)
        intact.update(state.run_id for state in unchecked if state.run_id and state.run_id not in found)
        losses |= found
    return next(iter(losses.values()), "")


def _is_unknown(state: _ShardState, target: FollowTarget) -> bool:
    """Return whether a master is neither the one that the target has copied nor its promoted replica."""
    if state.continued_replids & target.followed_replids():
        return False
    if target.has_positions():
        return True
    if not state.run_id:
        return bool(state.replids)  # Without any ID, a restart looks like a flush.
    # A scan does not notice when a running master changes its replication ID, as for its first replica.
    return all(state.run_id not in origin.run_ids for origin in target.origins())


def _total_loss(
    states: list[_ShardState], unknown: list[_ShardState], target: FollowTarget
) -> dict[str, str]:
    """Return a description for the run ID of every unknown master if the whole source has too few keys."""
    source_keys, copied = sum(state.keys for state in states), sum(one.key_count() for one in target.shards)
    if source_keys >= copied * SURVIVING_SHARE_MIN:
        return {}
    text = _loss_text("the source", f"it had {source_keys} keys, and the target has {copied}")
    return {state.run_id: text for state in unknown}


def _shard_losses(
    states: list[_ShardState], unknown: list[_ShardState], target: FollowTarget, on_batch: Callable[[], None]
) -> dict[str, str]:
    """Return a description for the run ID of each unknown master that lacks most keys of its slots."""
    followed = target.followed_replids()
    if followed and followed <= {replid for state in states for replid in state.continued_replids}:
        return {}  # Every followed shard still exists, so resharding has added the unknown shards.
    by_slot = [0] * SLOTS
    for _, keys in _key_batches(target, target.includes_database) if len(states) > 1 else ():
        on_batch()
        for slot in map(key_slot, keys):
            by_slot[slot] += 1
    run_ids = {run_id for origin in target.origins() for run_id in origin.run_ids}
    losses = {}
    for state in unknown:
        subject = f"the source's master of slots {state.shard.name}" if len(states) > 1 else "the source"
        copied = sum(sum(by_slot[first : last + 1]) for first, last in state.shard.slots)
        # Redis also changes its replication ID without a restart, when it frees an unused backlog.
        is_restarted = bool(run_ids) and state.run_id not in run_ids
        if state.keys < copied * SURVIVING_SHARE_MIN:
            losses[state.run_id] = _loss_text(
                subject, f"it had {state.keys} keys, and the target has {copied}"
            )
        elif is_restarted and (evidence := _missing_sample(state, target, on_batch)):
            losses[state.run_id] = _loss_text(subject, evidence)
    return losses


def _missing_sample(state: _ShardState, target: FollowTarget, on_batch: Callable[[], None]) -> str:
    """Describe a source master that has enough keys, but lacks most of the copied keys."""
    # After an empty start, applications write the same names again. Only a reloaded dump has the same values.
    count = _count_equal if state.has_started_empty else _count_present
    sample = _sample(state.shard, target, count, on_batch)
    # A user that may only replicate is protected by the counts alone.
    if sample is None or sample.keys < SAMPLE_KEYS_MIN or sample.has_survived:
        return ""
    return f"it had {sample.surviving} of {sample.keys} sampled keys of the target"


def _sample(
    source_shard: SourceShard,
    target: FollowTarget,
    count: Callable[[Reader, FollowTarget, int, list[bytes]], int],
    on_batch: Callable[[], None],
) -> _Sample | None:
    """Count the survivors among some of the copied keys. Return None if the source forbids reading keys."""
    sampled = surviving = 0
    with closing(Reader(source_shard.find)) as source:
        for database, found in _key_batches(target, target.includes_database):
            on_batch()
            keys = list(filter(source_shard.has_key, found))
            try:
                surviving += count(source, target, database, keys) if keys else 0
            except TransferError as error:
                if error.reason is Reason.SOURCE_FORBIDS:
                    return None
                raise
            sampled += len(keys)
            if sampled >= SAMPLE_KEYS_MAX:
                break
    return _Sample(sampled, surviving)


def _count_present(source: Reader, target: FollowTarget, database: int, keys: list[bytes]) -> int:
    return len(keys) - len(source.absent(database, keys))


def _count_equal(source: Reader, target: FollowTarget, database: int, keys: list[bytes]) -> int:
    """Count the keys that have the same value on both sides. The keys belong to one shard of the target."""
    found, now_ms = source.read(database, keys)
    copies = target.shard(keys[0]).reader.read(database, keys).keys
    pairs = ((found[key], copies[key]) for key in keys)
    return sum(
        not difference(Dumped(one.payload), Dumped(copy.payload), now_ms)
        for one, copy in pairs
        if one and copy
    )


def _other_source(name: str) -> TransferError:
    text = f"the target has the data of {name}. {error_hints.CHECK_ADDRESSES}. {error_hints.COPY_ANYWAY}"
    return TransferError(Reason.TARGET_NOT_EMPTY, text)


def _loss_text(subject: str, evidence: str) -> str:
    return (
        f"{subject} seems to have restarted without its data: {evidence}. The target is unchanged. "
        f"To keep its data, run `cutover --source-lost`. {error_hints.COPY_ANYWAY}"
    )


def _state_of(source_shard: SourceShard, target: FollowTarget) -> _ShardState:
    with closing(Reader(source_shard.find)) as source:
        files = source.info("persistence")
        has_loaded_nothing = files.get("rdb_last_load_keys_loaded") == files.get("aof_enabled") == "0"
        has_started_empty = has_loaded_nothing and _has_never_replicated(source)
        replids = _replids_of(source)
        run_id = source.info("server").get("run_id", "")
        keys = sum(keys for db, (keys, _) in source.databases().items() if target.includes_database(db))
        continued_replids = replids - {_rewound_replid(source, target)}
    is_loading = files.get("loading") == "1"
    return _ShardState(source_shard, replids, keys, run_id, is_loading, continued_replids, has_started_empty)


def _has_never_replicated(source: Reader) -> bool:
    return source.info("stats").get("total_net_repl_input_bytes") == "0"


def _rewound_replid(source: Reader, target: FollowTarget) -> str:
    """Return the second replication ID if it comes from a file that may lack copied writes, or "".

    A master that restarts from a snapshot reports the same IDs as a promoted replica, but has never received
    a replication stream.
    """
    if not _has_never_replicated(source):
        return ""
    fields = source.info("replication")
    if fields.get("master_replid") in target.followed_replids():
        return ""  # The target has copied this master since its start.
    replid = fields.get("master_replid2", "")
    positions = [one for shard in target.shards for one in shard.positions.values() if one.replid == replid]
    first_missing = int(fields.get("second_repl_offset", 0))
    return "" if positions and all(one.offset < first_missing for one in positions) else replid


def _replids_of(source: Reader) -> set[str]:
    return replids_in(source.info("replication"))


def replids_in(fields: dict[str, str]) -> set[str]:
    """Return the replication IDs in the fields of INFO replication."""
    # A server that has had only one replication ID reports zeros as the second ID.
    replids = {fields.get(name, "") for name in ("master_replid", "master_replid2")}
    return {replid for replid in replids if replid.strip("0")}


def _has_keys(target: FollowTarget, includes_database: Callable[[int], bool]) -> bool:
    return any(keys for _, keys in _key_batches(target, includes_database))


def _key_batches(
    target: FollowTarget, includes_database: Callable[[int], bool]
) -> Iterator[tuple[int, list[bytes]]]:
    for shard in target.shards:
        for database in filter(includes_database, shard.reader.databases()):
            for keys in shard.reader.scan(database):
                yield database, [key for key in keys if not is_own(database, key)]
