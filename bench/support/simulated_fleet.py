"""Simulate the Pods and servers of many clusters for `bench.fleet` and `bench.zone_failure`.

The Pods exist in a real API server, and name a scheduler that only this module implements. Each Pod gets an
address in 127.0.0.0/8. A fake server at that address serves metrics, and executes the operator's commands on
`testbed/data_plane/model.py`. The server stores no keys.

A process has a limit on open files, so several processes share the clusters.
"""

from __future__ import annotations

import asyncio
import gc
import hashlib
import time
from collections.abc import MutableSequence
from dataclasses import fields, replace
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

import uvloop

from redoubt.cluster.managed.notifications import MESSAGE
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import OK, ErrorReply, MapReply, Reply, encoded
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import NODES, PODS, Json
from redoubt_operator.kubectl.kubeconfig import connect
from redoubt_operator.main import GC_YOUNG_OBJECTS
from redoubt_operator.model import names
from redoubt_operator.model.observation import KnownNode, MemberStatus
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.observe import projection
from testbed.data_plane.model import DataPlane, Refusal
from testbed.data_plane.replies import nodes_of, status_of
from testbed.data_plane.state import Disk, Host, Server

SCHEDULER: Final = "fleet"
POLL_INTERVAL_S: Final = 0.5
AT_ONCE: Final = 16
NODE: Final = "fleet"
HEARTBEAT_S: Final = 2.0
METRICS: Final = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s"
SAMPLES: Final = b"redis_memory_used_bytes 1000000\nredis_memory_max_bytes 100000000\nredis_db_keys 10\n"


