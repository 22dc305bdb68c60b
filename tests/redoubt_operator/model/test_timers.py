"""The operator's timers agree with those of the server."""

from redoubt.cluster.failover import stale_copy, witness_lease
from redoubt.replication import in_sync
from redoubt_operator.model import timers


def test_both_programs_have_the_same_timers() -> None:
    assert timers.LEASE_MS == witness_lease.LEASE_MS
    assert timers.IN_SYNC_MS == in_sync.EVIDENCE_MS == stale_copy.BEHIND_MS_MAX
    assert timers.RETURN_S * 1000 == stale_copy.RETURN_MS


def test_no_election_after_a_partition_can_use_an_earlier_renewal() -> None:
    assert witness_lease.CANDIDACY_MS < timers.NODE_TIMEOUT_MS


def test_an_early_exclusion_does_not_delay_the_fence() -> None:
    assert timers.NODE_TIMEOUT_MS < witness_lease.REVOKED_MS
