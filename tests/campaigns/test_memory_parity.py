"""The parity check covers the command table, and notices each kind of failure."""

from __future__ import annotations

from dataclasses import replace

import pytest

from campaigns.memory.parity.sources import AFTER, BEFORE, FIRST
from campaigns.memory.parity.verdict import DISCONNECTED, Contents, Outcome, failure_of
from campaigns.memory.parity.workloads import uncovered_commands

LIMIT = 100
DONE = Outcome(reply=1, error="", peaks_bytes=(84, 60))
NEAR_LIMIT = replace(DONE, peaks_bytes=(60, 85))
REFUSED = replace(DONE, error="EXECABORT Transaction discarded because of: OOM the reply does not fit")
STOPPED = replace(DONE, error="OOM the script was stopped after it had written", stopped_units=1)
OLD = {FIRST: 1, BEFORE: 0, AFTER: 0}
PARTIAL = {FIRST: 1, BEFORE: 1, AFTER: 0}
NEW = {FIRST: 2, BEFORE: 1, AFTER: 1}


def test_every_core_command_whose_memory_grows_with_its_data_has_a_workload():
    assert uncovered_commands() == set()


@pytest.mark.parametrize(
    ("redis", "redoubt", "data"),
    [(DONE, DONE, NEW), (REFUSED, DONE, PARTIAL), (NEAR_LIMIT, REFUSED, OLD), (NEAR_LIMIT, STOPPED, PARTIAL)],
)
def test_equal_results_and_clean_refusals_near_the_limit_pass(redis, redoubt, data):
    assert failure_of(redis, redoubt, Contents(OLD, NEW, data, data), LIMIT) == ""


@pytest.mark.parametrize(
    ("redis", "redoubt", "master", "replica", "failure"),
    [
        (DONE, REFUSED, OLD, OLD, "refused what Redis completes"),
        (DONE, STOPPED, PARTIAL, PARTIAL, "refused what Redis completes"),
        (NEAR_LIMIT, replace(DONE, reply=2), NEW, NEW, "the reply differs"),
        (DONE, DONE, PARTIAL, PARTIAL, "the data differs"),
        (DONE, DONE, NEW, OLD, "the replica differs"),
        (REFUSED, REFUSED, PARTIAL, PARTIAL, "a refusal changed {p}before"),
        (REFUSED, replace(DONE, error=DISCONNECTED), NEW, NEW, "a refusal changed"),
        (REFUSED, STOPPED, NEW, NEW, "ran a later command"),
        (REFUSED, replace(STOPPED, stopped_units=0), PARTIAL, PARTIAL, "did not count"),
        (replace(DONE, error="ERR syntax error"), DONE, NEW, NEW, "Redis returned an unexpected error"),
    ],
)
def test_a_broken_rule_fails(redis, redoubt, master, replica, failure):
    assert failure in failure_of(redis, redoubt, Contents(OLD, NEW, master, replica), LIMIT)
