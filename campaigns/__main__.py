"""Start a fault campaign: python -m campaigns NAME [OPTION]...

Each campaign has a function `main`, which parses its options and reports its results.
`bench/support/moved_commands.py` keeps the former names, such as `python -m bench.chaos`, working.
"""

from __future__ import annotations

import argparse
import sys
from importlib import import_module
from typing import Final

# The module and the summary of each campaign. A module is imported only to run it, because imports are slow.
CAMPAIGNS: Final = {
    "chaos": ("chaos_command", "Inject random faults under load, and check the history and the status."),
    "client-limits": ("client_matrix.limits_command", "Check that Valkey needs what the matrix forgives."),
    "client-matrix": ("client_matrix.command", "Run client libraries through maintenance and failures."),
    "crash": ("crash", "Kill a server under load, and check its AOF."),
    "drift": ("memory.drift_command", "Keep a nearly full shard under steady load for hours."),
    "full-queues": ("full_queues.command", "Count the jobs that four queue libraries lose on a full server."),
    "memory": ("memory.command", "Run a full, busy shard under a hard memory limit."),
    "memory-parity": ("memory.parity.command", "Run the same workloads on Redis and Redoubt in equal Pods."),
    "mutants": ("mutation.command", "Run mutation tests on the safety-critical modules."),
    "node-failures": ("node_failures.command", "Measure how soon writes return after a node fails."),
    "passwords": ("passwords", "Change and delete Secrets while servers are killed."),
    "queue-failovers": ("queue_failovers", "Run a job queue through synchronous failovers."),
    "resharding": ("resharding", "Kill the operator and a server during slot migration."),
    "security": ("security", "Enable TLS, and rotate certificates and passwords under load."),
    "site-switchovers": ("sites.command", "Measure switchovers and a forced promotion between two sites."),
    "soak": ("soak", "Send random commands from misbehaving clients."),
    "total-loss": ("disaster_recovery", "Lose all Pods and volumes, and restore from the archive."),
    "upgrade": ("upgrade", "Upgrade from a release under load, and roll the operator back."),
}


def main() -> int:
    """Run the campaign that the first argument names, and return its exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m campaigns", description="Run a fault campaign. NAME --help lists its options."
    )
    names = parser.add_subparsers(dest="name", metavar="NAME", required=True)
    for name, (_, summary) in CAMPAIGNS.items():
        names.add_parser(name, help=summary)
    name = parser.parse_args(sys.argv[1:2]).name
    sys.argv[:2] = [f"{parser.prog} {name}"]
    return import_module(f"campaigns.{CAMPAIGNS[name][0]}").main() or 0


if __name__ == "__main__":
    sys.exit(main())
