"""Measure resharding from 3 to 4 shards and back under load.

    python -m bench.slot_moves [--rounds 5] [--keys 200000] [--only NAME,...] [--interpreted] [--write FILE]

The subjects are redis-cli on redis-server, redis-cli on Redoubt, CLUSTER MIGRATESLOTS on Redoubt, and the
operator after an edit of `spec.shards`. The operator runs on a devcluster, or on the real node in
REDOUBT_REALNODE.

Each subject has the same keys of 100 bytes, a writer on every shard, and a redis-py cluster client. The
results are the duration, the migrated keys per second, and the longest write pause next to a baseline. The
exit code is 1 if Redoubt loses a key or causes a client error.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final, Protocol

from redis.cluster import RedisCluster

from bench.support.platforms import platform
from bench.support.report import WRITE_HELP, Report, where
from bench.support.resharding_cluster import SHARDS, ProcessCluster
from bench.support.servers import commands
from devcluster.deployment import RESHARDING_SPEC, Deployment, Platform
from devcluster.workloads.cluster_writer import ClusterWriter
from devcluster.workloads.dataset import Dataset, reader
from devcluster.workloads.shard_writer import ShardWriter

TITLE: Final = "Resharding"
REFERENCE: Final = "Redis with redis-cli"
VALUE_BYTES: Final = 100
UNDISTURBED_S: Final = 3.0
WARMUP_S: Final = 0.7


class Subject(Protocol):
    """A cluster that can reshard from three shards to four and back."""

    name: str

    def client(self) -> RedisCluster:
        """Return a redis-py cluster client."""
        ...

    def writers(self, prefix: str) -> Sequence[ShardWriter]:
        """Return a writer for each shard."""
        ...

    def spread(self) -> None:
        """Reshard from 3 to 4 shards, and wait until the migration is complete."""
        ...

    def gather(self) -> None:
        """Reshard back to 3 shards."""
        ...

    def moved_keys(self) -> int:
        """Count the keys of the fourth shard."""
        ...


class Processes:
    """Servers without Kubernetes. `how` is `reshard` (redis-cli) or `migrate` (CLUSTER MIGRATESLOTS)."""

    def __init__(self, name: str, cluster: ProcessCluster, how: str) -> None:
        self.name = name
        self._cluster = cluster
        self._how = how

    def client(self) -> RedisCluster:
        return self._cluster.client()

    def writers(self, prefix: str) -> Sequence[ShardWriter]:
        return self._cluster.writers(prefix)

    def spread(self) -> None:
        self._cluster.spread(self._how)

    def gather(self) -> None:
        self._cluster.gather(self._how)

    def moved_keys(self) -> int:
        return self._cluster.keys_of(SHARDS)


class Resource:
    """A RedoubtCluster with one replica per shard, resharded through `spec.shards`."""

    def __init__(self, name: str, platform: Platform) -> None:
        self.name = name
        self._deployment = Deployment(platform, "moves")
        self._deployment.apply(shards=SHARDS, **RESHARDING_SPEC)
        self._deployment.wait_ready()
        self._deployment.wait_synced()

    def client(self) -> RedisCluster:
        return self._deployment.cluster_client()

    def writers(self, prefix: str) -> Sequence[ShardWriter]:
        shards = {int(pod["metadata"]["labels"]["redoubt.dev/shard"]) for pod in self._deployment.pods()}
        return [self._deployment.writer(shard, prefix=f"{prefix}-{shard}") for shard in sorted(shards)]

    def spread(self) -> None:
        self._deployment.apply(shards=SHARDS + 1, **RESHARDING_SPEC)
        self._deployment.wait_shards(SHARDS + 1)

    def gather(self) -> None:
        self._deployment.apply(shards=SHARDS, **RESHARDING_SPEC)
        self._deployment.wait_shards(SHARDS)

    def moved_keys(self) -> int:
        host = self._deployment.master_of(SHARDS)["status"]["podIP"]
        return int(self._deployment.client(host).dbsize())

    def close(self) -> None:
        self._deployment.delete()


class Round:
    """The duration, the write pause and the client errors of one migration."""

    def __init__(self, seconds: float, writers: Sequence[ShardWriter], application: ClusterWriter) -> None:
        self.seconds = seconds
        self.gap_s = max([application.longest_gap_s, *(one.longest_gap_s for one in writers)])
        self.errors = application.errors


class SubjectRun:
    """All rounds of one subject."""

    def __init__(self, subject: Subject, keys: int, report: Report) -> None:
        self.subject = subject
        self._dataset = Dataset(keys, VALUE_BYTES)
        self._report = report
        self.calm: list[Round] = []
        self.spread: list[Round] = []
        self.gather: list[Round] = []
        self.moved: list[int] = []
        self.lost = 0

    def load(self) -> None:
        """Write the dataset."""
        client = self.subject.client()
        self._dataset.write(client)
        client.close()

    def run(self, number: int) -> None:
        """Measure a baseline and a migration in each direction, and then verify the dataset."""
        self.calm.append(self._during(f"calm-{number}", lambda: time.sleep(UNDISTURBED_S)))
        self.spread.append(self._during(f"spread-{number}", self.subject.spread))
        self.moved.append(self.subject.moved_keys())
        self.gather.append(self._during(f"gather-{number}", self.subject.gather))
        client = self.subject.client()
        self.lost += self._dataset.lost(client)
        client.close()
        there, back = self.spread[-1], self.gather[-1]
        self._report.say(
            f"  {self.subject.name}, round {number}: out {there.seconds:.2f} s, pause {there.gap_s:.3f} s;"
            f" back {back.seconds:.2f} s, pause {back.gap_s:.3f} s; baseline {self.calm[-1].gap_s:.3f} s;"
            f" {self.moved[-1]} keys moved; lost so far {self.lost}"
        )

    @property
    def errors(self) -> list[str]:
        """Every exception that the cluster client raised."""
        return [error for one in (*self.calm, *self.spread, *self.gather) for error in one.errors]

    def report_results(self, report: Report) -> None:
        """Report the medians in the subject's column."""
        for what, rounds in (("3 to 4 shards", self.spread), ("4 to 3 shards", self.gather)):
            seconds, gap_s = _median(one.seconds for one in rounds), _median(one.gap_s for one in rounds)
            keys = f"{statistics.median(self.moved) / seconds:,.0f} keys/s"
            report.figure(what, f"{seconds:.2f} s, {keys}, pause {gap_s:.3f} s", column=self.subject.name)
        calm = f"{_median(one.gap_s for one in self.calm):.3f} s"
        report.figure("Baseline pause", calm, column=self.subject.name)
        outcome = f"{self.lost}, {len(self.errors)}"
        report.figure("Keys lost, client errors", outcome, column=self.subject.name)

    def _during(self, label: str, action: Callable[[], None]) -> Round:
        """Run an action under load, and count lost acknowledged writes."""
        writers = self.subject.writers(label)
        application = ClusterWriter(self.subject.client(), prefix=f"app-{label}")
        with ExitStack() as running:
            for one in (*writers, application):
                running.enter_context(one)
            time.sleep(WARMUP_S)
            began = time.monotonic()
            action()
            seconds = time.monotonic() - began
            time.sleep(WARMUP_S)
        client = self.subject.client()
        for one in (*writers, application):
            missing = one.missing(reader(client))
            self.lost += len(missing)
            if missing:
                self._report.say(f"  {label}: {len(missing)} acknowledged keys lost, {missing[:5]}")
        client.close()
        for error in application.errors:
            self._report.say(f"  {label}: client error: {error}")
        return Round(seconds, writers, application)


