"""A container's first process gets only the signals that it handles."""

import signal
import subprocess
import sys

import pytest

# The import of the server stands for any moment before the event loop has its handlers.
STARTING = """
import os, signal, sys
from redoubt import launch
pid, os.getpid = os.getpid(), lambda: int(sys.argv[1])
launch.import_module = lambda _: os.kill(pid, signal.SIGTERM) or signal.pause()
launch.server()
"""


@pytest.mark.parametrize(("pid", "code"), [(1, 128 + signal.SIGTERM), (2, -signal.SIGTERM)])
def test_only_the_first_process_needs_a_handler_to_stop_during_its_start(pid: int, code: int) -> None:
    assert subprocess.run([sys.executable, "-c", STARTING, str(pid)], timeout=60).returncode == code
