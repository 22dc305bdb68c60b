"""The linearizability checker finds violations, and clients record only the outcomes that they know."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from random import Random

import pytest

from campaigns.checkers.linearizability import check_linearizability, resolve_unanswered, unanswered
from campaigns.workloads.operations import Refused, SingleAttemptClient
from campaigns.workloads.registers import Operation, RegisterClient
from redoubt.resp.replies import OK, ErrorReply
from testbed.ports import free_port
from testbed.processes import ServerProcess, server_process
from tests.redoubt_operator import fake_api, fake_server


def wrote(value: str, called: int, returned: int | None) -> Operation:
    return Operation(0, "k", True, value, called, returned)


def read(value: str | None, called: int, returned: int) -> Operation:
    return Operation(1, "k", False, value, called, returned)


def test_a_write_without_an_answer_counts_from_its_first_reader_on() -> None:
    seen, unseen, reader = wrote("1", 10, None), wrote("2", 20, None), read("1", 30, 40)
    assert resolve_unanswered([seen, unseen, reader]) == [wrote("1", 10, 40), reader]


def test_only_a_write_without_an_answer_may_still_come() -> None:
    assert unanswered([wrote("1", 10, 20), wrote("2", 30, None), read("1", 40, 50)]) == {"k": {"2"}}


@pytest.mark.cluster  # The Go checker is built with the control plane.
@pytest.mark.parametrize(
    ("history", "is_linearizable"),
    [
        ([wrote("1", 0, 10), read("1", 20, 30)], True),
        ([wrote("1", 0, 10), wrote("2", 5, 15), read("1", 20, 30)], True),
        ([wrote("1", 0, None), read(None, 20, 30), read("1", 40, 50)], True),
        ([wrote("1", 0, 10), read(None, 20, 30)], False),  # lost
        ([wrote("1", 0, 10), wrote("2", 11, 20), read("1", 30, 40)], False),  # came back
        ([wrote("1", 0, 10), wrote("2", 5, 20), read("2", 30, 40), read("1", 50, 60)], False),
    ],
)
def test_the_checker_requires_every_read_to_return_the_last_write(
    history: list[Operation], is_linearizable: bool
) -> None:
    found = check_linearizability(history)
    assert [(one.key, one.verdict) for one in found] == ([] if is_linearizable else [("k", "Illegal")])


@pytest.fixture
def server() -> Iterator[ServerProcess]:
    with server_process("--requirepass", "secret") as process:
        yield process


def client(
    server: ServerProcess, password: str = "secret", *, waits_for_replica: bool = False
) -> RegisterClient:
    sender = SingleAttemptClient(lambda: [("127.0.0.1", server.port)], lambda: password)
    return RegisterClient(0, lambda: ["k"], sender, Random(1), waits_for_replica=waits_for_replica)


@pytest.mark.process
def test_a_register_client_records_each_reply_in_its_history(server: ServerProcess) -> None:
    plain = client(server)
    assert plain.read("k") and plain.write("k") and plain.read("k")
    assert [(one.writes, one.value) for one in plain.history] == [
        (False, None),
        (True, "0.1"),
        (False, "0.1"),
    ]
    assert all(one.returned_ns is not None for one in plain.history)


@pytest.mark.process
def test_without_a_replica_a_waiting_client_knows_nothing(server: ServerProcess) -> None:
    waiting = client(server, waits_for_replica=True)
    assert not waiting.write("k") and not waiting.read("k")
    [write] = waiting.history
    assert write.returned_ns is None and waiting.refusals == {"WAIT: too few replicas": 2}


@pytest.mark.process
def test_a_refused_write_is_not_in_the_history(server: ServerProcess) -> None:
    stranger = client(server, "wrong")
    assert not stranger.write("k") and not stranger.history
    with pytest.raises(Refused, match="no connection"):
        SingleAttemptClient(lambda: [("127.0.0.1", free_port())], lambda: "").run("k", [["GET", "k"]])


def test_a_command_follows_moved_and_ask_and_is_sent_once_to_each() -> None:
    async def scenario() -> None:
        async with fake_server.server() as one, fake_server.server() as owner, fake_server.server() as next_:
            one.replies["SET"] = ErrorReply(f"MOVED 7 {owner.ip}:6379".encode())
            owner.replies["SET"] = ErrorReply(f"ASK 7 {next_.ip}:6379".encode())
            next_.replies |= {"ASKING": OK, "SET": OK}
            sender = SingleAttemptClient(lambda: [(one.ip, 6379)], lambda: fake_server.PASSWORD)
            command = ["SET", "k", "1"]
            assert await asyncio.to_thread(sender.run, "k", [command]) == [OK]
            assert [each.commands[1:] for each in (one, owner)] == [[command]] * 2
            assert next_.commands[1:] == [["ASKING"], command]
            owner.replies["SET"] = ErrorReply(f"MOVED 7 {one.ip}:6379".encode())
            with pytest.raises(Refused, match="redirect loop"):
                await asyncio.to_thread(sender.run, "k", [command])
            sender.close()

    fake_api.run(scenario())


def test_a_write_without_an_answer_may_have_been_carried_out() -> None:
    async def scenario() -> None:
        async with fake_server.server() as frozen:
            frozen.silent_from = "SET"
            sender = SingleAttemptClient(lambda: [(frozen.ip, 6379)], lambda: fake_server.PASSWORD)
            client = RegisterClient(0, lambda: ["k"], sender, Random(1), waits_for_replica=False)
            assert not await asyncio.to_thread(client.write, "k")
            [write] = client.history
            assert (write.value, write.returned_ns) == ("0.1", None)
            client.stop()

    fake_api.run(scenario())
