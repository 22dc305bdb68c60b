"""Runs the JSON, Bloom filter, array and vector set tests of redis-py and fakeredis, in RESP2 and RESP3.

    python -m tests.clients.data_type_suites [json] [bloom] [array] [vectorset]

The suites have fixed ports and flush the servers that they find there. They therefore run in their own
network namespace, which has only a loopback interface. The program exits with 1 if the tests that fail or are
skipped differ from the list in `TYPE_exceptions.txt`. A type without exceptions needs no list.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from pathlib import Path
from typing import Final

from testbed.client_libraries import python_source_of, python_with
from testbed.pods.shard import running_shard
from testbed.processes import ROOT
from tests.clients.redis_py_suite import REDIS_PY, TEST_PACKAGES, matches_list, outcomes, suite_profile

FAKEREDIS: Final = "fakeredis==2.42.1"
PACKAGES: Final = (*TEST_PACKAGES, REDIS_PY, FAKEREDIS, "ujson", "valkey", "jsonpath-ng", "pyprobables")
# fakeredis expects its real server on this port.
PORT: Final = 6390
URL: Final = f"redis://localhost:{PORT}/0"
REPORTS: Final = ROOT / "build" / "data-type-suites"

# For each type, a pattern for the names of the test files, and an expression for `pytest -k`.
REDIS_PY_TESTS: Final = {
    "json": ("test_json.py", ""),
    "bloom": ("test_bloom.py", "test_bf or test_create"),
    "array": ("test_commands.py", "test_ar"),
    "vectorset": ("test_vsets.py", ""),
}
FAKEREDIS_TESTS: Final = {
    "json": ("test_json*.py", ""),
    "bloom": ("test_bloomfilter.py", ""),
    "array": ("test_*_array_commands.py", ""),
    "vectorset": ("test_v*set*.py", ""),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("types", nargs="*", default=list(REDIS_PY_TESTS), help="Default: all types.")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not set(options.types) <= set(REDIS_PY_TESTS):
        parser.error(f"choose from {', '.join(REDIS_PY_TESTS)}")
    if not options.inside:
        # The first calls download, which is impossible inside the namespace.
        python_with(*PACKAGES)
        python_source_of(REDIS_PY)
        python_source_of(FAKEREDIS)
        inner = [sys.executable, "-m", __spec__.name, "--inside", *options.types]
        return subprocess.run(["unshare", "--map-root-user", "--net", *inner], cwd=ROOT).returncode
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with running_shard(suite_profile("replicated"), PORT):
        failed = [data_type for data_type in options.types if not passes(data_type)]
    return int(bool(failed))


def passes(data_type: str) -> bool:
    """Run both suites for one type. Return whether the exceptions are exactly the listed ones."""
    redis_py = ["-m", "not onlycluster", f"--redis-url={URL}", f"--redis-mod-url={URL}"]
    runs = {
        "redis-py-resp2": (REDIS_PY, REDIS_PY_TESTS, [*redis_py, "--protocol=2"]),
        "redis-py-resp3": (REDIS_PY, REDIS_PY_TESTS, [*redis_py, "--protocol=3"]),
        # A fixture runs each test in both protocols.
        "fakeredis": (FAKEREDIS, FAKEREDIS_TESTS, ["-m", "real"]),
    }
    exceptions = set()
    for run, (package, tests, arguments) in runs.items():
        report = REPORTS / f"{data_type}-{run}.xml"
        run_pytest(python_source_of(package), *tests[data_type], arguments, report)
        for test, outcome in outcomes(report).items():
            if outcome != "passed":
                name = test.partition("[")[0].rpartition(".")[2]
                exceptions.add(f"{outcome} {package.partition('==')[0]} {name}")
    return matches_list(exceptions, Path(__file__).with_name(f"{data_type}_exceptions.txt"))


def run_pytest(source: Path, pattern: str, keywords: str, arguments: list[str], report: Path) -> None:
    """Write a JUnit report. Exit if pytest finds no tests or cannot run them."""
    files = sorted(source.rglob(pattern))
    assert files, f"{source} has no {pattern}"
    report.unlink(missing_ok=True)
    command = [python_with(*PACKAGES), "-m", "pytest", "-q", "--capture=fd", "--tb=line", "-k", keywords]
    done = subprocess.run(
        [*command, "--disable-warnings", f"--junitxml={report}", *arguments, *files], cwd=source
    )
    if done.returncode not in (0, 1):
        sys.exit(f"pytest exited with {done.returncode} in {source}")


if __name__ == "__main__":
    sys.exit(main())
