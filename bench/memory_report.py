"""Measure `kubectl redoubt memory` against an exact scan, and the CPU time of declared key prefixes.

    python -m bench.memory_report report|prefixes [--server PROGRAM] [--keys N]

`report` runs the plugin's code against three shards with the Pod profile. It starts redoubt-cli directly, so
its time excludes `kubectl exec`. The exit code is 1 if a result misses its goal.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, Final

from bench.support.cache_client import MIB, cache_profile
from bench.support.cache_cost import prefix_cost_table
from bench.support.mixed_keys import LARGE_KEY, add_large_key, exact_sizes, store_keys
from bench.support.report import MEASURED_WITH, WRITE_HELP, describe_run, machine, publish, table_of
from bench.support.servers import BUILDS
from redoubt_operator.kubectl.arguments import read_arguments
from redoubt_operator.kubectl.memory.command import collect_report
from redoubt_operator.kubectl.memory.profile import Profile
from testbed.pods.member import Member
from testbed.pods.shard import running_cluster

TITLES: Final = {"report": "Memory report", "prefixes": "CPU time of declared prefixes"}
DURATION_S_MAX: Final = 5.0
DELAY_MS_MAX: Final = 5.0
ERROR_POINTS_MAX: Final = 3.0
POD_BYTES_PER_KEY: Final = 200


def report_table(program: str, keys: int) -> tuple[list[str], bool]:
    """Return the table, and whether all results meet their goals."""
    profile = cache_profile(program, "noeviction", True, (256 + keys * POD_BYTES_PER_KEY // MIB) * MIB)
    with running_cluster(profile) as shards:
        masters = [shard.master for shard in shards]
        store_keys(masters, keys)
        exact = exact_sizes(masters, keys)
        exact[LARGE_KEY.decode()] = add_large_key(masters), 100.0
        for shard in shards:
            shard.wait_for_replica()
        started_s = time.monotonic()
        report = report_of(list(map(client_of, masters)))
        duration_s = time.monotonic() - started_s
        delay_ms = max(map(longest_ping_ms, masters))
    total, rows = sum(size for size, _ in exact.values()), {one["prefix"]: one for one in report["prefixes"]}
    if rows.keys() != exact.keys():
        raise SystemExit(f"The report has the prefixes {sorted(rows)} instead of {sorted(exact)}.")
    error = max(abs(rows[name]["memoryPercent"] - 100 * size / total) for name, (size, _) in exact.items())
    ttl_error = max(abs(rows[name]["noTtlPercent"] - share) for name, (_, share) in exact.items())
    is_found = report["largestKeys"][0]["key"] == LARGE_KEY.decode()
    results = (
        (f"Time for {keys:,} keys on {len(masters)} shards", duration_s, DURATION_S_MAX, "s"),
        ("Slowest `PING` during the report", delay_ms, DELAY_MS_MAX, "ms"),
        ("Largest error of a prefix's share of the memory", error, ERROR_POINTS_MAX, "points"),
        ("Largest error of a prefix's share without a TTL", ttl_error, ERROR_POINTS_MAX, "points"),
    )
    lines = [f"| {title} | {value:.1f} {unit} |" for title, value, _, unit in results]
    lines.append(f"| A key with a tenth of a shard | {'Found' if is_found else 'Missed'} |")
    is_met = is_found and all(value <= goal for _, value, goal, _ in results)
    return table_of("| Measure | Result |", lines), is_met


def client_of(master: Member) -> list[str]:
    """Return the command line of the redoubt-cli that belongs to a server."""
    program = Path(master.profile.command[0]).with_name("redoubt-cli")
    return [str(program), "-p", str(master.port), "-a", master.profile.password]


def report_of(clients: list[list[str]]) -> dict[str, Any]:
    """Run the plugin's report with its default options."""
    profiles = [Profile(index, f"server-{index}") for index in range(len(clients))]
    options = read_arguments(["memory", "bench"])
    report = asyncio.run(collect_report(profiles, lambda one: clients[one.shard], options))
    if report["errors"]:
        raise SystemExit(f"The report is incomplete: {report['errors']}")
    return report


def longest_ping_ms(master: Member) -> float:
    """Probe one shard at a time. With all shards on one machine, a PING would mostly wait for a CPU."""
    longest_s = 0.0
    with ProcessPoolExecutor(1) as pool:
        report = pool.submit(report_of, [client_of(master)])
        while not report.done():
            started_s = time.perf_counter()
            master.client.must("PING")
            longest_s = max(longest_s, time.perf_counter() - started_s)
            time.sleep(0.001)
        report.result()
    return 1000 * longest_s


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the memory report and the metrics per key prefix.")
    parser.add_argument("part", choices=list(TITLES), help="The measurement to run.")
    parser.add_argument(
        "--server", default=BUILDS["compiled"], help="Server program. Default: the compiled build."
    )
    parser.add_argument("--keys", type=int, default=5_000_000, help="Keys in all shards of `report`.")
    parser.add_argument(
        "--rounds", type=int, default=100, help="Pairs of measurements in each half of `prefixes`."
    )
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if options.part == "report":
        lines, is_met = report_table(options.server, options.keys)
    else:
        lines, is_met = prefix_cost_table(options.server, options.rounds)
    text = "\n".join([*lines, "", f"{MEASURED_WITH} {describe_run(machine())}."])
    publish(text, TITLES[options.part], options.write)
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
