"""Run the parity check of the memory campaign alone: the same workloads on Redis and Redoubt in the same Pod.

    python -m campaigns memory-parity                       # the fixed cases, and each workload once
    python -m campaigns memory-parity fixed                 # the fixed cases
    python -m campaigns memory-parity drain-list hash zunionstore --share 0.2 --level 0.95

`campaigns/memory/parity/verdict.py` has the rules. The exit code is 1 if a case fails.
"""

from __future__ import annotations

import argparse
import shlex
import signal
import sys
from dataclasses import fields
from random import Random, SystemRandom

from campaigns.memory.parity.cases import FIXED_CASES, Case, Choices, Form, draw
from campaigns.memory.parity.check import run_cases, summarize
from campaigns.memory.parity.workloads import WORKLOADS
from campaigns.server_options import add_server_options
from redoubt_operator.resource.storage import PersistenceMode
from testbed.pods.profile import pod_profile


def main() -> None:
    """Run the campaign, and exit with 1 if a check fails."""
    parser = _parser()
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Remove the servers and their cgroups.
    command = shlex.split(arguments.server)
    profile = pod_profile(
        arguments.sample, command, arguments.limit, persistence={"mode": arguments.persistence}
    )
    known = {
        "fixed",
        "drawn",
        *FIXED_CASES,
        *(name for one in WORKLOADS for name in (one.kind, *one.commands)),
    }
    if unknown := set(arguments.names) - known:
        parser.error(f"no fixed case, kind of value or command is named {', '.join(sorted(unknown))}")
    print(f"seed {arguments.seed}, peaks of master/replica", flush=True)
    results = []
    for result in run_cases(profile, _cases(arguments, profile.maxmemory_bytes)):
        print("FAILED" if result.failure else "ok", result, flush=True)
        results.append(result)
    print(summarize(results, profile.limit_bytes))
    sys.exit(1 if any(result.failure for result in results) else 0)


def _cases(arguments: argparse.Namespace, maxmemory_bytes: int) -> list[Case]:
    names = set(arguments.names) or {"fixed", "drawn"}
    fixed = [case for name, case in FIXED_CASES.items() if names & {name, "fixed"}]
    workloads = [one for one in WORKLOADS if names & {"drawn", one.kind, *one.commands}]
    options = {field.name: getattr(arguments, field.name) for field in fields(Choices)}
    choices = Choices(**{name: values for name, values in options.items() if values})
    drawn = draw(workloads * arguments.repeat, choices, maxmemory_bytes, Random(arguments.seed))
    return [*fixed, *drawn][: arguments.cases]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description="Compare Redoubt with Redis under the same memory limit.")
    add_server_options(parser, limit="256Mi")
    add = parser.add_argument
    names = (
        f"A command, a kind of value, drawn, fixed, or a fixed case: {', '.join(FIXED_CASES)}. Default: all."
    )
    add("names", nargs="*", type=str.lower, help=names)
    add("--seed", type=int, default=SystemRandom().randrange(1_000_000), help="Seed of the drawn cases.")
    add("--repeat", type=int, default=1, help="Cases to draw for each workload. Default: 1.")
    add("--cases", type=int, help="Stop after this many cases.")
    add("--sample", choices=("cluster", "replicated"), default="cluster", help="Sample manifest of the Pods.")
    modes = [mode.value for mode in PersistenceMode]
    add("--persistence", choices=modes, default="rdb", help="Persistence mode. Default: rdb.")
    add = parser.add_argument_group("drawn cases", "Each option replaces a random choice.").add_argument
    add("--form", nargs="+", type=Form, choices=list(Form), help="How to send a workload.")
    add("--element-bytes", nargs="+", type=int, help="Size of an element, from 10 to 4000000.")
    add("--share", nargs="+", type=float, help="Size of the value as a share of maxmemory.")
    add("--level", nargs="+", type=float, help="Share of maxmemory in use.")
    add("--skewed", dest="is_skewed", action="append_const", const=True, help="Add two very long elements.")
    add("--cache", dest="is_cache", action="append_const", const=True, help="Use an eviction policy.")
    add("--noeviction", dest="is_cache", action="append_const", const=False, help="Use no eviction policy.")
    return parser
