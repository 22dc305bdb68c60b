"""Measure how soon writes return through the Service after a node fails.

    python -m devcluster.nodes run -- python -m campaigns node-failures [--faults NAME...] [--layouts NAME...]

`campaigns/node_failures/failures.py` has the faults and their goals. The exit code is 1 if a goal is missed.
"""

from __future__ import annotations

import argparse
import math
import os
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench.support.report import machine, where
from campaigns.node_failures.failures import FAILURES, Failure
from campaigns.node_failures.layouts import LAYOUTS
from campaigns.node_failures.rounds import Result, Rounds
from devcluster.deployment import Deployment
from devcluster.nodes.cluster import VOLUMES_PER_NODE, NodeCluster, real_platform

POLL_INTERVAL_S: Final = 1.0  # Polling must leave the CPU to the nodes.


def main() -> int:
    """Run the campaign, and return the exit code."""
    parser = argparse.ArgumentParser(description="Measure how soon writes return after a node fails.")
    for name, choices in (("--faults", FAILURES), ("--layouts", LAYOUTS)):
        parser.add_argument(name, nargs="+", choices=choices, default=[*choices], help="Default: all.")
    parser.add_argument("--keep", action="store_true", help="Keep the clusters for the next run.")
    options = parser.parse_args()
    nodes = real_platform(os.environ.get("REDOUBT_REALNODE", ""))
    if not isinstance(nodes, NodeCluster):
        parser.error("this campaign needs real nodes. Start it with `python -m devcluster.nodes run --`.")
    print(f"machine: {machine()}, {where()}")
    Deployment.poll_interval_s = POLL_INTERVAL_S
    nodes.offer_volumes(VOLUMES_PER_NODE)
    Deployment(nodes).install_operator()
    misses = 0
    with ExitStack() as resources:
        directory = Path(resources.enter_context(tempfile.TemporaryDirectory()))
        rounds = Rounds(nodes, options.layouts, directory, lambda line: print(line, flush=True))
        if not options.keep:
            resources.callback(rounds.delete)
        rounds.create()
        for failure in (FAILURES[name] for name in options.faults):
            print(f"{time.strftime('%H:%M:%S')} {failure.name}, held for {failure.hold_s:.0f} s", flush=True)
            for result in rounds.run(failure):
                print(_line(failure, result), flush=True)
                misses += not result.meets(failure)
    print(f"missed goals: {misses}")
    return 1 if misses else 0


def _line(failure: Failure, result: Result) -> str:
    outage = "no new master" if math.isinf(result.outage_s) else f"{result.outage_s:.1f} s"
    line = (
        f"  {'ok' if result.meets(failure) else 'MISSED':6} {result.layout.name:12} {outage} "
        f"(goal {failure.goal_s(result.layout):g} s), {result.lost} of {result.writes} writes lost"
    )
    errors = ", ".join(f"{count} x {text}" for text, count in result.errors.most_common())
    return f"{line}, failed attempts until {result.last_error_s:.1f} s: {errors}" if errors else line
