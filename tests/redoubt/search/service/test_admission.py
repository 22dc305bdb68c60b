"""A line of begun queries stays short after a congestion, but only for a while."""

from types import SimpleNamespace

import pytest

from redoubt.search.service.admission import RECOVERY_MS, Line


def refuses(line, now_ms, waited_ms, waiting=10, slices=1, timeout_ms=400):
    line.waiting.clear()
    line.waiting += [SimpleNamespace(is_done=False, slices=slices, queued_ms=now_ms - waited_ms)] * waiting
    return line.is_congested(SimpleNamespace(wait_ms_max=timeout_ms), now_ms)


def test_a_short_wait_is_refused_only_during_the_recovery():
    line = Line(16, 1)
    assert not refuses(line, 0, 50)
    assert refuses(line, 0, 101)
    assert refuses(line, RECOVERY_MS - 1, 50)
    assert not refuses(line, RECOVERY_MS, 50)


@pytest.mark.parametrize("case", [{"waiting": 3}, {"slices": 0}, {"timeout_ms": 800}, {"timeout_ms": 0}])
def test_the_recovery_spares_short_lines_new_queries_and_longer_timeouts(case):
    line = Line(16, 1)
    assert refuses(line, 0, 101)
    assert not refuses(line, 1, 50, **case)
