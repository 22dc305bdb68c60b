"""Runs seeds of the recovery checker and prints how often each route was compared. See README.md."""

from __future__ import annotations

import argparse
import logging
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from itertools import count

from testbed.simulator.hash_seed import pin_hash_seed
from tests.recovery.processes import process_machine
from tests.recovery.scenario import ROUTES, Scenario
from tests.recovery.simulated import SimulatedMachine
from tests.recovery.store_faults import FAULT_ROUTES, run_store_faults
from tests.recovery.tool_scenario import TOOL_ROUTES, ToolScenario

Log = Callable[[str], None]


def main(words: list[str]) -> int:
    """Return 1 if a seed failed, or if a run of several seeds never reached a route."""
    given = _parser().parse_args(words)
    logging.getLogger("redoubt").setLevel(logging.INFO if given.verbose > 1 else logging.CRITICAL)
    logging.basicConfig()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # End the seed's processes, as Ctrl-C does.
    run_seed, required, option = _simulated, ROUTES, ""
    if given.store_faults:
        run_seed, required, option = _store_faults, FAULT_ROUTES, " --store-faults"
    elif given.processes:
        run_seed, required, option = _processes, TOOL_ROUTES, " --processes"
    routes: Counter[str] = Counter(dict.fromkeys(required, 0))
    failed: list[int] = []
    began_s = time.monotonic()
    for number in count(1):
        seed = given.seed + number - 1
        lines: list[str] = []
        try:
            routes.update(run_seed(seed, print if given.verbose else lines.append))
        except Exception:
            failed.append(seed)
            print(*lines, traceback.format_exc(), sep="\n")
            print(f"Seed {seed} FAILED. Reproduce it: python -m tests.recovery{option} --seed {seed} -v\n")
        if number >= given.seeds and time.monotonic() - began_s >= given.minutes * 60:
            break
    for route, times in routes.items():
        print(f"{times:7d}  {route}")
    missed = [route for route in required if not routes[route]] if number > 1 or given.minutes else []
    if missed:
        print(f"Never reached: {', '.join(missed)}. Run more seeds.")
    print(f"{number} seeds in {time.monotonic() - began_s:.0f} s, {len(failed)} failed", *failed)
    return 1 if failed or missed else 0


def _simulated(seed: int, log: Log) -> Counter[str]:
    return Scenario(seed, SimulatedMachine(seed), log).run()


def _processes(seed: int, log: Log) -> Counter[str]:
    with process_machine() as machine:
        return ToolScenario(seed, machine, log).run()


def _store_faults(seed: int, log: Log) -> Counter[str]:
    with process_machine() as machine:
        return run_store_faults(seed, machine, log)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.recovery", description=__doc__)
    add = parser.add_argument
    add("--processes", action="store_true", help="Use real processes and every route, not the fake clock.")
    add("--store-faults", action="store_true", help="Use real processes and inject object-store faults.")
    add("--seed", type=int, default=0, help="The first seed. Default: 0.")
    add("--seeds", type=int, default=1, metavar="N", help="Run at least N seeds. Default: 1.")
    add("--minutes", type=float, default=0, metavar="M", help="Start further seeds for M minutes.")
    add(
        "-v", "--verbose", action="count", default=0, help="Print events. Twice: also in-process server logs."
    )
    return parser


if __name__ == "__main__":
    pin_hash_seed()
    sys.exit(main(sys.argv[1:]))
