"""Status messages name their objects, fit `kubectl get`, and suggest no deletion during normal progress."""

from __future__ import annotations

import pytest

from redoubt_operator.act.events import NOTE_LENGTH_MAX
from redoubt_operator.model.actions import SetConfig
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.timers import RETURN_S
from redoubt_operator.observe.samples import History, read_series
from redoubt_operator.observe.scrapes import summarize
from redoubt_operator.plan.core.messages import SUMMARY_LENGTH_MAX, abridged, counted, named, sentences
from tests.redoubt_operator.views import blockers, message, rounds
from tests.redoubt_operator.world import SMALL, World, running

LONE = {"shards": 1, "replicasPerShard": 0, "storage": {"size": "1Gi"}}


@pytest.mark.parametrize(
    ("names", "text"),
    [
        ([0], "shard 0"),
        ([0, 2], "shards 0 and 2"),
        (range(300), "shards 0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 290 more"),
    ],
)
def test_a_list_of_names_has_its_noun_and_a_bounded_length(names, text):
    assert named("shard", names) == text


def test_numbers_and_quoted_errors_become_sentences():
    assert [counted(number, "key") for number in (0, 1, 2)] == ["0 keys", "1 key", "2 keys"]
    assert sentences("It failed: no space", "", "Free some.") == "It failed: no space. Free some."
    assert abridged("<a>\n  <b>") == "<a> <b>"


def test_the_sentinel_event_names_the_change_and_the_pod():
    world = running({"shards": 1, "replicasPerShard": 0})
    causes = [one.because for one in world.log if isinstance(one, SetConfig)]
    assert "Enabled the Sentinel port of Pod demo-0-0 because the cluster has 1 shard." in causes


def test_shard_numbers_cannot_be_read_as_a_count():
    world = running(elects=False)
    world.hosts["demo-0-0"].is_silent = True
    world.hosts["demo-2-1"].is_silent = True
    world.reconcile()
    assert message(world, "SlotsCovered").endswith("There is no master for shard 0.")
    assert message(world, "ReplicationHealthy").endswith("Waiting for replicas in shard 2.")


@pytest.mark.parametrize(
    ("oom_errors_per_s", "text"),
    [
        (0.0, "Memory usage is above 90% of maxmemory on Pod demo-0-0."),
        (0.2, "Writes fail with OOM errors on Pod demo-0-0: maxmemory is reached."),
    ],
)
def test_the_memory_condition_says_whether_writes_fail(oom_errors_per_s, text):
    world = running()
    world.hosts["demo-0-0"].server.sample = Sample(world.now_s, 999, 1000, oom_errors_per_s=oom_errors_per_s)
    world.reconcile()
    assert world.condition("MemoryHealthy") == "False"
    assert message(world, "MemoryHealthy") == f"{text} Raise the memory limit, add shards, or delete keys."


def test_only_oom_errors_count_as_failed_writes_and_they_trigger_a_reconcile():
    history = History()
    history.add(100.0, read_series('redis_errors_total{err="ERR"} 1\n'))
    history.add(105.0, read_series('redis_errors_total{err="ERR"} 50\n'))
    before = history.sample()
    history.add(110.0, read_series('redis_errors_total{err="ERR"} 90\nredis_errors_total{err="OOM"} 20\n'))
    after = history.sample()
    assert (before.oom_errors_per_s, after.oom_errors_per_s) == (0.0, 2.0)
    assert summarize(before, history) != summarize(after, history)


def test_a_refusal_at_the_hard_limit_triggers_a_reconcile_and_an_older_server_has_no_limit():
    history = History()
    history.add(100.0, read_series("redis_memory_used_bytes 5\n"))
    older = history.sample()
    lines = ("limit_bytes 1000", "unreclaimable_bytes 900", "pressure 1", "limit_refusals_total 10")
    history.add(105.0, read_series("".join(f"redoubt_memory_{line}\n" for line in lines)))
    newer = history.sample()
    assert (older.memory_limit_bytes, older.is_at_hard_limit) == (0, False)
    assert (newer.memory_limit_bytes, newer.unreclaimable_bytes, newer.is_at_hard_limit) == (1000, 900, True)
    assert summarize(older, history) != summarize(newer, history)


def wait_with_pending_pod(world: World, seconds: float) -> None:
    """Reconcile for this long while no container starts."""
    for _ in range(5):
        world.reconcile()
        world.now_s += seconds / 5
    world.reconcile()


def hint_of_unseen_copies(world: World) -> str:
    [hint] = [one["hint"] for one in world.status["blockers"] if one["reason"] == "CopiesNotSeen"]
    return hint


def test_a_normal_wake_reports_no_blocker_and_a_stuck_one_does():
    world = running(LONE)
    world.edit(hibernate=True)
    rounds(world, 10)
    world.now_s += 8 * 3600
    world.events.clear()
    world.edit(hibernate=False)
    wait_with_pending_pod(world, 20.0)
    assert (world.status["phase"], blockers(world)) == ("Waking", {})
    assert [one for one in world.events if one.kind == "Warning"] == []
    wait_with_pending_pod(world, RETURN_S)
    assert "has not started on volume" in blockers(world)["CopiesNotSeen"]


def test_no_hint_deletes_a_volume_while_its_pod_may_still_start():
    world = running(LONE)
    world.api_refuses["Pod"] = "exceeded quota"
    world.delete("demo-0-0", is_forced=True)
    wait_with_pending_pod(world, 20.0)
    assert "delete" not in hint_of_unseen_copies(world)
    wait_with_pending_pod(world, RETURN_S)
    assert "` loses any data that only this volume has." in hint_of_unseen_copies(world)


def test_a_long_error_is_cut_in_the_status_column_and_leaves_room_for_the_hint_in_the_event():
    error = "exceeded quota: " + "<Detail>\n" * 200
    world = World(SMALL)
    world.api_refuses["Pod"] = error
    rounds(world)
    summary = world.status["message"]
    assert summary.startswith("RequestRefused: The Kubernetes API rejected Pod demo-0-0: exceeded quota")
    assert len(summary) <= SUMMARY_LENGTH_MAX and summary.endswith("...") and "\n" not in summary
    assert error in blockers(world)["RequestRefused"] and error in message(world, "Stalled")
    event = next(one.because for one in world.events if one.reason == "RequestRefused")
    assert len(event) <= NOTE_LENGTH_MAX and event.endswith("The operator retries automatically.")
