"""The checks that run on several platforms."""

from __future__ import annotations

from collections.abc import Sequence

from testbed.pods.client import Client, encode
from testbed.pods.profile import NO_FAILURE_DETECTION, pod_profile
from testbed.pods.shard import running_shard
from testbed.processes import WAIT_MS_MAX

MIB = 1 << 20


def store(client: Client, count: int, value_bytes: int) -> None:
    """Write the keys 0 to count - 1."""
    for first in range(0, count, 500):
        keys = range(first, min(first + 500, count))
        replies = client.exchange(b"".join(encode("SET", key, b"%0*d" % (value_bytes, key)) for key in keys))
        assert replies == b"+OK\r\n" * len(keys)


def replicate(command: Sequence[str]) -> None:
    """Take a shard with the configuration of a Pod through a large reply, a sync, a switchover and a save."""
    value = b"x" * (8 * MIB)
    with running_shard(pod_profile(command=command, overrides=NO_FAILURE_DETECTION)) as shard:
        shard.master.client.must("SET", "large", value)
        assert shard.master.client.must("GET", "large") == value
        assert shard.master.client.must("WAIT", 1, WAIT_MS_MAX) == 1
        shard.switch_over()
        assert shard.master.client.must("GET", "large") == value
        for words in (["SAVE"], ["MEMORY", "PURGE"], ["INFO", "everything"], ["CLIENT", "LIST"]):
            shard.master.client.must(*words)
        for member in shard.members:
            assert "Traceback" not in member.log(), member.log()
