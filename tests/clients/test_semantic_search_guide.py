"""The semantic search example prints what the guide says, with the real model on three shards."""

from __future__ import annotations

import os
import re
import shlex
import subprocess

import pytest

from testbed.client_libraries import python_with
from testbed.pods.profile import NO_FAILURE_DETECTION, PASSWORD, pod_profile
from testbed.pods.shard import running_cluster
from testbed.process_cluster import HOST
from tests.test_tidy import ROOT

pytestmark = [pytest.mark.process, pytest.mark.proof]  # The test downloads the model.


def test_the_example_runs_as_printed():
    page = (ROOT / "docs/how-to/semantic-search.md").read_text()
    blocks = dict(re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL))
    python = python_with(*shlex.split(blocks["sh"].removeprefix("pip install")))
    with running_cluster(pod_profile(overrides=NO_FAILURE_DETECTION)) as shards:
        variables = os.environ | {
            "REDIS_HOST": HOST,
            "REDIS_PORT": str(shards[0].master.port),
            "REDIS_PASSWORD": PASSWORD,
        }
        printed = subprocess.check_output([python, "-c", blocks["python"]], env=variables, text=True)
        assert printed == blocks["text"]
        assert [shard.master.client.ask("DBSIZE") for shard in shards] == [0, 0, 0]