class Member:
    """One Pod and its fake server."""

    def __init__(self, fleet: Fleet, cluster: Cluster, host: Host) -> None:
        self._fleet = fleet
        self._cluster = cluster
        self._host = host
        assert host.server is not None
        self.pod = host.pod
        self.server = host.server
        self._digest = ""
        self._password = b""
        self._config: dict[bytes, bytes] = {}
        self.is_ready = False
        self.is_silent = False  # The member's node has failed, so no request gets a reply.
        self._subscriber: asyncio.StreamWriter | None = None

    async def listen(self) -> None:
        """Listen on the client port and the metrics port."""
        ip = self.server.ip
        await asyncio.start_server(self._serve, ip, names.PORT_CLIENT)
        await asyncio.start_server(self._serve_metrics, ip, names.PORT_METRICS)

    def status(self) -> MemberStatus:
        return status_of(self.server)

    def nodes(self) -> tuple[KnownNode, ...]:
        return nodes_of(self.server)

    def notify(self) -> None:
        """Send the push message of REDOUBT NOTIFY."""
        if self._subscriber is not None and not self._subscriber.is_closing():
            self._subscriber.write(MESSAGE)

    async def _serve_metrics(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer every request on a connection with the same metrics."""
        try:
            while await reader.readuntil(b"\r\n\r\n"):
                if not self.is_silent:
                    writer.write(METRICS % (len(SAMPLES), SAMPLES))
        except asyncio.IncompleteReadError, ConnectionError:
            pass  # The operator closed the connection.
        finally:
            writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        decoder = ReplyDecoder()
        try:
            while data := await reader.read(65536):
                if self.is_silent:
                    continue
                decoder.feed(data)
                replies = []
                while not isinstance(command := decoder.next(), NeedMore):
                    assert isinstance(command, list)
                    if command == [b"REDOUBT", b"NOTIFY"]:
                        self._subscriber = writer
                    replies.append(encoded(self._answer(command)))
                writer.write(b"".join(replies))
        except ConnectionError:
            pass  # The operator has exited.
        finally:
            writer.close()

    def _answer(self, words: list[bytes]) -> Reply:
        match [words[0].upper(), *words[1:]]:
            case [b"AUTH", *_, password]:
                self._password, self._digest = password, hashlib.sha256(password).hexdigest()
                return OK
            case [b"REDOUBT", b"NOWAIT" | b"RESERVE" | b"NOTIFY"]:
                return OK
            case [b"REDOUBT", b"STATUS"]:
                return _status_reply(self.status())
            case [b"CLUSTER", b"NODES"]:
                return "".join(map(_line, self.nodes())).encode()
            case [b"CLUSTER", b"GETSLOTMIGRATIONS"]:
                return []
            case [b"ACL", b"GETUSER", _]:
                return MapReply([(b"flags", [b"on"]), (b"passwords", [self._digest.encode()])])
            case [b"ACL", b"LIST"]:
                return [b"user default on #%s ~* &* +@all" % self._digest.encode()]
            case [b"CONFIG", b"GET", *wanted]:
                own = {b"masterauth": self._password, b"masteruser": b""}
                return [
                    word for name in wanted for word in (name, self._config.get(name, own.get(name, b"")))
                ]
            case [b"CONFIG", b"SET", *pairs]:
                self._config |= dict(zip(pairs[::2], pairs[1::2], strict=True))
                self._fleet.record_command(self._cluster)
                return OK
        try:
            self.execute([word.decode() for word in words])
        except Refusal as refusal:
            return ErrorReply(str(refusal).encode())
        self._fleet.record_command(self._cluster)
        self._cluster.settle()
        return OK

    def execute(self, words: list[str]) -> None:
        """Execute a command that changes the cluster."""
        plane, server = self._cluster.plane, self.server
        match words:
            case ["REDOUBT", "LEASE", transitions]:
                server.lease = max(server.lease, int(transitions))
            case ["CLUSTER", "SET-CONFIG-EPOCH", epoch]:
                server.config_epoch = server.current_epoch = int(epoch)
            case ["REDOUBT", "ROLE", "master", epoch, lease, *force]:
                action = _action(epoch, lease, is_newest=bool(force))
                plane.assign_master(server, action)
            case ["REDOUBT", "ROLE", "replica", epoch, lease, master_id]:
                plane.assign_replica(server, _action(epoch, lease, master_id=master_id))
            case ["CLUSTER", "ADDSLOTSRANGE", *bounds]:
                pairs = zip(bounds[::2], bounds[1::2], strict=True)
                plane.add_slots(server, tuple(SlotRange(int(first), int(last)) for first, last in pairs))
            case ["CLUSTER", "MEET", ip, *_]:
                plane.meet(server, ip)
            case others:
                raise Refusal(f"ERR the fleet does not play {' '.join(others[:2])}")


class Cluster:
    """The servers of one RedoubtCluster."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.hosts: dict[str, Host] = {}
        self.members: dict[str, Member] = {}
        self.plane = DataPlane(self.hosts)
        self.changed = asyncio.Event()

    def settle(self) -> None:
        """Propagate a change to all servers."""
        self.plane.gossip()
        self.plane.follow()
        self.changed.set()


class Share(NamedTuple):
    """The clusters of one process: those whose number modulo `processes` is `rest`."""

    rest: int
    processes: int

    def has(self, cluster: int) -> bool:
        return cluster % self.processes == self.rest


class Fleet:
    """The scheduler and kubelet for the Pods of one share."""

    nodes: tuple[str, ...] = (NODE,)
    member_type: type[Member] = Member

    def __init__(self, kube: Kube, share: Share, last_command_s: MutableSequence[float]) -> None:
        self._kube = kube
        self._share = share
        self._started: set[str] = set()
        self._gate = asyncio.Semaphore(AT_ONCE)
        self._tasks: set[asyncio.Task[None]] = set()
        self.clusters: dict[int, Cluster] = {}
        self._last_command_s = last_command_s
        """By cluster, the monotonic time of the operator's last command that changed something."""

    def record_command(self, cluster: Cluster) -> None:
        self._last_command_s[cluster.number] = time.monotonic()

    def node_of(self, cluster: int, serial: int) -> str:
        """Spread each shard over the nodes. The clusters take turns, so that all placements occur."""
        turn, first = divmod(cluster, len(self.nodes))
        step = 1 + turn % max(len(self.nodes) - 1, 1)
        return self.nodes[(first + serial * step) % len(self.nodes)]

    async def run(self) -> None:
        """Start new Pods until cancelled."""
        if self._share.has(0):
            self._do(self._keep_beating())
        while True:
            chosen = f"spec.schedulerName={SCHEDULER},spec.nodeName="
            # Read from the API server's cache.
            waiting = [("resourceVersion", "0"), ("fieldSelector", chosen)]
            found = await self._kube.request("GET", PODS, "", query=waiting)
            for manifest in found.get("items") or ():
                uid = manifest["metadata"]["uid"]
                if self._share.has(number_of(manifest)) and uid not in self._started:
                    self._started.add(uid)
                    self._do(self._start(manifest, len(self._started)))
            for cluster in self.clusters.values():
                if cluster.changed.is_set():
                    cluster.changed.clear()
                    self._do(self._update_readiness(cluster))
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _keep_beating(self) -> None:
        """Send node heartbeats, so that the Pods are not evicted."""
        while True:
            for node in self.nodes:
                self._do(self._beat(node))
            await asyncio.sleep(HEARTBEAT_S)

    async def _beat(self, node: str) -> None:
        now = rfc3339(time.time())
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": now, "reason": "KubeletReady"}
        body = {"status": {"conditions": [ready]}}
        kind = "application/strategic-merge-patch+json"
        await self._kube.request("PATCH", NODES, "", node, "status", body=body, content_type=kind)

    def _do(self, work: Any) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _start(self, manifest: Json, number: int) -> None:
        """Start one Pod's server, bind the Pod and write its status."""
        metadata = manifest["metadata"]
        ip = f"127.{100 + self._share.rest}.{number // 250}.{number % 250 + 1}"
        node_id = hashlib.sha1(metadata["uid"].encode()).hexdigest()
        owner = number_of(manifest)
        cluster = self.clusters.setdefault(owner, Cluster(owner))
        pod = projection.pod(manifest)
        pod = replace(pod, node=self.node_of(owner, pod.serial or 0))
        host = Host(pod, Disk(node_id), Server(node_id, ip))
        member = self.member_type(self, cluster, host)
        await member.listen()
        cluster.hosts[metadata["name"]], cluster.members[metadata["name"]] = host, member
        async with self._gate:
            target = {"apiVersion": "v1", "kind": "Node", "name": pod.node}
            binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": metadata["name"]}}
            place = (metadata["namespace"], metadata["name"], "binding")
            await self._kube.request("POST", PODS, *place, body={**binding, "target": target})
            await self._write_status(owner, metadata["name"], ip, ready=False)

    async def _update_readiness(self, cluster: Cluster) -> None:
        """Write the readiness of a cluster's Pods to their status."""
        for name, member in list(cluster.members.items()):
            host = cluster.hosts[name]
            ready = host.server is not None and (host.server.leads or host.server.synced)
            if ready != member.is_ready:
                member.is_ready = ready
                async with self._gate:
                    await self._write_status(cluster.number, name, member.server.ip, ready=ready)

    async def _write_status(self, cluster: int, pod: str, ip: str, *, ready: bool) -> None:
        now = rfc3339(time.time())
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        container = {
            "name": names.CONTAINER,
            "ready": ready,
            "started": True,
            "restartCount": 0,
            "image": "fleet",
            "imageID": "fleet",
            "state": {"running": {"startedAt": now}},
        }
        status = {
            "phase": "Running",
            "podIP": ip,
            "podIPs": [{"ip": ip}],
            "hostIP": "127.0.0.1",
            "startTime": now,
            "conditions": [condition],
            "containerStatuses": [container],
        }
        try:
            await self._kube.request(
                "PATCH",
                PODS,
                f"c{cluster}",
                pod,
                "status",
                body={"status": status},
                content_type="application/merge-patch+json",
            )
        except ApiError as error:
            if not error.is_not_found:
                raise


def number_of(pod: Json) -> int:
    """Return the number in the name of a Pod's cluster."""
    return int(pod["metadata"]["labels"][names.LABEL_CLUSTER].removeprefix("c"))


def run_share(kubeconfig: str, share: Share, last_command_s: MutableSequence[float]) -> None:
    """Simulate one share until the process is terminated."""

    async def run() -> None:
        kube = (await connect(kubeconfig, None)).kube
        await Fleet(kube, share, last_command_s).run()

    gc.set_threshold(GC_YOUNG_OBJECTS, 10, 1_000_000)  # A full collection would pause 3,000 servers.
    uvloop.run(run())


def _action(epoch: str, lease: str, **more: Any) -> Any:
    """Return the fields of an action that the model reads."""
    return SimpleNamespace(config_epoch_seen=int(epoch), lease_transitions=int(lease), **more)


def _status_reply(status: MemberStatus) -> MapReply:
    pairs: list[tuple[Reply, Reply]] = []
    for one in fields(status):
        value: Any = getattr(status, one.name)
        encoded_value = int(value) if isinstance(value, (bool, int)) else str(value).encode()
        pairs.append((one.name.replace("_", "-").encode(), encoded_value))
    return MapReply(pairs)


def _line(node: KnownNode) -> str:
    slots = " ".join(f"{one.first}-{one.last}" for one in node.slots)
    state = "connected" if node.is_connected else "disconnected"
    words = (
        node.node_id,
        f"{node.ip}:{node.port}@{node.bus_port}",
        ",".join(node.flags),
        node.master_id or "-",
        str(int(node.ping_sent_s * 1000)),
        str(int(node.pong_received_s * 1000)),
        str(node.config_epoch),
        state,
        slots,
    )
    return " ".join(word for word in words if word) + "\n"
