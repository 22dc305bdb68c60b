"""A signal stops the archiver and the follower, wherever it interrupts their main thread."""

import signal
import subprocess
import sys

from testbed.processes import WAIT_S_MAX, environment

# The trace function raises the signal at one line of `Event.wait`, and each round takes the next line.
SIGNAL_AT_EACH_LINE = """
import itertools, signal, sys, threading
from redoubt.toolkit.transfer.stop_signals import set_on_signals

for chosen in itertools.count():
    event, lines = threading.Event(), itertools.count()
    set_on_signals(event, [signal.SIGTERM])

    def trace(frame, kind, argument):
        if kind == "line" and next(lines) == chosen:
            signal.raise_signal(signal.SIGTERM)
        return trace

    sys.settrace(trace)
    event.wait(0.001)
    sys.settrace(None)
    if next(lines) <= chosen:
        break
    event.wait()
print(chosen)
"""
TWO_SIGNALS = """
import signal, sys, threading
from redoubt.toolkit.transfer.stop_signals import set_on_signals

event = threading.Event()
set_on_signals(event, [signal.SIGTERM], repeat_kills=sys.argv[1] == "True")
signal.raise_signal(signal.SIGTERM)
print(event.wait(), flush=True)
signal.raise_signal(signal.SIGTERM)
"""


def run(script: str, *words: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", script, *map(str, words)]
    return subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=WAIT_S_MAX)


def test_a_signal_at_any_line_of_a_wait_sets_the_event() -> None:
    done = run(SIGNAL_AT_EACH_LINE)
    assert done.returncode == 0, done.stderr
    assert int(done.stdout) > 10


def test_a_repeated_signal_ends_the_process_only_on_request() -> None:
    results = [run(TWO_SIGNALS, repeat_kills) for repeat_kills in (False, True)]
    assert [(one.stdout, one.returncode) for one in results] == [("True\n", 0), ("True\n", -signal.SIGTERM)]
