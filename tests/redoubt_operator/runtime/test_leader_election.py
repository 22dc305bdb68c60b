"""Leader election: the rule with literal clocks, and two operators with one Lease on a real HTTP server."""

from __future__ import annotations

import asyncio

import aiohttp
import pytest

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.runtime import health_server, leader_election
from redoubt_operator.runtime.leader_election import Candidate, Election, Record, Step, lease_of, record_of
from redoubt_operator.runtime.settings import LeaseTimes, read_settings
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.event_loops import LOOP_CLOCK
from tests.redoubt_operator.fake_api import FakeApi, run, serve

LEASE_PATH = "/apis/coordination.k8s.io/v1/namespaces/ns/leases/redoubt-operator"
QUICK = LeaseTimes(retry_s=0.01)
SHORT = LeaseTimes(retry_s=0.01, renew_deadline_s=0.2)
OTHER = Record(holder="other", duration_s=8, transitions=4, renewed_at="then", version="7")


@pytest.fixture(autouse=True)
def lease_on_the_loop_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stall of the test process must not let a Lease expire."""
    monkeypatch.setattr(leader_election, "time", LOOP_CLOCK)


def test_lease_that_does_not_exist_is_taken() -> None:
    assert Candidate("me").see(Record(), 0.0, is_held=False) is Step.ACQUIRE


def test_lease_of_another_is_left_alone_until_it_was_unchanged_for_its_duration() -> None:
    candidate = Candidate("me")
    assert candidate.see(OTHER, 100.0, is_held=False) is Step.WAIT
    assert candidate.see(OTHER, 107.9, is_held=False) is Step.WAIT
    assert candidate.see(OTHER, 108.0, is_held=False) is Step.ACQUIRE


def test_a_renewal_by_the_holder_restarts_the_wait() -> None:
    candidate = Candidate("me")
    candidate.see(OTHER, 100.0, is_held=False)
    renewed = Record(holder="other", transitions=4, renewed_at="later", version="8")
    assert candidate.see(renewed, 107.0, is_held=False) is Step.WAIT
    assert candidate.see(renewed, 114.9, is_held=False) is Step.WAIT


def test_released_lease_is_taken_at_once() -> None:
    released = Candidate("other").released(OTHER, "now")
    assert Candidate("me").see(released, 0.0, is_held=False) is Step.ACQUIRE


def test_lease_of_our_dead_predecessor_of_the_same_name_is_taken_as_a_new_leadership() -> None:
    candidate = Candidate("other")
    assert candidate.see(OTHER, 0.0, is_held=False) is Step.ACQUIRE
    assert candidate.acquired(OTHER, "now").transitions == 5


def test_our_own_lease_is_renewed_without_a_transition() -> None:
    candidate = Candidate("other")
    assert candidate.see(OTHER, 0.0, is_held=True) is Step.RENEW
    assert candidate.renewed(OTHER, "now").transitions == 4


def test_a_record_survives_a_round_trip_through_a_lease() -> None:
    record = Record("me", 8, 3, "2026-01-01T00:00:00.000000Z", "2026-01-01T00:00:05.000000Z", "12")
    assert record_of(lease_of(record, "ns")) == record


def test_second_operator_waits_and_takes_over_at_once_after_a_release() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            first, second = Election(kube, "ns", "first", QUICK), Election(kube, "ns", "second", QUICK)
            await first.acquire()
            assert first.is_leader and first.transitions == 1
            waiting = asyncio.create_task(second.acquire())
            await asyncio.sleep(0.1)
            assert not waiting.done() and not second.is_leader
            await first.release()
            assert not first.is_leader
            await waiting
            assert second.is_leader and second.transitions == 2
            spec = api.objects[LEASE_PATH]["spec"]
            assert (spec["holderIdentity"], spec["leaseTransitions"]) == ("second", 2)

    run(scenario())


def test_a_leader_steps_down_when_another_holder_has_the_lease() -> None:
    async def scenario() -> None:
        api = FakeApi()
        reasons: list[str] = []
        async with serve(api) as kube:
            election = Election(kube, "ns", "first", QUICK)
            await election.acquire()
            api.put(LEASE_PATH, lease_of(Record("second", 8, 2, "", "", ""), "ns"))
            await election.keep(reasons.append)
        assert reasons == ["the Lease is held by second"]

    run(scenario())


def test_leader_that_cannot_renew_stops_leading_before_its_lease_runs_out() -> None:
    async def scenario() -> None:
        api = FakeApi()
        reasons: list[str] = []
        async with serve(api) as kube:
            election = Election(kube, "ns", "first", SHORT)
            await election.acquire()
            api.answers = [(500, {})] * 10_000
            await election.keep(reasons.append)
            assert not election.is_leader
        assert reasons == ["the Lease could not be renewed for 0.2 s"]

    run(scenario())


def test_standby_is_ready_only_while_the_api_server_answers() -> None:
    async def scenario() -> None:
        api = FakeApi()
        api.put(LEASE_PATH, lease_of(Record("first", 8, 2, "", "", ""), "ns"))
        async with serve(api) as kube, aiohttp.ClientSession() as session:
            standby = Election(kube, "ns", "second", SHORT)
            server = await health_server.start(Metrics(), lambda: standby.can_lead, "127.0.0.1", 0)
            port = server.addresses[0][1]

            async def status(path: str) -> int:
                async with session.get(f"http://127.0.0.1:{port}{path}") as response:
                    return response.status

            async def becomes(wanted: int) -> None:
                while await status("/readyz") != wanted:
                    await asyncio.sleep(0.01)

            assert await status("/readyz") == 503
            waiting = asyncio.create_task(standby.acquire())
            await becomes(200)
            api.answers = [(403, {})] * 10_000
            await becomes(503)
            assert await status("/livez") == 200
            api.answers = []
            await becomes(200)
            waiting.cancel()
            await server.cleanup()

    run(scenario())


def test_answer_that_got_lost_does_not_lose_the_lease() -> None:
    """A renewal that reached the server unanswered makes the next one conflict with ourselves."""

    async def scenario() -> None:
        api = FakeApi()
        reasons: list[str] = []
        async with serve(api) as kube:
            election = Election(kube, "ns", "first", QUICK)
            await election.acquire()
            api.put(LEASE_PATH, api.objects[LEASE_PATH])
            version = api.version
            keeping = asyncio.create_task(election.keep(reasons.append))
            while api.version < version + 3:
                await asyncio.sleep(0.01)
            assert election.is_leader and not reasons
            keeping.cancel()

    run(scenario())


def test_one_timeout_of_a_slow_api_server_does_not_lose_the_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        reasons: list[str] = []
        async with serve(FakeApi()) as kube:
            election = Election(kube, "ns", "first")
            await election.acquire()
            replace, timeouts = kube.replace, [ApiError(0, "TimeoutError", "timed out")]

            async def slow_replace(*arguments, timeout_s):
                await asyncio.sleep(0.6)
                answer = await replace(*arguments, timeout_s=timeout_s)
                if timeouts:  # The write succeeded, so the next renewal gets a conflict.
                    await asyncio.sleep(timeout_s - 0.6)
                    raise timeouts.pop()
                return answer

            monkeypatch.setattr(kube, "replace", slow_replace)
            keeping = asyncio.create_task(election.keep(reasons.append))
            for _ in range(120):
                await asyncio.sleep(0.1)
                assert election.is_leader
            assert (reasons, timeouts) == ([], [])
            keeping.cancel()

    run(scenario())


def test_an_operator_leads_while_every_write_takes_seconds(monkeypatch):
    write_s = 4.5

    def slow(write):
        async def slowly(*arguments, timeout_s, **options):
            await asyncio.sleep(min(write_s, timeout_s))
            if write_s > timeout_s:
                raise ApiError(0, "TimeoutError", "timed out")
            return await write(*arguments, timeout_s=timeout_s, **options)

        return slowly

    async def scenario():
        reasons = []
        async with serve(FakeApi()) as kube:
            monkeypatch.setattr(kube, "replace", slow(kube.replace))
            monkeypatch.setattr(kube, "create_raw", slow(kube.create_raw))
            election = Election(kube, "ns", "first")
            await asyncio.wait_for(election.acquire(), 30)
            keeping = asyncio.create_task(election.keep(reasons.append))
            for _ in range(48):
                await asyncio.sleep(0.25)
                assert election.is_leader and not reasons
            keeping.cancel()

    run(scenario())


def test_the_lease_times_are_options():
    environment = {"REDOUBT_LEASE_RENEW_DEADLINE": "40", "REDOUBT_LEASE_RETRY_PERIOD": "2.5"}
    times = read_settings(["--lease-duration", "60"], environment).lease
    assert times == LeaseTimes(60, 40, 2.5)
    assert Candidate("me", times.duration_s).acquired(Record(), "now").duration_s == 60


@pytest.mark.parametrize(
    "option",
    ["--lease-duration=10", "--lease-renew-deadline=15", "--lease-retry-period=6", "--lease-retry-period=0"],
)
def test_lease_times_under_which_two_operators_or_none_could_lead_are_refused(option, capsys):
    with pytest.raises(SystemExit, match="2"):
        read_settings([option], {})
    assert "must be less than --lease-duration" in capsys.readouterr().err


def test_release_of_a_lease_that_is_not_ours_writes_nothing() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            await Election(kube, "ns", "first").release()
        assert api.requests == []

    run(scenario())
