"""Fuzz Redoubt's parsers with atheris, under ASan and UBSan.

    python -m tests.fuzz                              # every target for 20 minutes of CPU time
    python -m tests.fuzz --minutes 2 restore json
    python -m tests.fuzz --replay FILE restore        # run one stored input

Each target runs in one process with the sanitizer build, and takes its seeds from Redoubt's tests and
fixtures. Python code reports branches and compared values to the fuzzer. The Cython modules and Lua report
only their basic blocks.

A finding is a sanitizer report, an unexpected exception, a failed check, an input that takes 2 minutes, or an
allocation above 256 MiB. Each target has a directory in build/fuzz with its log, the findings of its latest
run, and the corpus from which the next run continues.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from devcluster.state import cache_directory
from testbed.processes import ROOT
from tests import native, sanitizers
from tests.fuzz.catalog import TARGETS

# atheris has wheels for few platforms, so it is not a dependency of the project.
ATHERIS: Final = "atheris==3.1.0"
RESULTS: Final = ROOT / "build" / "fuzz"
REPLAY: Final = """
import sys
from testbed import native_loader
native_loader.activate(native_loader.active())
from tests.fuzz.catalog import TARGETS
from tests.fuzz.target import raising_logged_exceptions
with raising_logged_exceptions(), open(sys.argv[2], "rb") as file:
    TARGETS[sys.argv[1]]().run(file.read())
"""


def main() -> int:
    """Run the targets, and return 1 if any has a finding."""
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description="Fuzz Redoubt's parsers.")
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"Default: {' '.join(TARGETS)}.")
    parser.add_argument("--minutes", type=float, default=20, help="CPU time for each target. Default: 20.")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="Targets to run at a time.")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="Run this input instead of fuzzing.")
    options = parser.parse_args()
    names = options.targets or list(TARGETS)
    if unknown := set(names) - set(TARGETS):
        parser.error(f"unknown targets: {' '.join(sorted(unknown))}")
    variables = sanitizers.environment() | {"PYTHONHASHSEED": "0"}
    if options.replay:
        command = [sys.executable, "-c", REPLAY, names[0], options.replay.resolve()]
        return int(subprocess.run(command, cwd=ROOT, env=variables).returncode != 0)
    variables |= atheris_variables(variables)
    with ThreadPoolExecutor(options.jobs) as pool:
        verdicts = list(pool.map(lambda name: fuzz(name, options.minutes, variables), names))
    return int(not all(verdicts))


def atheris_variables(sanitized: dict[str, str]) -> dict[str, str]:
    """Install atheris into the cache, and return the variables that load it."""
    directory = cache_directory() / f"{ATHERIS.replace('==', '-')}-{sys.implementation.cache_tag}"
    libfuzzer = directory / "libfuzzer.so"
    if not libfuzzer.exists():
        subprocess.run(
            [sys.executable, "-m", "pip", "install", "-q", "--target", directory, ATHERIS], check=True
        )
        (archive,) = directory.glob("libclang_rt.fuzzer_no_main*.a")
        whole = ["-Wl,--whole-archive", archive, "-Wl,--no-whole-archive"]
        subprocess.run(
            [*native.compiler(), "-shared", *whole, "-l:libstdc++.so.6", "-o", libfuzzer], check=True
        )
    # ASan's runtime has empty coverage callbacks. If it came first, Python code would report no coverage.
    return {
        "PYTHONPATH": str(directory),
        "LD_PRELOAD": f"{libfuzzer} {sanitized['LD_PRELOAD']}",
        "ASAN_OPTIONS": f"{sanitized['ASAN_OPTIONS']}:verify_asan_link_order=0",
    }


def fuzz(name: str, minutes: float, variables: dict[str, str]) -> bool:
    """Run one target, and print its result. Return whether it has used all its time without a finding."""
    directory = RESULTS / name
    shutil.rmtree(directory / "findings", ignore_errors=True)
    for part in ("corpus", "findings"):
        (directory / part).mkdir(parents=True, exist_ok=True)
    (directory / "progress").write_text("no progress")
    command = [sys.executable, "-m", "tests.fuzz.engine", name, str(directory), str(60 * minutes)]
    with open(directory / "log", "wb") as log:
        code = subprocess.run(command, cwd=ROOT, env=variables, stdout=log, stderr=log).returncode
    problems = [f"finding: {path}" for path in sorted((directory / "findings").iterdir()) if not path.suffix]
    if code:
        problems.append(f"exit code {code}: see {directory / 'log'}")
    print(f"{name}: {(directory / 'progress').read_text()}", *problems, sep="\n  ", flush=True)
    return not problems


if __name__ == "__main__":
    sys.exit(main())
