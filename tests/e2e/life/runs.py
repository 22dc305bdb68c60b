"""Play a list of steps on a devcluster, and choose the seeds that a devcluster can play."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from redis.exceptions import RedisError

from devcluster.cluster import DevCluster
from devcluster.pytest_plugin import new_namespace
from testbed.archive_store import ArchiveStore
from tests.e2e.life.ending import end
from tests.e2e.life.life import ARGUMENTS, Life
from tests.e2e.life.members import name_of
from tests.e2e.life.steps import STEPS
from tests.sim.life import runs as simulated
from tests.sim.life.layout import layout_of
from tests.sim.life.script import Step, Violation

# A run takes minutes, so the next seed is the best of this many in each family.
CANDIDATES: Final = 2_000


@dataclass
class Outcome:
    """The steps that had an effect, the names of what a devcluster cannot run, and the check that failed."""

    played: list[Step]
    skipped: list[str] = field(default_factory=list)
    writes: int = 0
    violation: Violation | None = None


def play(
    platform: DevCluster, store: ArchiveStore, steps: list[Step], image: str = "", logs: Path | None = None
) -> Outcome:
    """Run the steps and the ending, and print each step. After a failure, write the state into `logs`."""
    outcome, began_s = Outcome(steps[:1], ignored_arguments(steps)), time.monotonic()
    print(steps[0], flush=True)
    with contextmanager(new_namespace)(platform) as namespace, ExitStack() as resources:
        life = Life(resources, platform, replace(store, prefix=namespace), layout_of(steps[0]), image)
        try:
            life.start()
            for step in steps[1:]:
                note = f"{time.monotonic() - began_s:.0f} s"
                if step.name not in STEPS:
                    outcome.skipped.append(step.name)
                    note = "skipped"
                elif STEPS[step.name](life, step) is False:
                    note += ", no effect"
                else:
                    outcome.played.append(step)
                print(f"{step!s:60}  # {note}", flush=True)
            end(life)
        except (AssertionError, RedisError, RuntimeError, OSError, LookupError) as error:
            outcome.violation = error if isinstance(error, Violation) else Violation("exception", repr(error))
            if logs is not None:
                _write_logs(life, logs)
        finally:
            if life.lasts("stop-operator"):
                life.cluster.scale_operator(1)
            kinds = "redoubtbackupschedules,redoubtbackups"
            platform.kubectl("delete", kinds, "--all", "-n", namespace, "--wait=false")
        outcome.writes = life.writer.acknowledged
    return outcome


def ignored_arguments(steps: list[Step]) -> list[str]:
    return [f"cluster {name}" for name in steps[0].arguments if name not in ARGUMENTS]


def best_seeds(firsts: Sequence[int], played: Sequence[list[Step]]) -> Iterator[int]:
    """Yield playable seeds, each with the most pairs that `played` lacks. The caller extends `played`."""
    drawn = {seed: simulated.draw(seed) for first in firsts for seed in range(first, first + CANDIDATES)}
    pairs = {
        seed: _playable(simulated.pairs_of(steps))
        for seed, steps in drawn.items()
        if not ignored_arguments(steps)
    }
    while pairs:
        known = set().union(*map(simulated.pairs_of, played))
        yield (seed := max(pairs, key=lambda one: len(pairs[one] - known)))
        del pairs[seed]


def undrawn_pairs(played: Sequence[list[Step]]) -> list[tuple[str, str]]:
    """Return the pairs that the layouts of these runs allow, and that never had an effect in one run."""
    return sorted(_playable(set(simulated.undrawn_pairs(played))))


def _playable(pairs: set[tuple[str, str]]) -> set[tuple[str, str]]:
    names = STEPS.keys() - {"wait", "workload"}
    return {pair for pair in pairs if names.issuperset(pair)}


def _write_logs(life: Life, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    kubectl, namespace = life.platform.kubectl, life.cluster.namespace
    kinds = "rdc,redoubtbackups,redoubtbackupschedules,pods,pvc"
    (directory / "objects.yaml").write_text(kubectl("get", kinds, "-n", namespace, "-o", "yaml"))
    (directory / "events.txt").write_text(kubectl("events", "-n", namespace))
    for pod in (*life.platform.list("pods", namespace), *life.cluster.operator_pods()):
        words = ("logs", name_of(pod), "-n", pod["metadata"]["namespace"])
        text = kubectl(*words, "--previous", check=False) + kubectl(*words, check=False)
        (directory / f"{name_of(pod)}.log").write_text(text)
