"""One side of the parity check: a master and its replica, of Redis or of Redoubt.

Filler keys bring a shard to the level of a case. Only those keys have a TTL, and a cache uses volatile-lru.
Eviction therefore never removes the keys that the check compares.
"""

from __future__ import annotations

import re
from contextlib import ExitStack, closing
from random import Random
from typing import Final

from campaigns.memory.parity import fingerprints
from campaigns.memory.parity.cases import Case
from campaigns.memory.parity.sources import FIRST, KEYS, SECOND, Kind, Source, pipelines
from campaigns.memory.parity.verdict import DISCONNECTED, Data, Outcome
from testbed.pods.client import HEAD_BYTES, Violation, encode
from testbed.pods.member import Member
from testbed.pods.profile import PodProfile
from testbed.pods.shard import Shard, running_shard, wait_until

FILLER: Final = Random(0).randbytes(4000)
FILLER_WRITE: Final = b"*4\r\n$5\r\nSETEX\r\n$%d\r\n%b\r\n$7\r\n1000000\r\n$4000\r\n%b\r\n"
EXCESS: Final = b"{p}excess"
# The filler changes in steps of 0.6% of maxmemory at 256Mi.
FILLER_STEP: Final = 250
# Above maxmemory, both servers refuse every write without an eviction policy.
NOEVICTION_LEVEL_MAX: Final = 0.99
BUILD_LEVEL_MAX: Final = 0.9
PAGES_PER_WRITE: Final = 8
# The kernel's peak RSS covers the time between two samples.
SAMPLE_S: Final = 0.5
CATCH_UP_MS_MAX: Final = 60_000
ERROR: Final = re.compile(rb"\r\n-([A-Z]{3,} [ -~]*)\r\n")
ERROR_CHARACTERS_MAX: Final = 200


class AboveMaxmemory(Violation):
    """The values of a case do not fit in maxmemory."""


