"""Compare the CPU time of an idle master and its replica with Redis 8.8, in the Pod profile.

    python -m bench.idle [--server PATH] [--seconds N] [--connections N]

All servers are idle during the same seconds. Each holds keys with a TTL, and the master has open connections.
"""

from __future__ import annotations

import argparse
import resource
import socket
import time
from contextlib import ExitStack
from typing import Final

from bench.support.servers import BUILDS
from redoubt.maintenance.rest import SETTLING_MS
from testbed.pods.profile import pod_profile
from testbed.pods.shard import Shard, running_shard

KEYS: Final = 1000
CONNECTIONS: Final = 100


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the CPU time of idle Pods with Redis 8.8.")
    parser.add_argument("--server", default=BUILDS["compiled"], help="Path of redoubt-server.")
    parser.add_argument("--seconds", type=int, default=30, help="Duration of the measurement. Default: 30.")
    parser.add_argument("--connections", type=int, default=CONNECTIONS, help="Default: %(default)s.")
    options = parser.parse_args()
    # Many connections exceed the usual soft limit.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    profile = pod_profile(command=[options.server])
    with ExitStack() as stack:
        shards = [
            stack.enter_context(running_shard(one)) for one in (profile, profile.for_reference("redis-8.8"))
        ]
        for shard in shards:
            for number in range(KEYS):
                shard.master.client.ask("SET", number, "value", "EX", 86_400)
            for _ in range(options.connections):
                stack.enter_context(socket.create_connection(("127.0.0.1", shard.master.port)))
        time.sleep(SETTLING_MS / 1000)
        before = [cpu_us(shard) for shard in shards]
        time.sleep(options.seconds)
        ours, theirs = [
            (cpu_us(one) - began) / options.seconds for one, began in zip(shards, before, strict=True)
        ]
    print(f"CPU time per second: Redoubt {ours:.0f} µs, Redis {theirs:.0f} µs ({ours / theirs - 1:+.0%})")


def cpu_us(shard: Shard) -> float:
    """Return the CPU time of all threads of both members."""
    # clock_getcpuclockid(3) computes the same ID.
    return sum(time.clock_gettime_ns(~one.process.pid << 3 | 2) for one in shard.members) / 1000


if __name__ == "__main__":
    main()
