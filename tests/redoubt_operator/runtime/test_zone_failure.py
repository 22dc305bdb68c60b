"""The rules that keep a failed zone from occupying the operator. `bench.zone_failure` measures the result."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext

import pytest

from redoubt.resp.replies import OK
from redoubt_operator.model import actions as do
from redoubt_operator.model.names import Key
from redoubt_operator.model.tie_breaker import Entry, Record, State, format_record, read_record
from redoubt_operator.runtime.triage import urgent_part
from redoubt_operator.runtime.workqueue import Lane, Schedule, Workqueue
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import FakeServer, server, status_reply
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, PODS, World, world

IDS = ("0" * 40, "1" * 40)


@pytest.mark.parametrize(("lends_worker", "at_once"), [(True, 500), (False, 6)])
def test_reconciles_that_wait_for_silent_servers_leave_their_workers(
    lends_worker: bool, at_once: int
) -> None:
    async def scenario() -> None:
        begun: list[Key] = []

        async def work(key: Key) -> None:
            begun.append(key)
            with queue.without_worker(key) if lends_worker else nullcontext():
                await asyncio.Event().wait()

        queue = Workqueue(work, workers=8)
        for number in range(500):
            queue.add(Key("ns", f"c{number}"), is_fast=True)
        queue.start()
        for _ in range(1000):
            await asyncio.sleep(0)
        assert (len(begun), queue.has_urgent_backlog()) == (at_once, not lends_worker)
        await queue.stop()

    run(scenario())


def test_a_reconcile_occupies_a_worker_again_after_its_wait() -> None:
    async def scenario() -> None:
        begun: list[Key] = []

        async def work(key: Key) -> None:
            begun.append(key)
            with queue.without_worker(key):
                pass
            await asyncio.Event().wait()

        queue = Workqueue(work, workers=8)
        for number in range(20):
            queue.add(Key(f"ns{number}", "c"), is_fast=True)
        queue.start()
        for _ in range(100):
            await asyncio.sleep(0)
        assert len(begun) == 8
        await queue.stop()

    run(scenario())


def test_a_wait_that_outlives_its_failed_reconcile_occupies_no_worker() -> None:
    schedule = Schedule()
    schedule.add(KEY, 0, is_fast=True)
    assert schedule.take(0) == KEY
    schedule.failed(KEY, 0)
    schedule.occupy(KEY)
    assert not schedule.occupying


def test_reports_of_masters_precede_failovers_and_failovers_precede_changes() -> None:
    schedule = Schedule()
    keys = {lane: Key("ns", lane.name) for lane in Lane}
    for at_s, lane in enumerate(reversed(Lane)):
        schedule.add_at(keys[lane], at_s, lane)
    assert [schedule.take(9) for _ in Lane] == list(keys.values())


def record_of(*states: State) -> dict[str, object]:
    entries = (Entry(one, one, one, one, state) for one, state in zip(IDS, states, strict=True))
    return {"tieBreaker": format_record(Record(1, tuple(entries)))}


def test_the_urgent_part_of_a_promotion_is_its_commands_and_its_service() -> None:
    target = do.ActionTarget("pod", "uid", "ip")
    urgent = (
        do.RaiseLease(target, 1, ""),
        do.AssignMaster(target, 1, 1, ""),
        do.ApplyObject({"kind": "Service"}, ""),
    )
    rest = (do.ApplyObject({"kind": "PodDisruptionBudget"}, ""), do.LabelPod("pod", "uid", {}, ""))
    stored = record_of(State.FENCING, State.ARMED)
    wanted = do.Plan((*rest, *urgent), record_of(State.FENCED, State.ARMED), 1)
    assert urgent_part(wanted, stored) == do.Plan(urgent, None, 1)
    assert urgent_part(do.Plan(rest, wanted.status, 1), stored) is None


@asynccontextmanager
async def pair_without(lost: int) -> AsyncIterator[tuple[World, FakeServer]]:
    """Yield an armed pair whose master (0) or replica (1) has fallen silent, and the surviving server."""
    async with world({"shards": 1, "replicasPerShard": 1}) as w, server() as master, server() as replica:
        fakes = master, replica
        await w.reconciler.reconcile(KEY)
        lines = (
            f"{IDS[0]} {master.ip}:6379@16379 master - 0 0 3 connected 0-16383\n"
            f"{IDS[1]} {replica.ip}:6379@16379 slave {IDS[0]} 0 0 3 connected\n"
        )
        roles = (
            {"slots": 16384},
            {"role": "replica", "slots": 0, "master_id": IDS[0], "synced": 1, "link_up": 1},
        )

        def report(at: int, **more: str) -> None:
            fields = {"lease_transitions": 5, "witnesses_version": 1, "witnesses": IDS[1 - at], **more}
            fakes[at].replies["REDOUBT STATUS"] = status_reply(node_id=IDS[at], **roles[at], **fields)

        entries = []
        for at, fake in enumerate(fakes):
            pod = f"cache-0-{at}"
            w.place(fake, pod, 0)
            fake.replies["CLUSTER NODES"] = lines.encode()
            fake.replies["REDOUBT WITNESSES"] = OK
            report(at)
            entries.append(
                Entry(IDS[at], pod, w.api.objects[f"{PODS}/{pod}"]["metadata"]["uid"], pod, State.ARMED)
            )
        w.api.objects[CLUSTER]["status"]["tieBreaker"] = format_record(Record(1, tuple(entries)))
        await w.reconciler.reconcile(KEY)
        assert [w.reconciler.is_master(one.pod_uid) for one in entries] == [True, False]
        fakes[lost].silent_from = "REDOUBT"
        report(1 - lost, unanswered=f"{IDS[lost]}:2500")
        w.api.requests.clear()
        yield w, fakes[1 - lost]


@pytest.mark.parametrize("is_stored", [True, False])
def test_one_reconcile_releases_a_master_but_only_after_it_has_stored_the_record(is_stored: bool) -> None:
    async def scenario() -> None:
        async with pair_without(1) as (w, master):
            if not is_stored:
                w.refuse("PATCH", f"{CLUSTER}/status")
            await w.reconciler.reconcile(KEY)
            release = ["REDOUBT", "WITNESSES", "2", "5", "EXCLUDE", IDS[1]]
            assert master.asked("REDOUBT", "WITNESSES") == [release] * is_stored
            assert read_record(w.api.objects[CLUSTER]["status"]).version == 1 + is_stored
            assert not w.reconciler.is_failing_over(KEY)

    run(scenario())


@pytest.mark.parametrize("has_backlog", [True, False])
def test_only_a_backlog_postpones_the_report_of_an_exclusion(has_backlog: bool) -> None:
    def exclusion_events(w: World) -> int:
        return sum(one.get("reason") == "MembersExcluded" for one in w.api.objects.values())

    async def scenario() -> None:
        async with pair_without(0) as (w, replica):
            w.has_backlog = has_backlog
            await w.reconciler.reconcile(KEY)
            assert (w.api.writes == [("PATCH", f"{CLUSTER}/status")]) == has_backlog
            assert (len(replica.asked("REDOUBT", "WITNESSES")), exclusion_events(w)) == (1, not has_backlog)
            assert w.reconciler.is_failing_over(KEY)
            await w.reconciler.reconcile(KEY)
            assert exclusion_events(w) == 1

    run(scenario())


def test_a_backlog_does_not_reduce_a_plan_that_has_failed_before() -> None:
    async def scenario() -> None:
        async with pair_without(0) as (w, _):
            w.has_backlog = True
            w.refuse("PATCH", f"{CLUSTER}/status")
            for has_events in (False, True):
                await w.reconciler.reconcile(KEY)
                assert any(path.endswith("/events") for _, path in w.api.writes) == has_events

    run(scenario())
