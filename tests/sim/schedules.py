"""Random fault schedules for a managed cluster, with readable and shrinkable failures.

`draw` derives a list of `Step`s from a seed, and `play` runs the list. A step names its victim by position,
such as "the master of shard 1", so a schedule stays meaningful when steps are removed. A step without a
victim does nothing. After the last step, all faults end, and the cluster must heal by itself with all
promised writes.

A failure prints the seed, the shape and the steps. `python -m tests.sim.schedules KIND SEED` replays the
schedule and removes steps for as long as it still fails.
"""

from __future__ import annotations

import argparse
import logging
from collections import Counter
from dataclasses import dataclass
from random import Random
from typing import Any, Final

from testbed.simulator.hash_seed import pin_hash_seed
from testbed.simulator.pods import PodWorld
from tests.sim.kubernetes import GRACE_MS, Placed
from tests.sim.managed import Managed

HEAL_MS_MAX: Final = 90_000
VOTERS_MS_MAX: Final = 5_000


@dataclass(frozen=True, slots=True)
class Step:
    """One fault with its position, its numeric argument (a time or a duration) and the pause afterwards."""

    what: str
    shard: int = 0
    member: int = 0  # 0: the master, else the n-th other member
    number: int = 0
    pause_ms: int = 0

    def __str__(self) -> str:
        return f"Step({self.what!r}, {self.shard}, {self.member}, {self.number}, {self.pause_ms})"


@dataclass(frozen=True, slots=True)
class Kind:
    """A family of schedules: the allowed faults and the guarantees."""

    name: str
    steps: tuple[str, ...]
    # Wait for health between steps, so that there is at most one fault at a time.
    is_gentle: bool = False
    # Clients wait for all replicas instead of at most one.
    waits_for_all: bool = False
    has_volumes: bool = False
    counts_lost_writes: bool = True
    # The single-shard topology, with three voting members.
    is_replicated: bool = False


KILLS: Final = Kind("kills", ("kill", "kill-many", "write", "write", "pause"))
GENTLE: Final = Kind(
    "gentle", ("kill", "delete", "force-delete", "lose-node", "freeze"), is_gentle=True, waits_for_all=True
)
VOLUMES: Final = Kind("volumes", ("kill", "kill-many", "delete", "save", "write", "hold"), has_volumes=True)
OPERATOR: Final = Kind(
    "operator", ("kill", "operator-dies", "operator-doubles", "operator-blind", "hold", "delete", "write")
)
WILD: Final = Kind(
    "wild",
    ("kill", "kill-many", "hold", "freeze", "cut", "heal", "delete", "force-delete", "lose-node",
     "operator-dies", "write", "pause", "delete-many"),
    waits_for_all=True,
    counts_lost_writes=False,
)  # fmt: skip
VOTERS: Final = Kind(
    "voters",
    ("kill", "hold", "freeze", "cut", "heal", "delete", "lose-node", "operator-dies", "operator-doubles",
     "operator-blind", "write", "write", "pause"),
    waits_for_all=True,
    is_replicated=True,
)  # fmt: skip
KINDS: Final = {kind.name: kind for kind in (KILLS, GENTLE, VOLUMES, OPERATOR, WILD, VOTERS)}


def shape(kind: Kind, seed: int) -> tuple[int, int]:
    """Choose how many shards and replicas the cluster of a seed has."""
    if kind.is_replicated:
        return 1, 2
    random = Random(f"{kind.name} shape {seed}")
    replicas = random.choice([1, 1, 1, 2]) if kind.is_gentle or not kind.has_volumes else 1
    return random.choice([1, 2, 3, 3, 3, 5]), replicas if random.random() < 0.9 else 0


def draw(kind: Kind, seed: int) -> list[Step]:
    """Draw the steps of a seed."""
    shards, replicas = shape(kind, seed)
    random = Random(f"{kind.name} steps {seed}")
    pauses = [0, 1, 5, 20, 60, 150, 400, 1000, 2500]
    return [
        Step(
            random.choice(kind.steps),
            random.randrange(shards),
            random.choice([0, 0, *range(replicas + 1)]),
            random.choice([0, 10, 100, 500, 1500, 4000, 8000]),
            random.choice(pauses),
        )
        for _ in range(random.randint(3, 12))
    ]


