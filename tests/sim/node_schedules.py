"""One random fault of a machine, a zone or a link, under the invariants of `single_writer.py`.

A seed chooses the layout, the fault, the clock rates and a complication:

- `paused`: the leader freezes somewhere in its reaction, and continues beside its successor.
- `replaced`: the leader is killed there.
- `brief`: the fault ends there, and may come back.
- `mixed`: one member runs a version without the tie-breaker, so writes need not return during the fault.
"""

from __future__ import annotations

import argparse
import logging
from random import Random
from typing import Any, Final

from testbed.simulator.hash_seed import pin_hash_seed
from testbed.simulator.world import World
from tests.sim.machines import CONTROL_PLANE, TAKEOVER_MS, Machines

FAULTS: Final = ("power", "partition", "deaf", "mute", "disk", "freeze", "link", "one-way link")
COMPLICATIONS: Final = ("", "", "", "paused", "paused", "replaced", "brief", "brief", "mixed")
DRIFT_PERCENT: Final = 5
REACTION_MS: Final = 6_500
# By this time every lease from before the fault has ended, so a write proves a recovery.
LEASES_END_MS: Final = 7_000
RECOVERY_MS: Final = 12_000
REPORT_EVERY: Final = 50


class Schedule:
    def __init__(self, seed: int) -> None:
        random = self.random = Random(f"node schedule {seed}")
        shards = random.choice((1, 1, 1, 2, 2, 3, 3, 4, 5, 6))
        replicas = random.choice((1, 1, 2)) if shards <= 3 else 1
        zones = random.choice(("ab", "aab", "aabb", "abc", "abc", "aabbcc", "aaa"))
        spec: dict[str, Any] = {"topology": "Replicated"} if shards == 1 and random.random() < 0.8 else {}
        self.is_synchronous = replicas == 2 and random.random() < 0.3
        if self.is_synchronous:
            spec["durability"] = {"mode": "Synchronous"}
        self.fault, self.complication = random.choice(FAULTS), random.choice(COMPLICATIONS)
        stage = self.stage = Machines(seed, shards, replicas, zones, World(seed), **spec)
        self.machines = [stage.machine_of(random.choice(stage.addresses()))]
        if len(set(zones)) > 1 and random.random() < 0.5:
            self.machines = [one for one in stage.zones if stage.zones[one] == stage.zones[self.machines[0]]]
        self.peer = random.choice([one for one in stage.zones if one not in self.machines])
        self.name = f"{shards}x{replicas + 1} {zones} {spec} {self.fault} {self.machines} {self.complication}"

    def play(self) -> None:
        stage, world = self.stage, self.stage.world
        self._prepare()
        began_ms = world.now_ms
        self._inject()
        self._complicate()
        world.run(max(0, began_ms + LEASES_END_MS - world.now_ms))
        keeps_proof = self._keeps_synchronous_replicas()
        must_recover = self.complication not in ("mixed", "brief") and keeps_proof
        if must_recover:
            lost = [] if "link" in self.fault else stage.addresses_on(self.machines)
            stage.writers.wait_for_writes(range(stage.shards), lost, RECOVERY_MS)
        recovered_ms = world.now_ms
        world.run(1_000)
        stage.repair()
        if self.fault == "power" and not keeps_proof and self._stays_unproven():
            return
        stage.wait_healthy()
        if self.complication != "mixed":
            stage.wait_armed()
        stage.writers.wait_for_writes(range(stage.shards), [], RECOVERY_MS)
        if self.is_synchronous or must_recover:
            assert stage.writers.missing(began_ms if self.is_synchronous else recovered_ms) == []

    def _prepare(self) -> None:
        stage, random = self.stage, self.random
        if self.complication == "mixed":
            stage.downgrade(random.choice(stage.addresses()))
        stage.move_leader(random.choice([*stage.zones, CONTROL_PLANE]))
        if random.random() < 0.5:
            stage.gather_masters(self.machines)
        for machine in stage.zones:
            percent = random.choice((-DRIFT_PERCENT, 0, DRIFT_PERCENT))
            for address in stage.addresses_on([machine]):
                stage.host(address).clock.drift(percent, stage.world.now_ms)
        stage.world.run(random.randrange(1_000))

    def _inject(self) -> None:
        stage, fault = self.stage, self.fault
        if fault == "power":
            stage.power_off(self.machines)
        elif fault in ("disk", "freeze"):
            for address in stage.addresses_on(self.machines):
                (stage.world.stall_disk if fault == "disk" else stage.world.freeze)(address)
        elif "link" in fault:
            stage.block(self.machines, [self.peer])
            if fault == "link":
                stage.block([self.peer], self.machines)
        else:
            stage.isolate(self.machines, sends=fault == "deaf", receives=fault == "mute")

    def _complicate(self) -> None:
        stage, random, leader = self.stage, self.random, self.stage.operator
        stage.world.run(random.randrange(REACTION_MS))
        if self.complication == "brief":
            stage.repair()
            if self.fault != "power" and random.random() < 0.5:
                stage.world.run(random.randrange(2_000))
                self._inject()
                stage.world.run(LEASES_END_MS)
        elif self.complication in ("paused", "replaced") and leader.has_api and not leader.is_stopped:
            stage.replace_leader()
            if self.complication == "replaced":
                leader.stop()
            else:
                leader.pause_before_next_write(TAKEOVER_MS + random.randrange(REACTION_MS))

    def _stays_unproven(self) -> bool:
        """Without `appendfsync always`, a shard may ask for a decision after two members have lost power."""
        self.stage.world.run(RECOVERY_MS)
        return any(one["reason"] == "PromotionUnproven" for one in self.stage.kubernetes.status["blockers"])

    def _keeps_synchronous_replicas(self) -> bool:
        """A synchronous shard that loses two of its three members has no provably current copy."""
        lost = set(self.stage.addresses_on(self.machines))
        if "link" in self.fault:
            lost |= set(self.stage.addresses_on([self.peer]))
        return not self.is_synchronous or all(len(lost & set(one)) < 2 for one in self.stage.members)


def main() -> None:
    pin_hash_seed()
    parser = argparse.ArgumentParser(description="Check random faults of nodes, zones and links.")
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds.")
    parser.add_argument("--first", type=int, default=0, help="First seed.")
    options = parser.parse_args()
    logging.disable()
    failures = 0
    for seed in range(options.first, options.first + options.seeds):
        schedule = Schedule(seed)
        try:
            schedule.play()
        except AssertionError as error:
            failures += 1
            print(f"Seed {seed} ({schedule.name}): {error}", flush=True)
        if (seed + 1) % REPORT_EVERY == 0:
            print(f"Finished seed {seed}", flush=True)
    print(f"{options.seeds} seeds, {failures} failed seeds")
    raise SystemExit(int(failures > 0))


if __name__ == "__main__":
    main()
