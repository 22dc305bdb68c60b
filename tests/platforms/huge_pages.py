"""Memory use on a kernel whose transparent huge pages (THP) are set to `always`.

The check changes no setting of this machine. If necessary, it runs in QEMU with Debian's kernel.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from random import Random

from testbed import native_loader
from testbed.emulated_machine import run_emulated
from testbed.pods.client import Client, encode, has_error
from testbed.processes import ROOT, ServerProcess, anonymous_bytes, server_command
from tests.platforms.scenarios import MIB

MODE = Path("/sys/kernel/mm/transparent_hugepage/enabled")
# Collapsing may add one sixteenth.
GROWTH_MAX = 1.07


class EmulatedServer(ServerProcess):
    start_timeout_s = 900.0
    start_poll_s = 1.0


def check() -> None:
    if MODE.exists() and "[always]" in MODE.read_text():
        compare()
        return
    shared = [ROOT, Path(sys.prefix), Path(sys.base_prefix), Path(server_command()[0]).parents[1]]
    shared += [library.parent for library in native_loader.active().values()]
    variables = [f"{name}={value}" for name, value in os.environ.items() if name.startswith("REDOUBT_")]
    command = ["env", *variables, sys.executable, "-m", __name__]
    assert run_emulated(command, shared, needs_huge_pages=True) == 0


def compare() -> None:
    assert "[always]" in MODE.read_text()
    small, default, unrestricted = (
        memory_mib(*words) for words in (["--huge-pages", "no"], [], ["--disable-thp", "no"])
    )
    print(f"{default} MiB by default, {small} with huge-pages no, and {unrestricted} with disable-thp no")
    assert default <= GROWTH_MAX * small < unrestricted


def memory_mib(*words: str) -> int:
    """Return the memory of a server with values of many sizes, which leave many slabs partly used."""
    random = Random(1)
    with EmulatedServer(server_command(), ["--memory-limit", "512mb", *words]) as server:
        client = Client(server.port)
        for first in range(0, 4000, 100):
            sizes = {key: int(2 ** random.uniform(6, 15)) for key in range(first, first + 100)}
            commands = b"".join(encode("SET", key, bytes(size)) for key, size in sizes.items())
            assert not has_error(client.exchange(commands))
        return anonymous_bytes(server.process.pid) // MIB


if __name__ == "__main__":
    compare()
