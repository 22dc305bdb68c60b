"""Random combinations of features, faults and planned work, under the invariants of `copies.py`.

    python -m tests.sim.copy_schedules [--seeds 100] [--first 0]

A seed draws the sites, the topology, the storage and the durability. Each round then lets some copies fall
behind, strikes, and starts planned work before or after the recovery. The real planner manages real servers.
"""

from __future__ import annotations

import argparse
import gc
import logging
from collections import Counter
from random import Random
from typing import Any

from redoubt.sites.full_sync import SLOT_WAIT_MS
from testbed.simulator.hash_seed import pin_hash_seed
from tests.sim.copies import Audited
from tests.sim.managed_sites import ManagedSite

# A master notices a silent replica, and the modelled operator reconciles, within this time.
NOTICE_MS = 9_000
# Longer than any wait of a standby for one of its shards.
UNEQUAL_MS = SLOT_WAIT_MS + NOTICE_MS


class Schedule:
    """One seed."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        choice = self.random.choice
        count = choice((1, 1, 1, 2, 2, 3))
        spec: dict[str, Any] = {
            "shards": choice(((1, 1, 1, 2, 3), (1, 1, 1, 2), (1,))[count - 1]),
            "replicasPerShard": choice(((1, 1, 2), (0, 1), (0, 0, 1))[count - 1]),
            "persistence": {"mode": choice(("none", "rdb", "aof", "aof"))},
            "config": {"repl-backlog-size": "16384"},
        }
        if spec["shards"] > 1:
            spec["replicasPerShard"] = min(spec["replicasPerShard"], 1)
        elif choice((True, False)):
            spec["topology"] = "Replicated"
        if spec["persistence"]["mode"] != "none":
            spec["storage"] = {"size": "1Gi", "reclaim": choice(("Delete", "Delete", "Retain"))}
        if spec["persistence"]["mode"] == "aof" and spec["replicasPerShard"] and self.random.random() < 0.25:
            spec["durability"] = {"mode": "Synchronous"}
        if seed % 2:  # Not drawn, so that a seed keeps its other features.
            spec |= {"update": {"surge": True}, "standalone": True}
        self.stage = Audited(seed, count, choice((True, False)), **spec)
        self.steps: Counter[str] = Counter({f"{count} sites": 1, "synchronous": int("durability" in spec)})

    def run(self) -> None:
        """Run the schedule. Raise AssertionError if a check fails."""
        stage = self.stage
        lags = [self.lag_replicas] * bool(stage.spec["replicasPerShard"])
        faults = [self.lose_master, self.lose_master, self.crash_shard, self.lose_replica]
        works = [self.update] + [self.change_replicas] * ("durability" not in stage.spec)
        if stage.standbys():
            lags += [self.cut_site, self.cut_site]
            faults += [self.force, self.force]
            works += [self.switch_over]
            works += [self.scale_sites, self.scale_sites] * ("topology" not in stage.spec)
        if "storage" in stage.spec:
            works += [self.hibernate, self.delete_claims]
        if stage.spec["shards"] > 1 and stage.standbys():
            faults += [self.scale_in, self.scale_in]
        for _ in range(self.random.choice((1, 1, 1, 2))):
            if "update" in stage.spec:
                self._step([self.begin_surge])
            stage.write_volatile()
            self._step([*lags, *lags, self.save])
            self._step(faults)
            if self.random.random() < 0.3:
                self._step(faults)
            if self.random.random() < 0.5:
                stage.settle()
            self._step(works)
            stage.settle()
            stage.check_reported()

    def _step(self, steps: list[Any]) -> None:
        step = self.random.choice(steps)
        self.steps[step.__name__] += 1
        self.stage.tell(step.__name__)
        step()
        self.stage.run(self.random.choice((250, 500, 2_000)))
        self.stage.write(size=self.random.choice((1, 1, 20_000)))

    def _site(self) -> ManagedSite:
        return self.random.choice([self.stage.primary, *self.stage.sites.values()])

    # Copies fall behind.

    def save(self) -> None:
        for address in self._site().states():
            self.stage.client.ask(address, "SAVE")

    def lag_replicas(self) -> None:
        stage = self.stage
        for member in stage.members(stage.primary)[self.random.choice((1, -1)) :]:
            stage.isolate_member(stage.primary, member)
        written = stage.write()
        if self.random.random() < 0.4:
            stage.run(NOTICE_MS)
            stage.witnessed |= written

    def cut_site(self) -> None:
        self.save()
        self.stage.write()
        self.stage.run(250)
        self.stage.isolate(self._site())

    # Faults.

    def lose_master(self) -> None:
        site = self._site()
        members = self.stage.members(site)
        fault = self.random.choice(("kill", "delete", "lose_node", "shut_down_node"))
        self.stage.strike(site, fault, members[:1])

    def lose_replica(self) -> None:
        site = self._site()
        self.stage.strike(site, self.random.choice(("kill", "lose_node")), self.stage.members(site)[1:2])

    def crash_shard(self) -> None:
        site = self._site()
        self.stage.strike(site, self.random.choice(("kill", "delete")), self.stage.members(site))

    def force(self) -> None:
        stage, site = self.stage, self.random.choice(self.stage.standbys())
        if len(site.masters()) == site.fields["shards"]:
            stage.isolate(stage.primary)
            stage.write()
            is_done = stage.force(site, "accept-stale")["result"] == "Done"
            stage.name_primary(site if is_done else stage.primary)

    # Planned work.

    def scale_in(self) -> None:
        for site in self.stage.sites.values():
            site.edit(shards=1)
        self.stage.reaches(lambda: not self.stage.members(self.stage.primary, 1), 10_000)

    def scale_sites(self) -> None:
        """Give each site its own number of shards for a while, with or without a link."""
        stage = self.stage
        stage.settle()
        if self.random.random() < 0.7:
            stage.isolate(stage.primary)
            stage.run(NOTICE_MS)
        shards = stage.primary.fields["shards"] % 2 + 1
        for site in stage.sites.values():
            if site is stage.primary or self.random.random() < 0.3:
                stage.tell(f"{site.name} wants {shards} shards")
                site.edit(shards=shards)
        stage.reaches(lambda: len(stage.primary.masters()) == shards and stage.primary.is_idle(), NOTICE_MS)
        stage.write(size=self.random.choice((1, 20_000, 20_000)))
        stage.heal()
        stage.reaches(stage.is_settled, UNEQUAL_MS)
        stage.check_linked()
        for site in stage.sites.values():
            site.edit(shards=shards)

    def update(self) -> None:
        self._site().edit(image=f"redoubt-server:{self.stage.world.now_ms}")

    def begin_surge(self) -> None:
        """Let the next faults strike at a random step of an update with additional members."""
        self.update()
        self.stage.run(self.random.randrange(0, 6_000, 250))

    def change_replicas(self) -> None:
        site = self._site()
        site.edit(replicasPerShard=abs(site.fields["replicasPerShard"] - 1))

    def switch_over(self) -> None:
        self.stage.settle()
        self.stage.name_primary(self.random.choice(self.stage.standbys()))
        if self.random.random() < 0.5:
            self.stage.run(self.random.choice((250, 500, 750)))
            self.stage.isolate(self._site())

    def hibernate(self, site: ManagedSite | None = None) -> None:
        sleeper = site or self._site()
        sleeper.edit(hibernate=True)
        self.stage.reaches(lambda: not sleeper.kubernetes.pods, 8_000)
        sleeper.edit(hibernate=False)

    def delete_claims(self) -> None:
        site = self._site()
        with self.stage.excused(f"{site.name}: kubectl delete pvc --all --wait=false"):
            running = site.states()
            for placed in site.kubernetes.pods.values():
                if placed.address not in running or placed.pod.is_terminating:
                    self.stage.world.discard(placed.disk)  # No server is left to rescue this volume.
            for name in list(site.kubernetes.volumes):
                site.kubernetes.delete_claim(name)
        self.hibernate(site)


def main() -> None:
    parser = argparse.ArgumentParser(description="Check that the operator keeps the newest copy.")
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds.")
    parser.add_argument("--first", type=int, default=0, help="First seed.")
    options = parser.parse_args()
    logging.disable()
    gc.freeze()
    gc.set_threshold(100_000)  # Frequent collections would slow the run.
    totals: Counter[str] = Counter()
    for seed in range(options.first, options.first + options.seeds):
        schedule = Schedule(seed)
        try:
            schedule.run()
        except AssertionError as error:
            totals["failed seeds"] += 1
            print(f"Seed {seed}: {error}", *schedule.stage.story[:40], sep="\n  ", flush=True)
        totals += schedule.steps + Counter(writes=len(schedule.stage.acknowledged))
    print(f"{options.seeds} seeds, {totals['failed seeds']} failed: {dict(sorted(totals.items()))}")
    raise SystemExit(int(totals["failed seeds"] > 0))


if __name__ == "__main__":
    pin_hash_seed()
    main()
