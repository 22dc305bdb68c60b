"""The queue libraries, each with a program in `programs/` that runs in one of three roles.

- `producer` adds jobs for ever. The jobs take turns: one fails once, one has two steps, and one is scheduled.
- `worker` runs the jobs.
- `recovery` is a worker that first takes back abandoned jobs, as the library does after its timeouts.

A program appends `accepted`, `refused`, `ran` or `completed` and a job's number to the file `events`.
Apart from the retries of a job and their delay of one second, the producer and the worker use the defaults.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

from testbed.client_libraries import node_path_with, python_with, ruby_with
from testbed.utilities import program

PROGRAMS: Final = Path(__file__).parent / "programs"
PYTHON_PACKAGES: Final = ("celery[redis]==5.7.0", "rq==3.1.0")
NODE_PACKAGES: Final = ("bullmq@5.81.6", "ioredis@5.11.1")
NAMES: Final = ("Sidekiq", "Celery", "BullMQ", "RQ")


class Library(NamedTuple):
    """How to start a program. The role and the server's URL follow the command."""

    command: list[str]
    variables: dict[str, str]


def installed(name: str) -> Library:
    """Install a library at its first use."""
    if name == "Sidekiq":
        ruby, variables = ruby_with("ruby-sidekiq")
        return Library([ruby, str(PROGRAMS / "sidekiq_queue.rb")], variables)
    if name == "BullMQ":
        variables = {"NODE_PATH": node_path_with(*NODE_PACKAGES)}
        return Library([program("node"), str(PROGRAMS / "bullmq_queue.js")], variables)
    return Library([python_with(*PYTHON_PACKAGES), str(PROGRAMS / "python_queues.py"), name.lower()], {})
