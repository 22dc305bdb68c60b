"""The shapes of the capacity benchmarks are valid, and both programs measure real servers."""

from __future__ import annotations

import shlex
from random import Random

import pytest

from bench import capacity, capacity_snapshots
from bench.support.shapes import pods
from bench.support.shapes.catalog import SHAPES
from redoubt.resp.replies import ErrorReply
from testbed.pods.client import Violation
from testbed.processes import server_command
from tests.redoubt.harness import Harness
from tests.test_benchmark_ratios import check_ratios

[EMBEDDINGS] = [shape for shape in SHAPES if "embeddings" in shape.name]


def test_the_shapes_run_without_errors_and_cover_every_core_type():
    client, types = Harness().connect(), set()
    for shape in SHAPES:
        client.ask("FLUSHALL")
        replies = [client.ask(*words) for words in shape.item(Random(1), 0)]
        assert not any(isinstance(reply, ErrorReply) for reply in replies), shape.name
        types |= {client.ask("TYPE", key).text for key in client.ask("KEYS", "*")}
    assert types == {b"string", b"hash", b"list", b"set", b"zset", b"stream"}


def test_only_oom_counts_as_a_full_server():
    assert pods.is_refused(b"+OK\r\n-OOM command not allowed\r\n")
    assert not pods.is_refused(b"+OK\r\n$4\r\n-OOM\r\n")
    with pytest.raises(Violation, match="unknown command"):
        pods.is_refused(b"-ERR unknown command\r\n")


def test_the_summary_of_snapshots_has_the_mean_of_each_type_and_the_slowest_result():
    found = {"Sets: small": [(10, 40), (10, 10), (9, 9)], "Sets: large": [(1000, 10), (10, 10), (9, 9)]}
    text = capacity_snapshots.summary(found)
    assert "| Sets | 100 (20) **5.00x** | 10 (10) **1.00x** | 9 (9) **1.00x** |" in text
    assert "| All 6 results | 21 (12) **1.75x** |\n| Sets: small, save | 10 (40) **0.25x** |" in text


@pytest.mark.process
@pytest.mark.slow
def test_a_shape_is_compared_with_both_peers(tmp_path):
    size_bytes = 10_000_000
    directives = {"maxmemory": str(size_bytes), **capacity_snapshots.DIRECTIVES}
    profiles = pods.profiles_of(shlex.join(server_command()), directives)
    found = capacity.measure(EMBEDDINGS, profiles, tmp_path)
    assert all(500 < one.items < size_bytes / 6144 for one in found.values())
    assert check_ratios(capacity.summary({EMBEDDINGS.name: found}, size_bytes)) == 1
    rates = capacity_snapshots.measure(EMBEDDINGS, profiles, size_bytes // 10, 1)
    assert len(rates) == len(capacity_snapshots.WORK)
