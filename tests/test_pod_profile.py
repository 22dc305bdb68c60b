"""The Pod profile gives Redoubt and the reference servers the same configuration."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing

import pytest

from testbed.pods.limits import Limit, find_cgroup_parent
from testbed.pods.profile import NO_FAILURE_DETECTION, pod_profile
from testbed.pods.shard import running_shard

pytestmark = pytest.mark.process


@pytest.mark.parametrize(
    ("server", "sample"), [("redoubt", "replicated"), ("redis-8.8", "cluster"), ("valkey-9", "replicated")]
)
def test_a_shard_replicates_with_the_directives_of_the_operator(server: str, sample: str) -> None:
    profile = pod_profile(
        sample, overrides=NO_FAILURE_DETECTION, persistence={"mode": "aof"}, tls={"mode": "Required"}
    )
    expected = {"maxmemory": "161061273", "repl-backlog-size": "10485760", "appendonly": "yes", "port": "0"}
    if server == "redoubt":
        expected["memory-limit"] = str(256 << 20)
    with running_shard(profile if server == "redoubt" else profile.for_reference(server)) as shard:
        shard.master.client.must("SET", "key", "value")
        shard.wait_for_replica()
        for member in shard.members:
            assert member.rejected == []
            with closing(member.connect()) as client:
                assert client.must("GET", "key") == b"value"
                assert {name: client.must("CONFIG", "GET", name)[1].decode() for name in expected} == expected
                client.must("RESET")
                assert client.ask("GET", "key").text.startswith(b"NOAUTH")


def test_the_peak_includes_freed_memory_until_it_is_reset() -> None:
    limit = Limit(128 << 20, find_cgroup_parent())
    command = limit.command([sys.executable, "-uc", "print(len(b'x' * (64 << 20))); open(0).read()"])
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        limit.watch(process)
        before_bytes = limit.peak_bytes
        limit.reset_peak()
        after_bytes = limit.peak_bytes
    limit.remove()
    assert before_bytes > 60 << 20 > after_bytes > 0
