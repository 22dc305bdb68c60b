"""The process gives memory back, and stays within the limit that its maxmemory was derived from."""

from __future__ import annotations

import platform
import subprocess
from pathlib import Path

import pytest

from redoubt.runtime.process import RunningProcess
from redoubt_operator.resource.maxmemory import maxmemory_for
from redoubt_operator.resource.spec import read_spec
from testbed.processes import Connection, anonymous_bytes, server_process, until


def test_releasing_memory_is_supported_exactly_with_glibc() -> None:
    assert RunningProcess().release_memory() is (platform.libc_ver()[0] == "glibc")


@pytest.mark.process
def test_an_empty_server_does_not_appear_to_be_swapping() -> None:
    with server_process() as server:
        report = Connection(server.port).ask("INFO", "memory")
        assert 0.99 <= float(report.split(b"mem_fragmentation_ratio:")[1].split()[0]) < 1.2


@pytest.mark.process
def test_an_empty_compiled_server_needs_little_anonymous_memory() -> None:
    with server_process() as server:
        if "build=compiled" not in server.log():
            pytest.skip("the memory of the interpreted server depends on the bytecode cache")
        # The tight bound is for the Python of the server image.
        assert anonymous_bytes(server.process.pid) < 32 << 20


@pytest.mark.process
def test_after_a_flush_the_process_is_about_as_small_as_at_its_start() -> None:
    with server_process() as server:
        connection = Connection(server.port)
        start = resident_bytes(connection)
        for number in range(600):
            connection.ask("SET", f"key:{number}", b"x" * 100_000)
        full = resident_bytes(connection)
        connection.ask("FLUSHALL")
        connection.ask("MEMORY", "PURGE")
        assert full - start > 50 << 20
        assert resident_bytes(connection) - start < 15 << 20


@pytest.mark.process
def test_free_stretches_between_values_go_back_by_themselves_and_the_values_stay_whole() -> None:
    with server_process() as server:
        connection = Connection(server.port)
        start = resident_bytes(connection)
        values = [b"%04d" % number * 25_000 for number in range(800)]
        for number, value in enumerate(values):
            connection.ask("SET", f"key:{number}", value)
        connection.ask("DEL", *(f"key:{number}" for number in range(800) if number % 20))
        until(lambda: resident_bytes(connection) - start <= 20 << 20, "most of the 76 MB freed is returned")
        assert connection.ask("MGET", *(f"key:{number}" for number in range(0, 800, 20))) == values[::20]


@pytest.mark.process
@pytest.mark.parametrize(
    "write",
    [
        "SET key:__rand_int__ value:__rand_int__ EX 86400",
        pytest.param("SET key:__rand_int__ value:__rand_int__", marks=pytest.mark.proof),
        pytest.param(
            "HSET user:__rand_int__ name user-__rand_int__ mail __rand_int__@example.org plan free",
            marks=pytest.mark.proof,
        ),
    ],
)
def test_a_full_member_that_saves_stays_within_the_limit_that_its_maxmemory_was_made_for(write: str) -> None:
    limit = 128 << 20
    directives = f"--maxmemory {maxmemory_for(read_spec({}), limit)} --maxmemory-policy allkeys-lru"
    with server_process(*directives.split(), "--cluster-enabled", "yes") as server:
        connection = Connection(server.port)
        connection.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        until(lambda: b"cluster_state:ok" in connection.ask("CLUSTER", "INFO"))
        writing = f"redis-benchmark -p {server.port} -c 4 -P 100 -n 200000 -r 1000000000 {write}".split()
        while b"evicted_keys:0\r" in connection.ask("INFO", "stats"):
            subprocess.run(writing, capture_output=True, check=True)
        connection.ask("BGSAVE")
        subprocess.run(writing, capture_output=True, check=True)
        until(lambda: b"rdb_bgsave_in_progress:0" in connection.ask("INFO", "persistence"))
        status = Path(f"/proc/{server.process.pid}/status").read_text()
        peak_kib, code_kib = (int(status.split(name)[1].split()[0]) for name in ("VmHWM:", "RssFile:"))
        # How much code is mapped depends on the page cache. The code needs a tenth of the limit.
        assert limit * 0.5 < (peak_kib - code_kib) << 10 < limit * 0.8


def resident_bytes(connection: Connection) -> int:
    text = connection.ask("INFO", "memory")
    assert isinstance(text, bytes)
    return int(text.split(b"used_memory_rss:")[1].split(b"\r\n")[0])
