"""Forked children: what they write, hold, and leave behind, however they end."""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.interfaces import ForkJob, ForkSave
from redoubt.resp.replies import encode_command
from redoubt.runtime.files.forking import REPORT_SECONDS, Children
from testbed.processes import PROCESS_TIMEOUT_S, Connection, ServerProcess, server_process, until
from tests.redoubt.runtime.blocked_save import blocked_save


class Job(ForkJob):
    """Writes the given pieces, and remembers what it is told."""

    def __init__(self, pieces: list[bytes], pause_s: float = 0.0) -> None:
        self.pieces = pieces
        self.pause_s = pause_s
        self.outcomes: list[str] = []
        self.told: list[int] = []
        self.fork_durations_us: list[int] = []
        self.pieces_written = 0

    def chunks(self) -> Iterator[bytes]:
        for piece in self.pieces:
            if piece == b"fail":
                raise ValueError("as asked")
            time.sleep(self.pause_s)
            self.pieces_written += 1
            yield piece

    def keys_written(self) -> int:
        return self.pieces_written

    def forked(self, duration_us: int) -> None:
        self.fork_durations_us.append(duration_us)

    def progressed(self, keys_written: int, private_bytes: int, now_ms: int) -> None:
        assert private_bytes > 0
        self.told.append(keys_written)

    def done(self, error: str, now_ms: int) -> None:
        self.outcomes.append(error)


async def until_done(job: Job) -> None:
    deadline = time.monotonic() + PROCESS_TIMEOUT_S
    while not job.outcomes:
        assert time.monotonic() < deadline
        await asyncio.sleep(0.005)


def run(job: Job, path: Path, disturb: object = None) -> Children:
    """Let a child work until the job has heard of its end."""

    async def work() -> Children:
        children = Children(asyncio.get_running_loop(), lambda: 7)
        children.begin(ForkSave(job, str(path), True), 7)
        if callable(disturb):
            (child,) = children.running.values()
            while not any(file.stat().st_size for file in path.parent.glob("*.temp-*")):
                await asyncio.sleep(0.005)
            disturb(child.pid)
        await until_done(job)
        return children

    return asyncio.run(work())


def test_a_child_writes_the_file_and_reports_success(tmp_path: Path) -> None:
    job = Job([b"one", b"two"])
    run(job, tmp_path / "file")
    assert (tmp_path / "file").read_bytes() == b"onetwo"
    assert job.outcomes == [""]
    assert job.told == [2]
    assert len(job.fork_durations_us) == 1
    assert os.listdir(tmp_path) == ["file"]
    assert job.pieces_written == 0  # that happened in the child


def test_a_child_reports_its_progress(tmp_path: Path) -> None:
    job = Job([b"x"] * 2, pause_s=REPORT_SECONDS + 0.01)
    run(job, tmp_path / "file")
    assert job.told == [1, 2, 2]  # after each piece, and at the end


def test_a_killed_child_is_a_failure_and_leaves_the_old_file(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"old")
    job = Job([b"new"] * 10_000, pause_s=0.01)
    run(job, tmp_path / "file", lambda pid: os.kill(pid, signal.SIGKILL))
    assert job.outcomes == ["terminated by signal 9"]
    assert (tmp_path / "file").read_bytes() == b"old"
    assert os.listdir(tmp_path) == ["file"]


def test_an_exception_in_the_child_is_reported(tmp_path: Path) -> None:
    job = Job([b"new", b"fail"])
    run(job, tmp_path / "file")
    assert job.outcomes == ["ValueError: as asked"]
    assert os.listdir(tmp_path) == []


def test_an_unwritable_path_fails_before_the_fork(tmp_path: Path) -> None:
    job = Job([b"new"])
    run(job, tmp_path / "missing" / "file")
    assert job.outcomes == ["No such file or directory"]
    assert job.fork_durations_us == []


@pytest.mark.parametrize("call", ["pipe", "fork"])
def test_a_failed_system_call_ends_the_save_without_a_file(tmp_path: Path, monkeypatch, call: str) -> None:
    def fail() -> None:
        raise OSError(errno.ENOMEM, "Cannot allocate memory")

    monkeypatch.setattr(os, call, fail)
    job = Job([b"new"])
    run(job, tmp_path / "file")
    assert job.outcomes == ["fork: Cannot allocate memory"]
    assert os.listdir(tmp_path) == []


def test_a_full_disk_is_reported_with_the_system_error() -> None:
    job = Job([b"x" * 100])
    path = Path("/dev/full")
    if not path.exists():
        pytest.skip("this system has no full device")

    async def work() -> None:
        children = Children(asyncio.get_running_loop(), lambda: 7)
        effect = ForkSave(job, "/dev/full")
        opened = os.open

        def open_full(*words: object) -> int:
            return opened("/dev/full", os.O_WRONLY)

        os.open = open_full  # type: ignore[assignment]
        try:
            children.begin(effect, 7)
        finally:
            os.open = opened
        await until_done(job)

    asyncio.run(work())
    assert job.outcomes == ["No space left on device"]


def test_a_cancelled_child_reports_nothing_and_does_not_affect_the_next_save(tmp_path: Path) -> None:
    async def work() -> tuple[Job, Job]:
        children = Children(asyncio.get_running_loop(), lambda: 7)
        first, second = Job([b"1"] * 10_000, pause_s=0.01), Job([b"2"])
        children.begin(ForkSave(first, str(tmp_path / "file")), 7)
        children.kill(str(tmp_path / "file"))
        children.begin(ForkSave(second, str(tmp_path / "file")), 7)
        await until_done(second)
        while children.running:
            await asyncio.sleep(0.005)
        return first, second

    first, second = asyncio.run(work())
    assert (first.outcomes, second.outcomes) == ([], [""])
    assert (tmp_path / "file").read_bytes() == b"2"
    assert os.listdir(tmp_path) == ["file"]


