"""The parity check covers the command table, and notices each kind of failure."""

from __future__ import annotations

import subprocess
from dataclasses import replace

import pytest

from campaigns.memory.parity.cases import FIXED_CASES
from campaigns.memory.parity.check import run_cases
from campaigns.memory.parity.sources import AFTER, BEFORE, FIRST
from campaigns.memory.parity.verdict import DISCONNECTED, Contents, Outcome, failure_of
from campaigns.memory.parity.workloads import uncovered_commands
from testbed.pods.profile import pod_profile

LIMIT = 100
DONE = Outcome(reply=1, error="", peaks_bytes=(84, 60))
NEAR_LIMIT = replace(DONE, peaks_bytes=(60, 85))
REFUSED = replace(DONE, error="EXECABORT Transaction discarded because of: OOM the reply does not fit")
STOPPED = replace(DONE, error="OOM the transaction was stopped after it had written", stopped_units=1)
TOO_LONG = replace(DONE, error="ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")
OLD = {FIRST: 1, BEFORE: 0, AFTER: 0}
PARTIAL = {FIRST: 1, BEFORE: 1, AFTER: 0}
NEW = {FIRST: 2, BEFORE: 1, AFTER: 1}


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(600)
def test_a_large_transaction_and_a_large_union_complete_as_on_redis():
    profile = pod_profile("replicated", limit_bytes=256 << 20)
    if b"build=compiled" not in subprocess.check_output([*profile.command, "--version"]):
        pytest.skip("only the compiled server packs its data")
    for result in run_cases(profile, [FIXED_CASES["drain-list"], FIXED_CASES["union"]]):
        assert result.redis is not None and not result.failure, str(result)


def test_every_core_command_whose_memory_grows_with_its_data_has_a_workload():
    assert uncovered_commands() == set()


@pytest.mark.parametrize(
    ("redis", "redoubt", "data"),
    [
        (DONE, DONE, NEW),
        (TOO_LONG, TOO_LONG, NEW),
        (REFUSED, DONE, PARTIAL),
        (NEAR_LIMIT, REFUSED, OLD),
        (NEAR_LIMIT, STOPPED, PARTIAL),
        (NEAR_LIMIT, replace(STOPPED, is_script=True), NEW),
    ],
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
        (TOO_LONG, TOO_LONG, PARTIAL, PARTIAL, "the data differs"),
        (DONE, TOO_LONG, NEW, NEW, "a refusal changed"),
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
