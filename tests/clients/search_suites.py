"""Runs the tests of the libraries that use search against Redoubt, in both topologies.

    python -m tests.clients.search_suites [LIBRARY ...] [--topology standalone] [-k EXPRESSION]

A module such as `search/redisvl_suite.py` describes one library. The suites have fixed ports and
flush the servers that they find there. They therefore run in their own network namespace, which has only a
loopback interface.

The program exits with 1 if less than 95 % of the tests pass, or if the tests that fail or are skipped differ
from the list in `search/LIBRARY_TOPOLOGY_exceptions.txt`. A run without exceptions needs no list.
"""

from __future__ import annotations

import argparse
import importlib
import json
import os
import subprocess
import sys
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final

from testbed.client_libraries import python_source_of, python_with
from testbed.pods.shard import running_cluster, running_shard
from testbed.processes import ROOT
from tests.clients.redis_py_suite import matches_list, outcomes, suite_profile
from tests.clients.search.suite import (
    EMBEDDING_PACKAGES,
    SHARD_PORTS,
    SHARDED,
    STANDALONE,
    Run,
    Suite,
)

HOME: Final = Path(__file__).with_name("search")
STAND_INS: Final = HOME / "stand_ins"
LIBRARIES: Final = sorted(path.name.removesuffix("_suite.py") for path in HOME.glob("*_suite.py"))
REPORTS: Final = ROOT / "build" / "search-suites"
PASSED_SHARE_MIN: Final = 0.95


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("libraries", nargs="*", default=LIBRARIES, help="Default: all libraries.")
    parser.add_argument("--topology", choices=(STANDALONE, SHARDED), help="Default: both.")
    parser.add_argument("-k", dest="keywords", default="", help="Run only these tests, which must all pass.")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not set(options.libraries) <= set(LIBRARIES):
        parser.error(f"choose from {', '.join(LIBRARIES)}")
    suites = {
        name: importlib.import_module(f"tests.clients.search.{name}_suite").SUITE
        for name in options.libraries
    }
    if not options.inside:
        for suite in suites.values():
            download(suite)
        inner = [sys.executable, "-m", __spec__.name, "--inside", *sys.argv[1:]]
        return subprocess.run(["unshare", "--map-root-user", "--net", *inner], cwd=ROOT).returncode
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    verdicts = [
        passes(f"{name}_{run.topology}", suite, run, options.keywords)
        for name, suite in suites.items()
        for run in suite.runs
        if options.topology in (None, run.topology)
    ]
    return int(not verdicts or not all(verdicts))


def download(suite: Suite) -> None:
    """Fill the caches, which is impossible inside the namespace."""
    python = python_with(*suite.packages)
    if suite.source:
        python_source_of(suite.source)
    if set(EMBEDDING_PACKAGES) <= set(suite.packages):
        subprocess.run([python, STAND_INS / "sentence_transformers.py"], check=True)


def passes(name: str, suite: Suite, run: Run, keywords: str) -> bool:
    """Run one suite on new servers, and judge the outcome."""
    report = REPORTS / f"{name}.xml"
    with servers(run):
        run_pytest(suite, run, keywords, report)
    found = outcomes(report)
    others = {test: outcome for test, outcome in found.items() if outcome != "passed"}
    passed = len(found) - len(others)
    if not suite.counts_skipped_tests:
        found = {test: outcome for test, outcome in found.items() if outcome != "skipped"}
    print(f"{name}: {passed} of {len(found)} tests pass.")
    if keywords:
        return not others
    exceptions = {
        f"{outcome} {test.partition('[')[0].rpartition('.')[2]}" for test, outcome in others.items()
    }
    return matches_list(exceptions, HOME / f"{name}_exceptions.txt") and passed >= PASSED_SHARE_MIN * len(
        found
    )


def servers(run: Run) -> AbstractContextManager[object]:
    if run.topology == STANDALONE:
        return running_shard(suite_profile("replicated"), run.port)
    return running_cluster(suite_profile("cluster"), SHARD_PORTS)


def run_pytest(suite: Suite, run: Run, keywords: str, report: Path) -> None:
    """Write a JUnit report. Exit if pytest finds no tests or cannot run them."""
    report.unlink(missing_ok=True)
    place = python_source_of(suite.source) if suite.source else HOME
    command = [python_with(*suite.packages), "-m", "pytest", "-q", "--tb=short", "--disable-warnings"]
    command += ["-p", "without_containers", "-o", "log_cli=false", f"--junitxml={report}", "-k", keywords]
    if not suite.source:
        command += ["-c", os.devnull, f"--rootdir={HOME}", "--noconftest", "-p", "no:cacheprovider"]
    for tests in suite.left_out.values():
        command += [f"--deselect={test}" if "::" in test else f"--ignore={test}" for test in tests]
    variables = {
        "PYTHONPATH": str(STAND_INS),
        "SUITE_FIXTURES": json.dumps(run.fixtures),
        "HF_HUB_OFFLINE": "1",
        "PYTEST_TIMEOUT": "120",
    }
    done = subprocess.run([*command, *run.arguments], cwd=place, env=os.environ | variables | run.environment)
    if done.returncode not in (0, 1):
        sys.exit(f"pytest exited with {done.returncode} in {place}")


if __name__ == "__main__":
    sys.exit(main())
