"""Questions to servers: replies read to values, and whatever cannot be read or asked is unknown."""

from __future__ import annotations

import asyncio

import pytest

from redoubt.resp.replies import ErrorReply, MapReply, Reply
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.model.observation import KnownNode, MemberStatus, Phase, Role, Unknown
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.observe.members import LastMaster, Queries, known_nodes, query_all, status_of
from redoubt_operator.servers.connections import DEADLINE_S, Address, ConnectionPool
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import NODE_ID, PASSWORD, free_address, server, status_reply

SERVING = MemberStatus(NODE_ID, Phase.ASSIGNED, Role.MASTER, config_epoch=3, slots=5461, uptime_ms=60_000)


def test_status_is_read_from_a_map_and_from_the_flat_array_of_resp2() -> None:
    reply = status_reply()
    flat: list[Reply] = [item for pair in reply.pairs for item in pair]
    assert status_of(reply) == SERVING
    assert status_of(flat) == SERVING


def test_flags_are_booleans_and_fields_of_a_newer_server_are_left_out() -> None:
    status = status_of(status_reply(synced=1, loading=0, data_lost=1, mood="good"))
    assert (status.synced, status.loading, status.data_lost) == (True, False, True)


@pytest.mark.parametrize(
    "reply",
    [
        MapReply([(b"node-id", b"x")]),
        status_reply(phase="dancing"),
        status_reply(slots="many"),
        [b"node-id"],
        None,
        7,
    ],
)
def test_status_that_cannot_be_read_is_an_error_and_no_guess(reply: Reply) -> None:
    with pytest.raises((ValueError, TypeError)):
        status_of(reply)


def test_nodes_are_read_with_slots_open_slots_hostnames_and_missing_addresses() -> None:
    text = (
        f"{'a' * 40} 10.0.0.1:6379@16379,host-a myself,master - 0 0 7 connected 0-5460 9999 "
        f"[93->-{'b' * 40}]\n"
        f"{'b' * 40} fd00::2:6379@16379 slave,fail? {'a' * 40} 0 1700000000 7 disconnected\n"
        f"{'c' * 40} :0@0 master,fail,noaddr - 0 0 2 disconnected\n"
    )
    assert known_nodes(text.encode()) == (
        KnownNode(
            "a" * 40,
            "10.0.0.1",
            6379,
            16379,
            ("myself", "master"),
            "",
            7,
            True,
            (SlotRange(0, 5460), SlotRange(9999, 9999)),
            (f"[93->-{'b' * 40}]",),
            "host-a",
        ),
        KnownNode("b" * 40, "fd00::2", 6379, 16379, ("slave", "fail?"), "a" * 40, 7, False),
        KnownNode("c" * 40, "", 0, 0, ("master", "fail", "noaddr"), "", 2, False),
    )


def test_members_are_queried_concurrently_in_one_round_trip() -> None:
    async def scenario() -> None:
        async with server() as one, server() as two:
            two.replies["REDOUBT STATUS"] = status_reply(role="replica", slots=0)
            links = ConnectionPool(lambda _: None)
            addresses = [Address("uid-1", one.ip, PORT_CLIENT), Address("uid-2", two.ip, PORT_CLIENT)]
            members = await query_all(links, addresses, Keyring([PASSWORD]), Queries(["maxmemory"]))
            assert members[0].status == SERVING
            assert members[0].config == {"maxmemory": "100"}
            assert isinstance(members[0].nodes, tuple) and members[0].nodes[0].node_id == NODE_ID
            assert isinstance(members[1].status, MemberStatus) and members[1].status.role is Role.REPLICA
            assert [argv[0] for argv in one.commands] == [
                "AUTH",
                "REDOUBT",
                "CLUSTER",
                "ACL",
                "CONFIG",
                "CONFIG",
            ]
            links.close()

    run(scenario())


def test_silent_refusing_and_failing_servers_are_unknown_each_with_its_reason() -> None:
    async def scenario() -> None:
        async with server() as silent, server() as failing:
            silent.silent_from = "CLUSTER"
            failing.replies["REDOUBT STATUS"] = ErrorReply(b"ERR unknown command 'REDOUBT'")
            links = ConnectionPool(lambda _: None)
            addresses = [
                Address("silent", silent.ip, PORT_CLIENT),
                Address("dead", free_address(), PORT_CLIENT),
                Address("failing", failing.ip, PORT_CLIENT),
            ]
            begun = asyncio.get_running_loop().time()
            members = await query_all(links, addresses, Keyring([PASSWORD]), Queries())
            # On the loop's idle clock, all unanswered commands share one timeout.
            assert asyncio.get_running_loop().time() - begun < 1.5 * DEADLINE_S
            reasons = [m.status.reason if isinstance(m.status, Unknown) else "" for m in members]
            assert reasons == ["", "connection refused", "ERR unknown command 'REDOUBT'"]
            assert isinstance(members[0].nodes, Unknown) and members[0].nodes.reason == "timed out"
            assert isinstance(members[2].nodes, tuple)
            links.close()

    run(scenario())


@pytest.mark.parametrize("silent_from", ["AUTH", "REDOUBT"])
@pytest.mark.parametrize(("flags", "is_elected"), [("master,fail", True), ("master", False)])
def test_an_election_ends_the_wait_for_a_master_but_a_switchover_does_not(
    silent_from: str, flags: str, is_elected: bool
) -> None:
    async def scenario() -> None:
        async with server() as frozen, server() as sibling:
            frozen.silent_from = silent_from
            sibling.replies["REDOUBT STATUS"] = status_reply(role="replica", slots=0)
            nodes = f"old-id :0@0 {flags} - 0 0 2 connected".encode()
            promoted = {"REDOUBT STATUS": status_reply(), "CLUSTER NODES": nodes}
            loop, pool = asyncio.get_running_loop(), ConnectionPool(lambda _: None)
            loop.call_later(0.25, sibling.replies.update, promoted)
            addresses = [Address("old", frozen.ip, PORT_CLIENT), Address("new", sibling.ip, PORT_CLIENT)]
            queries, begun_s = Queries(masters={"old": LastMaster("old-id", ("new",))}), loop.time()
            old, new = await query_all(pool, addresses, Keyring([PASSWORD]), queries)
            assert (loop.time() - begun_s < 0.8 * DEADLINE_S) == is_elected
            assert isinstance(old.status, Unknown) and (new.status == SERVING) == is_elected
            pool.close()

    run(scenario())
