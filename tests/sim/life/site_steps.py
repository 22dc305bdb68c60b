"""The steps that concern the links and the roles of several sites. `group.py` has the checks."""

from __future__ import annotations

from itertools import product
from typing import Final

from redoubt.cluster.slots import key_slot
from tests.sim.kubernetes import Placed
from tests.sim.life.disturbances import Disturbance, Effect
from tests.sim.life.group import Site
from tests.sim.life.script import Step

FLOOD_BYTES: Final = 200_000


def cut_site(life: Site, step: Step, victim: Placed) -> None:
    """Cut a site off from the other sites, or with `scope=member` only the machine of one member."""
    machines = {victim.pod.node} if step.word("scope") == "member" else set(life.cluster.zones)
    others = {machine for one in life.group.sites if one is not life for machine in one.cluster.zones}
    cuts = {*product(machines, others), *product(others, machines)}
    life.disturbances.begin(step, Disturbance(Effect.MILD, cuts=cuts))


def delay_sites(life: Site, step: Step) -> None:
    life.group.delay_ms = step.number("ms")


def flood(life: Site, step: Step) -> None:
    """Overflow the replication backlog of each shard with writes that leave the dataset unchanged."""
    cluster = life.cluster
    life.audit.floods_ms.append(life.world.now_ms)
    for journal in life.clients.journals:
        shard, key = cluster.shard_of(key_slot(journal.key)), journal.prefix + b"flood"
        if shard is not None and (connection := life.clients.connect(cluster.master_of(shard))):
            commands = [[b"MULTI"], [b"SET", key, bytes(FLOOD_BYTES)], [b"DEL", key], [b"EXEC"]]
            connection.send(commands, lambda _, used=connection: used.close())


def name_primary(life: Site, step: Step) -> None:
    """Request a switchover to this site. The person `takes` this long to edit each further site."""
    if not life.group.is_forcing():
        life.group.name_primary(life, step.number("takes"))


def force_promotion(life: Site, step: Step) -> None:
    if life is not life.group.primary and not life.group.is_forcing():
        life.group.force(life)
