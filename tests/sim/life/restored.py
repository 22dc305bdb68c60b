"""A cluster that starts from a backup, and the data that the backup must hold.

A restored cluster has its own world, which the faults and the clients of the run do not reach.
"""

from __future__ import annotations

from dataclasses import dataclass

from testbed.simulator.world import World
from tests.sim.kubernetes import Kubernetes
from tests.sim.life.model import Journal, Write
from tests.sim.life.scattered import PREFIX
from tests.sim.life.script import Violation
from tests.sim.managed import Managed


@dataclass(frozen=True, slots=True)
class Contents:
    """The model of the data at the start of a backup."""

    acknowledged: dict[Journal, frozenset[Write]]
    scattered: dict[bytes, frozenset[bytes | None]]
    was_at_risk: bool  # A fault may have destroyed scattered keys.


class Restored(Managed):
    """A RedoubtCluster with `spec.bootstrap.backup`, whose Pod starts no earlier than `starts_ms`."""

    def __init__(
        self, world: World, shards: int, backup: str, claim: str, starts_ms: int, network: int
    ) -> None:
        self.backup, self.starts_ms, self.network = backup, starts_ms, network
        super().__init__(
            0, shards, 0, world, bootstrap={"backup": {"name": backup, "store": {"claimName": claim}}}
        )

    def create_kubernetes(self) -> Kubernetes:
        kubernetes = Kubernetes(self.world, network=self.network)
        kubernetes.reports_readiness = True
        return kubernetes

    @property
    def phase(self) -> str:
        return str(self.kubernetes.status.get("restore", {}).get("phase", "Pending"))

    def compare(self, contents: Contents, is_marked: bool) -> set[Write]:
        """Check the data against the model. Return the acknowledged writes that the backup lacks."""
        ask, masters = self.client.ask, [self.master_of(shard) for shard in range(self.shards)]
        owners = {key: master for master in masters for key in ask(master, "KEYS", "*")}

        def value_of(key: bytes) -> bytes | None:
            return ask(owners[key], "GET", key) if key in owners else None

        for key in sorted({*contents.scattered, *(one for one in owners if one.startswith(PREFIX))}):
            is_expected = value_of(key) in contents.scattered.get(key, {None})
            if not is_expected and not (contents.was_at_risk and is_marked):
                raise Violation("backup", f"the unmarked backup {self.backup} has a wrong {key.decode()}")
        missing: set[Write] = set()
        for journal, acknowledged in contents.acknowledged.items():
            history = value_of(journal.key) or b""
            missing |= acknowledged.intersection(journal.check_history(history))
            keys = {key for key in owners if key.startswith(journal.prefix)}
            for key, shape in journal.check_keys(history, keys, may_outlive_ttl=True).items():
                if not shape.accepts(reply := ask(owners[key], shape.read[0], key, *shape.read[1:])):
                    raise Violation("backup", f"backup {self.backup} has {reply!r} in {key!r}")
        return missing
