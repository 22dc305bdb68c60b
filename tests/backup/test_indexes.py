"""A restore brings back the search indexes, or says why the target cannot hold them."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, backup, cluster, outcome
from testbed.processes import redis_process

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("store")
    with server_process(*AT_ONCE) as source:
        ask(source, "FT.CREATE", "items", "SKIPINITIALSCAN", "SCHEMA", "price", "NUMERIC")
        ask(source, "FT.ALIASADD", "shop", "items")
        for number in range(20):
            ask(source, "HSET", f"item:{number}", "price", number, "padding", "x" * 100_000)
        outcome("create", "--store", path, "--from", address(source), "--name", "monday")
    return path


def test_indexes_reach_all_shards_even_after_the_target_dropped_them(store: Path) -> None:
    with cluster(3) as target:
        ask(target[0], "FT.CREATE", "items", "SCHEMA", "other", "TAG")
        ask(target[0], "FT.DROPINDEX", "items")
        outcome("restore", "--store", store, "monday", "--to", address(target[0]))
        assert [ask(one, "FT.SEARCH", "shop", "@price:[5 30]", "LIMIT", 0, 0) for one in target] == [[15]] * 3


@pytest.mark.proof
def test_a_failed_restore_removes_its_indexes(store: Path) -> None:
    with server_process() as target:
        ask(target, "CONFIG", "SET", "maxmemory", "1mb")
        assert backup("restore", "--store", store, "monday", "--to", address(target)).returncode == 1
        assert (ask(target, "FT._LIST"), ask(target, "KEYS", "*")) == ([], [])
        assert b"items" in ask(target, "FT._DUMP")  # the tombstone


@pytest.mark.proof
def test_a_redis_target_needs_skip_indexes(store: Path) -> None:
    with redis_process() as target:
        restore = ("restore", "--store", store, "monday", "--to", address(target))
        assert "--skip-indexes" in backup(*restore).stderr
        assert ask(target, "DBSIZE") == 0
        assert outcome(*restore, "--skip-indexes")["restored"] == 20
