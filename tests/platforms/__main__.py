"""Run the server on other platforms: `python -m tests.platforms [PLATFORM...]`.

This is the step `platforms` of `make proof`. It needs root on Debian for amd64. REDOUBT_SERVER selects the
server, which should be compiled.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import traceback

from testbed.pods.client import Violation
from tests.platforms import arm64, cpu_limit, gvisor, huge_pages, large_pages

CHECKS = {
    "gvisor": gvisor.check,
    "pages-64k": large_pages.check,
    "huge-pages": huge_pages.check,
    "cpu-limit": cpu_limit.check,
    "arm64": arm64.check,
}


def main() -> int:
    parser = argparse.ArgumentParser(description="Run the server on other platforms.")
    parser.add_argument("platforms", nargs="*", help=f"Any of {', '.join(CHECKS)}. Default: all.")
    names = parser.parse_args().platforms or list(CHECKS)
    if unknown := [name for name in names if name not in CHECKS]:
        parser.error(f"unknown platform {unknown[0]}. Choose from {', '.join(CHECKS)}.")
    failed = []
    for name in names:
        print(f"== {name}", flush=True)
        try:
            CHECKS[name]()
        except AssertionError, OSError, RuntimeError, Violation, subprocess.SubprocessError:
            traceback.print_exc()
            failed.append(name)
    print(f"Failed: {', '.join(failed)}" if failed else f"Passed: {', '.join(names)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
