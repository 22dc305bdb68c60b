"""Run mutation tests on the safety-critical modules.

    python -m campaigns mutants [--count 100] [--seed 1] [--skip 0] [PLACE ...]

A place is a file or `FILE:LINE`, and selects every mutant there. The exit code is 1 if more than `--allowed`
mutants survive. A survivor calls for a new test or simpler code, unless the mutant changes no behavior.
campaigns/mutation/ has the implementation.
"""

from __future__ import annotations

import argparse
import random

from campaigns.mutation.runner import ROOT, select_mutants, survivors


def main(words: list[str] | None = None) -> int:
    """Select mutants, test them, and list the survivors."""
    parser = argparse.ArgumentParser(description="Run mutation tests on the safety-critical modules.")
    parser.add_argument(
        "places", nargs="*", metavar="PLACE", help="FILE or FILE:LINE. Try every mutation there."
    )
    parser.add_argument("--count", type=int, default=100, help="Number of random mutations.")
    parser.add_argument("--seed", type=int, default=1, help="Random seed. The same seed repeats a run.")
    parser.add_argument("--skip", type=int, default=0, help="Skip this many mutations, to resume a run.")
    parser.add_argument("--jobs", type=int, default=2, help="Number of parallel jobs.")
    parser.add_argument("--allowed", type=int, default=0, help="Number of mutations that may survive.")
    chosen = parser.parse_args(words)
    mutants = select_mutants(ROOT, chosen.places)
    if not chosen.places:
        random.Random(chosen.seed).shuffle(mutants)
        mutants = mutants[chosen.skip : chosen.count]
    found = list(survivors(ROOT, mutants, chosen.jobs))
    print(f"\n{len(found)} of {len(mutants)} faults survived (seed {chosen.seed}).", *found, sep="\n")
    return int(len(found) > chosen.allowed)
