"""Several RedoubtClusters in one `World`, each with its own Kubernetes and its own operator.

The real planner configures real servers. The simulation has no Services, so `spec.sites.members` lists the
current Pods of each site. It has no passwords either.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from redoubt.data.keyspace.digest import dataset_digest
from redoubt.reports.readiness import reasons
from redoubt.resp.replies import OK
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from testbed.simulator.world import CLIENT_PORT, World
from tests.sim.invariants import writable_slots
from tests.sim.kubernetes import Kubernetes
from tests.sim.managed import SMALL
from tests.sim.operator_model import OperatorModel
from tests.sim.shards import Client, tag_in

NAMES = ("eu", "us", "ap")
USER_PENDING = "User redoubt-site has not been created yet."
TAGS = [tag_in(first, first + 999) for first in range(0, 16_000, 2_000)]


class ManagedSite:
    """One site. Without `primary`, the cluster has no `spec.sites`."""

    def __init__(self, pair: Pair, name: str, primary: str, spec: dict[str, Any]) -> None:
        self.pair, self.world, self.name = pair, pair.world, name
        self.primary, self.fields = primary, spec
        self._parsed: tuple[Any, Any] = (None, None)
        self.kubernetes = Kubernetes(self.world, 1 + NAMES.index(name))
        self.operator = OperatorModel(self.world, self.kubernetes, self._spec(), 1)

    def _spec(self) -> ClusterSpec:
        raw = {**SMALL, **self.fields}
        if self.primary:
            members = [{"name": name, "addresses": self.pair.addresses(name)} for name in self.pair.names]
            raw["sites"] = {
                "self": self.name,
                "primary": self.primary,
                "members": members,
                "passwordSecretName": "link",
            }
        if raw != self._parsed[0]:
            self._parsed = (raw, read_spec(raw))
        spec = self._parsed[1]
        assert isinstance(spec, ClusterSpec), spec
        return spec

    def edit(self, primary: str | None = None, **fields: Any) -> None:
        self.primary = self.primary if primary is None else primary
        self.fields = {**self.fields, **fields}
        self.refresh()
        self.kubernetes.changes += 1

    def refresh(self) -> None:
        """Give the operator the current addresses, and probe the Pods' readiness."""
        self.operator.spec, states = self._spec(), self.states()
        for placed in self.kubernetes.pods.values():
            is_ready = placed.address in states and not reasons(states[placed.address], self.world.now_ms)
            if is_ready != placed.pod.is_ready:
                placed.pod = replace(placed.pod, is_ready=is_ready)

    def annotate(self, name: str, value: str) -> None:
        meta = self.operator.meta
        self.operator.meta = replace(meta, annotations={**meta.annotations, name: value})
        self.kubernetes.changes += 1

    @property
    def sites(self) -> dict[str, Any]:
        return self.kubernetes.status.get("sites") or {}

    def condition(self, type_: str) -> tuple[str, str]:
        found = [one for one in self.kubernetes.status.get("conditions") or () if one["type"] == type_]
        return (found[0]["status"], found[0]["reason"]) if found else ("", "")

    def blockers(self) -> dict[str, str]:
        return {one["reason"]: one["evidence"] for one in self.kubernetes.status.get("blockers") or ()}

    def is_idle(self) -> bool:
        """Return whether no work is left, apart from the link's user, which needs a password."""
        messages = {one["type"]: one["message"] for one in self.kubernetes.status.get("conditions") or ()}
        is_done = self.condition("Reconciling")[0] == "False" or messages.get("Reconciling") == USER_PENDING
        return self.condition("Ready")[0] == "True" and is_done

    def states(self) -> dict[str, Any]:
        """Return the state of each running server, by address."""
        hosts = (self.world.hosts.get(one.address) for one in self.kubernetes.pods.values())
        return {one.address: one.node.state for one in hosts if one is not None and one.node is not None}

    def masters(self) -> list[str]:
        return [at for at, state in self.states().items() if writable_slots(state.cluster, self.world.now_ms)]

    def accepts_writes(self) -> bool:
        return any(not self.states()[one].replication.is_standby for one in self.masters())

    def write(self, value: str) -> int:
        """Write one key in each eighth of the slots. Return the number of acknowledged writes."""
        keys = [f"{{{tag}}}{value}" for tag in TAGS]
        ask = self.pair.client.ask
        return sum(any(ask(at, "SET", key, value) == OK for at in self.masters()) for key in keys)

    def keys(self) -> int:
        return sum(len(self.states()[one].keyspaces[0]) for one in self.masters())

    def digests(self) -> list[bytes]:
        return sorted(dataset_digest(self.states()[one].keyspaces) for one in self.masters())


class Pair:
    """The sites eu and us, or the first `count` sites of NAMES."""

    def __init__(self, seed: int = 1, count: int = 2, world: World | None = None, **spec: Any) -> None:
        self.names = NAMES[:count]
        self.world = world or World(seed)
        self.client = Client(self.world)
        self.spec = {"shards": 2, "replicasPerShard": 1, **spec}
        self.sites: dict[str, ManagedSite] = {}

    def add(self, name: str, primary: str = "eu", **spec: Any) -> ManagedSite:
        self.sites[name] = ManagedSite(self, name, primary, {**self.spec, **spec})
        return self.sites[name]

    def addresses(self, name: str) -> list[str]:
        pods = self.sites[name].kubernetes.pods.values() if name in self.sites else ()
        return [f"{one.address}:{CLIENT_PORT}" for one in pods] or [f"10.9.9.9:{CLIENT_PORT}"]

    def cut(self) -> None:
        eu, us = (site.states() for site in self.sites.values())
        for first in eu:
            for second in us:
                self.world.cut(first, second)

    def wait(self, condition, what: str, limit_ms: int = 60_000) -> None:
        for _ in range(limit_ms // 200):
            if condition():
                return
            for site in self.sites.values():
                site.refresh()
            self.world.run(200)
        shown = [
            f"{one.kubernetes.status['message']} {one.sites} {one.operator.refusals[-2:]}"
            for one in self.sites.values()
        ]
        raise AssertionError("\n".join([f"not within {limit_ms} ms: {what}", *shown]))

    def run(self, duration_ms: int) -> None:
        end_ms = self.world.now_ms + duration_ms
        self.wait(lambda: self.world.now_ms >= end_ms, "time passes", 2 * duration_ms)

    def wait_linked(self, primary: str = "eu") -> None:
        """Wait until both operators report a healthy pair, and the servers have the same data."""

        def is_linked() -> bool:
            eu, us = self.sites.values()
            return all(
                site.is_idle() and (site.sites.get("primary"), site.sites.get("link")) == (primary, "Up")
                for site in (eu, us)
            ) and (eu.digests() == us.digests())

        self.wait(is_linked, f"both sites follow {primary}")
