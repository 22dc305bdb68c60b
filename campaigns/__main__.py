"""Start a fault campaign: python -m campaigns NAME [OPTION]...

The options and the report of each campaign are in a module of bench/, which has the platforms and the result
tables. Those modules also run by their own names, as released manuals say.
"""

from __future__ import annotations

import argparse
import sys
from importlib import import_module
from typing import Final

# The module and the summary of each campaign. A module is imported only to run it, because imports are slow.
CAMPAIGNS: Final = {
    "chaos": ("bench.chaos", "Inject random faults under load, and check the history and the status."),
    "client-matrix": ("bench.client_matrix", "Run client libraries through maintenance and failures."),
    "crash": ("bench.crash", "Kill a server under load, and check its AOF."),
    "drift": ("bench.drift", "Keep a nearly full shard under steady load for hours."),
    "full-queues": ("bench.full_queues", "Count the jobs that four queue libraries lose on a full server."),
    "memory": ("bench.memory_limits", "Run a full, busy shard under a hard memory limit."),
    "memory-parity": ("bench.memory_parity", "Run the same workloads on Redis and Redoubt in equal Pods."),
    "mutants": ("bench.mutants", "Run mutation tests on the safety-critical modules."),
    "passwords": ("bench.password_rounds", "Change and delete Secrets while servers are killed."),
    "queue-failovers": ("bench.queue_failovers", "Run a job queue through synchronous failovers."),
    "resharding": ("bench.move_kills", "Kill the operator and a server during slot migration."),
    "security": ("bench.security_story", "Enable TLS, and rotate certificates and passwords under load."),
    "soak": ("bench.soak", "Send random commands from misbehaving clients."),
    "total-loss": ("bench.total_loss", "Lose all Pods and volumes, and restore from the archive."),
    "upgrade": ("bench.upgrade_rounds", "Upgrade from a release under load, and roll the operator back."),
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
    return import_module(CAMPAIGNS[name][0]).main() or 0


if __name__ == "__main__":
    sys.exit(main())
