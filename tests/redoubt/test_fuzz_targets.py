"""A short run of every fuzz target, without a fuzzer: a sample of its seeds, and seeded mutations of them."""

from __future__ import annotations

from random import Random

import pytest

from tests.effort import effort
from tests.fuzz.catalog import TARGETS
from tests.fuzz.target import raising_logged_exceptions

SEEDS_MAX = effort(test=20, proof=1000)
MUTATIONS = effort(test=80, proof=3000)


def mutated(seed: bytes, random: Random) -> bytes:
    """Replace up to two bytes with a random byte, a piece of the seed, or nothing."""
    at, start = random.randrange(len(seed)), random.randrange(len(seed))
    replacement = random.choice([random.randbytes(1), random.randbytes(1), seed[start : start + 8], b""])
    return seed[:at] + replacement + seed[at + random.choice([0, 1, 1, 2]) :]


@pytest.mark.slow
@pytest.mark.parametrize("name", TARGETS)
def test_a_target_accepts_or_refuses_its_seeds_and_their_mutations(name: str) -> None:
    random = Random(1)
    target = TARGETS[name]()
    seeds = [seed for seed in target.seeds() if seed]
    assert len(seeds) > 5, "the tests that provide the seeds have changed"
    inputs = random.sample(seeds, min(len(seeds), SEEDS_MAX))
    inputs += [mutated(random.choice(seeds), random) for _ in range(MUTATIONS)]
    for data in inputs:
        print(data.hex())  # pytest shows the output of a failed test, whose last line is then the input.
        with raising_logged_exceptions():
            target.run(data)
