"""Valkey's BGSAVE CANCEL and SHUTDOWN SAFE."""

from __future__ import annotations

from redoubt.resp.replies import SimpleString
from redoubt.shutdown import FAILED
from tests.redoubt.cluster.movers import stage_of
from tests.redoubt.harness import Harness


def test_a_cancelled_save_writes_no_file_and_is_no_error() -> None:
    harness = Harness()
    client = harness.connect()
    replies = client.pipeline("SET k v", "BGSAVE", "BGSAVE CANCEL")
    harness.advance(500)
    assert replies[-1] == SimpleString(b"Background saving cancelled")
    fields = client.info("persistence")
    assert (fields["rdb_bgsave_in_progress"], fields["rdb_last_bgsave_status"], harness.files) == (
        "0",
        "ok",
        {},
    )
    client.ask("BGSAVE")
    harness.advance(500)
    assert list(harness.files) == ["/data/dump.rdb"]


def test_a_safe_shutdown_spares_a_master_with_slots() -> None:
    stage = stage_of()
    client = stage.connect()
    assert client.pipeline("SHUTDOWN NOSAVE SAFE FAILOVER") == [FAILED]
    assert stage.exit_code is None
    client.pipeline("SHUTDOWN NOSAVE SAFE FORCE NOW")
    assert stage.exit_code == 0


def test_a_safe_shutdown_stops_a_standalone_server() -> None:
    harness = Harness()
    harness.connect().pipeline("SHUTDOWN NOSAVE SAFE")
    assert harness.exit_code == 0
