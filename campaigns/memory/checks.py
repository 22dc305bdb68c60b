"""Compare a shard with the model of its writes.

`campaign.py` runs these checks after every phase. A phase also runs them between its own steps.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from campaigns.memory.dataset import Dataset, Series, variant_of
from redoubt.resp.replies import ErrorReply
from testbed.pods.client import Violation
from testbed.pods.member import Member
from testbed.pods.shard import wait_until

# A server must accept writes this soon after a tenth of its data was deleted.
RECOVERY_S_MAX: Final = 60.0
# Eviction runs in time slices, so eviction may continue after the last write. One quiet interval proves
# nothing, because a server that the kernel has not scheduled can reply before it runs its overdue tick.
QUIET_S: Final = 0.15
QUIET_INTERVALS: Final = 3
# An empty server uses less than this share of maxmemory.
EMPTY: Final = 0.1
# Readers get at most one margin on a full server, and less until the gaps of the latest writes are reclaimed.
# A value above this size may therefore be refused, but must be readable soon without a deletion.
ALWAYS_READABLE_BYTES: Final = 2 << 20
READABLE_S_MAX: Final = 5.0
REFUSED_READ: Final = b"-OOM the reply does not fit in the memory limit"


def check_contents(data: Dataset) -> None:
    """Check that both members have exactly the acknowledged entries, except for evicted ones."""
    data.shard.wait_for_replica()  # A master that waits for its replica also suspends eviction.
    with no_evictions(data):
        data.shard.wait_for_replica()
        for series in data.series:
            _check_series(data, series)
        keys = sum(min(one.count, 1) if one.kind.shares_key else one.count for one in data.series)
        for member in data.shard.members:
            if (found := member.client.must("DBSIZE")) != keys:
                raise Violation(f"{member.name} has {found} keys instead of {keys}")


def check_recovery(data: Dataset) -> None:
    """Check that the master accepts writes after some data was deleted."""
    data.thin(0.1)
    client = data.shard.master.client
    wait_until(
        lambda: not isinstance(client.ask("SET", "probe", 1), ErrorReply),
        "the master accepts writes again",
        RECOVERY_S_MAX,
    )
    client.must("DEL", "probe")


def check_emptied(data: Dataset) -> None:
    """Check that used_memory falls with the data, because the campaign relies on it to check refusals."""
    data.thin(1.0)
    master = data.shard.master
    wait_until(lambda: master.fullness() < EMPTY, "the empty master reports little memory", RECOVERY_S_MAX)


@contextmanager
def no_evictions(data: Dataset) -> Iterator[None]:
    """Check that the reads in the block evict no key."""
    master = data.shard.master
    counts = [master.counter("evicted_keys")]
    while data.profile.evicts and counts[-QUIET_INTERVALS - 1 :] != counts[-1:] * (QUIET_INTERVALS + 1):
        time.sleep(QUIET_S)
        counts.append(master.counter("evicted_keys"))
    yield
    if count := master.counter("evicted_keys") - counts[-1]:
        raise Violation(f"reads evicted {count} keys")


def _check_series(data: Dataset, series: Series) -> None:
    kind, versions = series.kind, series.versions
    master, replica = data.shard.members
    # DBSIZE reveals a deleted key that has returned, but not a deleted element.
    for batch in series.batches(iter(range(len(versions))) if kind.shares_key else series.present()):
        reads = b"".join([kind.read(index, variant_of(index, versions[index])) for index in batch])
        master.client.begin(reads)
        replica.client.begin(reads)
        on_master, on_replica = master.client.finish(), replica.client.finish()
        if kind.size_bytes > ALWAYS_READABLE_BYTES:
            on_master = _retry_if_refused(master, reads, on_master)
            on_replica = _retry_if_refused(replica, reads, on_replica)
        _check_replies(master, series, batch, on_master, may_be_evicted=data.profile.evicts)
        if on_replica != on_master:
            _check_replies(replica, series, batch, on_replica, may_be_evicted=False)


def _retry_if_refused(member: Member, read: bytes, reply: bytes) -> bytes:
    """Return the first reply that is not a refusal, or the last refusal."""
    deadline = time.monotonic() + READABLE_S_MAX
    while reply.startswith(REFUSED_READ) and time.monotonic() < deadline:
        print(f"  {member.name} refused a large read, which is repeated")
        time.sleep(READABLE_S_MAX / 5)
        reply = member.client.exchange(read)
    return reply


def _check_replies(
    member: Member, series: Series, batch: list[int], raw: bytes, may_be_evicted: bool
) -> None:
    """Compare raw replies with the model, and remove evicted entries from the model."""
    kind, versions = series.kind, series.versions
    position = 0
    for index in batch:
        expected = kind.expected(variant_of(index, versions[index])) if versions[index] else kind.missing
        if not raw.startswith(expected, position):
            if not (may_be_evicted and raw.startswith(kind.missing, position)):
                raise Violation(
                    f"{member.name} returned {raw[position : position + 160]!r} for entry {index} of "
                    f"{kind.name.decode()}, but the acknowledged write was {expected[:60]!r}"
                )
            versions[index] = 0
            expected = kind.missing
        position += len(expected)
