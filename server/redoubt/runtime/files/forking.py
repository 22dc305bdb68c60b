"""Starts, monitors, reaps and kills the child processes that write snapshots.

A child keeps only its output file, a pipe to the parent and the standard streams. It resets the signal
handlers, never returns to the caller, and ends with `_exit`. Garbage collection is disabled, because it would
touch every object. The child reports its key count and its copy-on-write size through the pipe.

The parent renames the file after a successful exit. A child that is killed or orphaned therefore leaves the
old file in place. Sources: Redis `src/server.c` (redisFork), `src/childinfo.c`, fork(2).
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import signal
import time
from collections.abc import Callable
from typing import Final

from redoubt.interfaces import ForkJob, ForkSave
from redoubt.persist.dump.background import CANCELLED
from redoubt.runtime.files import disk

log = logging.getLogger("redoubt")

# Counting private pages walks the page tables, which takes some milliseconds per GiB.
REPORT_SECONDS: Final = 1.0
PIPE_BYTES: Final = 4096
FIRST_DESCRIPTOR: Final = 3
DESCRIPTORS_MAX: Final = 1 << 20
NEWLINE: Final = "\n"
WRITTEN: Final = b"written"
PROGRESS: Final = b"progress"
HANDLED_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGINT)


class Child:
    """The parent's record of a child process."""

    def __init__(self, pid: int, pipe: int, job: ForkJob, path: str, temporary: str) -> None:
        self.pid = pid
        self.pipe = pipe
        self.job = job
        self.path = path
        self.temporary = temporary
        self.partial_line = b""
        self.error = ""
        self.has_written = False
        self.is_killed = False
        self.is_renaming = False


class Children:
    """The running child processes."""

    def __init__(self, loop: asyncio.AbstractEventLoop, begin_iteration: Callable[[], int]) -> None:
        self.loop = loop
        # Called before a job is notified. Returns the iteration's clock reading.
        self.begin_iteration = begin_iteration
        # Called in each child before it writes.
        self.on_fork: Callable[[], None] = do_nothing
        self.running: dict[int, Child] = {}  # by pid
        self.begun = 0
        self.tasks: set[asyncio.Task[None]] = set()

    def begin(self, effect: ForkSave, now_ms: int) -> None:
        """Fork a child, or report the error to the job immediately."""
        # Use a unique name, because the file of a recently killed child may not be removed yet.
        self.begun += 1
        temporary = f"{disk.temporary_path(effect.path)}-{self.begun}"
        began = time.perf_counter_ns()
        try:
            output = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644)
        except OSError as error:
            effect.job.done(disk.error_text(error), now_ms)
            return
        descriptors = [output]
        # Keep both processes' collectors away from existing objects, which would unshare their pages.
        gc.freeze()
        try:
            reading, writing = os.pipe()
            descriptors += [reading, writing]
            pid = fork_with_blocked_signals()
        except OSError as error:
            for descriptor in descriptors:
                os.close(descriptor)
            disk.remove(temporary)
            effect.job.done(f"fork: {disk.error_text(error)}", now_ms)
            return
        if pid == 0:
            write_and_exit(effect, output, writing, self.on_fork)
        os.close(output)
        os.close(writing)
        os.set_blocking(reading, False)
        effect.job.forked((time.perf_counter_ns() - began) // 1000)
        child = Child(pid, reading, effect.job, effect.path, temporary)
        self.running[pid] = child
        self.loop.add_reader(reading, self.listen, child)
        log.info("Background saving started by pid %d", pid)

    def kill(self, path: str) -> None:
        """Kill any child that writes `path`. Its job is not notified."""
        for child in self.running.values():
            if child.path == path and not child.is_killed:
                child.is_killed = True
                if child.is_renaming:
                    disk.remove(child.temporary)  # A late rename would replace the result of a newer save.
                else:
                    os.kill(child.pid, signal.SIGKILL)

    def kill_all(self) -> None:
        """Kill all children at exit, because their files would never be renamed. Init reaps the children."""
        for child in list(self.running.values()):
            self.kill(child.path)
            disk.remove(child.temporary)

    def listen(self, child: Child) -> None:
        """Read a child's reports. EOF on the pipe means that the child has exited."""
        try:
            data = os.read(child.pipe, PIPE_BYTES)
        except BlockingIOError:
            return
        if not data:
            self.loop.remove_reader(child.pipe)
            os.close(child.pipe)
            task = self.loop.create_task(self.reap(child))
            self.tasks.add(task)
            task.add_done_callback(self.tasks.discard)
            return
        *lines, child.partial_line = (child.partial_line + data).split(b"\n")
        now_ms = self.begin_iteration()
        for line in lines:
            word, _, rest = line.partition(b" ")
            if word in (PROGRESS, WRITTEN):
                keys, _, private = rest.partition(b" ")
                if not child.is_killed:
                    child.job.progressed(int(keys), int(private), now_ms)
                child.has_written = word == WRITTEN
            else:
                child.error = rest.decode("utf-8", "replace")

    async def reap(self, child: Child) -> None:
        """Wait for a child in a thread, rename its file, and notify the job."""
        await self.loop.run_in_executor(None, wait_for_exit, child.pid)
        _, status = os.waitpid(child.pid, 0)
        error = child.error
        if os.WIFSIGNALED(status):
            killer = os.WTERMSIG(status)
            error = CANCELLED if killer == signal.SIGUSR1 else f"terminated by signal {killer}"
        elif not error and (status != 0 or not child.has_written):
            error = f"the child process exited with status {os.waitstatus_to_exitcode(status)}"
        if child.is_killed or error:
            disk.remove(child.temporary)
        else:
            child.is_renaming = True
            error = await self.loop.run_in_executor(None, disk.rename_durably, child.temporary, child.path)
        del self.running[child.pid]
        if not child.is_killed:
            child.job.done(error, self.begin_iteration())


def fork_with_blocked_signals() -> int:
    """Fork. Until `detach_from_parent`, the child's handlers would pass its signals to the parent's loop."""
    pid, before = -1, signal.pthread_sigmask(signal.SIG_BLOCK, HANDLED_SIGNALS)
    try:
        pid = os.fork()
    finally:
        if pid != 0:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)
    return pid


