"""Play the steps of `tests.sim.life` on a devcluster, with the real operator, servers and job Pods.

    python -m tests.e2e.life --minutes 60        play the seeds that add the most pairs of steps
    python -m tests.e2e.life --only 1000017      play one seed
    python -m tests.e2e.life --play FILE         play a transcript, without comparing its expected output

The output of each run is a transcript, and the last lines list the pairs of steps that no run has played.
Read `steps.py` first, and then `ending.py`.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from devcluster import commits
from devcluster.cluster import DevCluster
from devcluster.deployment import MANIFESTS, Deployment
from devcluster.pytest_plugin import GO_TUNING
from testbed.archive_store import ArchiveStore
from testbed.reference_servers import DEFAULT, reference_program
from testbed.s3 import CREDENTIALS, s3_server
from tests.e2e.life.runs import best_seeds, play, undrawn_pairs
from tests.sim.life.runs import RESHARDING_SEED_MIN, SITE_SEED_MIN, WIDE_SEED_MIN, draw
from tests.sim.life.script import Step
from tests.sim.life.transcripts import steps_of

FAMILIES = [RESHARDING_SEED_MIN, SITE_SEED_MIN, WIDE_SEED_MIN]
LOGS = Path("build/life")


def main() -> None:
    parser = argparse.ArgumentParser(description="Play random lives of a cluster on a devcluster.")
    add = parser.add_argument
    add("--minutes", type=float, default=60, help="Start no further seed after this time.")
    add("--first", type=int, nargs="+", default=FAMILIES, metavar="SEED", help="First seed of each family.")
    add("--only", type=int, nargs="+", metavar="SEED", help="Play these seeds.")
    add("--play", type=Path, nargs="+", metavar="FILE", help="Play these transcripts.")
    add("--commit", default="", help="Test the operator and the servers of an older commit.")
    options = parser.parse_args()
    played: list[list[Step]] = []
    skipped, failures = Counter[str](), Counter[str]()
    image = options.commit and f"redoubt-server:{commits.TAG}{options.commit}"
    with ExitStack() as resources:
        platform, store = _start(resources, options.commit)
        for name, steps in _runs(options, played):
            print(f"\n# {name}", flush=True)
            outcome = play(platform, store, steps, image, LOGS / name)
            played.append(outcome.played)
            skipped.update(outcome.skipped)
            if outcome.violation is None:
                print(f"# {name} passed, with {outcome.writes} acknowledged writes", flush=True)
            else:
                failures[outcome.violation.check] += 1
                print(f"# {name} FAILED {outcome.violation}\n# The logs are in {LOGS / name}", flush=True)
    pairs = [f"{first} then {second}" for first, second in undrawn_pairs(played)]
    print(f"\n{len(played)} runs, {failures.total()} failed {dict(failures)}")
    print(f"Skipped, because a devcluster cannot run them: {dict(skipped.most_common())}")
    print(f"{len(pairs)} pairs of steps were never played", *pairs * (len(played) > 9), sep="\n  ")
    raise SystemExit(int(bool(failures)))


def _start(resources: ExitStack, commit: str) -> tuple[DevCluster, ArchiveStore]:
    redis = Path(reference_program(DEFAULT)).parent  # A source of migrations is Redis.
    os.environ["PATH"] = f"{redis}{os.pathsep}{os.environ['PATH']}"
    manifests = commits.build(commit) / "manifests" if commit else MANIFESTS
    state = Path(resources.enter_context(tempfile.TemporaryDirectory()))
    platform = resources.enter_context(DevCluster(state=state / "cluster", variables=GO_TUNING))
    platform.faults.delivers_before_kill = True
    Deployment(platform).install_operator(wait=False, manifests=manifests)
    Deployment(platform).scale_operator(1)
    return platform, ArchiveStore(resources.enter_context(s3_server(state / "s3", "backups")), CREDENTIALS)


def _runs(options: argparse.Namespace, played: list[list[Step]]) -> Iterator[tuple[str, list[Step]]]:
    if options.play:
        yield from ((path.stem, steps_of(path.read_text())) for path in options.play)
        return
    end_s = time.monotonic() + options.minutes * 60
    for seed in options.only or best_seeds(options.first, played):
        yield f"seed-{seed}", draw(seed)
        if not options.only and time.monotonic() > end_s:
            return


if __name__ == "__main__":
    main()
