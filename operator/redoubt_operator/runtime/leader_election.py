"""Leader election with a coordination.k8s.io/v1 Lease, by the rules of the Kubernetes client libraries.

The leader renews the Lease periodically. A standby may take the Lease after it has observed the same record
for the whole lease duration, on its own monotonic clock. The timestamps in the record are never compared, so
clock jumps have no effect. A leader stops acting before a standby may take over (lease_term.py), and exits
at the renew deadline after it sent its last successful renewal.

Every new leader increments `leaseTransitions`. Role assignments carry that number, and a server that has seen
a higher number refuses them. A leader that was frozen and resumes late therefore cannot do harm.

`Candidate` holds the pure rules, and `Election` talks to the API server.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import LEASES, Json
from redoubt_operator.model.names import LEASE_NAME
from redoubt_operator.model.timestamps import rfc3339_micro
from redoubt_operator.runtime.lease_term import LeaseTerm
from redoubt_operator.runtime.settings import LeaseTimes

log = logging.getLogger(__name__)

DEFAULT_TIMES: Final = LeaseTimes()
# A standby counts from the time at which it sees a renewal, so the interval of its reads delays a takeover.
READS_PER_RENEWAL: Final = 2


@dataclass(frozen=True, slots=True)
class Record:
    """The content of a Lease. `version` is its resourceVersion, or empty if the Lease does not exist."""

    holder: str = ""
    duration_s: int = DEFAULT_TIMES.duration_s
    transitions: int = 0
    acquired_at: str = ""
    renewed_at: str = ""
    version: str = ""
    uid: str = ""


class Step(Enum):
    """What a candidate does next."""

    WAIT = "wait"
    ACQUIRE = "acquire"
    RENEW = "renew"


class Candidate:
    """Decides whether to acquire, renew or wait for the Lease. `now_s` is a monotonic clock."""

    def __init__(self, identity: str, duration_s: int = DEFAULT_TIMES.duration_s) -> None:
        self.identity = identity
        self._duration_s = duration_s
        self._seen = Record()
        self._seen_at_s = float("-inf")

    def see(self, record: Record, now_s: float, *, is_held: bool) -> Step:
        """Return the next step for a record that was read at `now_s`.

        `is_held` means that this process acquired the Lease. Otherwise a record with this identity was left
        by a dead predecessor in the same Pod, and is acquired immediately as a new term.
        """
        if record != self._seen:
            self._seen = record
            self._seen_at_s = now_s
        if record.holder == self.identity:
            return Step.RENEW if is_held else Step.ACQUIRE
        if not record.holder or now_s >= self._seen_at_s + record.duration_s:
            return Step.ACQUIRE
        return Step.WAIT

    def is_holder_late(self, read_at_s: float) -> bool:
        """Return whether the last read found a record that was unchanged for half of its duration."""
        return bool(self._seen.holder) and read_at_s >= self._seen_at_s + self._seen.duration_s / 2

    def acquired(self, record: Record, now: str) -> Record:
        """Return the record that acquires the Lease."""
        return replace(
            record,
            holder=self.identity,
            duration_s=self._duration_s,
            transitions=record.transitions + 1,
            acquired_at=now,
            renewed_at=now,
        )

    def renewed(self, record: Record, now: str) -> Record:
        """Return the record that renews the Lease."""
        return replace(record, renewed_at=now, duration_s=self._duration_s)

    def released(self, record: Record, now: str) -> Record:
        """Return the record that releases the Lease, so that a standby can acquire it immediately."""
        return replace(record, holder="", duration_s=1, renewed_at=now)


class Election:
    """Acquires, renews and releases one Lease."""

    def __init__(self, kube: Kube, namespace: str, identity: str, times: LeaseTimes = DEFAULT_TIMES) -> None:
        self._kube = kube
        self._namespace = namespace
        self._candidate = Candidate(identity, times.duration_s)
        self._times = times
        self._record = Record()
        self._term = LeaseTerm(times)
        self._answered_at_s = float("-inf")
        self._is_held = False
        # Serializes requests, so that a renewal in flight cannot overtake a release.
        self._lock = asyncio.Lock()

    @property
    def is_leader(self) -> bool:
        """Whether this process holds the Lease and has renewed it recently enough to act."""
        return self._is_held and time.monotonic() < self._term.ends_at_s

    @property
    def holder(self) -> str:
        """The last observed holder of the Lease, or an empty string."""
        return self._record.holder

    @property
    def is_holder_late(self) -> bool:
        """Whether the holder has missed renewals, so that a takeover is likely."""
        return self._candidate.is_holder_late(self._answered_at_s)

    @property
    def installation(self) -> str:
        """The UID of the Lease, which outlives an uninstallation and which no restore reproduces."""
        return self._record.uid

    @property
    def can_lead(self) -> bool:
        """Whether a read or write of the Lease has succeeded within the deadline."""
        return time.monotonic() < self._answered_at_s + self._times.renew_deadline_s

    @property
    def transitions(self) -> int:
        """The Lease's `leaseTransitions`."""
        return self._record.transitions

    @property
    def renewed_at_s(self) -> float:
        """When the last successful renewal was sent, on the monotonic clock."""
        return self._term.renewed_at_s

    async def acquire(self) -> None:
        """Wait until this process holds the Lease."""
        while not await self._try_once():
            await asyncio.sleep(self._times.retry_s / READS_PER_RENEWAL)
        log.info("Acquired the leader Lease", extra={"lease_transitions": self.transitions})

    async def keep(self, lost: Callable[[str], None]) -> None:
        """Renew the Lease until cancelled. If the Lease is lost, call `lost` once with the reason."""
        begun_s = time.monotonic()
        while True:
            # The interval counts from the start of an attempt, so that a timeout leaves time for a retry.
            await asyncio.sleep(max(0.0, begun_s + self._times.retry_s - time.monotonic()))
            begun_s = time.monotonic()
            if not self._is_held:
                return
            renewed = await self._try_once()
            if self._is_held and not renewed and self._record.holder != self._candidate.identity:
                lost(f"the Lease is held by {self._record.holder or 'no operator'}")
                return
            if self._is_held and time.monotonic() >= self._term.renewed_at_s + self._times.renew_deadline_s:
                lost(f"the Lease could not be renewed for {self._times.renew_deadline_s:g} s")
                return

    async def release(self) -> None:
        """Release the Lease if it is held, so that another operator can acquire it immediately."""
        async with self._lock:
            was_held, self._is_held = self._is_held, False
            if not was_held:
                return
            try:
                await self._write(self._candidate.released(self._record, rfc3339_micro(time.time())))
            except ApiError as error:
                log.warning(
                    "Cannot release the leader Lease, so a standby takes over when the Lease expires",
                    extra={"error": str(error)},
                )
            else:
                log.info("Released the leader Lease")

    async def _try_once(self) -> bool:
        """Try to acquire or renew the Lease. Return False if another operator holds it or the API fails."""
        async with self._lock:
            begun_s = time.monotonic()
            try:
                is_ours = await self._step(begun_s)
            except ApiError as error:
                log.warning("Lease request failed", extra={"error": str(error)})
                return False
            self._answered_at_s = time.monotonic()
            return is_ours

    async def _step(self, begun_s: float) -> bool:
        # The holder renews without a read. The resourceVersion detects a concurrent change.
        if not self._is_held:
            self._record = await self._read()
        now = rfc3339_micro(time.time())
        # Use the time of the response, so that a record never appears older than it is.
        match self._candidate.see(self._record, time.monotonic(), is_held=self._is_held):
            case Step.WAIT:
                return False
            case Step.ACQUIRE:
                wanted = self._candidate.acquired(self._record, now)
            case Step.RENEW:
                wanted = self._candidate.renewed(self._record, now)
        duration_s = self._term.propose(begun_s)
        try:
            await self._write(replace(wanted, duration_s=duration_s))
        except ApiError as error:
            if not error.is_conflict and not error.is_not_found:
                raise
            # Another operator wrote the Lease, or an earlier request succeeded without a response.
            self._record = await self._read()
            return False
        self._term.confirm(duration_s, begun_s, time.monotonic())
        self._is_held = True
        return True

    async def _read(self) -> Record:
        try:
            lease = await self._kube.request(
                "GET",
                LEASES,
                self._namespace,
                LEASE_NAME,
                attempts=1,
                timeout_s=self._times.request_timeout_s,
            )
        except ApiError as error:
            if error.is_not_found:
                return Record()
            raise
        return record_of(lease)

    async def _write(self, record: Record) -> None:
        lease = lease_of(record, self._namespace)
        if record.version:
            answer = await self._kube.replace(LEASES, lease, timeout_s=self._times.request_timeout_s)
        else:
            answer = await self._kube.create_raw(
                LEASES, lease, attempts=1, timeout_s=self._times.request_timeout_s
            )
        self._record = record_of(answer)


def record_of(lease: Json) -> Record:
    """Parse a Lease object."""
    spec = lease.get("spec") or {}
    return Record(
        holder=spec.get("holderIdentity") or "",
        duration_s=spec.get("leaseDurationSeconds") or DEFAULT_TIMES.duration_s,
        transitions=spec.get("leaseTransitions") or 0,
        acquired_at=spec.get("acquireTime") or "",
        renewed_at=spec.get("renewTime") or "",
        version=lease["metadata"]["resourceVersion"],
        uid=lease["metadata"].get("uid", ""),
    )


def lease_of(record: Record, namespace: str) -> Json:
    """Render a Lease object."""
    metadata: dict[str, Any] = {"name": LEASE_NAME, "namespace": namespace}
    if record.version:
        metadata["resourceVersion"] = record.version
    return {
        "apiVersion": LEASES.api_version,
        "kind": LEASES.kind,
        "metadata": metadata,
        "spec": {
            "holderIdentity": record.holder,
            "leaseDurationSeconds": record.duration_s,
            "leaseTransitions": record.transitions,
            "acquireTime": record.acquired_at,
            "renewTime": record.renewed_at,
        },
    }
