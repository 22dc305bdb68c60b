"""The durations on which the safety of a failover depends, and the inequalities between them.

docs/development/failover.md explains the protocol. The constants are not directives, because both sides of a
rule must agree on them, also across versions. Timers that affect only speed stay with their mechanisms.
"""

from __future__ import annotations

from typing import Final

# The operator's `cluster-node-timeout`. A peer is suspected after owing a PONG for this long.
NODE_TIMEOUT_MS: Final = 3_000
# Each write is compared with a deadline. From 1 << 62, compiled code would need an object for that.
FOREVER_MS: Final = 1 << 60
# One clock may run this much faster than another.
DRIFT_PERCENT: Final = 10

# An unanswered request on the cluster bus is repeated at this interval.
REPEAT_MS: Final = 100
# A candidate abandons its epoch after this time. A voter serves no rival meanwhile, and the next rank waits.
ELECTION_MS: Final = 500
# A replica must take over within this time after its master has ordered a switchover.
SWITCHOVER_MS: Final = 2_000

# A witness's confirmation lets a master write for this long, which allows the operator to release the master
# from lost witnesses. The witness reports the end of that lease after REVOKED_MS.
WITNESS_LEASE_MS: Final = 4_500
REVOKED_MS: Final = 5_000
# A lease of this age is renewed, and a PING of this age is reported to the operator.
RENEW_MS: Final = 1_000
# A replica stands for election only if a witness has confirmed it this recently.
CANDIDACY_MS: Final = 2_000
# A refusal from before a node opened its bus port has reached its peer after this time.
REFUSAL_MS_MAX: Final = 200

# A synchronous master serves reads for this long after sending an offset that its replicas then confirmed.
# Its successor waits out that lease.
READ_LEASE_MS: Final = 50
READ_LEASE_WAIT_MS: Final = 75

# A write counts as in transit for this long. Replicas acknowledge the stream every second.
IN_TRANSIT_MS: Final = 2_000
# A copy that is further behind its master is not current. This allows for a slow command or a throttled CPU.
BEHIND_MS_MAX: Final = 5_000
# A stale replica waits this long for its master's machine to reboot, and then for an operator to choose.
RETURN_MS: Final = 300_000
OPERATOR_MS: Final = 60_000


def probe_ms(node_timeout_ms: int) -> int:
    """Return the silence after which a master pings a voter."""
    return node_timeout_ms // 3


def stall_ms(node_timeout_ms: int) -> int:
    """Return the gap between two ticks after which a process must distrust its view of the cluster."""
    return node_timeout_ms // 2


def majority_lease_ms(node_timeout_ms: int) -> int:
    """Return how long a master may write after a PING that a majority answered. Voters are bound as long."""
    return node_timeout_ms * 2 // 3


def _outlasts(longer_ms: int, shorter_ms: int) -> bool:
    """Return whether one duration exceeds another, even on the fastest and the slowest clock."""
    return longer_ms * 100 > shorter_ms * (100 + DRIFT_PERCENT)


# A master stops writing before its peers can elect a successor, and before its witnesses attest a fence.
assert _outlasts(NODE_TIMEOUT_MS, majority_lease_ms(NODE_TIMEOUT_MS))
assert _outlasts(REVOKED_MS, WITNESS_LEASE_MS)
assert _outlasts(READ_LEASE_WAIT_MS, READ_LEASE_MS)
# No election that a partition causes can use a confirmation from before the partition.
assert _outlasts(NODE_TIMEOUT_MS, CANDIDACY_MS)
# A healthy node renews each right in time, even if the first request is lost.
assert probe_ms(NODE_TIMEOUT_MS) + 2 * REPEAT_MS < stall_ms(NODE_TIMEOUT_MS)
assert stall_ms(NODE_TIMEOUT_MS) < majority_lease_ms(NODE_TIMEOUT_MS)
assert RENEW_MS + 2 * REPEAT_MS < CANDIDACY_MS < WITNESS_LEASE_MS
# A switchover has time for a second election.
assert REPEAT_MS < ELECTION_MS and 2 * ELECTION_MS < SWITCHOVER_MS
# Failure detection alone makes no replica stale, and a stale replica lacks more than the writes in transit.
assert IN_TRANSIT_MS < NODE_TIMEOUT_MS < BEHIND_MS_MAX < OPERATOR_MS < RETURN_MS
