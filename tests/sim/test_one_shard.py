"""Changes of master in a single shard with standalone clients (`cluster-protocol no`).

The clients write to several databases through a Service that follows the master with a delay
(`plain_writer.py`). `Shards` checks the invariants of managed mode throughout.
"""

from __future__ import annotations

import pytest

from redoubt.cluster.commands.managed import status_pairs
from redoubt.resp.replies import ErrorReply, Reply
from tests.marks import SLOW_MODULE
from tests.sim.plain_writer import PlainWriter, Service
from tests.sim.seeds import sampled, seeds
from tests.sim.shards import Shards, fields_of

pytestmark = SLOW_MODULE

SEEDS = seeds(2)
DATABASES = (0, 3, 15)
EXIT_MS_MAX = 12_000
# After this time, a former master behaves like any other replica.
SETTLED_MS = 5_200
NOTICE_MS = 2_500  # With the default service-propagation-delay.


def begin(seed: int, replicas: int, lag_ms: int) -> tuple[Shards, list[PlainWriter]]:
    """Create a shard and write to it for a random time, so that the tick phase varies."""
    shards = Shards(seed, 1, replicas, cluster_protocol="no")
    service = Service(shards, lag_ms)
    writers = [PlainWriter(service, database) for database in DATABASES]
    shards.world.run(60 + shards.world.random.randrange(100))
    return shards, writers


def lost(shards: Shards, writers: list[PlainWriter]) -> list[str]:
    """Stop the writers, and return the acknowledged keys that are missing from their database."""
    for writer in writers:
        writer.is_stopped = True
    shards.wait_healthy()
    shards.world.run(20)  # the last write may be on its way to a replica
    missing = []
    for address in shards.members[0]:
        for writer in writers:
            assert len(writer.acknowledged) > 10
            shards.must(address, "SELECT", writer.database)
            held = shards.client.ask(address, "MGET", *writer.acknowledged)
            assert isinstance(held, list)
            for (key, value), found in zip(writer.acknowledged.items(), held, strict=True):
                if found != value:
                    missing.append(f"{address} {key}")
    return missing


@pytest.mark.parametrize("lag_ms", [0, 400])
@pytest.mark.parametrize("replicas", sampled([1, 2], 1))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_switchover_costs_plain_clients_no_error(seed: int, replicas: int, lag_ms: int) -> None:
    shards, writers = begin(seed, replicas, lag_ms)
    before = shards.master_of(0)
    shards.must(before, "REDOUBT", "HANDOVER")
    shards.world.run(1_000)
    assert shards.master_of(0) != before
    assert [writer.errors for writer in writers] == [[], [], []]
    assert max(writer.gap_ms for writer in writers) < lag_ms + 300
    assert lost(shards, writers) == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_graceful_master_shutdown_causes_no_error_for_standalone_clients(seed: int) -> None:
    shards, writers = begin(seed, 1, 100)
    before = shards.master_of(0)
    shards.world.terminate(before)
    shards.world.run_until(lambda: shards.host(before).exit_code == 0, EXIT_MS_MAX, "it has exited")
    assert [writer.errors for writer in writers] == [[], [], []]
    shards.world.start(before)
    assert lost(shards, writers) == []


@pytest.mark.parametrize("replicas", sampled([1, 2], 1))
@pytest.mark.parametrize("pause_ms", [0, 700])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_killed_master_that_comes_back_loses_no_acknowledged_write(
    seed: int, pause_ms: int, replicas: int
) -> None:
    shards, writers = begin(seed, replicas, 50)
    before = shards.master_of(0)
    shards.world.kill(before)
    shards.world.run(pause_ms)
    shards.world.start(before)
    shards.wait_healthy()
    assert shards.master_of(0) != before
    shards.world.run(1_000)
    assert lost(shards, writers) == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_former_master_sends_its_plain_clients_away_and_keeps_its_operator(seed: int) -> None:
    shards, writers = begin(seed, 1, 0)
    before = shards.master_of(0)
    reader, operator = shards.world.connect(before), shards.world.connect(before)
    assert reader is not None and operator is not None
    shards.world.send(operator, b"REDOUBT STATUS\r\n")
    shards.must(before, "REDOUBT", "HANDOVER")
    shards.world.run(50)
    assert (reader.is_closed, operator.is_closed) == (True, False)
    client = type(shards.client)(shards.world)
    assert client.ask(before, "SET", "late", "x") is None  # closed without an answer
    assert client.ask(before, "MULTI") is not None
    assert client.ask(before, "SET", "late", "x") is None
    assert client.ask(before, "DBSIZE") is not None
    shards.world.run(SETTLED_MS)
    assert client.ask(before, "SET", "late", "x") is None, (
        "this connection is from the time of the switchover"
    )
    refusal: Reply | None = client.ask(before, "SET", "late", "x")
    assert isinstance(refusal, ErrorReply) and refusal.text.startswith(b"READONLY")
    assert client.ask(before, "GET", "0:0") == b"0"
    assert lost(shards, writers) == []