# With real servers.


def filled(server: ServerProcess, keys: int) -> Connection:
    client = server.connect()
    for number in range(0, keys, 1000):
        words = [word for each in range(number, number + 1000) for word in (f"key:{each}", f"value:{each}")]
        client.ask("MSET", *words)
    return client


def persistence(client: Connection) -> dict[bytes, bytes]:
    lines = client.ask("INFO", "persistence").splitlines() + client.ask("INFO", "stats").splitlines()
    return dict(line.split(b":", 1) for line in lines if b":" in line)


def settled(client: Connection) -> dict[bytes, bytes]:
    """Wait until the running save has ended. Return the INFO fields."""
    until(lambda: persistence(client)[b"rdb_bgsave_in_progress"] == b"0", "the save has ended")
    return persistence(client)


def has_sockets(process_id: int) -> bool:
    for name in os.listdir(f"/proc/{process_id}/fd"):
        try:
            if os.readlink(f"/proc/{process_id}/fd/{name}").startswith("socket:"):
                return True
        except FileNotFoundError:
            continue  # closed meanwhile
    return False


@pytest.mark.process
def test_a_forked_save_excludes_later_writes() -> None:
    with server_process("--snapshot-mode", "fork", "--enable-debug-command", "yes") as server:
        client = filled(server, 10_000)
        before = client.ask("DEBUG", "DIGEST")
        client.send(b"BGSAVE\r\nSET later 1\r\n")
        assert (client.read().text, client.read().text) == (b"Background saving started", b"OK")
        found = settled(client)
        assert found[b"rdb_last_bgsave_status"] == b"ok"
        assert found[b"total_forks"] == b"1"
        assert int(found[b"latest_fork_usec"]) > 0
        assert int(found[b"rdb_last_cow_size"]) > 100_000
        assert found[b"rdb_changes_since_last_save"] == b"1"
        client.ask("DEBUG", "RELOAD", "NOSAVE")
        assert client.ask("DEBUG", "DIGEST") == before


@pytest.mark.process
def test_a_killed_child_is_a_failed_save_and_modes_change_live() -> None:
    with server_process("--snapshot-mode", "fork") as server:
        client = server.connect()
        with blocked_save(server) as child:
            assert not has_sockets(child)  # the child closes the sockets of its parent before it writes
            os.kill(child, signal.SIGKILL)
            assert settled(client)[b"rdb_last_bgsave_status"] == b"err"
        assert not os.path.exists(f"{server.directory}/dump.rdb")
        client.ask("CONFIG", "SET", "snapshot-mode", "forkless")
        client.ask("BGSAVE")
        found = settled(client)
        assert (found[b"rdb_last_bgsave_status"], found[b"total_forks"]) == (b"ok", b"1")
        assert [name for name in os.listdir(server.directory) if "temp" in name] == []


@pytest.mark.process
@pytest.mark.parametrize("how", ["SAVE", "NOSAVE"])
def test_a_shutdown_kills_the_child(how: str) -> None:
    with server_process("--snapshot-mode", "fork") as server, blocked_save(server) as child:
        client = server.connect()
        client.send(encode_command([b"SHUTDOWN", how.encode()]))
        server.process.wait(PROCESS_TIMEOUT_S)
        until(lambda: not Path(f"/proc/{child}").exists(), "the child has exited")
        assert os.listdir(server.directory).count("dump.rdb") == (how == "SAVE")
        assert [name for name in os.listdir(server.directory) if "temp" in name] == []


@pytest.mark.parametrize("steps", [1, 2], ids=["after its exit", "before its rename"])
def test_a_finished_child_that_is_cancelled_leaves_the_newer_file(tmp_path: Path, steps: int) -> None:
    job, path = Job([b"old"]), tmp_path / "dump.rdb"

    async def work() -> None:
        loop, calls = asyncio.get_running_loop(), []
        children = Children(loop, lambda: 7)

        def cancel_and_save() -> None:
            children.kill(str(path))
            path.write_bytes(b"newer")

        async def in_thread(_, function, *arguments):
            calls.append(function)
            if len(calls) == steps == 2:
                cancel_and_save()
            result = function(*arguments)
            if len(calls) == steps == 1:
                cancel_and_save()
            return result

        loop.run_in_executor = in_thread
        children.begin(ForkSave(job, str(path), True), 7)
        while not calls:
            await asyncio.sleep(0.005)
        assert not children.running

    asyncio.run(work())
    assert (job.outcomes, [file.read_bytes() for file in tmp_path.iterdir()]) == ([], [b"newer"])


def test_a_signal_to_a_new_child_does_not_reach_the_parent(tmp_path: Path) -> None:
    job, received, is_armed = Job([b"data"]), [], [True]
    os.register_at_fork(after_in_child=lambda: is_armed and os.kill(os.getpid(), signal.SIGTERM))

    async def work() -> None:
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, received.append, "SIGTERM")
        try:
            Children(loop, lambda: 7).begin(ForkSave(job, str(tmp_path / "dump.rdb"), True), 7)
        finally:
            is_armed.clear()
        await until_done(job)

    asyncio.run(work())
    assert (job.outcomes, received) == (["terminated by signal 15"], [])
