"""Measure replication between sites: python -m bench.sites.

One master feeds a local replica and a standby master at the same time, so both apply the same writes. The
link to the standby passes a relay that adds the round-trip time between two regions. The run ends with
switchovers under a writer that tries both sites.
"""

from __future__ import annotations

import argparse
import itertools
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Final

from bench.support import report
from bench.support.servers import BUILDS, Server
from bench.synchronous import start_shard, write_rate
from redoubt.resp.replies import ErrorReply
from testbed.delay_relay import delay_relay
from testbed.processes import Connection

ROUND_TRIP_S: Final = 0.08
DEPTHS: Final = (1, 16)
POLL_S: Final = 0.005
SWITCHOVER_S_MAX: Final = 30


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure replication between sites.")
    parser.add_argument(
        "--build", choices=["compiled", "interpreted"], default="compiled", help="Build to run."
    )
    parser.add_argument("--seconds", type=float, default=10.0, help="Duration of each load.")
    parser.add_argument("--switchovers", type=int, default=20, help="Number of switchovers.")
    report.run(parser, "Replication between sites", measure)


def measure(options: argparse.Namespace) -> str:
    command = [BUILDS[options.build]]
    lines = ["| Pipeline depth | SET/s | Apply rate / local replica | Lag at p99 |", "|---|---|---|---|"]
    with ExitStack() as stack:
        sites = {name: start_shard(stack, command, 0, {}) for name in ("eu", "us")}
        for name, other in itertools.permutations(sites):
            port = stack.enter_context(delay_relay(sites[other].port, ROUND_TRIP_S / 2))
            directives = (
                "site-primary",
                "eu",
                "site-name",
                name,
                "site-members",
                f"{other}=127.0.0.1:{port}",
            )
            sites[name].wait_for("OK", "CONFIG", "SET", *directives)
        eu, us = sites.values()
        replica = add_replica(stack, command, eu)
        us.wait_for("site_link:up", "INFO", "replication")
        lines += [report.row_of(under_load(eu, replica, us, depth, options.seconds)) for depth in DEPTHS]
        pauses_ms = switch_over(sites, options.switchovers)
    summary = (
        f"{len(pauses_ms)} switchovers paused writes for {statistics.median(pauses_ms):.0f} ms at the median "
        f"and {max(pauses_ms):.0f} ms at most, and lost no write."
    )
    source = f"{report.MEASURED_WITH} {report.describe_run(options.build, report.machine())}."
    return "\n".join([*lines, "", summary, "", source])


def add_replica(stack: ExitStack, command: list[str], master: Server) -> Server:
    replica = Server("replica", command, False, overrides={"cluster-enabled": "yes"})
    stack.callback(replica.clean)
    replica.ask("CLUSTER", "MEET", "127.0.0.1", str(master.port))
    replica.wait_for("OK", "CLUSTER", "REPLICATE", master.ask("CLUSTER", "MYID").strip())
    replica.wait_for("master_link_status:up", "INFO", "replication")
    return replica


def under_load(master: Server, replica: Server, standby: Server, depth: int, seconds: float) -> list[str]:
    """Return a row of the table. The lag is the age of a timestamp that is read at the standby."""
    before = [one.cpu_us() for one in (replica, standby)]
    lags_ms: list[float] = []
    with (
        ThreadPoolExecutor(1) as pool,
        closing(Connection(master.port)) as writer,
        closing(Connection(standby.port)) as reader,
    ):
        rate = pool.submit(write_rate, master, depth, False, seconds)
        while not rate.done():
            written_s = time.monotonic()
            writer.ask("SET", "written", repr(written_s))
            while reader.ask("GET", "written") != repr(written_s).encode():
                time.sleep(4 * POLL_S)
            lags_ms.append((time.monotonic() - written_s) * 1000)
    replica_us, standby_us = (one.cpu_us() - at for one, at in zip((replica, standby), before, strict=True))
    p99_ms = sorted(lags_ms)[len(lags_ms) * 99 // 100]
    return [str(depth), f"{rate.result():,.0f}", f"{replica_us / standby_us:.2f}", f"{p99_ms:.0f} ms"]


def switch_over(sites: dict[str, Server], count: int) -> list[float]:
    """Return the longest time without a successful write around each switchover, in milliseconds."""
    acknowledged: list[tuple[float, str]] = []
    ended = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(increment, sites, acknowledged, ended)
        try:
            for name in itertools.islice(itertools.cycle(reversed(sites)), count):
                for server in sites.values():
                    server.wait_for("OK", "CONFIG", "SET", "site-primary", name)
                deadline = time.monotonic() + SWITCHOVER_S_MAX
                while not writer.done() and not (acknowledged and acknowledged[-1][1] == name):
                    if time.monotonic() > deadline:
                        raise SystemExit(f"The switchover to {name} did not end.")
                    time.sleep(POLL_S)
        finally:
            ended.set()
        writer.result()
    pairs = itertools.pairwise(acknowledged)
    return [(later[0] - earlier[0]) * 1000 for earlier, later in pairs if earlier[1] != later[1]]


def increment(
    sites: dict[str, Server], acknowledged: list[tuple[float, str]], ended: threading.Event
) -> None:
    """Increment a counter at whichever site accepts writes. Exit if the counter ever goes back."""
    with ExitStack() as stack:
        connections = {
            name: stack.enter_context(closing(Connection(one.port))) for name, one in sites.items()
        }
        while not ended.wait(POLL_S):
            for name, connection in connections.items():
                reply = connection.ask("INCR", "counter")
                if not isinstance(reply, ErrorReply):
                    acknowledged.append((time.monotonic(), name))
                    if reply != len(acknowledged):
                        raise SystemExit(f"Site {name} counted {reply} after {len(acknowledged)} writes.")


if __name__ == "__main__":
    main()
