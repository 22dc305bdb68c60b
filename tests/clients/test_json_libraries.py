"""Redis OM and LangChain's cache, unmodified, on each topology."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from testbed.processes import WAIT_S_MAX
from tests.clients.packages import python_of_json_clients

PROGRAM = Path(__file__).with_name("json_libraries.py")


@pytest.mark.proof
@pytest.mark.process
@pytest.mark.parametrize("where", ["replicated", "shards"])
def test_models_and_cached_answers_are_stored_as_json(words: list[str]) -> None:
    command = [python_of_json_clients(), str(PROGRAM), *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S_MAX)
    assert done.stdout == "both libraries work\n", done.stderr