class Side:
    """A shard that starts at first use, and keeps its filler and its unchanged values between cases."""

    def __init__(self, profile: PodProfile, built: dict[tuple[Source, bytes], int]) -> None:
        """Both sides share `built`, which has the fingerprint of each value as it was first built."""
        self.profile = profile
        self._built = built
        self._stack = ExitStack()
        self._shard: Shard | None = None
        self._filler_steps = 0
        self._source: Source | None = None
        # The fingerprints of the source keys that no case has changed.
        self._intact: Data = {}

    @property
    def shard(self) -> Shard:
        if self._shard is None:
            self._shard = self._stack.enter_context(running_shard(self.profile))
            if self.profile.cgroup_parent is not None:
                for member in self._shard.members:
                    member.limit.sample_s = SAMPLE_S
        return self._shard

    def close(self) -> None:
        """Remove the servers. The next case starts new servers."""
        self._stack.close()
        self._shard = self._source = None
        self._filler_steps = 0

    def fault(self) -> str:
        """Describe the servers that died, or return an empty string."""
        members = () if self._shard is None else self._shard.members
        return ", and ".join(filter(None, (member.fault() for member in members)))

    def prepare(self, case: Case) -> Data:
        """Build the values of a case, fill the shard, and return the data."""
        client = self.shard.master.client
        client.must("CONFIG", "SET", "maxmemory-policy", "volatile-lru" if case.is_cache else "noeviction")
        needed = (FIRST, SECOND) if "$second" in case.workload.template else (FIRST,)
        reusable = needed if case.source == self._source else ()
        self._intact = {key: self._intact[key] for key in reusable if key in self._intact}
        self._delete_changed_values()
        if self.profile.is_reference:
            self._release_buffers()
        self._source = case.source
        for key in needed:
            if key not in self._intact:
                self._build(case.source, key)
        self._fill(case.level if case.is_cache else min(case.level, NOEVICTION_LEVEL_MAX))
        if case.level > 1 and not case.is_cache:
            self._overfill(case.level)
        self.shard.wait_for_replica(CATCH_UP_MS_MAX / 1000)
        if self.profile.is_reference:  # The free pages of earlier cases would raise the peak.
            for member in self.shard.members:
                member.client.must("MEMORY", "PURGE")
        return dict.fromkeys(KEYS, fingerprints.MISSING) | self._intact

    def run(self, case: Case, request: bytes) -> Outcome:
        """Send the request on a new connection, and wait until the replica has applied its writes."""
        stopped_units = self._stopped_units()
        for member in self.shard.members:
            member.limit.reset_peak()
        try:
            with closing(self.shard.master.connect()) as client:
                raw = client.exchange(request)
            found = ERROR.match(b"\r\n" + raw[:HEAD_BYTES]) or ERROR.search(raw)
            error = found[1].decode()[:ERROR_CHARACTERS_MAX] if found else ""
        except ConnectionError:
            raw, error = b"", DISCONNECTED
        stopped_units = self._stopped_units() - stopped_units
        if case.restarts and not self.profile.is_reference:
            self.shard.restart()
        self.shard.wait_for_replica(CATCH_UP_MS_MAX / 1000)
        peaks = tuple(member.limit.peak_bytes for member in self.shard.members)
        reply = fingerprints.of_reply(raw, case.workload.match)
        return Outcome(reply, error, peaks, stopped_units, case.is_script)

    def read(self, member: Member, case: Case) -> Data:
        """Return the data after a case. Only a write can have changed the source keys."""
        keys = [key for key in KEYS if not (case.workload.is_read_only and key in self._intact)]
        data = self._intact | {key: fingerprints.of_key(member.client, key, case.source) for key in keys}
        self._intact = {key: known for key, known in self._intact.items() if data[key] == known}
        return data

    def _delete_changed_values(self) -> None:
        client, source = self.shard.master.client, self._source
        client.must("DEL", EXCESS, *(key for key in KEYS if key not in self._intact))
        if source is not None and source.kind is Kind.KEYS and FIRST not in self._intact:
            for page in source.pages(range(source.count * 3 // 2)):
                client.must("DEL", *source.names(page))
        wait_until(lambda: client.info("memory")["lazyfree_pending_objects"] == "0", "the values are freed")

    def _release_buffers(self) -> None:
        """Free what Redis keeps from the last case. That memory counts as used, and would displace filler."""
        client = self.shard.master.client
        client.must("SCRIPT", "FLUSH", "SYNC")
        self._shrink(BUILD_LEVEL_MAX)
        # One large write stays in the backlog as one block, until later writes have filled the backlog.
        backlog = client.info("replication")
        size_bytes = int(backlog["repl_backlog_size"])
        if int(backlog["repl_backlog_histlen"]) > size_bytes + FILLER_STEP * len(FILLER):
            for _ in range(1 + size_bytes // (FILLER_STEP * len(FILLER))):
                self._write(encode("SET", "filler", FILLER) * FILLER_STEP)

    def _build(self, source: Source, key: bytes) -> None:
        pages = pipelines(source, key)
        for at in range(0, len(pages), PAGES_PER_WRITE):
            self._shrink(BUILD_LEVEL_MAX)
            self._write(b"".join(pages[at : at + PAGES_PER_WRITE]))
        if (source, key) not in self._built:
            self._built[source, key] = fingerprints.of_key(self.shard.master.client, key, source)
        self._intact[key] = self._built[source, key]

    def _fill(self, level: float) -> None:
        """Bring the shard to a share of maxmemory, or to the point where the shard evicts."""
        self._shrink(level)
        master = self.shard.master
        evicted = master.counter("evicted_keys")
        while master.fullness() < level and master.counter("evicted_keys") == evicted:
            self._filler_steps += 1
            self._write(b"".join([FILLER_WRITE % (len(key), key, FILLER) for key in self._last_filler()]))

    def _overfill(self, level: float) -> None:
        """Pass maxmemory with one short command, since each later write is refused."""
        size_bytes = int((level - self.shard.master.fullness()) * self.profile.maxmemory_bytes)
        self._write(encode("SETRANGE", EXCESS, size_bytes, "x"))

    def _shrink(self, level: float) -> None:
        while self._filler_steps and self.shard.master.fullness() > level:
            self.shard.master.client.must("DEL", *self._last_filler())
            self._filler_steps -= 1

    def _last_filler(self) -> list[bytes]:
        return [b"filler:{%d}:%d" % (self._filler_steps, index) for index in range(FILLER_STEP)]

    def _write(self, pipeline: bytes) -> None:
        """Write at the pace of the replica, so that no replication buffer affects the next case."""
        raw = self.shard.master.client.exchange(pipeline + encode("WAIT", 1, CATCH_UP_MS_MAX))
        if found := ERROR.search(b"\r\n" + raw):
            fullness = self.shard.master.fullness()
            kind = AboveMaxmemory if fullness > NOEVICTION_LEVEL_MAX else Violation
            raise kind(f"a write failed at {fullness:.0%} full: {found[1].decode()}")
        if not raw.endswith(b":1\r\n"):
            raise Violation("the replica does not apply the writes of its master")

    def _stopped_units(self) -> int:
        return int(self.shard.master.client.info("memory").get("memory_limit_stopped_units", 0))
