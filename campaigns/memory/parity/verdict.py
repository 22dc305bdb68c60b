"""The rules of the parity check.

- If Redis completes a case below 85% of the memory limit, Redoubt must complete the case.
- If both servers complete a case, their replies and their data are equal.
- A refusal leaves the data unchanged. The only exception is the last resort: the server stops a transaction
  or script that has written, says so, counts the stop, and runs no later command of the unit.
- The replica has the same data as its master.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from campaigns.memory.parity.sources import AFTER

REQUIRED_BELOW: Final = 0.85
LAST_RESORT: Final = "was stopped after it had written"
DISCONNECTED: Final = "the server closed the connection"
# Redis reports a failed allocation of LCS without the code OOM.
MEMORY_ERRORS: Final = ("OOM", "Insufficient memory", DISCONNECTED)
# This error of LCS depends only on the arguments. Like any ordinary error, it does not end a transaction.
SIZE_LIMIT: Final = "exceeds proto-max-bulk-len"

Data = dict[bytes, int]  # The fingerprint of each key.


@dataclass(frozen=True, slots=True)
class Outcome:
    """What a shard did with a case. `error` is the first error in the reply, or empty."""

    reply: int
    error: str
    peaks_bytes: tuple[int, ...]
    stopped_units: int = 0
    is_script: bool = False

    def is_required(self, limit_bytes: int) -> bool:
        """Return whether this outcome of Redis obliges Redoubt to complete the case."""
        return not self.error and max(self.peaks_bytes) < REQUIRED_BELOW * limit_bytes


@dataclass(frozen=True, slots=True)
class Contents:
    """The data before a case, and the data of each server afterwards."""

    before: Data
    redis: Data
    master: Data
    replica: Data


def failure_of(redis: Outcome, redoubt: Outcome, data: Contents, limit_bytes: int) -> str:
    """Describe the rule that a case broke, or return an empty string."""
    for name, outcome in (("Redis", redis), ("Redoubt", redoubt)):
        if outcome.error and not any(text in outcome.error for text in MEMORY_ERRORS):
            return f"{name} returned an unexpected error: {outcome.error}"
    if keys := _differences(data.master, data.replica):
        return f"the replica differs from its master in {keys}"
    if redoubt.error == redis.error and SIZE_LIMIT in redis.error:
        redis, redoubt = replace(redis, error=""), replace(redoubt, error="")
    if redoubt.error:
        needless = f"refused what Redis completes: {redoubt.error}" if redis.is_required(limit_bytes) else ""
        return _damage_of_refusal(redoubt, data) or needless
    if redis.error:
        return ""
    if keys := _differences(data.master, data.redis):
        return f"the data differs from Redis in {keys}"
    return "" if redoubt.reply == redis.reply else "the reply differs from Redis"


def _damage_of_refusal(redoubt: Outcome, data: Contents) -> str:
    if not (redoubt.error.startswith("OOM") and LAST_RESORT in redoubt.error):
        keys = _differences(data.master, data.before)
        return f"a refusal changed {keys}: {redoubt.error}" if keys else ""
    # An error ends a script, so a script that ran its last command was stopped while returning its reply.
    if data.master[AFTER] != data.before[AFTER] and not redoubt.is_script:
        return "a stopped unit ran a later command"
    return "" if redoubt.stopped_units == 1 else "memory_limit_stopped_units did not count a stopped unit"


def _differences(found: Data, expected: Data) -> str:
    return ", ".join(key.decode() for key in found if found[key] != expected[key])
