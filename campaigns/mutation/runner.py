"""Test mutants in copies of the source tree, and report the survivors.

A mutant inside a function runs only the tests that cover its line (`worker.py`). A mutant in import-time
code, such as a constant, runs all tests of its target until one fails. Each run has CPU and memory limits, so
an endless loop or unbounded growth kills the mutant.
"""

from __future__ import annotations

import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from importlib.util import cache_from_source
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from campaigns.mutation.mutants import Mutant, mutants_in, mutated_source
from campaigns.mutation.targets import TARGETS, MutationTarget

ROOT: Final = Path(__file__).resolve().parents[2]
FAST: Final = "not process and not differential and not cluster and not slow"
CPU_S_MAX: Final = 240  # Several times the CPU time of any target's tests.
MEMORY_BYTES_MAX: Final = 4 << 30
# CI makes Hypothesis repeat its examples. REDOUBT_MUTANTS adds test modules: see tests/marks.py.
ENVIRONMENT: Final = {**os.environ, "CI": "true", "REDOUBT_MUTANTS": "1"}
WAIT_S_MAX: Final = 1800.0  # Catches tests that block without using CPU time.
PYTEST_WORDS: Final = ("-p", "no:cacheprovider", f"--timeout={WAIT_S_MAX}", "-m", FAST)
# Verdicts. IMPORTED means that the mutant must be tried in a new process.
SURVIVED, KILLED, IMPORTED = range(3)


class Copy:
    """A copy of the source tree, in which mutants are tested."""

    def __init__(self, root: Path, folder: str) -> None:
        self.root = Path(folder) / "tree"
        shutil.copytree(root, self.root, ignore=shutil.ignore_patterns(".*", "build", "dist"))

    def run_worker(self, mutants: list[Mutant], tests: list[str], jobs: int) -> Iterator[tuple[Mutant, int]]:
        """Test mutants in a forking worker, `jobs` at a time. Yield each mutant with its verdict."""
        places = [(mutant.path, mutant.line, mutant.number) for mutant in mutants]
        with subprocess.Popen(
            [sys.executable, "-m", "campaigns.mutation.worker"],
            cwd=self.root,
            env={**ENVIRONMENT, "PYTHONPATH": str(ROOT), "TMPDIR": str(self.root.parent)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            assert process.stdin is not None and process.stdout is not None
            json.dump({"words": [*PYTEST_WORDS, *tests], "faults": places, "jobs": jobs}, process.stdin)
            process.stdin.close()
            for answer in process.stdout:
                place, verdict = answer.split()
                yield mutants[int(place)], int(verdict)
        if process.returncode:
            raise SystemExit(f"These fail or are missing without any fault: {' '.join(tests)}")

    def kills(self, mutant: Mutant, tests: list[str]) -> bool:
        """Write a mutant to disk and run the tests in a new process. Return whether they fail."""
        source = (self.root / mutant.path).read_text()
        self._write(mutant.path, mutated_source(source, mutant.number))
        is_passed = self.passes(tests)
        self._write(mutant.path, source)
        return not is_passed

    def passes(self, tests: list[str]) -> bool:
        """Run tests up to the first failure, and return whether all passed."""
        with subprocess.Popen(
            [sys.executable, "-m", "pytest", "-x", *PYTEST_WORDS, *tests],
            cwd=self.root,
            env=ENVIRONMENT,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        ) as process:
            resource.prlimit(process.pid, resource.RLIMIT_CPU, (CPU_S_MAX, CPU_S_MAX))
            resource.prlimit(process.pid, resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
            return process.wait() == 0

    def _write(self, path: str, source: str) -> None:
        """Replace a source file and remove its bytecode, which would look current within the same second."""
        (self.root / path).write_text(source)
        Path(cache_from_source(str(self.root / path))).unlink(missing_ok=True)


def nearest_tests(root: Path, path: str, targets: tuple[MutationTarget, ...] = TARGETS) -> list[str]:
    """Return the test files for a source file: similar names first, and property tests last."""
    [target] = [target for target in targets if any(Path(path).match(pattern) for pattern in target.files)]
    found = [str(test.relative_to(root)) for pattern in target.tests for test in sorted(root.glob(pattern))]
    words = [
        word.removesuffix("s") for word in Path(path).parent.name.split("_") + Path(path).stem.split("_")
    ]

    def rank(test: str) -> tuple[bool, int]:
        return "properties" in test, -sum(word in test for word in words)

    return sorted(found, key=rank)


def select_mutants(
    root: Path, places: list[str], targets: tuple[MutationTarget, ...] = TARGETS
) -> list[Mutant]:
    """Return the mutants at these places, or all mutants of the targets if there are no places."""
    files = [path for target in targets for pattern in target.files for path in sorted(root.glob(pattern))]
    names = [str(path.relative_to(root)) for path in files]
    wanted = [place.partition(":")[::2] for place in places] or [(name, "") for name in names]
    for name, _ in wanted:
        if name not in names:
            raise SystemExit(f"{name} is none of the files in which safety is decided: {', '.join(names)}")
    return [
        mutant
        for name, line in wanted
        for mutant in mutants_in(name, (root / name).read_text())
        if line in ("", str(mutant.line))
    ]


def survivors(
    root: Path, mutants: list[Mutant], jobs: int, targets: tuple[MutationTarget, ...] = TARGETS
) -> Iterator[Mutant]:
    """Test the mutants in parallel, print each verdict, and yield the survivors."""
    tests = {mutant.path: nearest_tests(root, mutant.path, targets) for mutant in mutants}
    copies: SimpleQueue[Copy] = SimpleQueue()

    def retried(mutant: Mutant) -> tuple[Mutant, int]:
        copy = copies.get()
        try:
            return mutant, KILLED if copy.kills(mutant, tests[mutant.path]) else SURVIVED
        finally:
            copies.put(copy)

    with ExitStack() as stack:
        made = [Copy(root, stack.enter_context(tempfile.TemporaryDirectory())) for _ in range(jobs)]
        imported: list[Mutant] = []
        for group in {tuple(sorted(files)): files for files in tests.values()}.values():
            concerned = [mutant for mutant in mutants if set(tests[mutant.path]) == set(group)]
            for mutant, verdict in made[0].run_worker(concerned, group, jobs):
                if verdict == IMPORTED:
                    imported.append(mutant)
                elif is_survivor(mutant, verdict):
                    yield mutant
        for copy in made:
            copies.put(copy)
        pool = stack.enter_context(ThreadPoolExecutor(jobs))
        yield from (mutant for mutant, verdict in pool.map(retried, imported) if is_survivor(mutant, verdict))


def is_survivor(mutant: Mutant, verdict: int) -> bool:
    """Print a verdict, and return whether the mutant survived."""
    print(f"{'SURVIVED' if verdict == SURVIVED else 'noticed '}  {mutant}", flush=True)
    return verdict == SURVIVED
