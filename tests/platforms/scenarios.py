"""The checks that run on several platforms."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from redoubt.resp.replies import OK
from testbed.pods.client import Client, decode, encode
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


def fill(client: Client, value_bytes: int) -> int:
    """Write values until the server refuses one, and return their number."""
    count, batch, value = 0, MIB // 4 // value_bytes, bytes(value_bytes)
    while True:
        commands = b"".join(encode("SET", key, value) for key in range(count, count + batch))
        stored = decode(client.exchange(commands)).count(OK)
        count += stored
        if stored < batch:
            return count


def replicate(command: Sequence[str]) -> None:
    """Take a shard with the configuration of a Pod through a large reply, a sync, a switchover and a save."""
    value = b"x" * (8 * MIB)
    # A sandbox shows no cgroup, so the server gets its limit as a directive.
    profile = replace(pod_profile(command=command, overrides=NO_FAILURE_DETECTION), cgroup_parent=None)
    with running_shard(profile) as shard:
        shard.master.client.must("SET", "large", value)
        assert shard.master.client.must("GET", "large") == value
        assert shard.master.client.must("WAIT", 1, WAIT_MS_MAX) == 1
        shard.switch_over()
        assert shard.master.client.must("GET", "large") == value
        for words in (["SAVE"], ["MEMORY", "PURGE"], ["INFO", "everything"], ["CLIENT", "LIST"]):
            shard.master.client.must(*words)
        for member in shard.members:
            assert "Traceback" not in member.log(), member.log()
