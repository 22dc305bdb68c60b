"""Run eight client libraries with default options through maintenance and failures.

    python -m campaigns client-matrix [--addresses services] [--events NAME...] [--clusters NAME...]

`campaigns/client_matrix/verdict.py` says what a client may notice. The exit code is 1 after a fault.
The run uses the real node in REDOUBT_REALNODE. Otherwise it starts a devcluster, and omits TLS.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter
from contextlib import ExitStack
from typing import Final

from bench.support.platforms import platform, read_options
from bench.support.report import Report, where
from campaigns.client_matrix.application import Outcome
from campaigns.client_matrix.drivers import LANGUAGES, VARIANTS
from campaigns.client_matrix.events import EVENTS, Event
from campaigns.client_matrix.matrix import ADDRESSES, Matrix, spec_of
from campaigns.client_matrix.verdict import WAIT_S_MAX, fault
from campaigns.node_failures.layouts import PLACED
from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment
from devcluster.nodes.cluster import NodeCluster
from devcluster.realnode import Realnode

CLUSTERS: Final = ("Cluster", "Cluster+TLS", "Replicated", "Replicated+TLS")
VOLUMES: Final = 80  # The real node does not reuse the volume of a removed member.
POLL_INTERVAL_S: Final = 1.0  # Polling must leave the CPU to the clients.
ERROR_CHARACTERS_MAX: Final = 160


def main() -> int:
    """Run the campaign, and return the exit code."""
    options = read_options(_parser())
    report = Report("Client matrix", options.write, where())
    Deployment.poll_interval_s = POLL_INTERVAL_S
    faults = 0
    with ExitStack() as resources:
        kubernetes = platform(resources)
        if isinstance(kubernetes, Realnode):
            kubernetes.offer_volumes(VOLUMES)
        if options.service_sync and not isinstance(kubernetes, DevCluster):
            sys.exit("--service-sync needs a devcluster. Unset REDOUBT_REALNODE.")
        has_nodes = isinstance(kubernetes, NodeCluster)
        libraries = [*options.libraries]
        if options.timeouts:
            libraries += [one for name in options.libraries if (one := f"{name}+timeouts") in VARIANTS]
        matrix = Matrix(kubernetes, libraries, resources)
        for name in options.clusters:
            topology, _, tls = name.partition("+")
            if tls and not isinstance(kubernetes, Realnode):
                report.say(f"{name} is omitted, because it needs a real node")
                continue
            spec = spec_of(topology, has_tls=bool(tls), addresses=options.addresses)
            if options.without_volumes:
                del spec["storage"]
            if options.service_sync:
                spec["network"] = {**spec.get("network", {}), "serviceSyncSeconds": options.service_sync}
            matrix.add_cluster(spec | PLACED if has_nodes else spec)
        if isinstance(kubernetes, DevCluster):
            kubernetes.faults.lag_services(options.service_sync)
        for name in options.events:
            if name == "hibernation" and options.without_volumes:
                continue
            if EVENTS[name].needs_real_nodes and not has_nodes:
                report.say(f"{name} is omitted, because it needs `python -m devcluster.nodes run`")
                continue
            began = time.monotonic()
            if outcomes := matrix.run(EVENTS[name]):
                faults += _report(report, EVENTS[name], outcomes, time.monotonic() - began)
    report.say(f"faults: {faults}")
    report.close()
    return 1 if faults else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description="Run client libraries with default options through maintenance."
    )
    parser.add_argument(
        "--addresses", choices=ADDRESSES, default="services", help="what clients are redirected to"
    )
    parser.add_argument("--without-volumes", action="store_true", help="keep the data in memory only")
    parser.add_argument(
        "--timeouts", action="store_true", help="add clients with the timeouts for a lost node"
    )
    parser.add_argument(
        "--service-sync", type=int, default=0, metavar="SECONDS", help="sync period of kube-proxy, 10 on GKE"
    )
    for name, choices in (("events", EVENTS), ("clusters", CLUSTERS), ("libraries", LANGUAGES)):
        parser.add_argument(
            f"--{name}", nargs="+", choices=choices, default=list(choices), help="default: all"
        )
    return parser


def _report(report: Report, event: Event, outcomes: list[Outcome], took_s: float) -> int:
    """Report an event and each client that noticed it. Return the number of faults."""
    noticed = [one for one in outcomes if one.errors or one.longest_s > WAIT_S_MAX or fault(event, one)]
    report.say(
        f"{event.name}, {took_s:.0f} s: {len(outcomes)} clients, "
        f"{sum(one.is_stranded for one in outcomes)} stranded, "
        f"{sum(one.longest_s > WAIT_S_MAX for one in outcomes)} slow, "
        f"{sum(len(one.errors) for one in outcomes)} errors "
        f"in {sum(len(one.answers) for one in outcomes)} writes, "
        f"longest wait {max(one.longest_s for one in outcomes):.2f} s"
    )
    if not event.is_outage:
        report.say(
            f"  {sum(one.repeated_writes for one in outcomes)} writes repeated, "
            f"{sum(one.lost_writes for one in outcomes)} writes lost, "
            f"{sum(one.lost_messages for one in outcomes)} of "
            f"{sum(one.due_messages for one in outcomes)} messages lost"
        )
    longest_s: dict[str, dict[str, float]] = {}
    for one in outcomes:
        row = longest_s.setdefault(one.cell.topology, {})
        row[one.cell.library] = max(one.longest_s, row.get(one.cell.library, 0.0))
    for topology, row in longest_s.items():
        report.say(f"  longest wait, {topology}: " + ", ".join(f"{name} {s:.2f}" for name, s in row.items()))
    for one in sorted(noticed, key=lambda one: str(one.cell)):
        if (verdict := fault(event, one)) or one.is_stranded or not event.is_outage:
            errors = Counter(error[:ERROR_CHARACTERS_MAX] for error in one.errors)
            listed = "".join(f", {count} x {error}" for error, count in errors.most_common(3))
            report.say(f"  {verdict.upper() or 'library limit'}: {one.cell}: {one.longest_s:.2f} s{listed}")
    return sum(bool(fault(event, one)) for one in outcomes)
