"""Hypothesis strategies for the planner's properties: specs, faults, edits and operator crashes.

judge.py checks the operator's actions during these histories.
"""

from __future__ import annotations

from dataclasses import dataclass

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st

from redoubt_operator.observe.ownership import names_wanted
from tests.effort import IS_PROOF, effort
from tests.redoubt_operator import certificate_model
from tests.redoubt_operator.certificate_model import (
    strike_certificates,
)
from tests.redoubt_operator.password_model import PASSWORD_FAULTS, strike_passwords
from tests.redoubt_operator.user_model import strike_users, user
from tests.redoubt_operator.world import SMALL, World

# `make test` runs the same examples every time. `make proof` searches for new ones and shrinks failures.
EXAMPLES = settings(
    max_examples=effort(test=10, proof=40),
    derandomize=not IS_PROOF,
    phases=effort(test=(Phase.explicit, Phase.generate), proof=tuple(Phase)),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


@dataclass(frozen=True)
class Fault:
    """A fault or an edit. `pick` selects one of the Pods that exist at that time."""

    what: str
    pick: int = 0

    def strike(self, world: World) -> None:
        names = sorted(world.hosts)
        host = world.hosts[names[self.pick % len(names)]] if names else None
        match self.what:
            case "kill" if host is not None:
                world.kill(host.pod.name)
            case "back-off" if host is not None:
                world.kill(host.pod.name, down_for=3)
            case "kill shard" if host is not None:
                for one in world.shard(host.pod.shard or 0):
                    world.kill(one.pod.name)
            case "delete" if host is not None:
                world.delete(host.pod.name)
            case "delete all":
                for name in names:
                    world.delete(name)
            case "evict" if host is not None and host.pod.phase != "Failed":
                world.evict(host.pod.name)
            case "silence" if host is not None:
                host.is_silent = True
            case "lose node" if host is not None and len(world.nodes) > 1 and host.pod.node in world.nodes:
                world.lose_node(host.pod.node)
            case "new leader":
                world.lease_transitions += 1
            case "replicas":
                world.edit(replicasPerShard=self.pick % 3)
            case "image":
                world.edit(image=f"redoubt-server:{self.pick % 3}")
            case "hibernate":
                world.edit(hibernate=not world.raw.get("hibernate", False))
            case "shards" if world.raw.get("topology") != "Replicated":
                world.edit(shards=1 + self.pick % 5)
            case "topology":
                world.edit(topology=["Cluster", "Replicated"][self.pick % 2], shards=1)
            case "moves fail":
                world.moves_fail = not world.moves_fail
            case "slow moves":
                world.move_steps = 1 + self.pick % 4
            case "name taken":
                kinds = ["Service", "ConfigMap", "PodDisruptionBudget"]
                wanted = names_wanted(world.meta.name, world._valid_spec().shards)[kinds[self.pick % 3]]
                world.take_name(kinds[self.pick % 3], wanted[self.pick % len(wanted)])
            case "api refuses":
                kinds = ["Pod", "PersistentVolumeClaim", "ConfigMap", "PodDisruptionBudget", "Secret"]
                world.api_refuses[kinds[self.pick % 5]] = "exceeded quota"
            case "api allows":
                world.api_refuses.clear()
            case "member's name taken":
                member = f"{world.meta.name}-{self.pick % 3}-{self.pick // 3}"
                if member not in world.hosts:
                    world.take_name("Pod", member)
                elif f"data-{member}" not in world.volumes:
                    world.take_name("PersistentVolumeClaim", f"data-{member}")
            case what if what in PASSWORD_FAULTS:
                strike_passwords(world, what, self.pick)
            case "users" | "user's rules" | "user's password" | "user's secret deleted":
                strike_users(world, self.what, self.pick)
            case what if what in certificate_model.FAULTS:
                strike_certificates(world, what, self.pick)
            case "rebalance":
                world.annotate(rebalance=str(self.pick))
            case "write":
                world.write(10)


FAULTS = st.builds(
    Fault,
    st.sampled_from(
        [
            *("kill", "back-off", "kill shard", "delete", "delete all", "evict", "silence", "lose node"),
            *("new leader", "replicas", "image", "write", "nothing", "hibernate"),
            *("name taken", "member's name taken", "api refuses", "api allows"),
            *PASSWORD_FAULTS,
            *("users", "user's rules", "user's password", "user's secret deleted"),
            *("tls", "tls", *certificate_model.FAULTS),
        ]
    ),
    st.integers(0, 11),
)

CHANGES = st.one_of(
    FAULTS,
    st.builds(
        Fault,
        st.sampled_from(
            ["shards", "shards", "topology", "moves fail", "slow moves", "rebalance", "write", "nothing"]
        ),
        st.integers(0, 11),
    ),
)

SPECS = (
    st.fixed_dictionaries(
        {
            "shards": st.sampled_from([1, 2, 3]),
            "replicasPerShard": st.sampled_from([0, 1, 2]),
            "storage": st.sampled_from([None, {"size": "1Gi"}]),
            "update": st.sampled_from([None, {"surge": True}]),
            "tls": st.sampled_from([None, None, {"mode": "Allowed"}, {"mode": "Required"}]),
            "users": st.sampled_from([None, [user(0)], [user(0), user(1), user(2)]]),
            "topology": st.sampled_from([None, None, None, "Replicated"]),
        }
    )
    .map(lambda spec: {**SMALL, **{name: value for name, value in spec.items() if value is not None}})
    .map(lambda spec: {**spec, "shards": 1} if "topology" in spec else spec)
)

HISTORIES = st.lists(st.tuples(FAULTS, st.integers(0, 12), st.booleans()), max_size=8)
