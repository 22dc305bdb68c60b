"""Packet loss and CPU throttling with real processes and the kernel's TCP. See `lossy_shard.py`."""

import json
import os
import subprocess
import sys

import pytest

from testbed.processes import ROOT

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="network faults need root"),
]


def outcome(*words):
    if subprocess.run(["unshare", "--net", "true"], check=False).returncode:
        pytest.skip("this machine allows no network namespace")
    command = [sys.executable, "-m", "tests.redoubt.cluster.lossy_shard", *words]
    return json.loads(subprocess.check_output(command, cwd=ROOT))


@pytest.mark.parametrize(
    "words", [(), pytest.param(("--members=3", "--synchronous"), marks=pytest.mark.proof)]
)
@pytest.mark.parametrize("fault", ["master", pytest.param("disk", marks=pytest.mark.proof)])
def test_a_sick_master_is_replaced_without_losing_a_write(fault, words):
    [found] = outcome(fault, "--until-change", "--seconds=240", *words)
    assert (len(found["master_changes_s"]), found["lost_writes"]) == (1, 0)


@pytest.mark.proof
@pytest.mark.parametrize("fault", ["replica", "all", "throttle"])
def test_another_fault_moves_no_master(fault):
    [found] = outcome(fault)
    assert (found["handovers"], bool(found["symptoms"])) == (0, fault != "throttle")


@pytest.mark.proof
@pytest.mark.parametrize("shards", [2, 4])
def test_sick_masters_are_replaced_although_the_election_needs_their_votes(shards):
    found = outcome("master", f"--shards={shards}", "--until-change", "--seconds=240")
    expected = [(int(at < shards / 2), 0) for at in range(shards)]
    assert [(len(one["master_changes_s"]), one["lost_writes"]) for one in found] == expected
