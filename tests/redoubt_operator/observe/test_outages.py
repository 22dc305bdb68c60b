"""How long a shard had no serving master, told from looks and from ends of links."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.observation import (
    ClusterMeta,
    Member,
    MemberStatus,
    Observation,
    Outage,
    Phase,
    Pod,
    Role,
    Unknown,
)
from redoubt_operator.observe.members import known_nodes
from redoubt_operator.observe.outages import POLL_DURATION_S, POLL_INTERVAL_S, Outages

META = ClusterMeta("ns", "cache", "uid", 1)
GONE = Unknown("connection refused", 0.0)


def serving(started_at_s: float, now_s: float, epoch: int = 1) -> MemberStatus:
    uptime_ms = int((now_s - started_at_s) * 1000)
    return MemberStatus("n", Phase.ASSIGNED, Role.MASTER, config_epoch=epoch, slots=100, uptime_ms=uptime_ms)


def replica() -> MemberStatus:
    return MemberStatus("r", Phase.ASSIGNED, Role.REPLICA)


def seen(**statuses: MemberStatus | Unknown) -> Observation:
    """A look at shard 0 with one pod for each argument."""
    pods = tuple(
        Pod(name=f"cache-{uid}", uid=uid, resource_version="1", shard=0, serial=0) for uid in statuses
    )
    members = tuple(Member(uid, status, (), {}, GONE) for uid, status in statuses.items())
    return Observation(META, 1, pods, (), (), (), (), None, (), members, {})


def test_an_outage_after_a_kill_lasts_from_the_disconnect_to_the_new_master() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    assert outages.connection_closed("a", 130.0)
    outages.update(seen(a=GONE, b=replica()), 130.1)
    assert outages.all() == (Outage(0, 130.0, None, "cache-a", from_epoch=1),)
    assert outages.requeue_s(130.1) == POLL_INTERVAL_S
    outages.update(seen(a=GONE, b=serving(0, 130.7, epoch=2)), 130.7)
    assert outages.all() == (Outage(0, 130.0, 130.7, "cache-a", "cache-b"),)
    assert outages.requeue_s(130.7) is None


def test_an_earlier_master_ends_an_outage_only_once_its_successor_is_gone() -> None:
    outages = Outages()
    outages.update(seen(a=GONE, b=serving(0, 100, epoch=2)), 100)
    outages.update(seen(a=serving(0, 101), b=GONE), 101)
    assert outages.all() == (Outage(0, 101, None, "cache-b", from_epoch=2),)
    outages.update(seen(a=serving(0, 102)), 102)
    assert outages.all() == (Outage(0, 101, 102, "cache-b", "cache-a"),)


def test_end_of_a_replicas_link_is_no_outage() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    assert not outages.connection_closed("b", 130.0)
    outages.update(seen(a=serving(0, 131), b=GONE), 131)
    assert outages.all() == ()


def test_an_outage_after_a_freeze_starts_at_the_first_failed_observation() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    outages.update(seen(a=GONE, b=replica()), 105)
    outages.update(seen(a=GONE, b=serving(0, 109, epoch=2)), 109)
    assert outages.all() == (Outage(0, 105, 109, "cache-a", "cache-b"),)


def test_an_outage_is_dropped_if_the_same_process_answers_again() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100)), 100)
    outages.update(seen(a=GONE), 105)
    outages.update(seen(a=serving(0, 110)), 110)
    assert outages.all() == ()


def test_master_that_restarted_and_serves_again_was_out() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100)), 100)
    outages.connection_closed("a", 105.0)
    outages.update(seen(a=GONE), 105.1)
    outages.update(seen(a=serving(105.5, 107)), 107)
    assert outages.all() == (Outage(0, 105.0, 107, "cache-a", "cache-a"),)


def test_a_failover_between_two_reconciles_ends_at_the_second() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    outages.connection_closed("a", 130.0)
    outages.update(seen(a=GONE, b=serving(0, 130.2, epoch=2)), 130.2)
    assert outages.all() == (Outage(0, 130.0, 130.2, "cache-a", "cache-b"),)


def test_handover_takes_no_time() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    outages.update(seen(a=replica(), b=serving(0, 101, epoch=2)), 101)
    assert outages.all() == (Outage(0, 101, 101, "cache-a", "cache-b"),)


def test_a_shard_first_observed_without_a_master_has_no_outage() -> None:
    outages = Outages()
    outages.update(seen(a=GONE, b=replica()), 100)
    assert outages.all() == ()
    assert outages.requeue_s(100) is None


def test_of_two_that_believe_they_serve_the_higher_epoch_is_right() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100, epoch=1), b=replica()), 100)
    outages.update(seen(a=serving(0, 101, epoch=1), b=serving(0, 101, epoch=2)), 101)
    assert outages.all() == (Outage(0, 101, 101, "cache-a", "cache-b"),)


def test_long_outage_is_not_looked_at_hard_for_ever() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100)), 100)
    outages.update(seen(a=GONE), 105)
    assert outages.requeue_s(105 + POLL_DURATION_S) is None


def test_a_failed_pod_list_starts_no_outage() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100)), 100)
    blind = Observation(META, 1, GONE, (), (), (), (), None, (), (), {})
    outages.update(blind, 105)
    assert outages.all() == ()


def test_a_slow_observation_of_the_same_process_is_no_failover() -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100)), 100)
    outages.update(seen(a=GONE), 110)
    outages.update(seen(a=serving(0, 200)), 203)
    assert outages.all() == ()


def reported(observation: Observation, *reports: tuple[str, int, int]) -> Observation:
    """Add a peer for each report about the first master: flags, unanswered PING and last PONG in seconds."""
    lines = (f"n :0@0 {flags} - {ping_s}000 {pong_s}000 1 connected" for flags, ping_s, pong_s in reports)
    peers = (Member("peer", replica(), known_nodes(line.encode()), {}, GONE) for line in lines)
    return replace(observation, members=(*observation.members, *peers))


@pytest.mark.parametrize(
    ("reports", "now_s", "period"),
    [
        pytest.param([("master,fail", 131, 130)], 134.5, (130.5, 134.5), id="freeze"),
        pytest.param([("master,fail", 131, 130)], 190, (130.5, 135), id="late reconcile"),
        pytest.param(
            [("master,fail", 111, 110), ("master,fail", 131, 130)], 135, (130.5, 135), id="isolated peer"
        ),
        pytest.param([("master,fail", 31, 30)], 104, (100, 104), id="slow clock"),
        pytest.param([("master,fail", 231, 230)], 135, (135, 135), id="fast clock"),
        pytest.param([("master", 131, 130)], 132, (132, 132), id="switchover"),
        pytest.param([("slave,fail", 131, 130)], 140, (140, 140), id="freeze after a switchover"),
    ],
)
def test_peers_date_an_outage_that_no_reconcile_saw(reports, now_s, period) -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    outages.update(reported(seen(a=GONE, b=serving(0, now_s, epoch=2)), *reports), now_s)
    assert outages.all() == (Outage(0, *period, "cache-a", "cache-b"),)


@pytest.mark.parametrize(("closed_at_s", "began_at_s"), [(None, 130.5), (130.9, 130.9)])
def test_peers_date_an_open_outage_unless_the_connection_closed(closed_at_s, began_at_s) -> None:
    outages = Outages()
    outages.update(seen(a=serving(0, 100), b=replica()), 100)
    if closed_at_s:
        outages.connection_closed("a", closed_at_s)
    outages.update(reported(seen(a=GONE, b=replica()), ("master", 131, 130)), 133)
    outages.update(reported(seen(a=GONE, b=replica()), ("master,fail?", 131, 130)), 149)
    outages.update(seen(b=serving(0, 150, epoch=2)), 150)
    assert outages.all() == (Outage(0, began_at_s, 150, "cache-a", "cache-b"),)