def test_a_demotion_closes_no_client_between_its_handshake_and_its_first_command() -> None:
    shards, _ = begin(0, 1, 0)
    before = shards.master_of(0)
    clients = writer, _ = shards.world.connect(before), shards.world.connect(before)
    for client in clients:
        shards.world.send(client, b"SELECT 5\r\n")
    shards.world.run(10)
    shards.must(before, "REDOUBT", "HANDOVER")
    shards.world.run(50)
    assert shards.master_of(0) != before and not any(one.is_closed for one in clients)
    shards.world.send(writer, b"SET late x\r\n")
    shards.world.run(2_000)
    assert [(one.is_closed, one.inbox) for one in clients] == [(True, b"+OK\r\n")] * 2


@pytest.mark.parametrize("idle_ms", [1, SETTLED_MS])
def test_a_publisher_that_reaches_the_former_master_is_sent_away(idle_ms: int) -> None:
    shards, _ = begin(0, 1, 0)
    before = shards.master_of(0)
    shards.must(before, "REDOUBT", "HANDOVER")
    shards.world.run(1_000)
    publisher, reader = shards.world.connect(before), shards.world.connect(before)
    shards.world.run(idle_ms)
    shards.world.send(publisher, b"PUBLISH chat hello\r\n")
    shards.world.send(reader, b"EXISTS 0:0\r\n")
    shards.world.run(SETTLED_MS)
    assert (publisher.is_closed, publisher.inbox) == (True, b"")
    assert (reader.is_closed, reader.inbox) == (False, b":1\r\n")
    assert type(shards.client)(shards.world).ask(before, "PUBLISH", "chat", "hello") == 0, "as on any replica"


def test_with_a_hidden_cluster_a_probe_keeps_no_client_on_the_former_master() -> None:
    shards, _ = begin(0, 1, 0)
    before = shards.master_of(0)
    earlier, later, operator = (shards.world.connect(before) for _ in range(3))
    shards.world.send(earlier, b"CLUSTER SLOTS\r\n")
    shards.world.run(10)
    for address in shards.members[0]:
        shards.must(address, "CONFIG", "SET", "cluster-hidden", "yes")
    shards.world.send(later, b"CLUSTER SLOTS\r\n")
    shards.world.send(operator, b"REDOUBT HANDOVER\r\n")
    shards.world.run(NOTICE_MS + 100)
    assert shards.master_of(0) != before
    assert (earlier.is_closed, later.is_closed, operator.is_closed) == (True, True, False)


@pytest.mark.parametrize("delay_ms", [2_000, 11_000])
def test_a_terminating_master_waits_for_its_service_before_and_after_the_switchover(delay_ms: int) -> None:
    shards = Shards(0, 1, 1, cluster_protocol="no")
    before, world = shards.master_of(0), shards.world
    for address in shards.members[0]:
        shards.must(address, "CONFIG", "SET", "cluster-hidden", "yes", "service-propagation-delay", delay_ms)
    world.terminate(before)
    world.run(delay_ms)
    assert shards.master_of(0) == before
    world.run(delay_ms)
    assert shards.master_of(0) != before
    late = world.connect(before)
    world.send(late, b"PUBLISH chat hello\r\n")
    world.run(500)
    assert (late.is_closed, late.inbox, shards.host(before).node is None) == (True, b"", False)
    world.run_until(lambda: shards.host(before).exit_code == 0, 2_000, "it has exited")


