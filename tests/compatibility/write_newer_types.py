"""Writes the fixtures of `tests/compatibility/<commit>/` that have the values of `newer_types.py`.

    .venv/bin/python -m tests.compatibility.write_newer_types ../old/.venv/bin

The argument is the directory with the programs of the release. Each fixture has `expected.json`, with what
the running server of that release returned when it wrote the files.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from testbed.process_cluster import AT_ONCE, address, ask, cluster
from testbed.processes import ServerProcess, free_port, redis_process, until
from testbed.reference_servers import reference_program
from tests.compatibility import newer_types
from tests.compatibility.write_backups import QUIET_S, give_to_owners, record
from tests.compatibility.write_files import Words, give, wait


class Release:
    """The programs of one release, and the directory of its fixtures."""

    def __init__(self, programs: Path) -> None:
        # PYTHONPATH leads to today's sources.
        self.server_command = ["env", "-u", "PYTHONPATH", str(programs / "redoubt-server")]
        self.backup_command = ["env", "-u", "PYTHONPATH", str(programs / "redoubt-backup")]
        version = subprocess.check_output([*self.server_command, "--version"], text=True)
        self.commit = re.findall(r"sha=(\w+)", version)[0]

    def place(self, name: str) -> Path:
        folder = Path(__file__).parent / self.commit / name
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        return folder

    @contextmanager
    def server(self, *words: str) -> Iterator[ServerProcess]:
        server = ServerProcess(self.server_command, (*AT_ONCE, *words), free_port())
        try:
            yield server
        finally:
            server.clean()


def fill(servers: list[ServerProcess], definitions: Iterator[Words], writes: Iterator[Words]) -> None:
    with closing(servers[0].connect()) as client:
        give(client, definitions)
        if len(servers) == 1:
            give(client, writes)
    give_to_owners(servers, writes)


def fill_first(servers: list[ServerProcess]) -> None:
    fill(servers, newer_types.first_definitions(), newer_types.first_writes())


def fill_later(servers: list[ServerProcess]) -> None:
    fill(servers, newer_types.later_definitions(), newer_types.later_writes())


def write_files(release: Release, name: str, *words: str) -> None:
    """Leave an RDB file, or an AOF with a base file and later commands."""
    folder = release.place(name)
    with release.server("--dir", str(folder), *words) as server:
        fill_first([server])
        if words:
            ask(server, "BGREWRITEAOF")
            wait(server.connect(), "aof_rewrites:1")
        fill_later([server])
        if not words:
            ask(server, "SAVE")
        record(folder, {"files": newer_types.reading([server])})
        assert server.terminate() == 0


def write_backup_and_archive(release: Release, topology: str, servers: list[ServerProcess]) -> None:
    fill_first(servers)
    source = ["--from", address(servers[0])]
    folder = release.place(f"archive-{topology}")
    (folder / "store").mkdir()
    expected = {}
    with subprocess.Popen(
        [*release.backup_command, "archive", "--store", folder / "store", *source]
    ) as archiver:
        try:
            until(lambda: list(folder.glob("store/*/manifest.json")), "an archive")
            for is_later in (False, True):
                if is_later:
                    fill_later(servers)
                time.sleep(QUIET_S)
                expected[datetime.now(UTC).isoformat(timespec="milliseconds")] = newer_types.reading(servers)
                time.sleep(QUIET_S)
        finally:
            archiver.terminate()
    assert archiver.returncode == 0
    record(folder, expected)
    folder = release.place(f"backup-{topology}")
    (folder / "store").mkdir()
    options = ["--store", str(folder / "store"), "--name", "nightly", *source]
    subprocess.run([*release.backup_command, "create", *options], check=True)
    record(folder, {"nightly": newer_types.reading(servers)})


def write_foreign_stream(release: Release) -> None:
    """Leave the files of a server that has loaded a short back length, and failed to trim the stream."""
    folder = release.place("foreign-stream")
    with redis_process(*AT_ONCE, program=reference_program("redis-8.8")) as redis:
        for number, data in enumerate([b"a", b"x" * 16378, b"c"], 1):
            ask(redis, "XADD", "events", f"1-{number}", "data", data, "type", "order", "user", 42)
        ask(redis, "SAVE")
        with release.server("--dir", redis.directory) as server:
            ask(server, "SAVE")
            shutil.copy(f"{redis.directory}/dump.rdb", folder / "loaded.rdb")
            with suppress(ConnectionError):
                ask(server, "XTRIM", "events", "MINID", "1-3")
            ask(server, "SAVE")
            shutil.copy(f"{redis.directory}/dump.rdb", folder / "trimmed.rdb")


def main() -> None:
    release = Release(Path(sys.argv[1]).absolute())
    write_files(release, "rdb")
    write_files(release, "aof", "--appendonly", "yes")
    write_files(release, "aof-of-commands", "--appendonly", "yes", "--aof-use-rdb-preamble", "no")
    with release.server() as server:
        write_backup_and_archive(release, "standalone", [server])
    with cluster(3, start=release.server) as servers:
        write_backup_and_archive(release, "cluster", servers)
    write_foreign_stream(release)


if __name__ == "__main__":
    main()
