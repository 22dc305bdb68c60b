"""The operator's and the members' users on real servers: each may do its work, and neither reads a key."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import get_args

import pytest

from redoubt.resp.replies import OK
from redoubt_operator.act.password_steps import change_user, set_passwords
from redoubt_operator.act.server_steps import command_of
from redoubt_operator.model import actions as do
from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.names import MEMBER_USER, OPERATOR_USER, PORT_CLIENT
from redoubt_operator.model.password_record import (
    InternalUserStage,
    Login,
    ManagedUser,
    Password,
    PasswordRecord,
    PasswordState,
)
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.observe.members import Queries, query_member
from redoubt_operator.plan.manifests.startup_config import startup_config
from redoubt_operator.servers.connections import Address, CommandRefused, ConnectionPool, connect
from tests.redoubt_operator.act.test_password_servers import server_at
from tests.redoubt_operator.event_loops import run_with_real_servers
from tests.redoubt_operator.fake_server import free_address, server

pytestmark = pytest.mark.process

NODE, SLOTS = "a" * 40, (SlotRange(0, 5),)
OF_DATA = (
    *("GET key", "SET key value", "MGET key", "DEL key", "DUMP key", "KEYS *", "SCAN 0", "RANDOMKEY"),
    *("EVAL return 0", "FLUSHALL", "SUBSCRIBE channel", "MONITOR", "SHUTDOWN", "CLUSTER RESET"),
)
OF_CONSOLE = ("SLOWLOG GET 10", "CLUSTER SLOT-STATS ORDERBY CPU-USEC LIMIT 10 DESC")
# What members say to each other: replication, moves of slots, and questions about who owns what.
OF_MEMBERS = (
    *("PING", "REPLCONF listening-port 6379", "REPLCONF ACK 1", "PSYNC ? -1", "CLUSTER NODES"),
    "INFO replication",
    *("CLUSTER FAILOVER", "CLUSTER SYNCSLOTS ESTABLISH SOURCE id NAME id SLOTSRANGE 0 5"),
)
# What execute.py sends for slots that were left open, and for a handover; the last arrives at the other end.
OF_STEPS = (
    *("CLUSTER SETSLOT 1 STABLE", "CLUSTER GETKEYSINSLOT 1 100", f"REDOUBT HANDOVER {NODE} LEAVING"),
    "MIGRATE 127.0.0.1 6379  0 2000 AUTH2 user password KEYS key",
    "SELECT 0",
    "RESTORE-ASKING key 0 value",
)


def started(directory: Path, accounts: InternalUserStage) -> str:
    """The path of a start file, as it stands in the Secret at this stage."""
    own = digest_of("own")
    users = (ManagedUser("app", (own,), ("~*", "+get", "+set")),)
    record = PasswordRecord((Password(own, PasswordState.WORKING),), users=users, accounts=accounts)
    directives = "requirepass own\nmasterauth own\nrepl-diskless-sync-delay 0\n"
    (directory / "redis.conf").write_text(directives)
    text = startup_config(record).replace("/etc/redoubt/redoubt.conf", str(directory / "redis.conf"))
    (directory / "start.conf").write_text(text)
    return str(directory / "start.conf")


async def commands_of_the_operator() -> list[list[str]]:
    """What its code sends to a server, one of each kind."""
    async with server() as fake:
        fake.replies |= {"ACL SETUSER": OK, "ACL DELUSER": 1, "CONFIG SET": OK}
        target, links, keyring = (
            do.ActionTarget("p", "uid", fake.ip),
            ConnectionPool(lambda _: None),
            Keyring(["own"]),
        )
        asked = Queries(("maxmemory",), migrations=True, slot_stats=True, users=frozenset({"app"}))
        await query_member(links, Address("uid", fake.ip, PORT_CLIENT), keyring, asked)
        own = digest_of("own")
        for only in ("", own):
            told = do.SetPasswords(target, "", added=(own,), only=only, sent=own, sent_as="", is_on=False)
            await set_passwords(links, told, keyring, 1.0)
        await change_user(links, do.SetUser(target, "app", "", (own,), ("+get",)), 1.0)
        await change_user(links, do.DeleteUser(target, "app", ""), 1.0)
        links.close()
        sent = [words for words in fake.commands if words[0] != "AUTH"]
    actions: list[do.ServerAction] = [
        do.RaiseLease(target, 1, ""),
        do.AcceptDataLoss(target, ""),
        do.SetConfigEpoch(target, 1, ""),
        do.AssignMaster(target, 1, 1, ""),
        do.AssignReplica(target, 1, 1, NODE, ""),
        do.NameVoters(target, 1, 1, (NODE,), ""),
        do.NameWitnesses(target, 1, 1, (), (), ""),
        do.AddSlots(target, SLOTS, ""),
        do.Meet(target, "127.0.0.1", 6379, 16379, ""),
        do.DiscardFile(target, "diverged-1.rdb", ""),
        do.SaveSnapshot(target, ""),
        do.Forget(target, NODE, ""),
        do.ForceFailover(target, "f" * 40, ""),
        do.MigrateSlots(target, SLOTS, NODE, ""),
        do.CancelMoves(target, ""),
        do.PromoteSite(target, 1, ""),
        do.ResyncSite(target, ""),
        do.LeaveSite(target, ""),
        do.SetConfig(target, (("maxmemory", "0"),), ""),
    ]
    assert {type(one) for one in actions} == set(get_args(do.ServerAction.__value__))
    sent += [[str(word) for word in command_of(one)] for one in actions]
    return sent + [words.split(" ") for words in (*OF_STEPS, *OF_CONSOLE)]


def test_internal_users_can_run_their_commands_but_cannot_access_data(tmp_path: Path) -> None:
    ip = free_address()

    async def scenario() -> None:
        admin = await connect(Address("uid", ip, PORT_CLIENT), ["own"], lambda: None)

        async def refused(user: str, commands: list[list[str]]) -> list[str]:
            """Those that the server would not let this user run."""
            told = [(words, await admin.call("ACL", "DRYRUN", user, *words)) for words in commands]
            return [" ".join(words) for words, answer in told if isinstance(answer, bytes)]

        sent = await commands_of_the_operator()
        assert len({" ".join(words[:2]) for words in sent}) > 20
        of_members = [words.split(" ") for words in OF_MEMBERS]
        of_data = [words.split(" ") for words in OF_DATA]
        assert await refused(OPERATOR_USER, sent) == []
        assert await refused(MEMBER_USER, of_members) == []
        assert await refused(OPERATOR_USER, of_data) == list(OF_DATA)
        assert await refused(MEMBER_USER, [*of_data, ["CONFIG", "GET", "*"], ["ACL", "LIST"]]) == [
            *OF_DATA,
            *("CONFIG GET *", "ACL LIST"),
        ]
        admin.close()

    with server_at(ip, "--dir", str(tmp_path), "--include", started(tmp_path, InternalUserStage.USED)):
        run_with_real_servers(scenario())


def test_a_replica_follows_and_users_of_the_spec_are_served_where_default_is_off(tmp_path: Path) -> None:
    master, replica = free_address(), free_address()
    (tmp_path / "replica").mkdir()
    files = ("--include", started(tmp_path, InternalUserStage.ALONE))
    follows = ("--dir", str(tmp_path / "replica"), "--replicaof", master, str(PORT_CLIENT))

    async def scenario() -> None:
        writer = await connect(Address("uid", master, PORT_CLIENT, users=("app",)), ["own"], lambda: None)
        reader = await connect(Address("uid", replica, PORT_CLIENT, users=("app",)), ["own"], lambda: None)
        await writer.call("SET", "key", "value")
        while await reader.call("GET", "key") != b"value":
            await asyncio.sleep(0.02)
        writer.close()
        reader.close()
        links = ConnectionPool(lambda _: None)
        address = Address("uid", replica, PORT_CLIENT, users=("", OPERATOR_USER))
        member = await query_member(links, address, Keyring(["own"]), Queries())
        own = digest_of("own")
        assert member.login == Login((own,), own, MEMBER_USER, is_on=False)
        links.close()
        with pytest.raises(CommandRefused, match="WRONGPASS"):
            await connect(Address("uid", master, PORT_CLIENT), ["own"], lambda: None)

    with server_at(master, "--dir", str(tmp_path), *files), server_at(replica, *files, *follows):
        run_with_real_servers(scenario())
