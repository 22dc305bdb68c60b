"""Django's cache, unmodified, on the Replicated topology."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from testbed.pods.profile import PASSWORD
from testbed.processes import WAIT_S_MAX
from tests.clients.packages import python_of_clients

PROGRAM = Path(__file__).resolve().parent / "django_cache.py"


@pytest.mark.process
@pytest.mark.parametrize("where", ["replicated"])
def test_django_keeps_values_in_a_database_of_its_own(words: list[str]) -> None:
    command = [python_of_clients(), str(PROGRAM), f"redis://:{PASSWORD}@127.0.0.1:{words[0]}/2"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S_MAX)
    assert done.stdout == "the cache works\n", done.stderr