class Play:
    """One schedule being played."""

    def __init__(self, kind: Kind, seed: int) -> None:
        self.kind = kind
        shards, replicas = shape(kind, seed)
        further: dict[str, Any] = {"storage": {"size": "1Gi"}} if kind.has_volumes else {}
        if kind.is_replicated:
            further["topology"] = "Replicated"
        self.stage = Managed(seed, shards, replicas, PodWorld(seed, steps_clocks=True), **further)
        self.world = self.stage.world
        self.kubernetes = self.stage.kubernetes
        self.replicas = replicas
        if kind.is_replicated:
            self.world.run_until(self._can_vote, VOTERS_MS_MAX, "the members vote")

    def _can_vote(self) -> bool:
        return all(self.stage.cluster(one).topology.voter_ids for one in self.stage.addresses())

    def run(self, steps: list[Step]) -> None:
        """Run the steps, end all faults, and check the result."""
        for shard in range(self.stage.shards):
            self._write(shard, 3)
        for step in steps:
            self._do(step)
            self.world.run(step.pause_ms)
            if self.kind.is_gentle:
                self._end_faults()
                self.stage.wait_healthy(HEAL_MS_MAX)
                self._write(step.shard, 2)
        self._end_faults()
        self.stage.wait_healthy(HEAL_MS_MAX)
        for shard in range(self.stage.shards):
            self.stage.write(shard, wait=self.replicas)
        missing = self.stage.lost() if self.kind.counts_lost_writes else []
        assert not missing, f"acknowledged and replicated, and gone: {missing[:5]} of {len(missing)}"

    def _end_faults(self) -> None:
        self.world.heal()
        for placed in list(self.kubernetes.pods.values()):
            host = self.world.hosts.get(placed.address)
            if host is not None and host.is_frozen and host.node is not None:
                self.world.thaw(placed.address)
            if placed.pod.node in self.kubernetes.nodes:
                self.kubernetes.release(placed.pod.name)
        self._lead_if_none()

    def _write(self, shard: int, count: int) -> None:
        wanted = self.replicas if self.kind.waits_for_all else min(self.replicas, 1)
        for _ in range(count):
            self.stage.try_write(shard, wanted)

    def _victim(self, step: Step) -> Placed | None:
        """Return the Pod at the step's position, unless it is missing or terminating."""
        master = self.stage.pod_of_master(step.shard)
        others = [one for one in self.stage.pods_of(step.shard) if one is not master]
        ordered = ([master] if master is not None else []) + others
        if step.member >= len(ordered):
            return None
        return ordered[step.member]

    def _do(self, step: Step) -> None:
        if step.what in ("write", "save", "pause", "heal", "cut") or step.what.startswith("operator"):
            self._do_harmless(step)
            return
        if step.what.endswith("-many"):
            self._do_many(step)
            return
        victim = self._victim(step)
        if victim is None or victim.address not in self.world.hosts:
            return
        name = victim.pod.name
        if step.what != "freeze":
            self.stage.expose([victim.address])
        match step.what:
            case "kill":
                self.kubernetes.kill(name)
            case "hold":
                self.kubernetes.hold(name)
                self.world.after(step.number, lambda: self._release(name))
            case "delete":
                self.kubernetes.delete(name)
            case "force-delete":
                self.kubernetes.delete(name, 0)
            case "lose-node":
                self.kubernetes.lose_node(name)
            case "freeze":
                self._freeze(victim.address, step.number)
            case _:
                raise AssertionError(step)

    def _do_harmless(self, step: Step) -> None:
        match step.what:
            case "write":
                self._write(step.shard, 3)
            case "save":
                victim = self._victim(step)
                if victim is not None:
                    self.stage.client.ask(victim.address, "SAVE", limit_ms=100)
            case "cut":
                victim = self._victim(step)
                others = [a for a in self.stage.addresses() if victim is not None and a != victim.address]
                for address in others:
                    if victim is not None and self.world.random.random() < 0.7:
                        self.world.cut(victim.address, address)
                self.world.after(step.number, self.world.heal)
            case "heal":
                self.world.heal()
            case "operator-dies":
                self.stage.operator.stop()
                self.world.after(step.number, self._lead_if_none)
            case "operator-doubles":
                self.stage.lead()
            case "operator-blind":
                victim = self._victim(step)
                if victim is not None:
                    self.world.cut("client", victim.address)
                    self.world.after(step.number, self.world.heal)
            case _:
                assert step.what == "pause", step

    def _do_many(self, step: Step) -> None:
        """Hit several members at once: one shard or the whole cluster."""
        pods = self.stage.pods_of(step.shard)
        if step.member == 0:
            pods = [one for shard in range(self.stage.shards) for one in self.stage.pods_of(shard)]
        pods = [one for one in pods if one.address in self.world.hosts]
        self.stage.expose([one.address for one in pods])
        for placed in pods:
            if step.what == "delete-many":
                self.kubernetes.delete(placed.pod.name, GRACE_MS if step.number else 0)
            else:
                self.kubernetes.kill(placed.pod.name)

    def _release(self, name: str) -> None:
        if name in self.kubernetes.pods:
            self.kubernetes.release(name)

    def _freeze(self, address: str, duration_ms: int) -> None:
        host = self.world.hosts[address]
        if host.node is None or host.is_frozen:
            return
        self.world.freeze(address)
        incarnation = host.incarnation

        def thaw() -> None:
            if host.is_frozen and host.incarnation == incarnation and host.node is not None:
                self.world.thaw(address)

        self.world.after(duration_ms, thaw)

    def _lead_if_none(self) -> None:
        # The servers refuse an older leader that keeps running.
        if self.stage.operator.is_stopped:
            self.stage.lead()


