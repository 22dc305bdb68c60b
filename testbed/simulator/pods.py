"""A world whose servers run as in a busy Pod: with a memory limit, user limits and a running duration clock.

Schedules write little data, so the costs are modeled instead of caused. The model is crude, because its only
purpose is that faults meet the governor, the write throttle and the fair queue:

- Memory starts at that of a nearly full Pod. Gaps in the heap appear at random, and a pass returns them.
- Each reading of the duration clock costs some CPU time, and a few cost much.
- The link to a frozen or unreachable replica is full. Sometimes another client then writes a burst.

The model has its own random numbers, so it does not shift the choices of the network.
"""

from __future__ import annotations

from functools import cache, partial
from random import Random
from typing import Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.slots import key_slot
from redoubt.command_table.declare import all_rows
from redoubt.config.config import Config
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.time_slice import SLICE_US
from redoubt.hooks.process import ProcessHook
from redoubt.interfaces import Link
from redoubt.maintenance.memory.levels import Levels
from redoubt.node import Node
from redoubt.replication.peer import WINDOW_BYTES
from redoubt.resp.replies import encode_command
from redoubt.state.server import Session
from redoubt_operator.resource.directives import directives, sized_directives
from testbed.pods.profile import sample_spec
from testbed.simulator.hosts import End, Host
from testbed.simulator.world import World

MIB: Final = 1 << 20
LIMIT_BYTES: Final = 256 * MIB
SETTLED_BYTES: Final = 190 * MIB
# A pass returns this much in one time slice while memory is short. The rest takes one slice.
RELEASED_BYTES: Final = MIB
GAPS_EVERY_MS: Final = 10_000
GAPS_REQUEST_SHARE: Final = 0.02
CLOCK_STEP_EVERY_MS: Final = 10_000
CLOCK_STEP_MS_MAX: Final = 3_600_000
STEP_US: Final = 5
SLOW_STEP_US: Final = 11_000
SLOW_STEP_SHARE: Final = 0.005
BURST_SHARE: Final = 0.25
# Enough writes of 1 MiB to reach the throttle.
BURST_WRITES: Final = 16
BURST_KEYS: Final = [b"burst:%d" % number for number in range(32)]
USER_LIMITS: Final = "default connections=1000,commands=200,cpu=10m"


@cache
def pod_directives() -> dict[str, str]:
    """Return the operator's memory directives for the limit, and limits for the applications' user."""
    spec = sample_spec("cluster", LIMIT_BYTES)
    memory = {name: value for name, value in directives(spec).items() if name.startswith("maxmemory")}
    return memory | sized_directives(spec, LIMIT_BYTES) | {"user-limits": USER_LIMITS}


class PodProcess(ProcessHook):
    """The memory and the CPU time of one server."""

    def __init__(self, world: PodWorld, host: Host) -> None:
        super().__init__()
        self.world = world
        self.host = host
        self.gap_bytes = 0
        self.now_us = 0

    def clock_us(self) -> int:
        is_slow = self.world.costs.random() < SLOW_STEP_SHARE
        self.now_us += SLOW_STEP_US if is_slow else STEP_US
        return self.now_us + self.host.clock.read(self.world.now_ms) * 1000

    def unreclaimable_bytes(self) -> int:
        node = self.host.node
        return SETTLED_BYTES + self.gap_bytes + (0 if node is None else used_memory(node.state.keyspaces))

    def release_memory_slice(self) -> bool:
        is_short = SETTLED_BYTES + self.gap_bytes > Levels(LIMIT_BYTES).work
        self.gap_bytes = self.gap_bytes - RELEASED_BYTES if is_short else 0
        self.now_us += SLICE_US
        return self.gap_bytes > 0


