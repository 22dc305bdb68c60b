"""The server on kernels with fewer features or with larger pages."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.pods.client import Client
from testbed.processes import ServerProcess, anonymous_bytes, until
from tests.platforms.models import modeled_command
from tests.platforms.scenarios import MIB, replicate, store
from tests.redoubt.twins import needs_kernels

pytestmark = pytest.mark.process


def test_a_shard_works_without_optional_kernel_features(tmp_path: Path) -> None:
    replicate(modeled_command("minimal_kernel", tmp_path))


@needs_kernels
def test_an_emptied_server_returns_its_memory_with_64_kib_pages(tmp_path: Path) -> None:
    # Such a kernel has no huge pages of 2 MiB.
    words = ["--memory-limit", "256mb", "--huge-pages", "no"]
    with ServerProcess(modeled_command("large_pages", tmp_path), words) as server:
        client, pid = Client(server.port), server.process.pid
        empty_bytes = anonymous_bytes(pid)
        store(client, 60_000, 400)
        assert anonymous_bytes(pid) > empty_bytes + 20 * MIB
        assert client.must("GET", 59_999) == b"%0400d" % 59_999
        client.must("FLUSHALL", "SYNC")
        client.must("MEMORY", "PURGE")
        until(lambda: anonymous_bytes(pid) < empty_bytes + 10 * MIB, "the server has returned its memory")
