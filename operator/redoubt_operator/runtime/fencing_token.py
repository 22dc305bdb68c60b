"""The number with which the leader fences earlier leaders off the servers of one cluster.

The number is normally the Lease's `leaseTransitions`. Servers have seen a higher one if the Lease was
recreated, or if this process is no longer the leader. A later renewal of the Lease rules out the second
cause, and the token then exceeds the servers' number.

Each cluster has its own token, and the Lease never takes a server's number. A tenant could otherwise report
a number that does not fit in a Lease, and no operator could remain the leader.
"""

from collections.abc import Callable


class FencingToken:
    """One cluster's token. `renewed_at_s` returns when the last successful renewal was sent."""

    def __init__(self, lease_transitions: Callable[[], int], renewed_at_s: Callable[[], float]) -> None:
        self._lease_transitions = lease_transitions
        self._renewed_at_s = renewed_at_s
        self._confirmed = 0
        self._wanted = 0
        self._wanted_since_s = 0.0

    @property
    def awaits_renewal(self) -> bool:
        """Whether the servers refuse the last value."""
        return self._wanted > self._confirmed

    def value(self) -> int:
        """Return the token for the next commands."""
        if self.awaits_renewal and self._renewed_at_s() > self._wanted_since_s:
            self._confirmed = self._wanted
        return max(self._lease_transitions(), self._confirmed)

    def see(self, reported: int, now_s: float) -> None:
        """Note the highest number that the servers have reported by `now_s`, on the monotonic clock."""
        if reported > max(self._lease_transitions(), self._confirmed) and reported >= self._wanted:
            self._wanted, self._wanted_since_s = reported + 1, now_s
