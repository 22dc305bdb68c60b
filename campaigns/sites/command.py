"""Measure switchovers and a forced promotion between two managed sites.

    python -m campaigns site-switchovers [--rounds 20] [--compiled] [--write FILE]

The run starts two devclusters, each with its own operator. The exit code is 1 if a write was lost, the sites
differ, a switchover needed a full sync, the application saw an error, or a time exceeds its goal.
See `campaigns/sites/`.
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from typing import Final

from bench.support.platforms import platform, read_options
from bench.support.report import Report, where
from campaigns.sites.application import Application
from campaigns.sites.counters import Counters
from campaigns.sites.rehearsal import Rehearsal
from devcluster.cluster import DevCluster

ROUND_TRIP_S: Final = 0.08
# The times between the edits of the two sites.
APART_S: Final = (0.0, 1.0, 5.0)
FIRST_APART_S: Final = 120.0
PAUSE_S_MAX: Final = 2.0
# The pause, and then new TLS connections to the other site's entry and to a master.
RECOVERY_S_MAX: Final = 5.0
PROMOTION_S_MAX: Final = 10.0


def main() -> int:
    """Run the rehearsal, and return the exit code."""
    parser = argparse.ArgumentParser(description="Measure switchovers between two managed sites.")
    parser.add_argument("--rounds", type=int, default=20, help="Number of switchovers.")
    options = read_options(parser)
    report = Report("Switchovers between managed sites", options.write, where())
    with ExitStack() as resources:
        platforms = {name: platform(resources) for name in ("eu", "us")}
        clusters = {name: one for name, one in platforms.items() if isinstance(one, DevCluster)}
        if len(clusters) < len(platforms):
            parser.error("this campaign needs two control planes, so unset REDOUBT_REALNODE")
        rehearsal = Rehearsal(resources, clusters, ROUND_TRIP_S / 2)
        syncs_before, pauses_s = rehearsal.full_syncs(), []
        application, waits_s = Application(rehearsal.sites["eu"], rehearsal.networks["eu"].entry), []
        with Counters(rehearsal.clients) as counters, application:
            application.take_longest_wait_s()  # The first writes open the connections.
            for number in range(options.rounds):
                apart_s = APART_S[number % len(APART_S)] if number else FIRST_APART_S
                pauses_s.append(rehearsal.switch_over(number, counters, apart_s))
                waits_s.append(application.take_longest_wait_s())
                report.say(
                    f"  switchover {number}: edits {apart_s:.0f} s apart, pause {pauses_s[-1]:.3f} s, "
                    f"application {waits_s[-1]:.3f} s"
                )
        rehearsal.wait_equal()
        syncs = rehearsal.full_syncs() - syncs_before
        promotion_s = rehearsal.force_promotion(list(counters.counts))
        rehearsal.wait_equal()
    report.times("Longest write pause of a switchover", pauses_s)
    report.times("Until an application with default options writes again", waits_s)
    report.figure("Writes, none of them lost", f"{sum(counters.counts.values()):,}")
    report.figure("Full syncs that the switchovers caused", str(syncs))
    report.figure("Forced promotion: request until every shard accepts writes", f"{promotion_s:.2f} s")
    report.close()
    is_late = max(pauses_s) >= PAUSE_S_MAX or max(waits_s) >= RECOVERY_S_MAX or promotion_s >= PROMOTION_S_MAX
    return 1 if counters.failure or application.failure or syncs or is_late else 0
