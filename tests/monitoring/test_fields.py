"""What Telegraf, Datadog and redis_exporter read of INFO is there, and of the kind that they expect."""

from __future__ import annotations

import re

import pytest

from tests.monitoring import fields_read
from tests.redoubt.harness import Harness

NUMBER = re.compile(r"-?\d+(\.\d+)?")


def info_of(made: Harness) -> dict[str, str]:
    """Return the fields as Telegraf takes them: the text behind the first colon, without a percent sign."""
    reply = made.connect().ask("INFO", "ALL")
    assert isinstance(reply, bytes)
    lines = [line.partition(":") for line in reply.decode().splitlines() if ":" in line]
    return {name: value.strip().removesuffix("%") for name, _, value in lines}


@pytest.fixture(scope="module")
def info() -> dict[str, str]:
    """The fields of a master that logs, and what only a replica says."""
    master = Harness("--appendonly", "yes")
    client = master.connect()
    client.ask("SET", "key", "value", "EX", 100)
    client.ask("GET", "missing")
    return info_of(Harness("--replicaof", "127.0.0.1", "1")) | info_of(master)


def test_telegraf_finds_each_field_with_its_type(info: dict[str, str]) -> None:
    assert [
        name for name in fields_read.TELEGRAF_INTEGERS.split() if not info.get(name, "").lstrip("-").isdigit()
    ] == []
    assert [
        name for name in fields_read.TELEGRAF_FLOATS.split() if not NUMBER.fullmatch(info.get(name, ""))
    ] == []
    assert [name for name in fields_read.TELEGRAF_TEXTS.split() if not info.get(name)] == []


def test_datadog_finds_each_field_with_a_number(info: dict[str, str]) -> None:
    assert [name for name in fields_read.DATADOG.split() if not NUMBER.fullmatch(info.get(name, ""))] == []


def test_the_exporter_finds_each_field_with_a_number_or_a_state(info: dict[str, str]) -> None:
    found = {name: info.get(name, "") for name in fields_read.EXPORTER.split()}
    states = ("ok", "err", "fail", "true", "false")
    assert {
        name: value for name, value in found.items() if value not in states and not NUMBER.fullmatch(value)
    } == {}


def test_info_lines_with_several_values_parse_as_key_value_pairs(info: dict[str, str]) -> None:
    """Telegraf splits them at commas and then at the equals sign; Datadog divides by the number of keys."""
    for name, wanted in (
        ("db0", {"keys", "expires", "avg_ttl"}),
        ("cmdstat_set", {"calls", "usec", "usec_per_call", "rejected_calls", "failed_calls"}),
    ):
        pairs = dict(part.split("=") for part in info[name].split(","))
        assert wanted <= pairs.keys()
        assert all(NUMBER.fullmatch(value) for value in pairs.values())
