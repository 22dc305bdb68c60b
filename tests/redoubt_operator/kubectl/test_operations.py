"""Orders by annotation through the plugin, and evictions within a budget, against a small API server."""

from __future__ import annotations

import asyncio
import json

import pytest

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kubectl import operations
from redoubt_operator.kubectl.operations import Outcome
from tests.redoubt_operator.event_loops import LOOP_CLOCK, run
from tests.redoubt_operator.fake_api import FakeApi, serve

PATH = "/apis/redoubt.dev/v1alpha1/namespaces/shop/redoubtclusters/cart"
POD = "/api/v1/namespaces/shop/pods/cart-0-1"


@pytest.fixture(autouse=True)
def limit_on_the_loop_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redoubt_operator.kubectl.operations.time", LOOP_CLOCK)


def ordered(order: operations.Operation, *rows: dict[str, str]) -> tuple[FakeApi, Outcome]:
    """Give an order to an operator that writes these rows into the status, one after each look."""
    api = FakeApi()
    api.put(PATH, {"metadata": {}, "spec": {}})
    left = list(rows)

    async def answer() -> None:
        if left and "annotations" in api.objects[PATH]["metadata"]:
            api.objects[PATH]["status"] = {order.row: {"request": order.request} | left.pop(0)}

    async def scenario() -> Outcome:
        async with serve(api) as kube:
            api.gate = answer
            return await operations.submit(kube, "shop", "cart", order, limit_s=1.0)

    return api, run(scenario())


def test_a_switchover_is_asked_for_by_annotation_and_waited_for() -> None:
    order = operations.switchover("1/cart-1-1", "t7")
    accepted, done = {"result": "Accepted", "message": "soon"}, {"result": "Done", "message": "it serves"}
    api, outcome = ordered(order, accepted, done)
    assert outcome == Outcome("Done: it serves", True)
    annotations = api.objects[PATH]["metadata"]["annotations"]
    assert annotations == {"redoubt.dev/switchover": "1/cart-1-1 t7"}


def test_a_refused_request_shows_its_reason() -> None:
    _, outcome = ordered(
        operations.switchover("9", "t"), {"result": "Refused", "message": "there is no shard 9"}
    )
    assert outcome == Outcome("Refused: there is no shard 9", False)


def test_an_unanswered_request_fails() -> None:
    _, outcome = ordered(operations.rebalance("t"))
    assert not outcome.is_success


def test_an_accepted_request_continues_in_the_background() -> None:
    _, outcome = ordered(operations.rebalance("t"), {"result": "Accepted", "message": "slots move."})
    assert outcome == Outcome("Accepted: slots move. The operator continues in the background.", True)


SWITCHOVER = "redoubt.dev/switchover"


def concurrently(count: int) -> tuple[FakeApi, list[str], list[Outcome]]:
    """Run `count` commands against an operator that takes a step before every request to the API server."""
    api, handled = FakeApi(), []
    api.put(PATH, {"metadata": {}, "spec": {}})

    async def reconcile() -> None:
        live = api.objects[PATH]
        request = live["metadata"].get("annotations", {}).get(SWITCHOVER)
        row = live.get("status", {}).get("lastSwitchover", {})
        if row.get("result") == "Accepted":
            row = row | {"result": "Refused" if row["message"] == "1" else "Done"}
        elif request and request != row.get("request"):
            handled.append(request)
            row = {"request": request, "result": "Accepted", "message": request.split()[0]}
        else:
            return
        api.put(PATH, live | {"status": {"lastSwitchover": row}})

    async def scenario() -> list[Outcome]:
        async with serve(api) as kube:
            api.gate = reconcile
            requests = (operations.switchover(str(shard), "t") for shard in range(count))
            commands = (operations.submit(kube, "shop", "cart", one, limit_s=1.0) for one in requests)
            return await asyncio.gather(*commands)

    return api, handled, run(scenario())


@pytest.mark.parametrize("count", [3, operations.RESULTS_KEPT_MAX + 3])
def test_simultaneous_commands_take_turns_and_each_gets_its_own_result(count: int) -> None:
    api, handled, outcomes = concurrently(count)
    expected = [Outcome(f"Done: {shard}", True) for shard in range(count)]
    expected[1] = Outcome("Refused: 1", False)
    assert outcomes == expected
    assert sorted(handled) == sorted(f"{shard} t" for shard in range(count))
    kept = json.loads(api.objects[PATH]["metadata"]["annotations"][f"{SWITCHOVER}-results"])
    assert len(kept) == min(count - 1, operations.RESULTS_KEPT_MAX)


