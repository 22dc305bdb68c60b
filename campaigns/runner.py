"""Run a fault campaign from the command line, and report its results.

`run_rounds` repeats rounds on one cluster. `run_scenarios` repeats a scenario on a new cluster each time.
Both print the seed, so that you can repeat a run.
"""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random, SystemRandom
from typing import Any

from bench.support.platforms import platform
from bench.support.report import Report, where
from campaigns.scenario import Rounds, Scenario
from devcluster.deployment import Deployment


def campaign_parser(description: str, *, rounds: int, has_kills: bool = False) -> argparse.ArgumentParser:
    """Return a parser with --rounds and --seed, and with --kills for a scenario."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--rounds", type=int, default=rounds, help="Number of rounds.")
    if has_kills:
        parser.add_argument("--kills", action="store_true", help="Kill a master during each step.")
    parser.add_argument(
        "--seed",
        type=int,
        default=SystemRandom().randrange(1_000_000),
        help="Random seed. The same seed repeats a run.",
    )
    return parser


def run_rounds[AnyRounds: Rounds](
    make: Callable[[Deployment, Random], AnyRounds], name: str, options: argparse.Namespace, section: str
) -> tuple[AnyRounds, Report, bool]:
    """Run the requested number of rounds on a cluster with this name.

    Return the campaign, the open report, and whether every round settled.
    """
    report = Report(section, options.write, where())
    report.say(f"seed {options.seed}")
    with ExitStack() as resources:
        deployment = Deployment(platform(resources, delivers_before_kill=True), name)
        rounds = make(deployment, Random(options.seed))
        rounds.begin()
        is_settled = True
        for number in range(options.rounds):
            try:
                report.say(rounds.run(number))
            except TimeoutError as late:
                report.say(f"round {number} did not settle: {late}")
                is_settled = False
                break
        deployment.delete()
    return rounds, report, is_settled


def run_scenarios(
    make: Callable[[Deployment, Path, Random | None], Scenario],
    options: argparse.Namespace,
    section: str,
    **spec: Any,
) -> int:
    """Run a scenario for the requested number of rounds. Return 1 after a loss, an error or a timeout.

    `make` receives a temporary directory, and a random generator if each step should kill a master.
    """
    report = Report(section, options.write, where())
    report.say(f"seed {options.seed}")
    random = Random(options.seed) if options.kills else None
    scenarios: list[Scenario] = []
    is_finished = True
    with ExitStack() as resources:
        installed = platform(resources, delivers_before_kill=True)
        directory = Path(resources.enter_context(tempfile.TemporaryDirectory()))
        for number in range(options.rounds):
            deployment = Deployment(installed, f"story-{number}")
            scenario = make(deployment, directory, random)
            scenarios.append(scenario)
            try:
                scenario.run(**spec)
            except TimeoutError as late:
                report.say(f"round {number} did not finish: {late}")
                is_finished = False
            report.say(f"round {number}: {scenario.writes} writes acknowledged, {len(scenario.lost)} lost")
            for line in (*scenario.steps, *scenario.errors):
                report.say(f"  {line}")
            deployment.delete()
    kills = ", with a master killed" if options.kills else ""
    for steps in zip(*(scenario.steps for scenario in scenarios), strict=False):
        report.times(f"{steps[0].title}{kills}", [one.took_s for one in steps])
    gaps = [step.gap_s for scenario in scenarios for step in scenario.steps]
    report.say(f"longest write pause: {max(gaps, default=0):.3f} s")
    lost = sum(len(scenario.lost) for scenario in scenarios)
    errors = sum(len(scenario.errors) for scenario in scenarios)
    report.say(f"acknowledged keys lost: {lost}, client errors: {errors}")
    report.close()
    return 1 if lost or errors or not is_finished else 0