class PodWorld(World):
    """With `steps_clocks`, the system clocks are also set forward and back.

    Without `is_full`, the servers have no limits, and no link fills up.
    """

    def __init__(self, seed: int, steps_clocks: bool = False, is_full: bool = True) -> None:
        super().__init__(seed)
        self.is_full = is_full
        self.bursts = 0
        self.costs = Random(f"costs {seed}")
        self.steps_clocks = steps_clocks
        self._backed_up: dict[End, Link] = {}
        for row in all_rows():  # The call counts are global, and decide when the dispatcher reads the clock.
            row.reset_statistics()

    def default_directives(self) -> dict[str, str]:
        return pod_directives() if self.is_full else {}

    def create_process(self, host: Host) -> PodProcess:
        return PodProcess(self, host)

    def create_node(self, host: Host, config: Config, random: Random) -> Node:
        process = self.create_process(host)
        node = Node(config, random, host.clock.read(self.now_ms), process.clock_us)
        node.state.process = process
        if self.is_full:
            self._plan_gaps(host, node)
        if self.steps_clocks:
            self._step_clock(host, node)
        return node

    def _plan_gaps(self, host: Host, node: Node) -> None:
        def repeat() -> None:
            if host.node is node:
                self._open_gaps(node)
                self._plan_gaps(host, node)

        self.after(self.costs.randrange(2 * GAPS_EVERY_MS), repeat)

    def _open_gaps(self, node: Node) -> None:
        process, levels = node.state.process, Levels(LIMIT_BYTES)
        assert isinstance(process, PodProcess)
        process.gap_bytes = self.costs.choice([levels.reclaim, levels.writes]) + levels.step - SETTLED_BYTES
        node.state.memory.unmeasured_bytes_left = -1  # as after the writes that leave such gaps

    def send(self, client: End, data: bytes) -> None:
        host = client.other.host if self.is_full else None
        if host is not None and host.node is not None and self.costs.random() < GAPS_REQUEST_SHARE:
            self._open_gaps(host.node)
        super().send(client, data)

    def _step_clock(self, host: Host, node: Node) -> None:
        if host.node is node or node.state.start_ms == self.now_ms:
            node.clock_stepped(self.costs.randint(-CLOCK_STEP_MS_MAX, CLOCK_STEP_MS_MAX))
            self.after(self.costs.randint(1, 2 * CLOCK_STEP_EVERY_MS), partial(self._step_clock, host, node))

    def _send(self, near: End, data: bytes) -> None:
        super()._send(near, data)
        link = near.link
        if (
            self.is_full
            and isinstance(link, Session)
            and link.is_replica
            and near not in self._backed_up
            and self._is_stalled(near)
        ):
            link.unsent_bytes = WINDOW_BYTES
            self._backed_up[near] = link
            # A simulated disk copies its whole AOF for each append.
            if near.host is not None and not link.state.log.is_on and self.costs.random() < BURST_SHARE:
                self.after(0, partial(self._write_burst, near.host))

    def _write_burst(self, host: Host) -> None:
        """Send writes that leave the dataset unchanged."""
        cluster = None if host.node is None else host.node.state.cluster
        if not isinstance(cluster, Cluster):
            return
        key = next((one for one in BURST_KEYS if cluster.topology.myself.slots >> key_slot(one) & 1), None)
        if key is not None and (client := self.connect(host.address)) is not None:
            self.bursts += 1
            commands = [[b"MULTI"], [b"SET", key, bytes(MIB)], [b"DEL", key], [b"EXEC"]]
            request = b"".join(map(encode_command, commands))
            for number in range(BURST_WRITES):
                self.after(number, partial(self.send, client, request))

    def thaw(self, address: str) -> None:
        super().thaw(address)
        self._drain_links()

    def heal(self) -> None:
        super().heal()
        self._drain_links()

    def _is_stalled(self, near: End) -> bool:
        peer = near.other.host
        return peer is not None and (peer.is_frozen or not self.are_linked(near.address, peer.address))

    def _drain_links(self) -> None:
        for near in [one for one in self._backed_up if one.is_closed or not self._is_stalled(one)]:
            self._backed_up.pop(near).unsent_bytes = 0
