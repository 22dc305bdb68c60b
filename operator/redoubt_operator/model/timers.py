"""The timers on which the operator's failover decisions depend, and the inequalities between them.

The operator starts every server with `NODE_TIMEOUT_MS`. `LEASE_MS`, `IN_SYNC_MS` and `RETURN_S` repeat
constants of the server, and tests/redoubt_operator/model/test_timers.py compares both sides. Poll intervals
are not here, because no decision depends on them.
"""

from typing import Final

# By then, every member has reported a fault, and an election that a dead master allows has finished.
NODE_TIMEOUT_MS: Final = 3_000
# A master acknowledges writes for this long after a witness has confirmed it.
LEASE_MS: Final = 4_500
# A replica that is further behind its master is not in sync.
IN_SYNC_MS: Final = 5_000
# The time for a machine to reboot, or for a Pod to get its node, volume and image. Kubernetes also gives up
# the Pods of an unreachable node after this time.
RETURN_S: Final = 300.0

# The ages of a broken link at which the tie-breaker excludes a member (plan/failover/partition.py).
# Every member has already reported the fault.
LOST_MS: Final = NODE_TIMEOUT_MS * 2 // 3
# An end of the link has packet loss or a slow disk. An earlier exclusion would stop the curing switchover.
SYMPTOM_MS: Final = 2 * NODE_TIMEOUT_MS
# An election seemed possible, and would have succeeded by then.
ELECTED_MS: Final = 3 * NODE_TIMEOUT_MS
# No shard needs the exclusion, but the remaining members can then survive another fault.
LASTING_MS: Final = 10 * NODE_TIMEOUT_MS

# A healthy master is released from its lost witnesses before its lease ends.
assert LOST_MS < NODE_TIMEOUT_MS < LEASE_MS
# Weaker evidence waits longer.
assert NODE_TIMEOUT_MS < SYMPTOM_MS < ELECTED_MS < LASTING_MS
# A replica whose link was broken for less than the node timeout is still in sync.
assert NODE_TIMEOUT_MS < IN_SYNC_MS
# The wait for a newer copy ends only after an unreachable master has been excluded.
assert LASTING_MS < RETURN_S * 1000
