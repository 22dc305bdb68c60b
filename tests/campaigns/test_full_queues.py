"""The verdict of the campaign `full-queues` fails for a loss, and for a trial that proves nothing."""

from dataclasses import replace

import pytest

from campaigns.full_queues.trial import Outcome, Trials
from campaigns.full_queues.verdict import failure

GOOD = Outcome(accepted=500, lost=0, refused=1_000, steps_while_full=300, worker_restarts=0, fullness=1.0)


def losing(*counts):
    return [replace(GOOD, lost=one) for one in counts]


@pytest.mark.parametrize(
    ("separate_users", "one_user", "redis", "fails"),
    [
        ((0, 0), (0, 0), (0, 0), False),
        ((0, 1), (0, 0), (100, 100), True),
        ((0, 0), (2, 3), (1, 1), False),
        ((0, 0), (12, 15), (1, 1), True),
        ((0, 0), (110, 200), (60, 120), False),
        ((0, 0), (130, 200), (60, 120), True),
    ],
)
def test_a_loss_fails_unless_redis_loses_about_as_much(separate_users, one_user, redis, fails):
    assert bool(failure(Trials(losing(*separate_users), losing(*one_user), losing(*redis)))) == fails


def test_more_accepted_jobs_excuse_no_loss():
    assert failure(Trials([GOOD], [replace(GOOD, accepted=1_250, lost=140)], losing(52, 58)))


@pytest.mark.parametrize("flaw", [{"fullness": 0.9}, {"refused": 1}, {"accepted": 4}])
@pytest.mark.parametrize("place", Trials._fields)
def test_a_server_that_no_queue_has_filled_fails(flaw, place):
    assert failure(Trials([GOOD], [GOOD], [GOOD])._replace(**{place: [GOOD, replace(GOOD, **flaw)]}))


@pytest.mark.parametrize("place", Trials._fields)
def test_only_a_worker_with_its_own_user_must_not_stall(place):
    trials = Trials([GOOD], [GOOD], [GOOD])._replace(**{place: [replace(GOOD, steps_while_full=1)]})
    assert bool(failure(trials)) == (place == "separate_users")
