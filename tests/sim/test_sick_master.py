"""A master with packet loss or a slow disk hands over once, and only to a healthier replica.

`tests/redoubt/cluster/test_packet_loss.py` checks the same with the real TCP.
"""

from collections import Counter

import pytest

from redoubt.hooks.process import ProcessHook
from redoubt.resp.replies import encode_command
from testbed.simulator.network import RETRANSMISSION_MS
from testbed.simulator.world import World
from tests.marks import SLOW_MODULE
from tests.sim.managed import Managed
from tests.sim.seeds import seeds

pytestmark = SLOW_MODULE
each_seed = pytest.mark.parametrize("seed", seeds(20, 1))

AOF = {"persistence": {"mode": "aof"}, "storage": {"size": "1Gi"}}
LAYOUTS = {
    "pair": (1, 1, {"topology": "Replicated"}),
    "synchronous": (1, 2, {"topology": "Replicated", "durability": {"mode": "Synchronous"}}),
    "one shard": (1, 1, {}),
    "shards": (3, 1, {}),
}


def in_proof(*values):
    return pytest.param(*values, marks=pytest.mark.proof)


class Kernel(ProcessHook):
    """The TCP counters of all hosts."""

    def __init__(self):
        super().__init__()
        self.delivered, self.lost = Counter(), Counter()

    def tcp_counters(self, link):
        delivered, lost = self.delivered[link.handle], self.lost[link.handle]
        return delivered + lost, lost, delivered