def play(kind: Kind, seed: int, steps: list[Step] | None = None) -> PodWorld:
    """Run a schedule, by default the seed's own. A failure reports how to reproduce it."""
    chosen = draw(kind, seed) if steps is None else steps
    try:
        played = Play(kind, seed)
        played.run(chosen)
        return played.world
    except AssertionError as error:
        told = "\n".join(f"    {step}," for step in chosen)
        shards, replicas = shape(kind, seed)
        raise AssertionError(
            f"{error}\nkind {kind.name}, seed {seed}: {shards} shards, {replicas} replicas each\n{told}"
        ) from error


def shrink(kind: Kind, seed: int) -> list[Step]:
    """Remove steps from a failing schedule for as long as it still fails."""
    steps = draw(kind, seed)
    index = 0
    while index < len(steps):
        fewer = steps[:index] + steps[index + 1 :]
        try:
            play(kind, seed, fewer)
            index += 1
        except AssertionError:
            steps = fewer
    return steps


def main() -> None:
    pin_hash_seed()
    parser = argparse.ArgumentParser(description="Check random failover schedules, or shrink a failing one.")
    parser.add_argument("kind", nargs="?", choices=list(KINDS), help="Kind of the schedule to shrink.")
    parser.add_argument("seed", nargs="?", type=int, default=0, help="Seed of the schedule to shrink.")
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds. The kinds take turns.")
    parser.add_argument("--first", type=int, default=0, help="First seed.")
    options = parser.parse_args()
    if options.kind:
        print(*shrink(KINDS[options.kind], options.seed), sep="\n")
        return
    logging.disable()
    failures, deliveries, reasons = 0, 0, Counter()
    for seed in range(options.first, options.first + options.seeds):
        try:
            world = play(list(KINDS.values())[seed % len(KINDS)], seed)
            deliveries += world.deliveries
            reasons += world.waits()
        except AssertionError as error:
            failures += 1
            print(error, flush=True)
    print(f"{options.seeds} seeds, {deliveries} deliveries, {failures} failed seeds")
    print("Seeds in which clients waited:", dict(reasons))
    raise SystemExit(int(failures > 0))


if __name__ == "__main__":
    main()