def announced() -> tuple[Shards, list[PlainWriter], str, str]:
    """Terminate the master of a hidden cluster, and return that master and the replica that it announces."""
    shards, writers = begin(0, 2, 0)
    before = shards.master_of(0)
    for address in shards.members[0]:
        shards.must(address, "CONFIG", "SET", "cluster-hidden", "yes")
    shards.world.terminate(before)
    shards.world.run(NOTICE_MS // 2)
    statuses = {
        one: dict(status_pairs(shards.cluster(one), shards.world.now_ms)) for one in shards.members[0]
    }
    (candidate,) = [address for address, status in statuses.items() if status["candidate"]]
    assert shards.master_of(0) == before and max(writer.gap_ms for writer in writers) < 50
    return shards, writers, before, candidate


@pytest.mark.parametrize(("command", "reply"), [(b"SET a b", b"+OK"), (b"EXISTS 0:0", b":1")])
def test_the_first_client_of_an_announced_replica_starts_the_switchover(command: bytes, reply: bytes) -> None:
    shards, writers, before, candidate = announced()
    idle, early = shards.world.connect(before), shards.world.connect(candidate)
    shards.world.send(early, command + b"\r\n")
    shards.world.run_until(lambda: idle.is_closed, 100, "the master closes its clients")
    assert shards.master_of(0) != candidate, "no write can get stuck in the pause"
    shards.world.run_until(lambda: bool(early.inbox), 100, "the candidate replies")
    assert (shards.master_of(0), early.inbox) == (candidate, reply + b"\r\n")
    shards.world.run_until(lambda: shards.host(before).exit_code == 0, EXIT_MS_MAX, "it has exited")
    shards.world.start(before)
    assert lost(shards, writers) == []


def test_another_replica_takes_over_if_the_announced_replica_dies() -> None:
    shards, writers, before, candidate = announced()
    shards.world.kill(candidate)
    shards.world.run_until(lambda: shards.host(before).exit_code == 0, EXIT_MS_MAX, "it has exited")
    assert {shards.master_of(0), before, candidate} == set(shards.members[0])
    for address in (before, candidate):
        shards.world.start(address)
    assert lost(shards, writers) == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_write_that_reaches_the_successor_before_it_serves_waits_for_that(seed: int) -> None:
    shards, writers = begin(seed, 1, 0)
    (heir,) = shards.replicas_of(0)
    early = shards.world.connect(heir)
    order = shards.world.connect(shards.master_of(0))
    assert early is not None and order is not None
    shards.world.send(order, b"REDOUBT HANDOVER\r\n")
    shards.world.run_until(
        lambda: shards.cluster(heir).manual_failover.is_in_progress, 100, "it has its order"
    )
    shards.world.send(early, b"SET early x\r\n")
    shards.world.run(100)
    assert (shards.master_of(0), early.inbox) == (heir, b"+OK\r\n")
    assert lost(shards, writers) == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_write_at_a_successor_that_gets_no_votes_is_refused_in_the_end(seed: int) -> None:
    shards, writers = begin(seed, 1, 0)
    (heir,) = shards.replicas_of(0)
    early = shards.world.connect(heir)
    assert early is not None
    shards.world.freeze(shards.master_of(0))
    shards.world.send(early, b"CLUSTER FAILOVER\r\nRESET\r\nSET early x\r\n")
    shards.world.run(100)
    assert early.inbox == b"+OK\r\n+RESET\r\n"
    shards.world.run(5_000)
    assert early.inbox.startswith(b"+OK\r\n+RESET\r\n-READONLY")
    for writer in writers:
        writer.is_stopped = True


@pytest.mark.parametrize("seed", SEEDS)
def test_a_switchover_disconnects_a_blocked_client_without_an_error(seed: int) -> None:
    shards, writers = begin(seed, 1, 0)
    before = shards.master_of(0)
    waiting = shards.world.connect(before)
    assert waiting is not None
    shards.world.send(waiting, b"BLPOP queue 0\r\n")
    shards.world.run(10)
    shards.must(before, "REDOUBT", "HANDOVER")
    shards.world.run(50)
    assert (waiting.is_closed, waiting.inbox) == (True, b"")
    assert lost(shards, writers) == []


@pytest.mark.parametrize("seed", SEEDS)
def test_copies_are_compared_over_all_databases_when_the_whole_shard_was_restarted(seed: int) -> None:
    shards, writers = begin(seed, 1, 0)
    before = shards.master_of(0)
    (replica,) = shards.replicas_of(0)
    for address in (before, replica):
        shards.must(address, "CONFIG", "SET", "save", "3600 1")
    for writer in writers:
        writer.is_stopped = True
    shards.world.run(200)
    shards.must(replica, "SAVE")
    shards.must(before, "SELECT", 3)
    shards.must(before, "SET", "only the master", "has this")
    shards.must(before, "SAVE")
    for address in (before, replica):
        shards.world.kill(address)
    for address in (before, replica):
        shards.world.start(address)
    shards.world.run(200)
    copies = {
        address: fields_of(shards.client.ask(address, "REDOUBT", "STATUS")) for address in (replica, before)
    }
    newest = max(copies, key=lambda one: (int(copies[one]["data-epoch"]), int(copies[one]["repl-offset"])))
    shards.invariants.note_order(newest)
    shards.must(newest, "REDOUBT", "ROLE", "MASTER", 1, shards.lease, "FORCE-NEWEST")
    shards.wait_healthy()
    shards.must(shards.master_of(0), "SELECT", 3)
    assert shards.client.ask(shards.master_of(0), "GET", "only the master") == b"has this"
    assert lost(shards, writers) == []