def _median(values: Iterable[float]) -> float:
    return statistics.median(values)


def main() -> int:
    """Run all subjects in alternating rounds."""
    parser = argparse.ArgumentParser(description="Measure resharding from 3 to 4 shards and back under load.")
    parser.add_argument("--rounds", type=int, default=5, help="Number of rounds.")
    parser.add_argument("--keys", type=int, default=200_000, help="Number of keys.")
    parser.add_argument(
        "--only", default="", help="Comma-separated: redis, reshard, migrate, released, operator."
    )
    parser.add_argument("--interpreted", action="store_true", help="Run the interpreted server.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    build = "interpreted" if options.interpreted else "compiled"
    wanted = options.only.split(",") if options.only else ["redis", "reshard", "migrate", "operator"]
    if build == "compiled":
        os.environ["REDOUBT_COMPILED"] = "1"
    report = Report(TITLE, options.write, f"processes, {build}")
    report.say(f"{options.keys:,} keys of {VALUE_BYTES} bytes, {options.rounds} rounds, {build} server")
    with ExitStack() as resources:
        subjects = _subjects(wanted, build, resources)
        runs = [SubjectRun(one, options.keys, report) for one in subjects]
        for run in runs:
            run.load()
        for number in range(options.rounds):
            for run in runs if number % 2 == 0 else reversed(runs):
                run.run(number)
    for run in runs:
        run.report_results(report)
    report.close()
    return exit_code(runs)


def exit_code(runs: list[SubjectRun]) -> int:
    """Return 1 if Redoubt lost a key or caused a client error. Results of Redis do not count."""
    return int(any(run.lost or run.errors for run in runs if run.subject.name != REFERENCE))


def _subjects(wanted: list[str], build: str, resources: ExitStack) -> list[Subject]:
    builds = [build, "released"] if "released" in wanted else [build]
    found = commands(builds)
    if missing := [name for name in builds if name not in found]:
        raise SystemExit(f"the {missing[0]} server is not installed. See CONTRIBUTING.md.")
    subjects: list[Subject] = []
    for kind, program, how, name in (
        ("redis", "redis-server", "reshard", REFERENCE),
        ("reshard", build, "reshard", "Redoubt with redis-cli"),
        ("migrate", build, "migrate", "CLUSTER MIGRATESLOTS"),
        ("released", "released", "migrate", "CLUSTER MIGRATESLOTS, released"),
    ):
        if kind in wanted:
            cluster = ProcessCluster(name, found[program])
            resources.callback(cluster.stop)
            subjects.append(Processes(name, cluster, how))
    if "operator" in wanted:
        place, _, _ = where().partition(",")
        resource = Resource(f"Operator on {place}", platform(resources))
        resources.callback(resource.close)
        subjects.append(resource)
    return subjects


if __name__ == "__main__":
    sys.exit(main())
