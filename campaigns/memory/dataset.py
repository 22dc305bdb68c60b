"""Write entries to a shard, and keep a model of every acknowledged write.

A write may fail only with OOM, only under noeviction, and only while the dataset fills maxmemory. While
`is_roomy` is set, the data is known to fit and no write may fail, whatever the server reports.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from itertools import compress, islice
from random import Random
from typing import Final

from campaigns.memory.values import MIXTURE, VARIANTS, Strings
from redoubt.resp.replies import ErrorReply
from testbed.pods.client import Violation, decode, has_error
from testbed.pods.member import Member
from testbed.pods.shard import WAIT_S_MAX, Shard

# A pipeline is small against the smallest limit, and large enough to keep the client's CPU time low.
BATCH_BYTES: Final = 256 * 1024
BATCH_ENTRIES_MAX: Final = 2000
# A server that refuses a write must report at least this share of maxmemory as used.
FULL: Final = 0.97
# Up to this share of maxmemory, replacing entries with others of the same size always fits.
ROOMY: Final = 0.95
# Write rates in bytes per second.
RATES: Final = (5e6, 20e6, float("inf"))
# During a slot migration, a write bounces between the shards until both know the new owner.
REDIRECTS_MAX: Final = 200
REDIRECT_PAUSE_S: Final = 0.01

# The index of an entry and its new version. Version 0 deletes the entry.
Change = tuple[int, int]


class Series:
    """The entries of one kind and size. `versions` has the last acknowledged version of each entry."""

    def __init__(self, kind: Strings) -> None:
        self.kind = kind
        self.versions = bytearray()
        self.batch_entries = max(1, min(BATCH_ENTRIES_MAX, BATCH_BYTES // kind.size_bytes))

    @property
    def count(self) -> int:
        return len(self.versions) - self.versions.count(0)

    def present(self) -> Iterator[int]:
        return compress(range(len(self.versions)), self.versions)

    def batches(self, indexes: Iterator[int]) -> Iterator[list[int]]:
        return iter(lambda: list(islice(indexes, self.batch_entries)), [])

    def extend(self, count: int) -> range:
        """Return the indexes of `count` new entries, which are still absent."""
        self.versions += bytes(count)
        return range(len(self.versions) - count, len(self.versions))


def variant_of(index: int, version: int) -> int:
    """Return the content of one version of an entry. Consecutive versions always differ."""
    return (index * 31 + version * 7) % VARIANTS


class Dataset:
    """The entries of one shard."""

    def __init__(self, shard: Shard, random: Random) -> None:
        self.shard = shard
        self.random = random
        self.profile = shard.master.profile
        self.series: list[Series] = []
        self.is_roomy = False
        # The shard that receives redirected writes during a slot migration.
        self.neighbor: Shard | None = None
        self.acknowledged = 0
        self._series_created = 0

    def new_series(self, kind: type[Strings], size_bytes: int) -> Series:
        self._series_created += 1
        self.series.append(Series(kind(self._series_created, size_bytes)))
        return self.series[-1]

    def mixture(self, kinds: int = 5) -> list[Series]:
        """Return new series of random kinds and sizes."""
        chosen = self.random.sample(MIXTURE, kinds)
        return [self.new_series(kind, self.random.choice(sizes)) for kind, sizes in chosen]

    def fill(self, level: float, series: Sequence[Series]) -> None:
        """Add entries until this share of maxmemory is in use. Level 1 ends with a refusal or an eviction."""
        self.is_roomy = False
        master = self.shard.master
        written_bytes = 0
        evicted = master.counter("evicted_keys")
        while (fullness := master.fullness()) < level or level >= 1:
            one = self.random.choice(series)
            if not self.append(one, fullness):
                break
            if self.profile.evicts and fullness > FULL and master.counter("evicted_keys") > evicted:
                break
            written_bytes += one.batch_entries * one.kind.size_bytes
            if written_bytes > 4 * self.profile.maxmemory_bytes:
                raise Violation(f"the server keeps evicting keys at {fullness:.0%} of maxmemory")
        self.is_roomy = master.fullness() <= ROOMY

    def append(self, series: Series, fullness: float = 0.0) -> bool:
        """Add one batch of entries. Return False if the server is full."""
        return self.apply(series, [(index, 1) for index in series.extend(series.batch_entries)], fullness)

    def thin(self, share: float, series: Sequence[Series] | None = None) -> None:
        """Delete a random share of the entries, which leaves most pages of the heap partly used."""
        draw = self.random.random
        for one in self.series if series is None else series:
            for batch in one.batches(index for index in one.present() if draw() < share):
                self.apply(one, [(index, 0) for index in batch])
        self.series = [one for one in self.series if one.count]

    def make_room(self, level: float) -> None:
        """Delete entries until about this share of maxmemory is in use."""
        fullness = self.shard.master.fullness()
        if fullness > level:
            self.thin(1 - level / fullness)

    def overwrite(self, series: Series | None = None) -> int:
        """Replace one batch of random entries, and return the bytes written."""
        one = series or self.random.choice([each for each in self.series if each.versions])
        versions = one.versions
        changes: list[Change] = []
        for index in sorted(set(self.random.choices(range(len(versions)), k=one.batch_entries))):
            if versions[index]:
                changes += [] if one.kind.replaces else [(index, 0)]
                changes.append((index, versions[index] % 255 + 1))
        self.apply(one, changes)
        return len(changes) * one.kind.size_bytes

    def overwrite_until(self, condition: Callable[[], object], what: str, bytes_per_s: float = 0.0) -> None:
        """Replace entries until a condition holds. The default rate is random, up to full speed."""
        bytes_per_s = bytes_per_s or self.random.choice(RATES)
        deadline = time.monotonic() + WAIT_S_MAX
        while not condition():
            began = time.monotonic()
            if began > deadline:
                raise Violation(f"wrote for {WAIT_S_MAX:.0f} s in vain until {what}")
            written_bytes = self.overwrite()
            time.sleep(max(0.0, began + written_bytes / bytes_per_s - time.monotonic()))

    def overwrite_for(self, duration_s: float) -> None:
        end = time.monotonic() + duration_s
        self.overwrite_until(lambda: time.monotonic() > end, "the time is up")

    def apply(self, series: Series, changes: list[Change], fullness: float = 0.0) -> bool:
        """Send changes and record those that succeed. Return False if the server is full.

        `fullness` is a reading from before the changes, because memory may be freed right after a refusal.
        """
        masters = [shard.master for shard in (self.shard, self.neighbor) if shard is not None]
        fits = True
        for attempt in range(REDIRECTS_MAX):
            master = masters[attempt % len(masters)]
            failed = self._send(master, series, changes)
            changes = [change for change, text in failed if self.neighbor and text.startswith("MOVED")]
            if len(changes) < len(failed):
                fits = False
                for text in {text for _, text in failed if not (self.neighbor and text.startswith("MOVED"))}:
                    self.check_refusal(master, f"a write to {series.kind.name.decode()}", text, fullness)
            if not changes:
                return fits
            time.sleep(REDIRECT_PAUSE_S if attempt else 0)
        raise Violation("both shards keep redirecting a write")

    def check_refusal(self, master: Member, what: str, error: str, fullness: float) -> None:
        """Raise a violation unless a full server may answer a write with this error."""
        fullness = max(fullness, master.fullness())
        if not error.startswith("OOM") or self.profile.evicts or self.is_roomy or fullness < FULL:
            known = ", although its data fits" if self.is_roomy else ""
            raise Violation(f"{what} failed at {fullness:.0%} of maxmemory{known}: {error}")

    def _send(self, master: Member, series: Series, changes: list[Change]) -> list[tuple[Change, str]]:
        """Run the changes on one master, and return those that failed with their errors."""
        write, delete = series.kind.write, series.kind.delete
        commands = [
            write(index, variant_of(index, version)) if version else delete(index)
            for index, version in changes
        ]
        raw = master.client.exchange(b"".join(commands))
        failed: list[tuple[Change, str]] = []
        if has_error(raw):
            replies = list(zip(changes, decode(raw), strict=True))
            failed = [(one, reply.text.decode()) for one, reply in replies if isinstance(reply, ErrorReply)]
            changes = [one for one, reply in replies if not isinstance(reply, ErrorReply)]
        for index, version in changes:
            series.versions[index] = version
        self.acknowledged += len(changes)
        return failed
