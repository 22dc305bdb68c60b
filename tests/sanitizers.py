"""Run tests with the Cython modules and the embedded Lua under ASan and UBSan.

    python -m tests.sanitizers                                       # the step `sanitizers` of tools/proof
    python -m tests.sanitizers tests/redoubt/data/native/buckets/test_entries.py    # any arguments of pytest

Python itself is not instrumented. ASan's runtime is preloaded, and PYTHONMALLOC=malloc gives each object its
own block with red zones. The slab heap would hide these blocks, so it stays off outside its own tests. A
report from any process fails the run, even if the test expected that process to die.

The run does not detect these faults:

- Faults in the C code that mypyc generates, and memory leaks.
- An access within one allocation, such as the NUL after a `bytes` object or the spare capacity of a bucket.
- Signed overflow, which all builds define with `-fwrapv`.
- Lua's own casts from a double to an integer, which `tests/sanitizer_exceptions.txt` lists.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from testbed import native_loader
from testbed.processes import ROOT
from tests import native

SERVER_TESTS: Final = (
    "data", "resp", "core", "scripting", "persist", "value_types", "commands", "test_fuzz_targets.py",
    "runtime/test_monotonic.py", "runtime/test_network.py", "runtime/test_poller.py",
    "runtime/test_readiness.py", "runtime/test_receiving.py", "runtime/test_sending.py",
    "runtime/test_records.py", "runtime/test_tls_session.py", "runtime/test_tls_clients.py",
)  # fmt: skip
TESTS: Final = (
    *(f"tests/redoubt/{name}" for name in SERVER_TESTS),
    "tests/compatibility/test_files.py",
    "tests/differential",
)
# Interpreted Python is several times slower with ASan's allocator.
TEST_TIMEOUT_S: Final = 1800
ASAN_OPTIONS: Final = (
    "detect_leaks=0",  # Python does not free its objects at exit.
    "allocator_may_return_null=1",  # A refused allocation raises MemoryError, as it does without ASan.
    "handle_abort=1",  # gcc's UBSan writes only to standard error. It then aborts, and ASan logs that stack.
    "malloc_context_size=4",
    "quarantine_size_mb=64",
    "hard_rss_limit_mb=6144",
)
EXCEPTIONS: Final = ROOT / "tests" / "sanitizer_exceptions.txt"
UBSAN_OPTIONS: Final = (
    "halt_on_error=1",
    "abort_on_error=1",
    "print_stacktrace=1",
    f"suppressions='{EXCEPTIONS}'",
)


def main(arguments: list[str]) -> int:
    """Run pytest, and print the sanitizers' reports. Return the exit code."""
    # A worker that a sanitizer ends is replaced. Its report reaches the terminal only with --capture=sys.
    options = ["-p", "tests.native", "-n", "2", "--capture=sys", "-rfE", f"--timeout={TEST_TIMEOUT_S}"]
    with tempfile.TemporaryDirectory(prefix="redoubt-sanitizers-") as directory:
        command = [sys.executable, "-m", "pytest", *options, *(arguments or TESTS)]
        code = subprocess.run(command, cwd=ROOT, env=environment(Path(directory, "report"))).returncode
        reports = [text for path in sorted(Path(directory).iterdir()) if is_report(text := path.read_text())]
    print(*reports, f"Sanitizer reports: {len(reports)}", sep="\n")
    return 1 if reports else code


def environment(report_prefix: Path | None = None) -> dict[str, str]:
    """Build the libraries, and return the environment of a Python process that can load them.

    Reports go to files whose names start with `report_prefix`, or else to standard error.
    """
    # ASan wraps the function that throws C++ exceptions, and finds it only if libstdc++ is already loaded.
    preloaded = " ".join(map(compiler_library, ("libasan.so", "libstdc++.so.6")))
    os.environ[native_loader.SANITIZER_VARIABLE] = preloaded
    variables = {
        name: text for name, text in os.environ.items() if name not in ("REDOUBT_SERVER", "REDOUBT_COMPILED")
    }
    # At its first report, even a suppressed one, UBSan replaces ASan's log path with its own.
    log_path = f"log_path={report_prefix or 'stderr'}"
    return variables | {
        native_loader.VARIABLE: native_loader.encoded(native.build()),
        "LD_PRELOAD": preloaded,
        "PYTHONMALLOC": "malloc",
        "ASAN_OPTIONS": ":".join([*ASAN_OPTIONS, log_path]),
        "UBSAN_OPTIONS": ":".join([*UBSAN_OPTIONS, log_path]),
    }


def compiler_library(name: str) -> str:
    """Return the path of one of gcc's runtime libraries."""
    path = subprocess.check_output([*native.compiler(), f"-print-file-name={name}"], text=True).strip()
    if not os.path.isabs(path):
        sys.exit(f"The C compiler has no {name}. Install gcc 12 or newer, or set CC to its path.")
    return os.path.realpath(path)


def is_report(log: str) -> bool:
    """Return whether a log of ASan has more than notices about refused allocations."""
    return any("AddressSanitizer failed to allocate" not in line for line in log.splitlines())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
