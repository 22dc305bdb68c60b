"""Compare the trials of one library on Redoubt and on Redis.

A producer with its own user cannot take the workers' room, so Redoubt must lose no job at all.

A producer that shares its IP address and its user with a worker takes a part of that room. The verdict then
compares the numbers of lost jobs, however many each server has accepted. Jobs are lost in bursts, so Redoubt
fails only if each of its trials is worse than each trial of Redis. With four rounds, that happens to equal
servers in one of 495 comparisons.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import chain
from typing import Final

from campaigns.full_queues.trial import Outcome, Trials

# A trial proves nothing unless the server stayed full and held jobs.
FULLNESS_MIN: Final = 0.98
REFUSED_MIN: Final = 50
ACCEPTED_MIN: Final = 50
STEPS_MIN: Final = 50
ERRORS_MAX: Final = 3.0  # Standard errors. A difference of a few jobs stays below that.


def failure(trials: Trials) -> str:
    """Return why the trials fail, or ""."""
    for one in chain(*trials):
        if one.fullness < FULLNESS_MIN or one.refused < REFUSED_MIN or one.accepted < ACCEPTED_MIN:
            return f"the queue did not keep a server full: {one}"
    if any(one.steps_while_full < STEPS_MIN for one in trials.separate_users):
        return "the worker stalls on Redoubt, although the producer has its own user"
    if totals(trials.separate_users)[0]:
        return "Redoubt loses jobs, although the producer has its own user"
    is_always_worse = min(one.lost for one in trials.one_user) > max(one.lost for one in trials.redis)
    if is_always_worse and _is_significant(trials.one_user, trials.redis):
        return "Redoubt loses more jobs than Redis"
    return ""


def totals(outcomes: Sequence[Outcome]) -> tuple[int, int]:
    """Return the lost jobs and the accepted jobs."""
    return sum(one.lost for one in outcomes), sum(one.accepted for one in outcomes)


def _is_significant(redoubt: Sequence[Outcome], redis: Sequence[Outcome]) -> bool:
    """Apply a one-sided test of two Poisson rates, the lost jobs per trial."""
    (lost, _), (other_lost, _) = totals(redoubt), totals(redis)
    pooled = (lost + other_lost) / (len(redoubt) + len(redis))
    error = math.sqrt(pooled * (1 / len(redoubt) + 1 / len(redis)))
    return lost / len(redoubt) - other_lost / len(redis) > ERRORS_MAX * error