def wait_for_exit(pid: int) -> None:
    """Wait for a child in a thread. The child stays a zombie, so that `kill` can still use its pid."""
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


def do_nothing() -> None:
    """Serve as the default `on_fork` callback."""


def write_and_exit(effect: ForkSave, output: int, pipe: int, on_fork: Callable[[], None]) -> None:
    """Run the child: write the file, report the outcome, and exit."""
    code = 1
    try:
        gc.disable()
        detach_from_parent(output, pipe)
        on_fork()
        write(effect, output, pipe)
        code = 0
    except OSError as error:
        report(pipe, "error", disk.error_text(error))
    except BaseException as unexpected:
        # No exception may propagate into the parent's event loop.
        report(pipe, "error", f"{type(unexpected).__name__}: {unexpected}")
    finally:
        os._exit(code)


def detach_from_parent(output: int, pipe: int) -> None:
    """Reset the signal handlers and close the inherited descriptors."""
    signal.set_wakeup_fd(-1)
    for number in HANDLED_SIGNALS:
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # a terminal sends SIGINT to the whole process group
    signal.pthread_sigmask(signal.SIG_UNBLOCK, HANDLED_SIGNALS)
    first = FIRST_DESCRIPTOR
    for kept in sorted((output, pipe)):
        os.closerange(first, kept)
        first = kept + 1
    os.closerange(first, DESCRIPTORS_MAX)


def write(effect: ForkSave, output: int, pipe: int) -> None:
    """Write and fsync the file, reporting progress. Raise OSError on failure."""
    parent = os.getppid()
    reported = time.monotonic()
    unsynced_bytes = 0
    job = effect.job
    for chunk in job.chunks():
        write_all(output, chunk)
        unsynced_bytes += len(chunk)
        if effect.syncs_early and unsynced_bytes >= disk.UNSYNCED_BYTES_MAX:
            os.fdatasync(output)
            unsynced_bytes = 0
        if time.monotonic() - reported >= REPORT_SECONDS:
            reported = time.monotonic()
            if os.getppid() != parent:
                raise OSError("the parent process has exited")
            report(pipe, "progress", f"{job.keys_written()} {private_bytes()}")
    os.fsync(output)
    os.close(output)
    report(pipe, "written", f"{job.keys_written()} {private_bytes()}")


def write_all(output: int, data: bytes) -> None:
    """Write all of `data`, or raise OSError."""
    view = memoryview(data)
    while view:
        written = os.write(output, view)  # not inside the slice: mypyc would evaluate it twice
        view = view[written:]


def report(pipe: int, word: str, rest: str) -> None:
    """Send one line to the parent, if the parent is still running."""
    try:
        os.write(pipe, f"{word} {rest.replace(NEWLINE, ' ')}\n".encode())
    except OSError:
        pass


def private_bytes() -> int:
    """Return this process's private dirty memory, or 0 if the kernel does not report it."""
    try:
        with open("/proc/self/smaps_rollup", encoding="ascii") as file:
            for line in file:
                if line.startswith("Private_Dirty:"):
                    return int(line.split()[1]) * 1024
    except OSError:
        pass
    return 0
