"""The soak campaign learns the server's commands and samples its memory."""

from __future__ import annotations

import asyncio

import pytest

from campaigns.soak import CommandGenerator, Soak, running_servers
from testbed.processes import server_command


@pytest.mark.process
def test_a_run_whose_time_is_over_takes_one_memory_sample() -> None:
    with running_servers(server_command()) as servers:
        soak = Soak(servers, CommandGenerator(1), until_s=0.0)
        asyncio.run(soak.run(interval_s=1.0))
        soak.check()
    [rss_mb], [used_mb] = soak.emptied_mb, soak.used_mb
    assert rss_mb > 1 and used_mb > 0 and soak.failures == []
    assert [b"get"] in [words for words, _ in soak.generator.commands]