def after(
    annotations: dict[str, str], status: dict[str, object], replace_by: str = ""
) -> tuple[str, Outcome]:
    """Submit `0 t` without an operator. Return the annotation afterwards, and the outcome."""
    api = FakeApi()
    api.put(PATH, {"metadata": {"annotations": annotations}, "status": status})

    async def overwrite() -> None:
        live = api.objects[PATH]["metadata"]["annotations"]
        if replace_by and live.get(SWITCHOVER) == "0 t":
            live[SWITCHOVER] = replace_by

    async def scenario() -> Outcome:
        async with serve(api) as kube:
            api.gate = overwrite
            return await operations.submit(kube, "shop", "cart", operations.switchover("0", "t"), limit_s=0.3)

    outcome = run(scenario())
    return api.objects[PATH]["metadata"]["annotations"][SWITCHOVER], outcome


@pytest.mark.parametrize(
    ("status", "is_pending"),
    [
        ({}, True),
        ({"lastSwitchover": {"request": "1 older", "result": "Done"}}, True),
        ({"lastSwitchover": {"request": "2 earlier", "result": "Accepted"}}, True),
        ({"lastSwitchover": {"request": "2 earlier", "result": "Failed"}}, False),
        ({"identity": {"inheritedRequests": {SWITCHOVER: "2 earlier"}}}, False),
    ],
)
def test_only_a_pending_request_keeps_its_annotation(status: dict[str, object], is_pending: bool) -> None:
    annotation, outcome = after({SWITCHOVER: "2 earlier"}, status)
    assert annotation == ("2 earlier" if is_pending else "0 t")
    assert not outcome.is_success
    assert ("'2 earlier' has not finished" in outcome.text) == is_pending


@pytest.mark.parametrize("results", ["{", "7", '[7, {"result": 7}]'])
def test_damaged_earlier_results_are_ignored(results: str) -> None:
    assert after({f"{SWITCHOVER}-results": results}, {})[0] == "0 t"


def test_a_request_that_another_client_overwrites_is_reported_and_not_repeated() -> None:
    annotation, outcome = after({}, {}, replace_by="2 manual")
    assert annotation == "2 manual"
    assert not outcome.is_success and "another client changed the annotation" in outcome.text


def test_a_result_that_the_next_request_has_replaced_is_still_reported() -> None:
    api = FakeApi()
    api.put(PATH, {"metadata": {}, "spec": {}})

    async def scenario() -> Outcome:
        async with serve(api) as kube:

            async def overtake() -> None:
                """Hold the first poll until the next request is in the status."""
                if "annotations" in api.objects[PATH]["metadata"]:
                    api.gate = None
                    done = {"request": "0 t", "result": "Done", "message": "first"}
                    api.objects[PATH]["status"] = {"lastSwitchover": done}
                    await operations.submit(kube, "shop", "cart", operations.switchover("1", "t"), limit_s=0)
                    api.objects[PATH]["status"] = {"lastSwitchover": {"request": "1 t", "result": "Accepted"}}

            api.gate = overtake
            return await operations.submit(kube, "shop", "cart", operations.switchover("0", "t"), limit_s=1.0)

    assert run(scenario()) == Outcome("Done: first", True)


def test_an_eviction_names_the_pod_that_was_seen_and_is_asked_once() -> None:
    async def scenario() -> FakeApi:
        api = FakeApi()
        api.answers = [(429, {"Retry-After": "10"})]
        async with serve(api) as kube:
            with pytest.raises(ApiError) as refused:
                await kube.evict("shop", "cart-0-1", "uid-7")
            assert refused.value.status == 429
        return api

    api = run(scenario())
    assert api.writes == [("POST", f"{POD}/eviction")]
    assert api.bodies[0]["deleteOptions"] == {"preconditions": {"uid": "uid-7"}}


def test_an_eviction_of_a_pod_that_is_gone_is_done() -> None:
    async def scenario() -> bool:
        api = FakeApi()
        api.answers = [(404, {})]
        async with serve(api) as kube:
            return await kube.evict("shop", "cart-0-1", "uid-7")

    assert run(scenario()) is False
