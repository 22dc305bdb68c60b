"""An independent client that finds out whether a cluster serves and has its replicas.

The probe writes and reads through the Services, and reads INFO and CLUSTER NODES from every member. It uses
nothing that the operator concludes: no status, no role label and no REDOUBT command.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any, Final

from campaigns.truth.samples import Health, Problem, Trouble
from campaigns.workloads.operations import Address, Connection, Refused, SingleAttemptClient, Unanswered
from devcluster.deployment import CLIENT_PORT, Deployment
from devcluster.workloads.shard_writer import tags_over_slots
from redoubt.resp.replies import ErrorReply

KEYS: Final = tuple(f"probe:{{{tag}}}" for tag in tags_over_slots(range(16384), 16))
"""Spread over the slots, so that every shard has some."""
THREADS: Final = 48  # All requests of a probe run at once, so that timeouts do not add up.
SLOTS_COLUMN: Final = 8  # In a line of CLUSTER NODES.
PERSISTENCE_FIELDS: Final = ("rdb_last_bgsave_status", "aof_last_write_status", "aof_last_bgrewrite_status")


@dataclass(frozen=True, slots=True)
class Member:
    """One Pod's answers. `error` says why there are none."""

    pod: str
    shard: str
    ip: str
    info: Mapping[str, str] = field(default_factory=dict)
    has_slots: bool = False
    error: str = ""


class Probe:
    """Probes one cluster. Call `close` at the end."""

    def __init__(self, deployment: Deployment, password: Callable[[], str]) -> None:
        self._deployment = deployment
        self._password = password
        self._threads = ThreadPoolExecutor(THREADS)
        self._service: Address = ("", CLIENT_PORT)
        self._clients = {key: self._new_client() for key in KEYS}
        self._writes = 0

    def run(self, spec: Mapping[str, Any]) -> Health:
        """Probe once. Raise RuntimeError or OSError if the API server does not list the Pods and Services."""
        name, is_replicated = self._deployment.name, spec.get("topology") == "Replicated"
        self._service = self._service_address(name)
        pods = self._deployment.pods()
        # One key always takes a new connection through the Service. The others stay with their masters, as a
        # cluster client does, and return to the Service after an error.
        self._clients[KEYS[0]].close()
        self._clients[KEYS[0]] = self._new_client()
        self._writes += 1
        keys = KEYS[:1] if is_replicated else KEYS
        routes = [self._service_address(f"{name}-replicas")] * len(pods) if is_replicated else []
        writes = self._threads.map(self._write_and_read, keys)
        reads = self._threads.map(self._read_from_replica, routes)
        members = list(self._threads.map(self._read_member, pods))
        problems = replication_problems(members, int(spec.get("replicasPerShard", 1)))
        problems |= {Problem(Trouble.OUTAGE, key): why for key, why in zip(keys, writes, strict=True) if why}
        problems |= {Problem(Trouble.BAD_ROUTE, "replicas"): why for why in reads if why}
        return Health(
            problems, frozenset(f"{one.info.get('run_id')} {one.info.get('role')}" for one in members)
        )

    def close(self) -> None:
        self._threads.shutdown()
        for client in self._clients.values():
            client.close()

    def _new_client(self) -> SingleAttemptClient:
        return SingleAttemptClient(lambda: [self._service], self._password)

    def _service_address(self, name: str) -> Address:
        path = f"/api/v1/namespaces/{self._deployment.namespace}/services/{name}"
        return self._deployment.platform.read(path)["spec"]["clusterIP"], CLIENT_PORT

    def _write_and_read(self, key: str) -> str:
        """Return why the key could not be written and read, or an empty string."""
        try:
            _, value = self._clients[key].run(key, [["SET", key, str(self._writes)], ["GET", key]])
        except (Refused, Unanswered) as failure:
            return f"SET: {failure}"
        return f"GET: {value.text.decode()}" if isinstance(value, ErrorReply) else ""

    def _read_from_replica(self, service: Address) -> str:
        """Return a replica's error reply. A Service without Pods is a missing replica, not a bad route."""
        try:
            with closing(Connection(service, self._password())) as connection:
                [value] = connection.ask([["GET", KEYS[0]]])
        except Refused, Unanswered:
            return ""
        return f"GET: {value.text.decode()}" if isinstance(value, ErrorReply) else ""

    def _read_member(self, pod: Mapping[str, Any]) -> Member:
        metadata, ip = pod["metadata"], pod["status"].get("podIP", "")
        identity = metadata["name"], metadata["labels"]["redoubt.dev/shard"], ip
        if not ip:
            return Member(*identity, error="no Pod IP")
        try:
            with closing(Connection((ip, CLIENT_PORT), self._password())) as connection:
                replies = connection.ask(
                    [["INFO", "server", "replication", "persistence"], ["CLUSTER", "NODES"]]
                )
        except (Refused, Unanswered) as failure:
            return Member(*identity, error=str(failure))
        if errors := [one.text.decode() for one in replies if isinstance(one, ErrorReply)]:
            return Member(*identity, error=errors[0])
        info, nodes = (one.decode().splitlines() for one in replies)
        fields = dict(line.split(":", 1) for line in info if ":" in line)
        has_slots = any("myself" in line and len(line.split()) > SLOTS_COLUMN for line in nodes)
        return Member(*identity, fields, has_slots)


def replication_problems(members: Sequence[Member], replicas_wanted: int) -> dict[Problem, str]:
    """Find the unhealthy members, and the shards whose master serves slots with too few replicas.

    A replica counts only if both ends of its link say so. A shard without a readable master is an outage.
    """
    problems: dict[Problem, str] = {}
    for member in members:
        failed = [name for name in PERSISTENCE_FIELDS if member.info.get(name, "ok") != "ok"]
        if why := member.error or ", ".join(failed):
            problems[Problem(Trouble.UNHEALTHY_MEMBER, member.pod)] = why
    masters = [one for one in members if one.has_slots and one.info.get("role") == "master"]
    for shard in {one.shard for one in masters}:
        # A deposed master may not know yet, so the best of the shard's masters decides.
        count, pod = max((_linked_replicas(one, members), one.pod) for one in masters if one.shard == shard)
        if count < replicas_wanted:
            problems[Problem(Trouble.MISSING_REPLICA, shard)] = f"{pod} has {count} of {replicas_wanted}"
    return problems


def _linked_replicas(master: Member, members: Sequence[Member]) -> int:
    links = [value.split(",") for name, value in master.info.items() if name.startswith("slave")]
    return sum(
        one.info.get("master_link_status") == "up"
        and one.info.get("master_host") == master.ip
        and any(f"ip={one.ip}" in link and "state=online" in link for link in links)
        for one in members
    )
