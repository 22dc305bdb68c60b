"""Decide whether a published status (`status.py`) describes a target that keeps up with its source.

`redoubt-follow status --check` turns the result into its exit code. Plain `status` exits with 0 for any
status that it can show, because scripts poll it during the first copy and outages. The functions are pure.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from redoubt.follow.status import LAST_STEPS, STALE_S
from redoubt.toolkit.transfer.errors import Reason, TransferError

LAG_S_MAX: Final = STALE_S
"""The default of --max-lag. A main loop that is blocked for this long also reports a stall."""


def age_of(status: Mapping[str, Any], now_s: float) -> float:
    """Return the seconds since the main loop made this report."""
    return float(now_s - status["at"] + status.get("ageMs", 0) / 1000)


def check_health(status: Mapping[str, Any], lag_s_max: float, now_s: float) -> None:
    """Raise TransferError unless the target has the source's writes, except for the last `lag_s_max`."""
    step, trouble = status["step"], status.get("trouble")
    if step in LAST_STEPS:  # Done stays readable for an hour, and may belong to an earlier migration.
        raise TransferError(Reason.NOT_RUNNING, f"`redoubt-follow start` has ended with the step {step}")
    if step != "Following" or trouble:
        text = f"the target is not following the source: {trouble or f'the step is {step}'}"
        raise TransferError(Reason.TOO_FAR_BEHIND, text)
    # An old report says nothing about later writes. Without PSYNC, the age is the only known part of the lag.
    lag_s = (status.get("behindMs") or 0) / 1000 + age_of(status, now_s)
    if lag_s > lag_s_max:
        text = f"the target is up to {lag_s:.1f} s behind the source, and --max-lag is {lag_s_max:g} s"
        raise TransferError(Reason.TOO_FAR_BEHIND, text)
