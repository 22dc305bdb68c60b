"""A full, saturated shard whose members have a CPU limit of 250m. No node may suspect a member.

The cluster has three shards and the node timeout of a Pod, so the other masters could start a failover.
"""

from __future__ import annotations

import re
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import count, islice
from pathlib import Path
from random import Random

from redoubt.data.key_slot import key_slot
from testbed.pods.client import encode, has_error
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import ALL_SLOTS, WAIT_S_MAX, Shard, running_cluster

CGROUPS = Path("/sys/fs/cgroup")
IS_V2 = (CGROUPS / "cgroup.controllers").exists()
# In each default period of 100 ms.
QUOTA_US = 25_000
CLIENTS = 8
PIPELINE = 200


def check() -> None:
    profile = pod_profile(memory={"evictionPolicy": "allkeys-lru"})
    if IS_V2:  # A process has only one cgroup there, so the memory limit becomes a directive.
        profile = replace(profile, cgroup_parent=None)
    with running_cluster(profile) as shards, ExitStack() as stack:
        shard, load = shards[0], Load(shards)
        master = shard.master
        group = stack.enter_context(limited(master))
        stack.enter_context(limited(shard.replica))
        load.run_until(lambda: master.counter("evicted_keys") > 0)
        master.client.must("BGSAVE")
        load.run_until(lambda: master.client.info("persistence")["rdb_bgsave_in_progress"] == "0")
        shard.wait_for_replica()
        shard.replica = stack.enter_context(Member("new-replica", profile))
        shard.replica.start()
        stack.enter_context(limited(shard.replica))
        shard.attach_replica()
        load.run_until(shard.is_replica_linked)
        shard.wait_for_replica()
        assert master.status()["role"] == "master"
        statistics = dict(re.findall(r"(\w+) (\d+)", (group / "cpu.stat").read_text()))
        print(
            f"The master was throttled in {statistics['nr_throttled']} of {statistics['nr_periods']} periods"
        )
        assert int(statistics["nr_throttled"]) > 0


class Load:
    """Writes to the first shard as fast as its master allows, and watches the views of the other masters."""

    def __init__(self, shards: list[Shard]) -> None:
        self.clients = [shards[0].master.connect() for _ in range(CLIENTS)]
        self.observers = [shard.master for shard in shards[1:]]
        names = (b"%d" % number for number in count())
        self.keys = (key for key in names if key_slot(key) < len(ALL_SLOTS) // len(shards))
        self.value = Random(1).randbytes(500)

    def run_until(self, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + WAIT_S_MAX
        while not is_done():
            assert time.monotonic() < deadline, "the throttled shard makes no progress"
            for client in self.clients:
                client.begin(b"".join(encode("SET", key, self.value) for key in islice(self.keys, PIPELINE)))
            for client in self.clients:
                replies = client.finish()
                assert not has_error(replies), set(replies.splitlines())
            for observer in self.observers:
                nodes = observer.client.must("CLUSTER", "NODES").decode()
                assert ",fail" not in nodes, nodes


@contextmanager
def limited(member: Member) -> Iterator[Path]:
    """Move a running member into a new cgroup with the CPU limit. Kill the member afterwards."""
    group = Path(tempfile.mkdtemp(prefix="redoubt-cpu-", dir=CGROUPS if IS_V2 else CGROUPS / "cpu"))
    try:
        (group / ("cpu.max" if IS_V2 else "cpu.cfs_quota_us")).write_text(str(QUOTA_US))
        (group / "cgroup.procs").write_text(str(member.process.pid))
        yield group
    finally:
        member.kill()
        group.rmdir()
