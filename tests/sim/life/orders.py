"""The steps of an administrator who bypasses the operator, for the runs with `administrator=on`.

None of these steps is the override, so a synchronous shard must keep its promises. `synchronous.py` checks
those.
"""

from __future__ import annotations

from itertools import chain
from typing import Final

from tests.sim.kubernetes import Placed
from tests.sim.life.disturbances import Disturbance, Effect
from tests.sim.life.faults import begin, on_pods
from tests.sim.life.life import Life
from tests.sim.life.scattered import PREFIX
from tests.sim.life.script import Step

# An order claims an epoch this far ahead, so that only the proof can refuse the order.
EPOCH_LEAD: Final = 1_000
EVICTION_MS: Final = 10
DEFAULTS: Final = {"synchronous-when-unavailable": "block", "synchronous-fsync": "no"}


def promote(life: Life, step: Step, victim: Placed) -> None:
    """Promote a member without a vote, or with `by=vote` or `by=forced-vote` through CLUSTER FAILOVER."""
    cluster, address = life.cluster, victim.address
    if not cluster.is_running(address) or any(one.durability == "asynchronous" for one in cluster.layouts):
        return
    node = cluster.cluster(address)
    # Forcing a new node that knows nothing of the mode to take over is an override.
    if not node.topology.owned_by_shard() or not (
        node.synchronous.is_used() or node.state.replication.offset
    ):
        return
    begin(life, step, on_pods(Effect.PLANNED, cluster.pods_of(victim.pod.shard or 0)), 0)
    cluster.invariants.note_order(address)
    if step.word("by") or not node.role.is_managed:
        options = {"": ["TAKEOVER"], "vote": [], "forced-vote": ["FORCE"]}[step.word("by")]
        _order(life, address, "CLUSTER", "FAILOVER", *options)
    else:
        running = map(cluster.cluster, filter(cluster.is_running, cluster.addresses()))
        epoch = max(one.topology.current_epoch for one in running) + EPOCH_LEAD
        _order(life, address, "REDOUBT", "ROLE", "MASTER", epoch, cluster.operator.lease, "FORCE-NEWEST")


def misconfigure(life: Life, step: Step, victim: Placed) -> None:
    """Give a member, or its `shard`, `synchronous-replicas` 0 or 1 from its next start on.

    With `live=yes`, a running replica also gets the value now. On a master, the value 0 would end the mode.
    """
    cluster = life.cluster
    pods = cluster.pods_of(victim.pod.shard or 0) if step.word("scope") else [victim]
    directives = {"synchronous-replicas": step.word("replicas", "0")}
    directives |= DEFAULTS if step.word("others") == "default" and not step.number("replicas") else {}
    begin(life, step, on_pods(Effect.PLANNED, pods, directives=directives))
    for address in [one.address for one in pods if step.word("live") and cluster.is_running(one.address)]:
        node = cluster.cluster(address)
        is_replica = node.topology.myself.is_replica and node.synchronous.takeover.poll is None
        if is_replica and not cluster.host(address).is_frozen:
            _order(life, address, "CONFIG", "SET", *chain.from_iterable(directives.items()))


def unmanage(life: Life, step: Step) -> None:
    """Stop the operator, and run the servers without `await-role`, as outside Kubernetes."""
    cluster, pods = life.cluster, list(life.cluster.kubernetes.pods.values())

    def manage() -> None:
        for address in filter(cluster.is_running, cluster.addresses()):
            node = cluster.cluster(address)
            node.state.config.await_role = True
            if node.topology.myself.is_master and not node.synchronous.member.data_term:
                life.world.kill(address)  # No managed master resumes by itself on files that prove nothing.
            elif not node.role.unsaved_writes.is_read:
                node.role.unsaved_writes.read()

    if cluster.is_healthy() and not life.disturbances.unsettled() and cluster.layout.is_synchronous:
        state = {"has_no_leader": True, "directives": {"await-role": "no"}, "on_end": manage}
        life.disturbances.begin(step, on_pods(Effect.CONTROL, pods, **state))
        for address in cluster.addresses():
            cluster.cluster(address).state.config.await_role = False


def evict(life: Life, step: Step) -> None:
    """Make a master evict all keys with a TTL. A command could get lost, and leave the limit behind."""
    spare = PREFIX + life.clients.journals[0].prefix + b"spare"
    if master := life.synchronous.any_master(spare):
        life.disturbances.begin(step, Disturbance(Effect.PLANNED), 0)
        config = life.cluster.cluster(master).state.config
        before = [("maxmemory", [str(config.maxmemory)]), ("maxmemory-policy", [config.maxmemory_policy])]
        config.assign([("maxmemory", ["1"]), ("maxmemory-policy", ["volatile-random"])])
        life.cluster.host(master).node.maintenance.evictor.inherited_bytes = 0  # As if writes had filled it.
        _order(life, master, "SET", spare.decode(), 1, "EX", 3_600)
        life.world.run(EVICTION_MS)
        config.assign(before)


def _order(life: Life, address: str, *words: str | int) -> None:
    if connection := life.clients.connect(address):
        command = [str(one).encode() for one in words]
        connection.send([[b"REDOUBT", b"RESERVE"], command], lambda _: connection.close())
