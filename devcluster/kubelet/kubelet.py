"""The kubelet's main object, which owns all nodes and a worker for each Pod.

A new Pod gets a worker and an address. Later watch events update the worker, and the Pod's disappearance
kills it. Losing a node abandons its workers. Restoring the node creates new workers, which report the old
containers as terminated.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
import signal
from collections.abc import Coroutine
from typing import Any, Final

from devcluster.ipv6 import make_bindable
from devcluster.kubelet.api import ApiClient, Object, WatchCache, key_of
from devcluster.kubelet.container import Container
from devcluster.kubelet.context import Context
from devcluster.kubelet.control import serve_control
from devcluster.kubelet.events import EventRecorder
from devcluster.kubelet.memory import MemoryWatch
from devcluster.kubelet.nodes import Node
from devcluster.kubelet.pod import PodWorker
from devcluster.kubelet.process import detect_isolation
from devcluster.kubelet.provisioner import Provisioner
from devcluster.kubelet.server import serve_nodes
from devcluster.kubelet.services import ServiceForwarder
from devcluster.kubelet.sized_volumes import SizedVolumes
from devcluster.state import Settings, State

LOG: Final = logging.getLogger("devcluster.kubelet")
ADDRESSES_PER_NODE: Final = range(2, 255)


class Kubelet:
    """All nodes of one devcluster."""

    def __init__(self, state: State, settings: Settings) -> None:
        self._state = state
        self._settings = settings
        self.workers: Final[dict[str, PodWorker]] = {}
        self.nodes: Final[dict[str, Node]] = {}
        self._addresses: dict[str, str] = {}  # Pod UIDs by address.
        self._next_address: dict[str, int] = {}
        self._tasks: set[asyncio.Task[Any]] = set()

    async def run(self) -> None:
        """Run until killed. Raise StartError if this machine cannot isolate containers."""
        state, settings = self._state, self._settings
        (state.root / "staging").mkdir(exist_ok=True)
        isolation = await detect_isolation(str(state.root / "staging"))
        LOG.info("%s", isolation)
        client = ApiClient(settings.api_url, settings.admin_token, str(state.pki / "ca.crt"))
        self.context = Context(
            client=client,
            state=state,
            settings=settings,
            isolation=isolation,
            events=EventRecorder(client),
            memory=MemoryWatch(),
            sized_volumes=SizedVolumes(),
            config_maps=WatchCache(client, "/api/v1/configmaps", self._reference_changed("configMap")),
            secrets=WatchCache(client, "/api/v1/secrets", self._reference_changed("secret")),
            claims=WatchCache(client, "/api/v1/persistentvolumeclaims"),
            volumes=WatchCache(client, "/api/v1/persistentvolumes"),
        )
        self._pods = WatchCache(client, "/api/v1/pods", self._pod_changed, fieldSelector="spec.nodeName!=")
        self.forwarder = ServiceForwarder(client, settings, self._pods)
        for index in range(settings.nodes):
            name = settings.node_name(index)
            self.nodes[name] = Node(client, index, name, settings.node_address(index), settings.kubelet_port)
        context = self.context
        await serve_control(self)
        await serve_nodes(self)
        provisioner = Provisioner(context)
        caches = [context.config_maps, context.secrets, context.claims, context.volumes]
        for cache in caches:
            self._spawn(cache.run())
        self._spawn(context.events.run())
        self._spawn(context.memory.run())
        self._spawn(provisioner.run())
        self._spawn(self.forwarder.run())
        await asyncio.gather(*(cache.synced.wait() for cache in caches))
        self._spawn(self._pods.run())
        await self._pods.synced.wait()
        self._remove_stale_directories()
        await asyncio.gather(*(node.run() for node in self.nodes.values()))

    def find(self, namespace: str, name: str) -> PodWorker | None:
        """Return a Pod's worker. If an older Pod with that name is still terminating, return the newest."""
        found = [each for each in self.workers.values() if key_of(each.pod) == (namespace, name)]
        return found[-1] if found else None

    def find_container(self, namespace: str, name: str, container: str) -> Container | None:
        """Return a container by name, or the pod's first."""
        if not (worker := self.find(namespace, name)):
            return None
        candidates = [*worker.containers, *worker.init_containers]
        return next((each for each in candidates if not container or each.name == container), None)

    def pod_address(self, namespace: str, name: str) -> str:
        """Return a Pod's IP, or an empty string if the Pod does not run here."""
        worker = self.find(namespace, name)
        return worker.pod_ip if worker else ""

    def lose_node(self, name: str) -> None:
        """Kill a node's processes and stop its heartbeats."""
        self.nodes[name].is_lost = True
        for worker in list(self.workers.values()):
            if worker.node == name:
                del self.workers[worker.uid]
                worker.abandon()

    async def restore_node(self, name: str) -> None:
        """Reboot a lost node or reconnect a node, and apply the Pod changes that it missed."""
        await self.nodes[name].restore()
        present = {pod["metadata"]["uid"] for pod in self._pods.objects.values()}
        for worker in self.workers.values():
            if worker.node == name and worker.uid not in present:
                worker.vanish()
        for pod in list(self._pods.objects.values()):
            if pod["spec"]["nodeName"] == name:
                self._pod_changed(pod, False)

    def process_ids(self, node: str) -> list[int]:
        """Return the main process of each running container on a node."""
        containers = (one for pod in self.workers.values() if pod.node == node for one in pod.containers)
        return [one.process.pid for one in containers if one.process and one.process.is_running]

    def signal_pod(self, namespace: str, name: str, number: signal.Signals) -> bool:
        """Signal all processes of a Pod. Return False if the Pod does not exist."""
        if not (worker := self.find(namespace, name)):
            return False
        for container in [*worker.init_containers, *worker.containers]:
            if container.process:
                container.process.signal_tree(number)
        return True

    def _pod_changed(self, pod: Object, is_gone: bool) -> None:
        self.forwarder.pod_changed(pod)
        node = self.nodes.get(pod["spec"]["nodeName"])
        if node is None or not node.api_link.is_set():
            return
        uid = pod["metadata"]["uid"]
        worker = self.workers.get(uid)
        if is_gone:
            if worker:
                worker.vanish()
        elif worker:
            worker.updated(pod)
        elif not node.is_lost:
            address = node.address if pod["spec"].get("hostNetwork") else self._take_address(node, uid)
            worker = self.workers[uid] = PodWorker(self.context, pod, address, node.address, node.api_link)
            self._spawn(self._run_worker(worker))

    async def _run_worker(self, worker: PodWorker) -> None:
        try:
            await worker.run()
        except Exception:
            LOG.exception("worker of pod %s", worker.uid)
        finally:
            if self.workers.get(worker.uid) is worker:
                del self.workers[worker.uid]
            if self._addresses.get(worker.pod_ip) == worker.uid:
                del self._addresses[worker.pod_ip]

    def _take_address(self, node: Node, uid: str) -> str:
        """Allocate the node's next free address, round-robin, so that addresses are reused late."""
        for _ in ADDRESSES_PER_NODE:
            number = self._next_address.get(node.name, ADDRESSES_PER_NODE.start)
            following = number + 1 if number + 1 in ADDRESSES_PER_NODE else ADDRESSES_PER_NODE.start
            self._next_address[node.name] = following
            address = self._settings.address(node.index + 1, number)
            if address not in self._addresses:
                make_bindable(address)
                self._addresses[address] = uid
                return address
        raise RuntimeError(f"{node.name} has no free pod address")

    def _reference_changed(self, kind: str) -> Any:
        def changed(thing: Object, _: bool) -> None:
            namespace, name = key_of(thing)
            for worker in self.workers.values():
                if worker.pod["metadata"]["namespace"] == namespace:
                    worker.reference_changed(kind, name)

        return changed

    def _remove_stale_directories(self) -> None:
        present = {pod["metadata"]["uid"] for pod in self._pods.objects.values()}
        for directory in self._state.pods.iterdir():
            if directory.name not in present:
                shutil.rmtree(directory, ignore_errors=True)

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (failed := task.exception()):
            LOG.error("a task of the kubelet ended", exc_info=failed)
