"""Observe a cluster from outside Kubernetes, for the planner.

The operator's observer reads the Kubernetes objects. The plugin cannot connect to the servers, so it derives
the members from the resource's status and from their metrics. All other replies stay `Unknown`.
"""

import math
import re
import time
from dataclasses import replace
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.cluster_snapshot import members_of, scrape_texts
from redoubt_operator.model.names import PORT_BUS, PORT_CLIENT
from redoubt_operator.model.observation import (
    NOT_QUERIED,
    KnownNode,
    Member,
    MemberStatus,
    Observation,
    Phase,
    Pod,
    Role,
    Unknown,
)
from redoubt_operator.model.slots import parse_slots
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.samples import KEYS, LIMIT, SERIES, USED, History, read_series
from redoubt_operator.plan.config.member_memory import room_bytes
from redoubt_operator.plan.rollout.databases import database_count
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec

NOT_COUNTED: Final = "redis_mem_not_counted_for_eviction_bytes"
UNCOUNTED_BYTES: Final = re.compile(rf"^{NOT_COUNTED} (\d{{1,20}})", re.MULTILINE)
DATABASE_IN_USE: Final = re.compile(rf'^{KEYS}{{db="db(\d{{1,9}})"}} [1-9]', re.MULTILINE)


async def observe_remotely(
    kube: Kube, manifest: Json, spec: ClusterSpec, running: ClusterSpec
) -> tuple[Observation, bool]:
    """Observe the objects that `spec` needs. `running` is the spec that the members have now.

    Also return whether all members could be scraped.
    """
    seen = (await Observer(kube, None, None, watch_nodes=False).observe(manifest, spec, 0)).seen
    pods = {} if isinstance(seen.pods, Unknown) else {one.name: one for one in seen.pods}
    nodes = {
        member["pod"]: _node(row, member, pods[member["pod"]])
        for row in seen.status.get("shards") or ()
        for member in row.get("members") or ()
        if member["pod"] in pods and member["state"] in ("Serving", "InSync")
    }
    texts = await scrape_texts(kube, manifest, (*SERIES, NOT_COUNTED))
    rows = {one["pod"]: one for one in members_of(manifest)}
    members = (
        _member(
            pods[name],
            node,
            tuple(nodes.values()),
            texts[name] or _recorded(rows[name], room_bytes(running, pods[name].memory_limit_bytes)),
            database_count(running),
        )
        for name, node in nodes.items()
    )
    return replace(seen, members=tuple(members)), all(texts[name] for name in nodes)


def _recorded(member: Json, room: float) -> str:
    """Return a member's metrics from the status, for a user who cannot scrape the Pods.

    maxmemory follows from the Pod's `room`, because the share in the status lags behind a resize.
    """
    if "memoryUsed" not in member:
        return ""
    used_bytes = quantity.bytes_of(member["memoryUsed"]) or 0
    maxmemory_bytes = int(room) if math.isfinite(room) else 0
    return f"{USED} {used_bytes}\n{LIMIT} {maxmemory_bytes}\n"


def _node(row: Json, member: Json, pod: Pod) -> KnownNode:
    is_master = pod.name == row.get("master")
    master_ids = (one.get("nodeId", "") for one in row["members"] if one["pod"] == row.get("master"))
    return KnownNode(
        node_id=member.get("nodeId", ""),
        ip=pod.ip,
        port=PORT_CLIENT,
        bus_port=PORT_BUS,
        flags=("master" if is_master else "slave",),
        master_id="" if is_master else next(master_ids, ""),
        config_epoch=row["shard"] + 1,
        is_connected=True,
        slots=parse_slots(row.get("slots", "")) if is_master else (),
    )


def _member(pod: Pod, node: KnownNode, nodes: tuple[KnownNode, ...], metrics: str, databases: int) -> Member:
    history = History()
    if metrics:
        history.add(time.time(), read_series(metrics))
    sample = history.sample()
    uncounted_bytes = sum(map(int, UNCOUNTED_BYTES.findall(metrics)))
    status = MemberStatus(
        node.node_id,
        Phase.ASSIGNED,
        Role.MASTER if node.is_master else Role.REPLICA,
        config_epoch=node.config_epoch,
        synced=not node.is_master,
        link_up=not node.is_master,
        master_id=node.master_id,
        slots=node.slot_count,
        keys=sample.keys if sample else 0,
        dataset_bytes=sample.used_memory_bytes - uncounted_bytes if sample else 0,
        databases=databases,
        highest_database=max(map(int, DATABASE_IN_USE.findall(metrics)), default=0),
    )
    return Member(pod.uid, status, nodes, NOT_QUERIED, sample or NOT_QUERIED)
