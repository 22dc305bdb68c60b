"""HOTKEYS, COMMANDLOG, INFO keysizes and the reported version, where no reference server can be compared."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt.resp.replies import OK, ErrorReply, encode_command
from redoubt.statistics.top_keys import KEYS_MAX, TopKeys
from tests.redoubt.cluster.movers import stage_of
from tests.redoubt.harness import Client, Harness


def hot_keys(client: Client) -> dict[bytes, Any]:
    reply: Any = client.ask("HOTKEYS", "GET")
    return dict(zip(reply[0][::2], reply[0][1::2], strict=True))


def test_a_key_that_becomes_hot_late_is_found_among_many() -> None:
    keys = TopKeys()
    for number in range(KEYS_MAX):
        keys.add(b"early %d" % number, 100)
    for number in range(20_000):
        keys.add(b"once %d" % number, 10)
        if number % 200 == 0:
            keys.add(b"hot", 10)
    assert keys.heaviest(1) == [(b"hot", 1000)]
    assert len(keys.heaviest(10 * KEYS_MAX)) <= KEYS_MAX


def test_a_collection_ends_after_its_duration_and_commands_are_sampled_again() -> None:
    harness = Harness()
    client = harness.connect()
    client.pipeline("HOTKEYS START METRICS 1 NET DURATION 2", "GET before")
    assert client.info("hotkeys") == {"hotkeys-tracking-active": "1"}
    harness.advance(3000)
    client.ask("GET", "after")
    assert harness.node.dispatcher.meter is None
    report = hot_keys(client)
    assert (report[b"tracking-active"], report[b"collection-duration-ms"]) == (0, 2000)
    assert report[b"by-net-bytes"] == [b"before", 30]


def test_hotkeys_selects_slots_and_runs_beside_slot_statistics() -> None:
    client = stage_of("--cluster-slot-stats-enabled", "yes").connect()
    start = "HOTKEYS START METRICS 1 NET SLOTS"
    assert client.pipeline(f"{start} 1 16383", f"{start} 2 1 1", f"{start} 2 1", f"{start} 3 5061 1 2") == [
        ErrorReply(b"ERR slot 16383 not handled by this node"),
        ErrorReply(b"ERR duplicate slot number"),
        ErrorReply(b"ERR not enough slot numbers provided"),
        OK,
    ]
    client.pipeline("GET bar", "GET b", "HOTKEYS STOP", "GET bar")
    report = hot_keys(client)
    assert (report[b"selected-slots"], report[b"by-net-bytes"]) == ([[1, 2], [5061]], [b"bar", 27])
    assert report[b"net-bytes-all-commands-all-slots"] == 52
    statistics: Any = client.ask("CLUSTER", "SLOT-STATS", "SLOTSRANGE", 5061, 5061)
    assert statistics[0][1][statistics[0][1].index(b"network-bytes-in") + 1] == 44


def test_hotkeys_samples_one_command_in_the_ratio() -> None:
    client = Harness().connect()
    client.pipeline("HOTKEYS START METRICS 1 NET SAMPLE 10", *["GET k"] * 1000)
    assert 60 * 25 < hot_keys(client)[b"by-net-bytes"][1] < 140 * 25


@pytest.mark.parametrize("piece_bytes", [1000, 256 * 1024, 1 << 22])
def test_a_large_request_is_logged_however_it_arrives(piece_bytes: int) -> None:
    client = Harness("--commandlog-large-request-max-len", "2").connect()
    request = encode_command([b"SET", b"k", b"x" * (1 << 20)])
    data = (b"PING\r\n" + request) * 3
    for at in range(0, len(data), piece_bytes):
        client.send(data[at : at + piece_bytes])
    entries: Any = client.ask("COMMANDLOG", "GET", -1, "large-request")
    assert [(entry[0], entry[2]) for entry in entries] == [(2, len(request)), (1, len(request))]


def test_log_entries_are_redacted_and_shortened_as_configured() -> None:
    words = "--commandlog-request-larger-than 0 --slowlog-entry-max-argc 3 --slowlog-entry-max-string-len 10"
    client = Harness(*words.split()).connect()
    client.pipeline("AUTH secret", "DEL abcdefghijkl b c")
    entries: Any = client.ask("COMMANDLOG", "GET", 2, "large-request")
    assert [entry[3] for entry in entries] == [
        [b"DEL", b"abcdefghij... (2 more bytes)", b"... (2 more arguments)"],
        [b"AUTH", b"(redacted)"],
    ]


def test_key_sizes_of_a_large_dataset_are_estimated() -> None:
    client = Harness().connect()
    pairs = [word for number in range(4000) for word in (number, "x" * (100 if number % 4 else 5))]
    client.ask("MSET", *pairs)
    bins = dict(item.split("=") for item in client.info("keysizes")["db0_distrib_strings_sizes"].split(","))
    assert {name: int(count) for name, count in bins.items()} == pytest.approx(
        {"4": 1000, "64": 3000}, abs=300
    )


def test_the_reported_version_can_be_pinned() -> None:
    client = Harness("--reported-redis-version", "7.2.4").connect()
    hello: Any = client.ask("HELLO")
    assert (client.info("server")["redis_version"], hello[3]) == ("7.2.4", b"7.2.4")
    assert client.ask("CLIENT", "INFO").endswith(b" lib-ver=\n")
    client.ask("CLIENT", "CAPA", "redirect")
    assert client.ask("CLIENT", "INFO").endswith(b" lib-ver= capa=r\n")
    assert client.ask("EVAL", "return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}", 0) == [
        b"7.2.4",
        0x070204,
    ]


def test_module_load_says_that_modules_are_unsupported_where_it_is_enabled() -> None:
    client = Harness("--enable-module-command", "yes").connect()
    assert client.ask("MODULE", "LOAD", "x.so") == ErrorReply(b"ERR Redoubt cannot load or unload modules")


@pytest.mark.parametrize(("code", "name"), [(b"\xff\xfeBAD", b"\xff\xfeBAD"), (b"A:B#", b"A_B_")])
def test_errorstats_keeps_the_bytes_of_a_code_except_separators(code: bytes, name: bytes) -> None:
    client = Harness().connect()
    client.ask("EVAL", "return redis.error_reply(ARGV[1] .. ' text')", 0, code)
    assert b"errorstat_%s:count=1\r\n" % name in client.ask("INFO", "errorstats")


def test_the_time_of_the_memory_peak_outlasts_the_peak() -> None:
    harness = Harness()
    client = harness.connect()
    harness.advance(5000)
    client.ask("SET", "large", "v" * 1_000_000)
    peak_s = harness.now_ms // 1000
    harness.advance(500)
    client.ask("DEL", "large")
    harness.advance(5000)
    assert int(client.info("memory")["used_memory_peak_time"]) == peak_s
