"""Measure the simulation: break one rule at a time, and count the rules for which a seed fails.

    python -m tests.sim.life.broken_rules [--seeds 300] [NAME ...]

Each rule is a small replacement in a copy of the source. Only drawn seeds count, and no transcript. A seed
counts only if it passes without the replacement. The `seed` of a rule is tried first, which saves time.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from tests.sim.life.rules_to_break import ALL_RULES, FAMILIES, RULES, BrokenRule

ROOT: Final = Path(__file__).parents[3]
CAUGHT_MIN: Final = 29
FAILED_SEED: Final = re.compile(r"^Seed (\d+): (.*)", re.MULTILINE)


def main() -> None:
    parser = argparse.ArgumentParser(description="Count the broken rules that the simulation catches.")
    parser.add_argument("names", nargs="*", metavar="NAME", help="Break only these rules.")
    parser.add_argument("--seeds", type=int, default=300, help="Number of seeds to try for each rule.")
    options = parser.parse_args()
    rules = [one for one in ALL_RULES if one.name in options.names or not options.names]
    survivors = []
    for rule in rules:
        first = next(seed for seed, family in FAMILIES.items() if rule in family)
        verdict = first_failure(rule, [rule.seed, *range(first, first + options.seeds)])
        survivors += [] if verdict else [rule]
        print(f"{rule.name}: {verdict or 'SURVIVED'}", flush=True)
    print(f"The simulation catches {len(rules) - len(survivors)} of {len(rules)} broken rules.")
    has_failed = len(survivors) > len(RULES) - CAUGHT_MIN or any(one not in RULES for one in survivors)
    raise SystemExit(int(has_failed))


def first_failure(rule: BrokenRule, seeds: list[int]) -> str:
    """Describe the first seed that fails only with the broken rule, or return "" if there is none."""
    with tempfile.TemporaryDirectory() as folder:
        for package in ("server/redoubt", "operator/redoubt_operator"):
            shutil.copytree(ROOT / package, Path(folder, package))
        path = Path(folder, rule.path)
        path.write_text(path.read_text().replace(rule.old, rule.new))
        while seeds and (failure := _run(Path(folder), seeds)):
            seed = int(failure[1])
            if not _run(ROOT, [seed]):
                return f"seed {seed}, {failure[2][:160]}"
            seeds = seeds[seeds.index(seed) + 1 :]
    return ""


def _run(source: Path, seeds: list[int]) -> re.Match[str] | None:
    command = [sys.executable, "-m", "tests.sim.life", "--no-shrink", "--stop", "--only", *map(str, seeds)]
    environment = os.environ | {"PYTHONPATH": f"{source / 'server'}{os.pathsep}{source / 'operator'}"}
    result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    failure = FAILED_SEED.search(result.stdout)
    assert failure or not result.returncode, result.stderr
    return failure


if __name__ == "__main__":
    main()
