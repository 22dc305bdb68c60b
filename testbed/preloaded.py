"""Starts Redoubt's programs from a fork server that has already imported them.

A new interpreter spends 0.3 s of CPU time on imports, which is more than most tests need for their work. A
preloaded program is still a real process with its own arguments, environment, signals and exit code.

Use `testbed.processes` or `subprocess` instead to test start-up, memory use or the process title.
"""

from __future__ import annotations

import faulthandler
import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import weakref
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Final

from testbed import native_loader
from testbed.processes import WAIT_S_MAX, ServerProcess, environment, redis_process, server_command

# Each of these modules has a function `main` that returns the exit code.
SERVER: Final = "redoubt.main"
CLI: Final = "redoubt.cli"
BACKUP: Final = "redoubt.backup.program"
FOLLOW: Final = "redoubt.follow.program"

DUMP_STACKS: Final = signal.SIGUSR2
"""A preloaded program prints its stacks at this signal, and then exits."""

_CONTEXT: Final = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload([SERVER, "redoubt.cli.program", BACKUP, FOLLOW, __name__])


class Program:
    """A running program, with the methods of `subprocess.Popen` that tests need."""

    def __init__(
        self,
        module: str,
        words: Sequence[object],
        env: Mapping[str, str] | None = None,
        paths: Sequence[str | Path] = (),
        leads_group: bool = False,
    ) -> None:
        """Start the program, in a new process group if `leads_group` is set.

        The program appends its standard output and standard error to the two `paths`, or to temporary files.
        """
        self.args = [module, *map(str, words)]
        if not paths:
            directory = tempfile.mkdtemp(prefix="redoubt-output-")
            weakref.finalize(self, shutil.rmtree, directory)
            paths = [Path(directory, name) for name in ("stdout", "stderr")]
        self._paths = [Path(path) for path in paths]
        for path in self._paths:
            path.touch()
        arguments = (self.args, environment() if env is None else dict(env), self._paths, leads_group)
        self._process = _CONTEXT.Process(target=_main, args=arguments, daemon=True)
        self._process.start()
        assert self._process.pid is not None
        self.pid: int = self._process.pid

    @property
    def returncode(self) -> int | None:
        return self._process.exitcode

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout: float = WAIT_S_MAX) -> int:
        """Return the exit code. After the timeout, kill the program and raise TimeoutExpired.

        The exception's note has the program's standard error, which ends with the stack of each thread.
        """
        self._process.join(timeout)
        if self.returncode is None:
            self.send_signal(DUMP_STACKS)
            self._process.join(timeout)
            self.kill()
            error = subprocess.TimeoutExpired(self.args, timeout, *self.output())
            error.add_note(str(error.stderr))
            raise error
        return self.returncode

    def output(self) -> tuple[str, str]:
        """Return what the program has written to standard output and standard error so far."""
        output, errors = (path.read_text(errors="replace") for path in self._paths)
        return output, errors

    def communicate(self) -> tuple[str, str]:
        self.wait()
        return self.output()

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self._process.terminate()

    def kill(self) -> None:
        self._process.kill()


def run(
    module: str, *words: object, env: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program until it exits."""
    program = Program(module, words, env)
    return subprocess.CompletedProcess(program.args, program.wait(), *program.output())


class PreloadedServer(ServerProcess):
    """A server that the fork server starts."""

    def spawn(self) -> None:
        self.process = Program(SERVER, self.command, paths=[self.log_path] * 2)  # type: ignore[assignment]


@contextmanager
def server_process(*words: str, port: int = 0) -> Iterator[ServerProcess]:
    """Run a server with these directives."""
    with PreloadedServer([], words, port) as server:
        yield server


SERVERS: Final = {"redoubt": server_process, "redis": redis_process}


def _main(args: list[str], variables: dict[str, str], paths: list[Path], leads_group: bool) -> None:
    if leads_group:
        os.setpgid(0, 0)
    for number, path in enumerate(paths, start=1):
        with open(path, "ab") as file:
            os.dup2(file.fileno(), number)
    sys.stdout, sys.stderr = (os.fdopen(number, "w", buffering=1, closefd=False) for number in (1, 2))
    # The test run itself may ignore SIGINT, as a background job does.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    faulthandler.register(DUMP_STACKS, chain=True)
    os.environ.clear()
    os.environ.update(variables)
    time.tzset()
    server = server_command()
    is_preloaded = Path(server[0]).parent == Path(sys.executable).parent and not native_loader.active()
    if args[0] == SERVER and not is_preloaded:  # The tests selected a different build.
        os.execv(server[0], [*server, *args[1:]])
    sys.argv = args
    sys.exit(import_module(args[0]).main())
