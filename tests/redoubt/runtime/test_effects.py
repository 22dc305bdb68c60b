"""An effect that fails unexpectedly neither drops other effects nor leaves a hole in a file."""

from __future__ import annotations

import asyncio
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
import uvloop

from redoubt.config.config import Config
from redoubt.interfaces import AppendFile, CloseFile, Exit, FileJob, SaveFile, WriteFile
from redoubt.node import Node
from redoubt.runtime.clock import Clock
from redoubt.runtime.loop import Runtime


class Results(FileJob):
    def __init__(self) -> None:
        self.errors = []

    def done(self, error: str, now_ms: int) -> None:
        self.errors.append(error)


class Faulty(FileJob):
    def done(self, error: str, now_ms: int) -> None:
        raise RuntimeError("a bug")


@pytest.fixture
def runtime():
    with closing(uvloop.new_event_loop()) as loop:
        clock = Clock()
        yield Runtime(Node(Config(), Random(1), clock.now_ms()), loop, clock)


@pytest.mark.parametrize("method", ["perform_effects", "perform_pending"])
def test_the_effects_after_a_failed_one_are_performed(runtime: Runtime, tmp_path: Path, method: str) -> None:
    job, log = Results(), str(tmp_path / "log")
    runtime.node.state.effects += [
        SaveFile(Faulty(), str(tmp_path / "first"), [b"1"]),
        AppendFile(job, log, 0, [b"a write"], True),
        CloseFile(job, log),
        Exit(3),
    ]
    getattr(runtime, method)()
    assert (job.errors, runtime.exit_code, runtime.node.state.faults.count) == (["", ""], 3, 1)
    assert Path(log).read_bytes() == b"a write"


@pytest.mark.parametrize("kind", [WriteFile, AppendFile])
def test_a_job_learns_of_any_failure_to_write(runtime: Runtime, tmp_path: Path, kind: type) -> None:
    job, path = Results(), tmp_path / "file"
    path.write_bytes(b"old")
    chunks = [None]  # Writing this raises something other than OSError, as a failed allocation does.
    rest = (chunks, False) if kind is WriteFile else (3, chunks, False)
    runtime.node.state.effects.append(kind(job, str(path), *rest))
    runtime.perform_effects()
    runtime.files.thread.wait()
    runtime.loop.run_until_complete(asyncio.sleep(0))
    assert job.errors == ["internal error (TypeError)"]
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"old"}
