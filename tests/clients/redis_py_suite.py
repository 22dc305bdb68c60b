"""Runs redis-py's own test suite against Redis 8.8 and Redoubt, and compares the outcomes.

    python -m tests.clients.redis_py_suite

The suite has fixed ports and flushes the servers that it finds there. Each run therefore gets its own network
namespace, which has only a loopback interface. The program exits with 1 if the tests that pass only against
Redis differ from the list in `redis_py_differences.txt`.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from xml.etree import ElementTree

from testbed.client_libraries import python_source_of, python_with
from testbed.pods.profile import NO_FAILURE_DETECTION, PodProfile, pod_profile
from testbed.pods.shard import running_shard
from testbed.process_cluster import HOST
from testbed.processes import ROOT, ServerProcess
from testbed.reference_servers import reference_program

REDIS_PY: Final = "redis==8.2.1"
TEST_PACKAGES: Final = ("pytest", "pytest-asyncio", "pytest-timeout", "numpy", "pybreaker", "xxhash")
REFERENCE: Final = "redis-8.8"
SERVERS: Final = (REFERENCE, "redoubt")
MASTER_PORT: Final = 6379
REPLICA_PORT: Final = 6380
SENTINEL_PORTS: Final = (26379, 26380, 26381)
DIRECTIVES: Final = {"enable-debug-command": "yes", "enable-module-command": "yes"}
MARKERS: Final = "not (onlycluster or redismod or ssl or cp_integration or multidb_integration)"
# These tests need modules, a cluster or external services, or they use only mocks.
LEFT_OUT: Final = (
    *("bloom", "json", "search", "timeseries", "vsets", "cluster", "ssl"),
    *("auth", "credentials", "scenario", "http", "multidb", "observability"),
)
REPORTS: Final = ROOT / "build" / "redis-py"
DIFFERENCES: Final = Path(__file__).with_name("redis_py_differences.txt")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument(
        "--only", choices=SERVERS, help="Run against this server, and reuse the other report."
    )
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    # The first call downloads, which is impossible inside the namespace.
    python, source = python_with(*TEST_PACKAGES), python_source_of(REDIS_PY)
    ours = os.environ.get("REDOUBT_SERVER", str(Path(sys.executable).with_name("redoubt-server")))
    programs = {REFERENCE: [reference_program(REFERENCE)], "redoubt": [ours]}
    if options.inside:
        run_suite(python, source, programs[options.only], REPORTS / f"{options.only}.xml")
        return 0
    for name in [options.only] if options.only else SERVERS:
        inner = [sys.executable, "-m", __spec__.name, "--inside", "--only", name]
        subprocess.run(["unshare", "--map-root-user", "--net", *inner], check=True, cwd=ROOT)
    return compare()


def run_suite(python: str, source: Path, program: list[str], report: Path) -> None:
    """Run the suite against a master, its replica and Redis's Sentinels, and write a JUnit report."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    report.unlink(missing_ok=True)
    command = [python, "-m", "pytest", "-q", "--capture=fd", "--tb=no"]
    command += ["-m", MARKERS, f"--junitxml={report}", "--ignore=tests/maint_notifications"]
    command += [f"--ignore-glob=*/test_{name}*" for name in LEFT_OUT]
    with ExitStack() as stack:
        stack.enter_context(
            running_shard(suite_profile("replicated", program, DIRECTIVES), MASTER_PORT, REPLICA_PORT)
        )
        place = Path(stack.enter_context(TemporaryDirectory()))
        for port in SENTINEL_PORTS:
            config = place / f"{port}.conf"
            config.write_text(f"sentinel monitor redis-py-test {HOST} {MASTER_PORT} 2\n", encoding="ascii")
            sentinel = ServerProcess([reference_program(REFERENCE), str(config)], ("--sentinel",), port)
            stack.callback(sentinel.clean)
        subprocess.run([*command, "tests"], cwd=source, check=False)


def suite_profile(
    sample: str, program: Sequence[str] = (), overrides: Mapping[str, str] | None = None
) -> PodProfile:
    """Return a Pod profile without a password, because the suites do not authenticate."""
    return replace(
        pod_profile(sample, program, overrides={**NO_FAILURE_DETECTION, **(overrides or {})}), password=""
    )


def compare() -> int:
    """Print each difference between the reports and the list. Return the exit code."""
    theirs, ours = (outcomes(REPORTS / f"{name}.xml") for name in SERVERS)
    passed = [test for test, outcome in theirs.items() if outcome == "passed"]
    differing = [test for test in passed if ours.get(test) != "passed"]
    # One line stands for all parameters of a test, and for its blocking and asyncio versions.
    found = {f"{ours.get(test, 'missing')} {test.partition('[')[0].rpartition('.')[2]}" for test in differing}
    print(
        f"{len(passed)} tests pass against {REFERENCE}. {len(differing)} of them do not pass against Redoubt."
    )
    return int(not matches_list(found, DIFFERENCES) or not passed)


def matches_list(found: set[str], path: Path) -> bool:
    """Return whether a file lists exactly these lines, apart from comments. Print each difference."""
    lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
    listed = {line for line in lines if line and not line.startswith("#")}
    for line in sorted(found ^ listed):
        print("not listed:" if line in found else "no longer true:", line)
    return found == listed


def outcomes(report: Path) -> dict[str, str]:
    """Return "passed", "skipped" or "failed" for each test of a JUnit report."""
    found = {}
    for case in ElementTree.parse(report).iter("testcase"):
        tags = {child.tag for child in case}
        outcome = "failed" if tags & {"failure", "error"} else "skipped" if "skipped" in tags else "passed"
        found[f"{case.attrib['classname'].removeprefix('tests.')}.{case.attrib['name']}"] = outcome
    return found


if __name__ == "__main__":
    sys.exit(main())
