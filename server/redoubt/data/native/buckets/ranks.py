"""The constants that the access tracking kernels share with their callers.

Cython cannot use them as C constants, so `policy.pxd` and `miniatures.pxd` mirror them.
"""

from typing import Final

# How an eviction policy ranks keys.
RANK_NONE: Final = 0
RANK_RECENCY: Final = 1
RANK_FREQUENCY: Final = 2
RANK_TTL: Final = 3
RANK_RANDOM: Final = 4

# The effects of an `Access`: it updates the key's stamp, counts as a hit or a miss, or changes the key.
TOUCHES: Final = 1
READS: Final = 2
WRITES: Final = 4

# A new key starts above 0, so that it is not evicted before its second access.
COUNTER_INITIAL: Final = 5
COUNTER_MAX: Final = 255

# The number of miniature caches. A byte has one bit for each.
CACHES: Final = 8