class CountingWorld(World):
    def __init__(self, seed):
        super().__init__(seed)
        self.kernel = Kernel()
        self.stream_delay_ms = 0  # Of the replication streams alone.

    def create_node(self, host, config, random):
        node = super().create_node(host, config, random)
        node.state.process = self.kernel
        return node

    def _retransmission_ms(self, sender, receiver):
        """Use the linear timeouts that the servers request."""
        self.losses_drawn = (super()._retransmission_ms(sender, receiver) // RETRANSMISSION_MS).bit_length()
        return self.losses_drawn * RETRANSMISSION_MS

    def _across(self, near, far, event):
        if self.stream_delay_ms and getattr(near.link, "is_replica", False):
            far.deliver_ms = max(far.deliver_ms, self.now_ms + self.stream_delay_ms)
        super()._across(near, far, event)
        is_linked = self.are_linked(near.address, far.address)
        self.kernel.delivered[near] += is_linked
        self.kernel.lost[near] += self.losses_drawn if is_linked else 1


class Ward(Managed):
    """A cluster with a client that keeps writing to shard 0."""

    def __init__(self, seed, layout):
        shards, replicas, spec = LAYOUTS[layout]
        super().__init__(seed, shards, replicas, CountingWorld(seed), **AOF, **spec)
        self.masters = [self.master_of(0)]
        self.master = self.masters[0]
        self._end = self._pending = None
        self.work(4_000)

    def lead(self):
        operator = super().lead()
        operator.queue_ms, operator.idle_poll_ms = 200, 50
        operator.resync_ms = 60_000  # Only the members can wake the operator in time.
        return operator

    def work(self, duration_ms):
        for _ in range(duration_ms // 100):
            self._write()
            self.world.run(100)
            if self.master_of(0) not in ("", self.masters[-1]):
                self.masters.append(self.master_of(0))

    def _write(self):
        end = self._end
        if end is not None and end.inbox == b"+OK\r\n":
            self.acknowledged.update([self._pending])
            end.inbox = b""
        elif end is None or end.inbox or end.is_closed:
            end = self._end = self.world.connect(self.masters[-1])
        else:
            return
        key, value = self._pending = self.key_of(0)
        self.world.send(end, encode_command([b"SET", key.encode(), value]))

    def afflict(self, cause, addresses):
        for address in addresses:
            if cause == "loss":
                self.world.lose_packets(address, 0.3)
            else:
                self.world.hosts[address].fsync_ms = 4_000

    def events(self):
        return [one.reason for one in self.kubernetes.events]


@each_seed
@pytest.mark.parametrize(
    ("layout", "cause"),
    [
        ("pair", "loss"),
        ("pair", "disk"),
        ("shards", "loss"),
        in_proof("shards", "disk"),
        in_proof("synchronous", "loss"),
        in_proof("synchronous", "disk"),
    ],
)
def test_a_sick_master_hands_over_once_and_loses_no_write(seed, layout, cause):
    stage = Ward(seed, layout)
    stage.afflict(cause, [stage.master])
    stage.work(30_000)
    assert len(stage.masters) == 2
    stage.work(20_000)
    assert (len(stage.masters), stage.lost(), stage.events().count("SickMasterReplaced")) == (2, [], 1)


@each_seed
@pytest.mark.parametrize("layout", ["pair", in_proof("shards")])
@pytest.mark.parametrize("cause", ["loss", "disk"])
@pytest.mark.parametrize("is_shared", [True, False], ids=["all members", "the replica"])
def test_nothing_moves_to_a_sick_replica(seed, layout, cause, is_shared):
    stage = Ward(seed, layout)
    stage.afflict(cause, stage.addresses() if is_shared else stage.replicas_of(0))
    stage.work(35_000)
    assert (stage.masters, "MasterSick" in stage.events()) == ([stage.master], is_shared)


@pytest.mark.parametrize(
    ("cause", "layout"), [("disk", "pair"), ("disk", "one shard"), in_proof("loss", "synchronous")]
)
def test_a_master_behind_a_service_hands_over_only_while_an_operator_can_move_the_service(cause, layout):
    stage = Ward(1, layout)
    stage.operator.stop()  # Its connections stay open, as after the loss of its node.
    stage.afflict(cause, [stage.master])
    stage.work(25_000)
    assert stage.masters == [stage.master]
    stage.lead()
    stage.work(15_000)
    assert (len(stage.masters), stage.lost()) == (2, [])


@pytest.mark.parametrize("obstacle", ["excluded", "behind"])
def test_a_sick_master_pauses_no_write_for_a_replica_that_cannot_take_over(obstacle):
    stage = Ward(1, "pair")
    if obstacle == "excluded":
        stage.operator.can_write_status = False
        replica_id = stage.cluster(stage.replicas_of(0)[0]).topology.myself.node_id
        stage.must(stage.master, "REDOUBT", "WITNESSES", 99, 1, "EXCLUDE", replica_id)
    else:
        for delay_ms in range(500, 10_001, 500):  # The replica makes progress throughout.
            stage.world.stream_delay_ms = delay_ms
            stage.work(500)
    stage.afflict("disk", [stage.master])
    stage.work(17_000)
    master = stage.cluster(stage.master)
    assert (master.health.sickness, master.manual_failover.is_in_progress) == ("slow-disk", False)


def test_a_master_of_cluster_clients_hands_over_without_an_operator():
    stage = Ward(1, "shards")
    stage.operator.stop()
    stage.afflict("disk", [stage.master])
    stage.work(20_000)
    assert (len(stage.masters), stage.lost()) == (2, [])


@pytest.mark.parametrize("cause", ["loss", "disk"])
def test_a_short_fault_moves_nothing(cause):
    stage = Ward(1, "pair")
    stage.afflict(cause, [stage.master])
    stage.work(5_000)
    stage.world.heal()
    stage.world.hosts[stage.master].fsync_ms = 0
    stage.work(20_000)
    assert stage.masters == [stage.master]


def test_a_master_without_cpu_time_is_not_sick():
    stage = Ward(1, "pair")
    stage.world.hosts[stage.master].fsync_ms = 150  # Every fsync spans a pause.
    for _ in range(25):
        stage.world.freeze(stage.master)
        stage.work(1_300)
        stage.world.thaw(stage.master)
        stage.work(100)
    assert (stage.masters, "MasterSick" in stage.events()) == ([stage.master], False)


def test_a_fault_that_follows_the_master_does_not_move_the_role_back():
    stage = Ward(1, "pair")
    for _ in range(2):
        stage.world.hosts[stage.master].fsync_ms = 0
        stage.afflict("disk", stage.masters[-1:])
        stage.work(40_000)
    assert len(stage.masters) == 2


@pytest.mark.parametrize("is_healed", [False, True])
def test_a_member_that_gets_the_role_back_hands_over_again_only_if_it_is_still_sick(is_healed):
    stage = Ward(1, "pair")
    stage.afflict("disk", [stage.master])
    stage.work(30_000)
    if is_healed:
        stage.world.hosts[stage.master].fsync_ms = 0
    stage.must(stage.masters[1], "REDOUBT", "HANDOVER")
    stage.work(30_000)
    assert (len(stage.masters), stage.lost()) == (3 if is_healed else 4, [])


def test_a_directive_turns_the_handover_off():
    stage = Ward(1, "pair")
    stage.must(stage.master, "CONFIG", "SET", "cluster-sick-master-switchover", "no")
    stage.afflict("disk", [stage.master])
    stage.work(30_000)
    assert (stage.masters, "MasterSick" in stage.events()) == ([stage.master], True)
