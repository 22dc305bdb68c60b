"""The table of directives beside those of real servers: names, defaults, and which values are taken."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest

from redoubt.config import file as config_file
from redoubt.config.config import DIRECTIVES, Config, ConfigError
from redoubt.resp.inline import quoted
from redoubt.resp.replies import ErrorReply
from testbed.processes import ServerProcess, redis_process, server_process
from testbed.reference_servers import reference_program

pytestmark = [pytest.mark.process, pytest.mark.differential]

REFERENCE_SERVERS = ("redis-7.0", "redis-8.0", "redis-8.8", "valkey-8.1", "valkey-9")
# What the harness sets; and defaults of our own, for safer clients' payloads, shorter moves of slots, and
# certificates that are renewed in place.
OTHERS = {
    "dir",
    "port",
    "save",
    "sanitize-dump-payload",
    "slot-migration-max-failover-repl-bytes",
    "tls-auto-reload-interval",
}
# Where Valkey's defaults are not Redis's, which are ours.
VALKEYS = {
    "hide-user-data-from-log",
    "lazyfree-lazy-eviction",
    "lazyfree-lazy-expire",
    "lazyfree-lazy-server-del",
    "lazyfree-lazy-user-del",
    "lazyfree-lazy-user-flush",
    "repl-backlog-size",
    "replica-lazy-flush",
    "slave-lazy-flush",
    "syslog-ident",
}


@cache
def program(judge: str) -> str:
    if judge == "redis-7.0":
        return "redis-server"
    return reference_program(judge)


@cache
def configured(judge: str) -> dict[str, str]:
    with redis_process(program=program(judge)) as server:
        return pairs(server)


def pairs(server: ServerProcess) -> dict[str, str]:
    words = [word.decode() for word in server.connect().ask("CONFIG", "GET", "*")]
    return dict(zip(words[::2], words[1::2], strict=True))


@pytest.mark.parametrize("judge", REFERENCE_SERVERS)
def test_every_directive_of_a_real_server_is_known_with_its_default(judge: str) -> None:
    theirs = configured(judge)
    defaults = Config()
    ours = {name: defaults.show(name) for name in theirs if name in DIRECTIVES}
    assert theirs.keys() - ours.keys() == set()
    different = {name for name, value in theirs.items() if ours[name] != value}
    assert different - OTHERS == (VALKEYS & theirs.keys() if judge.startswith("valkey") else set())


@pytest.mark.parametrize("judge", REFERENCE_SERVERS)
def test_a_configuration_made_from_a_real_server_comes_back(judge: str) -> None:
    config = Config(lambda path: written(judge))
    config_file.load(config, ["redis.conf"])
    assert {name: config.show(name) for name in configured(judge)} == configured(judge)


def test_a_server_starts_with_every_directive_of_all_real_ones(tmp_path: Path) -> None:
    expected: dict[str, str] = {}
    for judge in REFERENCE_SERVERS:
        (tmp_path / f"{judge}.conf").write_text(written(judge))
        expected |= configured(judge)
    path = tmp_path / "all.conf"
    path.write_text(f"include {tmp_path}/*-*.conf\n")
    with server_process(config=str(path)) as server:
        ours = pairs(server)
    for name in ("dir", "port"):  # the harness has its own
        ours[name] = expected[name]
    assert {name: ours[name] for name in expected} == expected


def written(judge: str) -> str:
    """Write what a judge's CONFIG GET says as a file, but for the master: no line says `nobody`."""
    values = {
        name: value for name, value in configured(judge).items() if name not in ("replicaof", "slaveof")
    }
    return "".join([f"{name} {quoted(value.encode())}\n" for name, value in values.items()])


# Each is set in a way of its own, would cut the connection, or depends on how the judge was built.
UNTRIED = {
    "activedefrag", "bind", "bind-source-addr", "client-output-buffer-limit", "cluster-announce-ip",
    "dbfilename", "dir",
    "enable-module-command", "io-threads", "latency-tracking-info-percentiles", "logfile", "loglevel",
    "masterauth", "maxclients", "port", "proc-title-template", "repl-diskless-load", "requirepass", "save",
    "shutdown-on-sigint", "shutdown-on-sigterm",
    "notify-keyspace-events",  # test_administration compares the letters with Redis 8.8
}  # fmt: skip
# These have more values than in Redis 7.0.
EXTENDED = {"maxmemory-policy"}
VALUES = (
    "-1", "0", "1", "5", "101", "1000", "100000", "2147483648", "9223372036854775807", "1kb", "1 gb", "1Gb",
    "5%", "-101%", "", "yes", "no", "YES", "x", " 5", "+5", "0x10", "1.5",
)  # fmt: skip


@pytest.mark.parametrize("reference", ["redis-7.0", "redis-8.8"])
def test_each_directive_validates_values_as_redis_does(reference: str) -> None:
    differences = []
    with redis_process(program=reference_program(reference)) as server:
        at = server.connect()
        for name, before in pairs(server).items():
            if name in UNTRIED or name.startswith("tls-") or (name in EXTENDED) != (reference == "redis-8.8"):
                continue
            for value in VALUES:
                reply = at.ask("CONFIG", "SET", name, value)
                if isinstance(reply, ErrorReply):
                    theirs = reply.text.decode().partition(" - ")[2]
                else:
                    theirs = at.ask("CONFIG", "GET", name)[1].decode()
                if theirs != (ours := outcome(name, value)):
                    differences.append((name, value, theirs, ours))
                if theirs == "can't set immutable config":
                    break
            at.ask("CONFIG", "SET", name, before)
    assert differences == []


def outcome(name: str, value: str) -> str:
    config = Config()
    try:
        config.assign([(name, DIRECTIVES[name].kind.split(value))])
    except ConfigError as error:
        return error.text
    return config.show(name)
