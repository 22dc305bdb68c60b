"""The operator's timers agree with those of the server."""

from redoubt.config import safety_timers
from redoubt_operator.model import timers


def test_both_programs_have_the_same_timers() -> None:
    assert timers.NODE_TIMEOUT_MS == safety_timers.NODE_TIMEOUT_MS
    assert timers.LEASE_MS == safety_timers.WITNESS_LEASE_MS
    assert timers.IN_SYNC_MS == safety_timers.BEHIND_MS_MAX
    assert timers.RETURN_S * 1000 == safety_timers.RETURN_MS


def test_an_early_exclusion_does_not_delay_the_fence() -> None:
    assert timers.NODE_TIMEOUT_MS < safety_timers.REVOKED_MS
