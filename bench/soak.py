"""Run the soak test: random commands and misbehaving clients against a master.

    python -m campaigns soak [--minutes 30] [--interpreted] [--seed 1] [--write docs/reference/benchmarks.md]
                             [--value-compression lz4] [--standalone]

`campaigns/soak.py` describes the workload and the checks. The exit code is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
import time
from pathlib import Path
from typing import Final

from bench.support.report import WRITE_HELP, Report
from bench.support.servers import ROOT
from campaigns.soak import CommandGenerator, Soak, running_servers

TITLE: Final = "Soak test"


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Run a soak test with random commands and misbehaving clients."
    )
    parser.add_argument("--minutes", type=float, default=30, help="Duration of the run.")
    parser.add_argument("--seed", type=int, default=1, help="Random seed. The same seed repeats a run.")
    parser.add_argument("--interpreted", action="store_true", help="Run the interpreted server.")
    parser.add_argument("--value-compression", default="no", help="Value of the value-compression directive.")
    parser.add_argument("--standalone", action="store_true", help="Run one server without the Pod profile.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write, "interpreted" if options.interpreted else "compiled")
    build = ".venv" if options.interpreted else ".venv-compiled"
    command = [str(ROOT / build / "bin/redoubt-server")]
    with running_servers(command, options.value_compression, options.standalone) as servers:
        soak = Soak(servers, CommandGenerator(options.seed), time.monotonic() + options.minutes * 60)
        asyncio.run(soak.run(options.minutes * 60 / 15))
        soak.check()
    report.say(f"{len(soak.generator.commands)} commands and subcommands in COMMAND DOCS")
    report.say(", ".join(f"{count:,} {name}" for name, count in soak.counts.items()))
    report.figure("Connect and PING, excluding CPU wait", "", f"{soak.longest_ping_s:.2f} s")
    report.say(
        "slowest commands shortly before: " + (", ".join(soak.slowest_commands) or "none above 100 ms")
    )
    report.figure("RSS with `maxmemory 256mb`", "", f"{soak.peak_mb:.0f} MB")
    report.say(f"most objects of one interval that only the collector freed: {soak.cyclic:,}")
    emptied = soak.emptied_mb or [0.0]
    report.figure(
        "RSS after FLUSHALL",
        f"{statistics.median(emptied):.0f} MB",
        f"{max(emptied):.0f} MB",
    )
    report.say("used_memory after FLUSHALL, MB: " + " ".join(f"{value:.1f}" for value in soak.used_mb))
    for failure in soak.failures:
        report.say(f"FAILED: {failure}")
    report.say(f"failures: {len(soak.failures)}")
    report.close()
    sys.exit(1 if soak.failures else 0)


if __name__ == "__main__":
    main()
