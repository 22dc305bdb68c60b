"""The rows of the Pod benchmark run in a Pod and in the training, and ratios follow from the cells."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bench import cache_pauses, mixed_cache, pod, training
from bench.support.pod_rows import held_out, tuned
from bench.support.pod_rows.row import Pod
from testbed.pods.profile import NO_FAILURE_DETECTION, pod_profile
from testbed.pods.shard import running_shard
from testbed.processes import server_command
from tests.test_benchmark_ratios import check_ratios


def short_rows(rows, wanted):
    return [replace(row, workload=replace(row.workload, steps=1)) for row in rows if row.pod == wanted]


@pytest.mark.process
def test_the_rows_with_aof_and_tls_get_their_expected_replies():
    rows = short_rows(tuned.TRAFFIC + held_out.TRAFFIC, tuned.DURABLE)
    samples = list(pod.measure_traffic(rows, {pod.OURS: server_command()}))
    assert {title for title, _, _ in samples} == set(map(pod.traffic_title, rows))


@pytest.mark.process
def test_the_training_shard_syncs_and_replicates(capfd):
    training.train_pod(short_rows(tuned.TRAFFIC, Pod()), bursts=1, synced_percent=0.1)
    assert "Full resync from master" in capfd.readouterr().out


@pytest.mark.process
def test_the_cache_benchmark_times_each_write_and_uses_keys_of_the_previous_phase():
    with running_shard(pod_profile("replicated", overrides=NO_FAILURE_DETECTION)) as shard:
        reads, writes = (cache_pauses.Waits(shard.master.process.pid) for _ in range(2))
        phases = [list(cache_pauses.batches_of(phase, 500_000)) for phase in range(2)]
        for batches in phases:
            cache_pauses.run_phase(shard, iter(batches), reads, writes)
        assert len(reads.cpu_ms) >= len(writes.cpu_ms) == sum(map(len, phases))
        assert shard.master.counter("keyspace_hits") > 2000


@pytest.mark.process
def test_the_mixed_cache_benchmark_and_its_training_row_run_in_a_full_cache():
    profile = mixed_cache.cache_profile(server_command(), 256 << 20)
    with running_shard(replace(profile, overrides={**profile.overrides, "maxmemory": "4mb"})) as shard:
        result = mixed_cache.measure("Redoubt", shard, rate_bytes=20e6, seed=1)
        assert shard.master.counter("evicted_keys") > 2000 and shard.master.counter("keyspace_hits") > 0
    assert len(result.gap_shares) == len(mixed_cache.TYPICAL_BYTES) and len(result.read_waits_ms) > 2000
    assert check_ratios(mixed_cache.summary({"Redoubt": [result], "valkey-9": [result]}, 256)) == 4
    training.train_pod(short_rows(tuned.TRAFFIC, Pod(policy="allkeys-lru"))[-1:], bursts=6, synced_percent=0)


def test_a_third_of_the_rows_is_held_out():
    seen, unseen = (len(rows.TRAFFIC) + 2 * len(rows.DATASETS) for rows in (tuned, held_out))
    assert 2 * unseen >= seen


def test_the_ratio_is_that_of_the_medians_to_the_better_reference_server():
    times_us = {pod.OURS: (1, 4, 9), "redis-8.8": (3, 3, 3), "valkey-9": (2, 2, 8)}
    samples = [(("SET", "TLS"), name, time_us) for name, times in times_us.items() for time_us in times]
    assert pod.table(samples).splitlines()[2] == "| SET | TLS | 4.00 | 3.00 | 2.00 | **0.50x** |"
